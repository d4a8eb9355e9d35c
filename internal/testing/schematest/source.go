package schematest

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// source reads what reflection does not provide from the Go files: the comments.
type source struct {
	t        testing.TB
	root     string
	packages map[string][]ast.Spec
}

// listSpecs returns the top-level types, constants and variables in the package of a type of ebb.
func (s *source) listSpecs(of reflect.Type) []ast.Spec {
	dir, isOwn := strings.CutPrefix(of.PkgPath(), "ebb/")
	if !isOwn || s.packages[dir] != nil {
		return s.packages[dir]
	}

	paths, _ := filepath.Glob(filepath.Join(s.root, dir, "*.go")) // the pattern is valid

	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}

		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments)
		if err != nil {
			s.t.Fatal(err)
		}

		for _, decl := range file.Decls {
			if group, ok := decl.(*ast.GenDecl); ok {
				s.packages[dir] = append(s.packages[dir], group.Specs...)
			}
		}
	}

	return s.packages[dir]
}

// findComment returns the comment of a field as one line, or "".
func (s *source) findComment(f field) string {
	hasName := func(name *ast.Ident) bool { return name.Name == f.Name }

	for _, spec := range s.listSpecs(f.owner) {
		if named, ok := spec.(*ast.TypeSpec); !ok || named.Name.Name != f.owner.Name() {
			continue
		}

		for node := range ast.Preorder(spec) {
			if declared, ok := node.(*ast.Field); ok && slices.ContainsFunc(declared.Names, hasName) {
				return strings.Join(strings.Fields(cmp.Or(declared.Doc.Text(), declared.Comment.Text())), " ")
			}
		}
	}

	return ""
}
