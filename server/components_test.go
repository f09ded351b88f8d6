package server

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"
)

// Only the Node and the memberBuilder know the member. A component that had it in a field could reach all others, and its fields would no
// longer list its dependencies.
func TestNoComponentRefersToTheMember(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files := token.NewFileSet()
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			spec, ok := node.(*ast.TypeSpec)
			if ok && spec.Name.Name != "Node" && spec.Name.Name != "memberBuilder" && pointsToWhole(spec.Type) {
				t.Errorf("%s: %s refers to the whole node; give it the components that it needs", files.Position(spec.Pos()), spec.Name)
			}
		}
	}
}

// pointsToWhole reports whether a type is a struct with a field of type *member, *memberBuilder or *Node.
func pointsToWhole(declared ast.Expr) bool {
	structure, ok := declared.(*ast.StructType)
	if !ok {
		return false
	}
	for _, field := range structure.Fields.List {
		pointer, ok := field.Type.(*ast.StarExpr)
		if !ok {
			continue
		}
		if name, ok := pointer.X.(*ast.Ident); ok && (name.Name == "member" || name.Name == "memberBuilder" || name.Name == "Node") {
			return true
		}
	}
	return false
}
