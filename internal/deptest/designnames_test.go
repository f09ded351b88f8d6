package deptest

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	codeSpan  = regexp.MustCompile("`([^`\n]+)`")
	fileName  = regexp.MustCompile(`^[\w/.-]*\w\.go$`)
	testName  = regexp.MustCompile(`\b(?:Test|Fuzz|Benchmark)[A-Z]\w+\b\*?`)
	qualified = regexp.MustCompile(`^\w+(\.\w+)*(\(\))?$`)
	mixedCase = regexp.MustCompile(`^[A-Za-z]*[a-z][A-Z]\w*$|^[A-Z][a-z]+$`)
	word      = regexp.MustCompile(`\w+`)
)

// foreign has the names that belong to other projects, or stand for a name that the reader chooses.
var foreign = []string{"BatchApplyCh", "ObtainCertificate", "NewACL", "AllowOperation", "views/NAME.go"}

// A sourceIndex has the names that the design pages may use.
type sourceIndex struct {
	files map[string]bool // the paths of Go files, and each of their suffixes
	names map[string]bool // identifiers, and the words of string literals; not those of comments
	pages []string
}

func indexSource(t *testing.T, tree fs.FS) sourceIndex {
	index := sourceIndex{files: map[string]bool{}, names: map[string]bool{}}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && name != "." && strings.HasPrefix(entry.Name(), "."):
			return fs.SkipDir
		case path.Base(name) == "DESIGN.md":
			index.pages = append(index.pages, name)
		case path.Ext(name) == ".go" && path.Base(name) != "designnames_test.go":
			source, err := fs.ReadFile(tree, name)
			if err != nil {
				return err
			}
			index.add(name, source)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return index
}

func (index sourceIndex) add(name string, source []byte) {
	for suffix := name; suffix != ""; _, suffix, _ = strings.Cut(suffix, "/") {
		index.files[suffix] = true
	}
	var tokens scanner.Scanner
	tokens.Init(token.NewFileSet().AddFile(name, -1, len(source)), source, nil, 0)
	for {
		_, kind, text := tokens.Scan()
		switch kind {
		case token.EOF:
			return
		case token.IDENT:
			index.names[text] = true
		case token.STRING:
			for _, w := range word.FindAllString(text, -1) {
				index.names[w] = true
			}
		}
	}
}

// unknownIn returns the Go files, identifiers and tests that a page names, and that do not exist.
func (index sourceIndex) unknownIn(page string) (unknown []string) {
	for _, span := range codeSpan.FindAllStringSubmatch(page, -1) {
		code := span[1]
		if fileName.MatchString(code) {
			if !index.files[strings.TrimLeft(code, "./")] {
				unknown = append(unknown, code)
			}
			continue
		}
		if !qualified.MatchString(code) {
			continue
		}
		for _, name := range word.FindAllString(code, -1) {
			if mixedCase.MatchString(name) && !index.names[name] {
				unknown = append(unknown, code)
			}
		}
	}
	for _, name := range testName.FindAllString(codeSpan.ReplaceAllString(page, ""), -1) {
		if !strings.HasSuffix(name, "*") && !index.names[name] {
			unknown = append(unknown, name)
		}
	}
	return unknown
}

func TestDesignPagesNameWhatExists(t *testing.T) {
	tree := os.DirFS("../..")
	index := indexSource(t, tree)
	for _, name := range index.pages {
		page, err := fs.ReadFile(tree, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, unknown := range index.unknownIn(string(page)) {
			if !slices.Contains(foreign, unknown) {
				t.Errorf("%s names %s, which is not in the source", name, unknown)
			}
		}
	}
}

func TestUnknownNamesAreFound(t *testing.T) {
	index := sourceIndex{files: map[string]bool{}, names: map[string]bool{}}
	index.add("core/read.go", []byte("package core\n// oldName\nfunc newName() {}"))
	got := strings.Join(index.unknownIn("`read.go`, `core/write.go`, `core.newName`, `oldName`, `plain`, and TestGone"), " ")
	if want := "core/write.go oldName TestGone"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
