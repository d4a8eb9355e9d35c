package jq

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/go-json-experiment/json/jsontext"
)

// decoder caches member names by their JSON text, because all elements have the same members.
type decoder struct {
	jsontext.Decoder
	names map[string]string
}

func newDecoder() *decoder { return &decoder{names: map[string]string{}} }

// decode parses JSON into gojq values, in half the time that encoding/json needs. If members is not nil,
// other members of the top-level object are skipped.
func (d *decoder) decode(text []byte, members []string) (any, error) {
	d.Reset(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return readValue(d, members)
}

func readValue(d *decoder, members []string) (value any, err error) {
	token, err := d.ReadToken()

	switch token.Kind() {
	case jsontext.KindString:
		return token.String(), nil

	case jsontext.KindTrue, jsontext.KindFalse:
		return token.Bool(), nil

	case jsontext.KindNumber:
		if n, err := token.Int(); err == nil {
			return int(n), nil
		}

		return json.Number(token.String()), nil

	case jsontext.KindBeginArray:
		array := []any{}
		for err == nil && d.PeekKind() != jsontext.KindEndArray {
			value, err = readValue(d, nil)
			array = append(array, value)
		}

		value = array

	case jsontext.KindBeginObject:
		value, err = readMembers(d, members)

	default:
		return nil, err
	}

	if err == nil {
		_, err = d.ReadToken()
	}

	return value, err
}

func readMembers(d *decoder, members []string) (map[string]any, error) {
	object := map[string]any{}

	for d.PeekKind() != jsontext.KindEndObject {
		text, err := d.ReadValue()
		if err != nil {
			return nil, err
		}

		name, known := d.names[string(text)]
		if !known {
			plain, _ := jsontext.AppendUnquote(nil, text) // invalid UTF-8 is replaced
			name = string(plain)
			if len(d.names) < 1000 {
				d.names[string(text)] = name
			}
		}

		if members == nil || slices.Contains(members, name) {
			object[name], err = readValue(d, nil)
		} else {
			_, err = d.ReadValue() // faster than SkipValue
		}

		if err != nil {
			return nil, err
		}
	}

	return object, nil
}
