// Package schematest derives JSON Schemas from the Go types that ebb prints, and checks the names in them.
package schematest

import (
	"cmp"
	"encoding"
	"encoding/json"
	"go/ast"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

type object = map[string]any

// Generate returns the schema for publication, with a definition for each document. It fails the test if a name
// breaks the conventions of docs/json.md. root is the top directory of the repository.
func Generate(t testing.TB, root string, documents map[string]reflect.Type) []byte {
	t.Helper()

	g := &generator{defs: object{}, source: &source{t: t, root: root, packages: map[string][]ast.Spec{}}}

	for name, of := range documents {
		if of.Name() == "" {
			g.defs[name] = g.describeStruct(of)
		} else {
			g.defs[name] = g.describeType(of)
		}
	}

	return encode(object{
		"$schema":     "https://json-schema.org/draft/2020-12/schema",
		"title":       "JSON documents of ebb",
		"description": `There is a definition for each value of "type". See json.md.`,
		"$defs":       g.defs,
	})
}

// GenerateStrict returns the schema of one type. It has no descriptions, and rejects unknown fields.
func GenerateStrict(of reflect.Type) []byte {
	g := &generator{defs: object{}}

	schema := g.describeType(of)
	schema["$defs"] = g.defs

	return encode(schema)
}

func encode(schema object) []byte {
	text, _ := json.MarshalIndent(schema, "", " ") // maps of strings always marshal
	return append(text, '\n')
}

type generator struct {
	defs object
	// source is nil for a strict schema.
	source *source
}

// describeType returns the schema of a value that is not null. For a named struct, that is a reference.
func (g *generator) describeType(of reflect.Type) object {
	switch zero := reflect.Zero(of); {
	case of.Kind() == reflect.Pointer:
		return g.describeType(of.Elem())
	case of.Kind() == reflect.Interface, of == reflect.TypeFor[json.RawMessage]():
		return object{}
	case of == reflect.TypeFor[time.Time]():
		return object{"type": "string", "format": "date-time"}
	case isText(of):
		return object{"type": "string"}
	case of.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case zero.CanInt(), zero.CanUint():
		return object{"type": "integer"}
	case zero.CanFloat():
		return object{"type": "number"}
	case of.Kind() == reflect.Map:
		return object{"type": "object", "additionalProperties": g.describeType(of.Elem())}
	case of.Kind() != reflect.Struct:
		return object{"type": "array", "items": g.describeType(of.Elem())}
	case of.Name() == "":
		return g.describeStruct(of)
	}

	name := path.Base(of.PkgPath()) + "." + of.Name()
	if g.defs[name] == nil {
		g.defs[name] = object{} // ends the recursion if the type contains itself
		g.defs[name] = g.describeStruct(of)
	}

	return object{"$ref": "#/$defs/" + name}
}

// isText reports whether JSON has the values of a type as strings.
func isText(of reflect.Type) bool {
	return of.Kind() == reflect.String || of == reflect.TypeFor[[]byte]() ||
		reflect.PointerTo(of).Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

func (g *generator) describeStruct(of reflect.Type) object {
	fields := listFields(of)
	properties := object{}
	required := []string{}

	for _, name := range slices.Sorted(maps.Keys(fields)) {
		properties[name] = g.describeField(fields[name])

		if !fields[name].isOptional() {
			required = append(required, name)
		}
	}

	schema := object{"type": "object", "properties": properties, "required": required}
	if g.source == nil {
		schema["additionalProperties"] = false
	}

	return schema
}

func (g *generator) describeField(f field) object {
	schema := g.describeType(f.Type)
	if slices.Contains(f.options, "string") {
		schema = object{"type": "string", "pattern": "^[0-9]+$"}
	}

	if f.Type.Kind() == reflect.Pointer && !f.isOptional() {
		schema = object{"anyOf": []object{schema, {"type": "null"}}}
	}

	if g.source != nil {
		g.source.checkField(f)

		if comment := g.source.findComment(f); comment != "" {
			schema["description"] = comment
		}
	}

	return schema
}

// field is a field of a struct that appears in JSON.
type field struct {
	reflect.StructField
	owner   reflect.Type // the struct that declares the field
	key     string
	options []string // of the tag
}

func (f field) isOptional() bool {
	return slices.Contains(f.options, "omitempty") || slices.Contains(f.options, "omitzero")
}

// listFields returns the fields of a struct by their keys. They hide the fields of embedded structs.
func listFields(of reflect.Type) map[string]field {
	if of.Kind() == reflect.Pointer {
		of = of.Elem()
	}

	all := map[string]field{}
	own := map[string]field{}

	for f := range of.Fields() {
		switch tag := strings.Split(f.Tag.Get("json"), ","); {
		case f.Anonymous && tag[0] == "":
			maps.Copy(all, listFields(f.Type))
		case f.IsExported() && tag[0] != "-":
			key := cmp.Or(tag[0], f.Name)
			own[key] = field{StructField: f, owner: of, key: key, options: tag[1:]}
		}
	}

	maps.Copy(all, own)

	return all
}
