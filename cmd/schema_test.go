package cmd

import (
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	jsonv2 "github.com/go-json-experiment/json"
	"github.com/google/jsonschema-go/jsonschema"

	"ebb/cmd/render"
	"ebb/internal/analysis/advice"
	"ebb/internal/analysis/finding"
	"ebb/internal/analysis/placement"
	"ebb/internal/cli/ui"
	"ebb/internal/engine/job"
	"ebb/internal/migration/window"
	"ebb/internal/observe/inventory"
	"ebb/internal/operation/check"
	"ebb/internal/operation/fence"
	"ebb/internal/operation/scalein"
	"ebb/internal/pd/defrag"
	"ebb/internal/plan/change"
	"ebb/internal/testing/golden"
	"ebb/pdclient/cluster"
)

// jsonTypes are the types of the JSON documents, by the value of "type". Every
// other document with a time is a render.Event.
var jsonTypes = map[string]reflect.Type{
	"display":        reflect.TypeFor[inventory.Report](),
	"check":          reflect.TypeFor[check.Report](),
	"check-stores":   reflect.TypeFor[check.Choice](),
	"diagnose":       reflect.TypeFor[diagnosisDocument](),
	"diagnose-rules": reflect.TypeFor[causesDocument](),
	"explain":        reflect.TypeFor[explainDocument](),
	"orphans":        reflect.TypeFor[orphansDocument](),
	"pd-health":      reflect.TypeFor[pdHealthDocument](),
	"audit":          reflect.TypeFor[auditDocument](),
	"jobs":           reflect.TypeFor[jobsDocument](),
	"report":         reflect.TypeFor[reportDocument](),
	"pd-backup":      reflect.TypeFor[pdBackupDocument](),
	"version":        reflect.TypeFor[versionDocument](),
	"error":          reflect.TypeFor[errorDocument](),
	"message":        reflect.TypeFor[messageDocument](),
	"event":          reflect.TypeFor[render.Event](),

	"plan of scale-in":       reflect.TypeFor[scalein.PruningPlan](),
	"plan of cancel-offline": reflect.TypeFor[change.Plan](),
	"plan of pause":          reflect.TypeFor[change.Plan](),
	"plan of unpause":        reflect.TypeFor[change.Plan](),
	"plan of throttle":       reflect.TypeFor[change.Plan](),
	"plan of fence":          reflect.TypeFor[change.Plan](),
	"plan of prune":          reflect.TypeFor[change.Plan](),
	"plan of force-remove":   reflect.TypeFor[fence.ForceRemovePlan](),
	"plan of orphans apply":  reflect.TypeFor[change.Plan](),
	"plan of pd defrag":      reflect.TypeFor[defrag.Plan](),
	"plan of pd restore":     reflect.TypeFor[change.Plan](),
	"plan of pd resume":      reflect.TypeFor[change.Plan](),
	"plan of tune apply":     reflect.TypeFor[change.Plan](),
	"plan of tune restore":   reflect.TypeFor[change.Plan](),
}

// schemaOptions override the schemas of types whose JSON form differs from their Go type.
var schemaOptions = &jsonschema.ForOptions{TypeSchemas: map[reflect.Type]*jsonschema.Schema{
	reflect.TypeFor[advice.Advice]():   {Type: "string"},
	reflect.TypeFor[window.Window]():   {Type: "string"},
	reflect.TypeFor[job.Phase]():       {Type: "string"},
	reflect.TypeFor[finding.Result]():  {Type: "string"},
	reflect.TypeFor[json.RawMessage](): {},

	reflect.TypeFor[map[cluster.StoreID]float64](): {Type: "object"}, // by store
	reflect.TypeFor[[]byte]():                      {Type: "string"},
	reflect.TypeFor[cluster.Answer]():              {Type: "string"},
	reflect.TypeFor[placement.Filter]():            {Type: "string"},
}}

