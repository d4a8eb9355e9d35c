package main

import (
	"reflect"
	"testing"

	"ebb/internal/testing/golden"
	"ebb/internal/testing/schematest"
)

// TestSchema keeps docs/schema-kube.json in step with the types that are printed.
func TestSchema(t *testing.T) {
	// printJSON adds these fields.
	type envelope struct {
		SchemaVersion int    `json:"schema_version"`
		Type          string `json:"type"`
	}

	type findingDocument struct {
		envelope
		finding
	}

	golden.Check(t, "../../docs/schema-kube.json", schematest.Generate(t, "..", map[string]reflect.Type{
		"kube-display": reflect.TypeOf(struct {
			envelope
			displayDocument
		}{}),
		"kube-stuck": reflect.TypeOf(struct {
			envelope
			stuckDocument
		}{}),
		"kube-check":   reflect.TypeFor[findingDocument](),
		"kube-release": reflect.TypeFor[findingDocument](),
	}))
}
