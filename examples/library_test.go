package examples_test

import (
	"errors"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"ebb/pdclient/pdtest"
)

var publicPackages = []string{
	"ebb/topology", "ebb/topology/file", "ebb/pdclient", "ebb/pdclient/cluster", "ebb/operators", "ebb/sshexec", "ebb/jq",
}

func TestFindOrphansFromAnotherModule(t *testing.T) {
	pd := pdtest.New(t, pdtest.V8_5)
	pd.AddStores(1, 2, 3)
	pd.AddRegions(1, 1, 2, 3)
	pd.DropStore(3)

	endpoint, err := url.Parse(pd.URLs()[0])
	if err != nil {
		t.Fatal(err)
	}

	root, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}

	// The module has ebb's requirements, so that it builds from the module cache alone.
	goMod := strings.Replace(readFile(t, "../go.mod"), "module ebb", "module example.com/find-orphans", 1)
	dir := t.TempDir()

	for name, content := range map[string]string{
		"go.mod":        goMod + fmt.Sprintf("\nrequire ebb v0.0.0\nreplace ebb => %q\n", root),
		"go.sum":        readFile(t, "../go.sum"),
		"main.go":       readFile(t, "find-orphans/main.go"),
		"topology.yaml": fmt.Sprintf("pd_servers: [{host: %s, client_port: %s}]", endpoint.Hostname(), endpoint.Port()),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	got := runGo(t, dir, "run", ".", "topology.yaml")
	if want := "Region 1000 has a peer on store 3: safe: "; !strings.HasPrefix(got, want) || strings.Count(got, "\n") != 1 {
		t.Errorf("got %q, want one line that starts with %q", got, want)
	}

	pd.ExpectWrites(t)
}

// Another module cannot name an internal type, so none may be reachable from the public API.
func TestPublicAPIHasNoInternalTypes(t *testing.T) {
	exportFiles := map[string]string{}

	args := append([]string{"list", "-export", "-f", "{{.ImportPath}} {{.Export}}"}, publicPackages...)
	for line := range strings.Lines(runGo(t, ".", args...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exportFiles[path] = file
	}

	packages := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exportFiles[path])
	})
	w := apiWalker{t: t, seen: map[types.Type]bool{}}

	for _, path := range publicPackages {
		pkg, err := packages.Import(path)
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				w.walk(path+"."+name, pkg.Scope().Lookup(name).Type())
			}
		}
	}
}

// apiWalker reports the internal types that are reachable through exported or embedded members.
type apiWalker struct {
	t    *testing.T
	seen map[types.Type]bool
}

func (w apiWalker) walk(where string, typ types.Type) {
	if w.seen[typ] {
		return
	}

	w.seen[typ] = true

	switch typ := types.Unalias(typ).(type) {
	case *types.Named:
		w.walkNamed(where, typ)
	case *types.Struct:
		for field := range typ.Fields() {
			if field.Exported() || field.Embedded() {
				w.walk(where+"."+field.Name(), field.Type())
			}
		}
	case *types.Interface:
		for method := range typ.Methods() {
			w.walk(where+"."+method.Name(), method.Type())
		}
	case *types.Signature:
		w.walk(where, typ.Params())
		w.walk(where, typ.Results())
	case *types.Tuple:
		for v := range typ.Variables() {
			w.walk(where, v.Type())
		}
	case *types.Map:
		w.walk(where, typ.Key())
		w.walk(where, typ.Elem())
	case interface{ Elem() types.Type }: // pointer, slice, array or channel
		w.walk(where, typ.Elem())
	}
}

func (w apiWalker) walkNamed(where string, typ *types.Named) {
	for arg := range typ.TypeArgs().Types() {
		w.walk(where, arg)
	}

	switch pkg := typ.Obj().Pkg(); {
	case pkg == nil || !strings.HasPrefix(pkg.Path(), "ebb/"):
		return
	case strings.Contains(pkg.Path()+"/", "/internal/"):
		w.t.Errorf("%s exposes %s", where, typ)
		return
	}

	w.walk(where, typ.Underlying())

	for method := range typ.Methods() {
		if method.Exported() {
			w.walk(where+"."+method.Name(), method.Type())
		}
	}
}

// runGo runs the go command without network access, and returns its standard output.
func runGo(t *testing.T, dir string, args ...string) string {
	t.Helper()

	command := exec.CommandContext(t.Context(), "go", args...)
	command.Dir, command.Env = dir, append(os.Environ(), "GOPROXY=off", "GOWORK=off")

	out, err := command.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		t.Fatalf("%v: %v\n%s", command, err, exit.Stderr)
	}

	if err != nil {
		t.Fatal(err)
	}

	return string(out)
}

func readFile(t *testing.T, name string) string {
	t.Helper()

	content, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}

	return string(content)
}
