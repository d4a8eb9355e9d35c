package state

import (
	"encoding/json"
	"errors"
	"fmt"
)

// FormatVersion is the "version" of the records that this ebb writes. Raise it if an older ebb would do harm by
// ignoring a new field, or by misreading an old one.
const FormatVersion = 1

// ErrNewerFormat is returned, wrapped, for a record with a later format version. Callers treat it like a damaged one.
var ErrNewerFormat = errors.New("a newer ebb wrote it")

// Marshal encodes a record, which must be a JSON object, and adds the format version.
func Marshal(record any) ([]byte, error) {
	text, err := json.Marshal(record)

	switch {
	case err != nil:
		return nil, err
	case text[0] != '{':
		return nil, fmt.Errorf("encode a record: %T is not an object", record)
	case len(text) == len("{}"):
		return fmt.Appendf(nil, `{"version":%d}`, FormatVersion), nil
	}

	return fmt.Appendf(nil, `{"version":%d,%s`, FormatVersion, text[1:]), nil
}

// Unmarshal decodes the result of [Marshal]. It leaves record unchanged if [CheckFormat] fails.
func Unmarshal(text []byte, record any) error {
	if err := CheckFormat(text); err != nil {
		return err
	}

	return json.Unmarshal(text, record)
}

// CheckFormat returns an error unless text is a record in a format that this ebb reads. The version defaults to 1.
func CheckFormat(text []byte) error {
	var header struct {
		Version uint `json:"version"`
	}

	if err := json.Unmarshal(text, &header); err != nil {
		return err
	}

	if header.Version > FormatVersion {
		return fmt.Errorf("%w, in format %d; this ebb reads format %d", ErrNewerFormat, header.Version, FormatVersion)
	}

	return nil
}
