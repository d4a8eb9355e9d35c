package jq

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/go-json-experiment/json/jsontext"
)

// decoder reads JSON for gojq. It keeps the names of members, which most regions share.
type decoder struct {
	*jsontext.Decoder
	names map[string]string // by their JSON
}

func newDecoder() *decoder {
	return &decoder{jsontext.NewDecoder(bytes.NewBuffer(nil)), make(map[string]string)}
}

// decode parses JSON into values for gojq. Numbers keep all digits. An object gets only
// the named members; nil means all. It takes half the time of encoding/json.
func (d *decoder) decode(data []byte, members []string) (any, error) {
	d.Reset(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return d.readValue(members)
}

// maxNames bounds the names that are kept: in some documents they are data.
const maxNames = 1000

func (d *decoder) readName() (string, error) {
	text, err := d.ReadValue()
	if err != nil {
		return "", err
	}

	name, ok := d.names[string(text)]
	if !ok {
		plain, _ := jsontext.AppendUnquote(nil, text) // fails for bytes that are no UTF-8 only, and replaces them
		if name = string(plain); len(d.names) < maxNames {
			d.names[string(text)] = name
		}
	}

	return name, nil
}

func (d *decoder) readValue(members []string) (any, error) {
	token, err := d.ReadToken()
	if err != nil {
		return nil, err
	}

	switch token.Kind() {
	case jsontext.KindBeginObject:
		return d.readObject(members)
	case jsontext.KindBeginArray:
		return d.readArray()
	case jsontext.KindString:
		return token.String(), nil
	case jsontext.KindNumber:
		if n, err := token.Int(); err == nil {
			return int(n), nil
		}

		return json.Number(token.String()), nil
	case jsontext.KindTrue, jsontext.KindFalse:
		return token.Bool(), nil
	}

	return nil, nil
}

func (d *decoder) readObject(members []string) (any, error) {
	object := map[string]any{}
	for d.PeekKind() != jsontext.KindEndObject {
		key, err := d.readName()
		if err != nil {
			return nil, err
		}

		if members != nil && !slices.Contains(members, key) {
			err = d.SkipValue()
		} else {
			object[key], err = d.readValue(nil)
		}

		if err != nil {
			return nil, err
		}
	}

	_, err := d.ReadToken()

	return object, err
}

func (d *decoder) readArray() (any, error) {
	array := []any{}
	for d.PeekKind() != jsontext.KindEndArray {
		element, err := d.readValue(nil)
		if err != nil {
			return nil, err
		}

		array = append(array, element)
	}

	_, err := d.ReadToken()

	return array, err
}