// TestSchema keeps docs/schema.json in step with the types that are printed.
func TestSchema(t *testing.T) {
	comments := fieldComments(t)
	all := &jsonschema.Schema{
		Schema: "https://json-schema.org/draft/2020-12/schema", Title: "JSON documents of ebb",
		Description: "A definition for each value of \"type\". Types that are not listed are events. An event of type \"plan\" contains the plan of its command.",
		Defs:        make(map[string]*jsonschema.Schema),
	}

	for name, of := range jsonTypes {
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

	golden.Check(t, "../../docs/schema.json", append(text, '\n'))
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

	packages, err := exec.Command("go", "list", "-deps", "./ebb").Output()
	if err != nil {
		t.Fatalf("list the packages of ebb: %v", err)
	}

	for name := range strings.FieldsSeq(string(packages)) {
		if dir, ok := strings.CutPrefix(name, "ebb/"); ok {
			files, _ := filepath.Glob(filepath.Join("..", dir, "*.go")) // the pattern is valid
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
				addComments(comments, "ebb"+strings.TrimPrefix(filepath.ToSlash(filepath.Dir(path)), ".."), spec)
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

// schemas caches the results of schemaOf. Deriving all schemas would take most of the time of a command in
// a script.
var schemas sync.Map

// schemaOf returns the schema of a type in jsonTypes. It rejects unknown fields: consumers must tolerate
// those, but in a test they indicate a bug.
func schemaOf(name string) (*jsonschema.Resolved, error) {
	if cached, ok := schemas.Load(name); ok {
		return cached.(*jsonschema.Resolved), nil
	}

	of, ok := jsonTypes[name]
	if !ok {
		return nil, fmt.Errorf("jsonTypes has no type %q", name)
	}

	s, err := jsonschema.ForType(of, schemaOptions)
	if err != nil {
		return nil, err
	}

	resolved, err := s.Resolve(nil)
	if err != nil {
		return nil, err
	}

	schemas.Store(name, resolved)

	return resolved, nil
}

func validateJSON(name string, value any) error {
	s, err := schemaOf(name)
	if err != nil {
		return err
	}

	return s.Validate(value)
}

// checkJSON validates a document that a command has printed.
func checkJSON(args []string, document []byte) error {
	var value map[string]any
	if err := json.Unmarshal(document, &value); err != nil {
		return fmt.Errorf("printed what is no JSON object: %w: %.200s", err, document)
	}

	name, _ := value["type"].(string)
	if plan, ok := value["plan"]; ok && name == "plan" {
		verb := commandNameOf(args)
		if err := validateJSON("plan of "+verb, plan); err != nil {
			return fmt.Errorf("the plan of %q does not fit its type in jsonTypes: %w: %.2000s", verb, err, document)
		}
	}

	switch {
	case jsonTypes[name] != nil:
	case value["time"] != nil:
		name = "event"
	default:
		name = "message"
	}

	if err := validateJSON(name, value); err != nil {
		return fmt.Errorf("printed a document that does not fit its type in jsonTypes: %w: %s", err, document)
	}

	return nil
}

// commandNameOf returns the command name in a command line, such as "tune apply".
func commandNameOf(args []string) string {
	c, _, err := newRoot(NewEnv(ui.NewTestStreams("").Streams)).Find(joinJQArgs(args))
	if err != nil {
		return ""
	}

	return strings.TrimPrefix(c.CommandPath(), "ebb ")
}

// watchJSON validates all documents that a command of this process prints.
func watchJSON(t testing.TB, env *Env) {
	t.Helper()
	env.Printed = func(document []byte) {
		if err := checkJSON(env.Args, document); err != nil {
			t.Error(err)
		}
	}
}

// scriptMain is ebb's entry point in scripts. It exits with 99, which no script expects, if a JSON
// document violates its schema.
func scriptMain(args []string) int {
	env := NewEnv(ui.System())
	var wrong atomic.Bool

	env.Printed = func(document []byte) {
		if err := checkJSON(args, document); err != nil {
			fmt.Fprintln(os.Stderr, err)
			wrong.Store(true)
		}
	}

	verifier := &adviceVerifier{args: args, getenv: os.Getenv, now: time.Now}

	verifiesAdvice := os.Getenv(adviceReportVar) != ""
	if verifiesAdvice {
		env.Streams.Tee(&verifier.output)
	}

	markCancellation(env)

	code := int(Run(context.Background(), env, args))

	if verifiesAdvice {
		if err := verifier.verify(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			wrong.Store(true)
		}
	}

	if wrong.Load() {
		return 99
	}

	return exitAsDocumented(args, code)
}

// Lists and maps are never null, so consumers can iterate without a check.
func TestListsAreNeverNull(t *testing.T) {
	data, err := jsonv2.Marshal([]any{[]int(nil), map[string]int(nil)}, stdoutJSONOptions)
	if string(data) != "[[],{}]" {
		t.Errorf("%s, %v", data, err)
	}
}
