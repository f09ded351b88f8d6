package deptest

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"index/suffixarray"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "add new phrases to "+wordingFile+", and rewrite the table of key spaces")

const (
	wordingFile   = "testdata/wording.txt"
	wordingHeader = "# Phrases of the product that slow tests expect. \"make generate\" updates this file; see TestWordingOfSlowTests.\n"
)

var (
	// slowTests matches the files of the tests that drive real processes, most of which CI does not run for every change.
	slowTests = regexp.MustCompile(`^(internal/e2e/.*_test\.go|ui/flows/.*_test\.go|cmd/conclave/testdata/e2e/.*)$`)
	// notProduct matches the files of all other tests, and of tools.
	notProduct = regexp.MustCompile(`_test\.go$|\.pb\.go$|test(data|kit)?/|^(\.|bench/|docs/|jepsen/|scripts/|internal/(e2e|compat)/)`)
	// A phrase has at least two words. It ends at digits and punctuation, where messages have values and patterns have operators.
	phrase = regexp.MustCompile(`\b[A-Za-z]+( [A-Za-z]+)+\b`)
	// ownMessage matches the functions whose arguments are a test's own messages.
	ownMessage = regexp.MustCompile(`^(Error|Fatal|Log|Skip)f?$`)
	// describedWait matches the functions whose first arguments are the test and its own message.
	describedWait = regexp.MustCompile(`^testwait\.(For|Until|Equal|Contains|Receive)$`)
	// scriptExpectation matches the lines of a command script that expect output.
	scriptExpectation = regexp.MustCompile(`(?m)^std(?:out|err) (.*)$`)
)

// A slow test that looks for a message or a label fails only when its shard runs next. This test fails as soon as the product no
// longer has a phrase that it once shared with such a test.
func TestWordingOfSlowTests(t *testing.T) {
	t.Parallel()
	expected, product := readPhrases(t, os.DirFS("../.."))
	recorded, err := os.ReadFile(wordingFile)
	if err != nil {
		t.Fatal(err)
	}
	known := strings.Split(string(recorded), "\n")
	current := []byte(wordingHeader)
	for _, text := range slices.Sorted(maps.Keys(expected)) {
		if len(product.Lookup([]byte(text), 1)) == 0 {
			if !slices.Contains(known, text) {
				continue
			}
			t.Errorf("%s expects %q, which the product no longer has. Update that test and run it. If it does not depend on the phrase, "+
				"delete the line from internal/deptest/%s", expected[text], text, wordingFile)
		}
		current = append(current, text+"\n"...)
	}
	if *update {
		if err := os.WriteFile(wordingFile, current, 0o644); err != nil {
			t.Fatal(err)
		}
	} else if !slices.Equal(current, recorded) {
		t.Errorf("%s is out of date: run 'make generate'", wordingFile)
	}
}

// readPhrases returns the phrases of the slow tests, each with a file that has it, and an index of the product's texts.
func readPhrases(t *testing.T, tree fs.FS) (expected map[string]string, product *suffixarray.Index) {
	expected = map[string]string{}
	var texts []byte
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || entry.IsDir():
			return err
		case slowTests.MatchString(name):
			for _, text := range phrase.FindAllString(textOf(t, tree, name), -1) {
				expected[text] = name
			}
		case !notProduct.MatchString(name) && slices.Contains([]string{".go", ".html", ".js"}, path.Ext(name)):
			texts = append(texts, textOf(t, tree, name)...)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return expected, suffixarray.New(texts)
}

// textOf returns the string literals of a Go file, the expectations of a command script, or all of another file.
func textOf(t *testing.T, tree fs.FS, name string) string {
	source, err := fs.ReadFile(tree, name)
	if err != nil {
		t.Fatal(err)
	}
	isTest := slowTests.MatchString(name)
	if path.Ext(name) != ".go" && !isTest {
		return string(source)
	}
	var text strings.Builder
	if path.Ext(name) != ".go" {
		for _, line := range scriptExpectation.FindAllStringSubmatch(string(source), -1) {
			text.WriteString(line[1] + "\n")
		}
		return text.String()
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.CallExpr:
			if describedWait.MatchString(types.ExprString(node.Fun)) {
				node.Args = node.Args[2:]
			}
			method, ok := node.Fun.(*ast.SelectorExpr)
			return !isTest || !ok || !ownMessage.MatchString(method.Sel.Name)
		case *ast.BasicLit:
			if value, err := strconv.Unquote(node.Value); err == nil { // or it is a number
				text.WriteString(value + "\n")
			}
		}
		return true
	})
	return text.String()
}
