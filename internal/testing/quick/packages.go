package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
)

// A testPackage is a Go package with the selection of its tests. Paths are relative to the top of the repository.
type testPackage struct {
	module, dir string
	tests       []test
	// paths has the strings in each test file that can name a file, as patterns for [path.Match].
	paths map[string][]string

	isChanged bool
	// isWhole selects all tests, and selected has the names of single tests.
	isWhole  bool
	selected map[string]bool
}

// A test is a test function or a script.
type test struct {
	name, file, source string
}

// listPackages returns all packages of a module.
func listPackages(module string) (packages []*testPackage, _ error) {
	out, err := output("go", "list", "-C", module, "-find", "-f",
		`{{.ImportPath}} {{join .TestGoFiles " "}} {{join .XTestGoFiles " "}}`, "./...")
	if err != nil {
		return nil, err
	}

	for line := range strings.Lines(out) {
		words := strings.Fields(line)

		p, err := loadPackage(module, strings.TrimPrefix(words[0], "ebb/"), words[1:])
		if err != nil {
			return nil, err
		}

		packages = append(packages, p)
	}

	return packages, nil
}

func loadPackage(module, dir string, testFiles []string) (*testPackage, error) {
	p := &testPackage{module: module, dir: dir, paths: make(map[string][]string), selected: make(map[string]bool)}

	for _, name := range testFiles {
		if err := p.addTestFile(path.Join(dir, name)); err != nil {
			return nil, err
		}
	}

	// The patterns are valid.
	scripts, _ := filepath.Glob(dir + "/testdata/*.txtar")
	inFolders, _ := filepath.Glob(dir + "/testdata/*/*.txtar")

	for _, file := range append(scripts, inFolders...) {
		source, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}

		p.tests = append(p.tests, test{nameScript(file), file, string(source)})
	}

	return p, nil
}

// nameScript returns the name of the subtest that runs a script.
func nameScript(file string) string {
	_, name, _ := strings.Cut(file, "/testdata/")
	if base, ok := strings.CutPrefix(name, "local-tiup/"); ok {
		return "TestLocalTiup/" + base
	}

	return "TestScripts/" + strings.TrimSuffix(name, ".txtar")
}

func (p *testPackage) addTestFile(file string) error {
	source, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	syntax, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		return err
	}

	for node := range ast.Preorder(syntax) {
		switch node := node.(type) {
		case *ast.FuncDecl:
			if isSingleTest(node) {
				body := source[node.Pos()-syntax.FileStart : node.End()-syntax.FileStart]
				p.tests = append(p.tests, test{node.Name.Name, file, string(body)})
			}
		case *ast.BasicLit:
			if text, _ := strconv.Unquote(node.Value); text == ".." || strings.Index(text, "/") > 0 {
				text = strings.NewReplacer("%s", "*", "%d", "*").Replace(text)

				// Package golden takes paths that are relative to testdata.
				p.paths[file] = append(p.paths[file], path.Join(p.dir, text), path.Join(p.dir, "testdata", text))
			}
		}
	}

	return nil
}

// isSingleTest reports whether a function is a test, and not one that runs other tests or scripts.
func isSingleTest(f *ast.FuncDecl) bool {
	name := f.Name.Name
	return f.Recv == nil && strings.HasPrefix(name, "Test") && name != "TestMain" && name != "TestScripts" && name != "TestLocalTiup"
}

// needsServers reports whether the tests of the package start a real PD, Kubernetes or TiDB, which takes minutes.
func (p *testPackage) needsServers() bool { return path.Base(p.dir) == "e2e" || p.dir == "acceptance" }

// command returns the command that runs all tests of the package.
func (p *testPackage) command() string {
	switch {
	case !p.needsServers():
		return "go test -C " + p.dir + " -short"
	case p.module == "playground":
		return "make e2e"
	}

	return "make " + strings.ReplaceAll(p.module, "/", "-")
}
