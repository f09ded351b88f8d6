package deptest

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"regexp"
	"strings"
	"testing"
)

const (
	spacesFile  = "../../core/txn/spaces.go"
	coreDesign  = "../../core/DESIGN.md"
	spacesTitle = "| space | constant | contents |\n|---|---|---|\n"
)

func TestTableOfKeySpaces(t *testing.T) {
	page, err := os.ReadFile(coreDesign)
	if err != nil {
		t.Fatal(err)
	}
	table := regexp.MustCompile(regexp.QuoteMeta(spacesTitle) + `(\|.*\n)*`)
	if !table.Match(page) {
		t.Fatalf("%s has no table of key spaces", coreDesign)
	}
	want := table.ReplaceAllLiteralString(string(page), spacesTitle+keySpaceRows(t))
	if want == string(page) {
		return
	}
	if !*update {
		t.Fatalf("the table of key spaces in %s is outdated: run make generate", coreDesign)
	}
	if err := os.WriteFile(coreDesign, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}

// keySpaceRows returns a row for each constant of type fsm.Space, with its comment.
func keySpaceRows(t *testing.T) string {
	file, err := parser.ParseFile(token.NewFileSet(), spacesFile, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	var rows strings.Builder
	for node := range ast.Preorder(file) {
		constant, ok := node.(*ast.ValueSpec)
		if !ok || constant.Type == nil || types.ExprString(constant.Type) != "fsm.Space" {
			continue
		}
		name := constant.Names[0].Name
		comment := strings.Join(strings.Fields(constant.Doc.Text()), " ")
		contents, ok := strings.CutPrefix(comment, name+" has ")
		if !ok {
			t.Fatalf("the comment of %s must begin with %q", name, name+" has")
		}
		fmt.Fprintf(&rows, "| %s | `%s` | %s |\n", types.ExprString(constant.Values[0]), name, contents)
	}
	return rows.String()
}
