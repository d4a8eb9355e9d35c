package pdclient

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// lenient accepts the same input as encoding/json, which PD uses.
var lenient = json.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))

// pdJSON decodes PD's JSON directly into the types of package cluster. Name matching ignores case, hyphens
// and underscores. PD encodes keys, sizes, operators, durations, and some booleans and lists as strings.
var pdJSON = json.JoinOptions(
	lenient,
	json.MatchCaseInsensitiveNames(true),
	json.WithUnmarshalers(json.JoinUnmarshalers(
		fromString(hex.DecodeString),
		fromString(parseSize),
		fromString(parseOperator),
		fromString(time.ParseDuration),
		fromString(strconv.ParseBool),
		fromString(func(list string) ([]string, error) {
			return strings.Fields(strings.ReplaceAll(list, ",", " ")), nil
		}),
	)),
)

// fromString parses a T where the JSON has a string.
func fromString[T any](parse func(string) (T, error)) *json.Unmarshalers {
	return json.UnmarshalFromFunc(func(d *jsontext.Decoder, to *T) error {
		if d.PeekKind() != jsontext.KindString {
			return errors.ErrUnsupported // leaves it to the usual rule
		}

		token, err := d.ReadToken()
		if err == nil {
			*to, err = parse(token.String())
		}

		return err
	})
}

// decode unmarshals a response. required lists fields that every version of PD sends; their absence is an
// error, because it would otherwise look like a zero value.
func decode[T any](a *response, required ...string) (T, error) {
	var value, none T

	var members map[string]jsontext.Value

	err := json.Unmarshal(a.body, &value, pdJSON)
	if err == nil && required != nil {
		err = json.Unmarshal(a.body, &members, lenient)
	}

	if err != nil {
		return none, a.invalid("%w", err)
	}

	for _, name := range required {
		if members[name] == nil {
			return none, a.invalid("%s is missing", name)
		}
	}

	return value, nil
}

// invalid returns the error for a response that does not match PD's API.
func (a *response) invalid(format string, args ...any) error {
	err := fmt.Errorf(format, args...)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("truncated JSON")
	}

	return fmt.Errorf("decode response of %s: %w", a.name, err)
}

// get reads a value; see decode.
func get[T any](ctx context.Context, c *Client, path string, required ...string) (none T, _ error) {
	a, err := c.do(ctx, apiRequest{path: path})
	if err != nil {
		return none, err
	}

	return decode[T](a, required...)
}

// getNonEmpty reads a list that PD never leaves empty. It returns nil for status 412, which means that
// placement rules are disabled.
func getNonEmpty[T any](ctx context.Context, c *Client, path string) ([]T, error) {
	list, err := get[[]T](ctx, c, path)
	switch {
	case hasStatus(err, http.StatusPreconditionFailed):
		return nil, nil
	case err == nil && len(list) == 0:
		return nil, fmt.Errorf("GET %s: PD returned an empty list", path)
	}

	return list, err
}
