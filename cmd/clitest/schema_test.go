package clitest

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"

	"ebb/cmd"
	"ebb/internal/testing/golden"
)

// TestSchema keeps docs/schema.json in step with the types that are printed.
func TestSchema(t *testing.T) {
	comments := fieldComments(t)
	all := &jsonschema.Schema{
		Schema: "https://json-schema.org/draft/2020-12/schema", Title: "JSON documents of ebb",
		Description: "A definition for each value of \"type\". Types that are not listed are events. An event of type \"plan\" contains the plan of its command.",
		Defs:        make(map[string]*jsonschema.Schema),
	}

	for name, of := range cmd.JSONTypes() {
		s, err := jsonschema.ForType(of, schemaOptions)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		describeFields(s, of, comments)
		all.Defs[name] = s
	}

	text, err := json.MarshalIndent(all, "", " ")
	if err != nil {
		t.Fatal(err)
	}

	golden.Check(t, "../../../docs/schema.json", append(text, '\n'))
}

// describeFields adds the comments of fields, and lets objects have more fields: a later
// version may print them.
func describeFields(s *jsonschema.Schema, of reflect.Type, comments map[string]string) {
	for of.Kind() == reflect.Pointer {
		of = of.Elem()
	}

	switch {
	case s == nil:
	case of.Kind() == reflect.Slice || of.Kind() == reflect.Array:
		describeFields(s.Items, of.Elem(), comments)
	case of.Kind() == reflect.Map:
		describeFields(s.AdditionalProperties, of.Elem(), comments)
	case of.Kind() == reflect.Struct && len(s.Properties) > 0:
		s.AdditionalProperties = nil
		for _, f := range reflect.VisibleFields(of) {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")

			if p := s.Properties[name]; p != nil && !f.Anonymous {
				owner := of
				if len(f.Index) > 1 {
					owner = ownerOf(of, f.Index)
				}

				p.Description = comments[owner.PkgPath()+"."+owner.Name()+"."+f.Name]
				describeFields(p, f.Type, comments)
			}
		}
	}
}

// ownerOf is the embedded struct that declares a field.
func ownerOf(of reflect.Type, index []int) reflect.Type {
	for _, i := range index[:len(index)-1] {
		if of = of.Field(i).Type; of.Kind() == reflect.Pointer {
			of = of.Elem()
		}
	}

	return of
}

// sourceFiles returns the Go files of the packages that ebb is built from, without tests. It does not walk the
// repository: go test would then discard its cached result whenever bin or .git changes.
func sourceFiles(t *testing.T) (paths []string) {
	t.Helper()

	packages, err := exec.Command("go", "list", "-deps", "../ebb").Output()
	if err != nil {
		t.Fatalf("list the packages of ebb: %v", err)
	}

	for name := range strings.FieldsSeq(string(packages)) {
		if dir, ok := strings.CutPrefix(name, "ebb/"); ok {
			files, _ := filepath.Glob(filepath.Join("../..", dir, "*.go")) // the pattern is valid
			paths = append(paths, files...)
		}
	}

	return slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") })
}

// fieldComments are the comments of all struct fields of ebb, by package.Type.Field.
func fieldComments(t *testing.T) map[string]string {
	comments := make(map[string]string)

	for _, path := range sourceFiles(t) {
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}

		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.TypeSpec); ok {
				addComments(comments, "ebb"+strings.TrimPrefix(filepath.ToSlash(filepath.Dir(path)), "../.."), spec)
			}

			return true
		})
	}

	return comments
}

func addComments(comments map[string]string, pkg string, spec *ast.TypeSpec) {
	body, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}

	for _, f := range body.Fields.List {
		text := f.Doc.Text()
		if text == "" {
			text = f.Comment.Text()
		}

		for _, name := range f.Names {
			comments[pkg+"."+spec.Name.Name+"."+name.Name] = strings.Join(strings.Fields(text), " ")
		}
	}
}
