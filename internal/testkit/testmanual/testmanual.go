// Package testmanual gives tests the files that the manual prints, as a reader would save them, and the login of a reader who has
// followed the production page.
//
// Invariant: a file's text comes from the page, and ends in a newline. A test that retypes or trims a file can pass although the
// manual's version fails, so no test does either.
//
// Start at Open.
package testmanual

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// start is the test's package folder, even if the test changes its working directory later.
var start, errStart = os.Getwd()

// A Page is a Markdown file of the repository, or a section of one.
type Page struct {
	t          testing.TB
	name, text string
}

// Open reads a page by its path in the repository, such as docs/guides/ssh.md.
func Open(t testing.TB, name string) Page {
	t.Helper()
	if errStart != nil {
		t.Fatal(errStart)
	}
	root := start
	for {
		if _, err := os.Stat(filepath.Join(root, "go.mod")); err == nil || root == filepath.Dir(root) {
			break
		}
		root = filepath.Dir(root)
	}
	text, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return Page{t, name, string(text)}
}

// Then returns the page followed by another that continues it.
func (p Page) Then(name string) Page {
	p.t.Helper()
	return Page{p.t, p.name + " and " + name, p.text + "\n" + Open(p.t, name).text}
}

// Text returns the page's Markdown.
func (p Page) Text() string { return p.text }

// Section returns the part of the page below a second-level heading.
func (p Page) Section(heading string) Page {
	p.t.Helper()
	_, text, found := strings.Cut(p.text, "\n## "+heading+"\n")
	if !found {
		p.t.Fatalf("%s has no section %q", p.name, heading)
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return Page{p.t, p.name + ", " + heading, text + "\n"}
}

var fenced = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// Blocks returns the code blocks in a language, of which there must be at least one. "" means those that name no language.
func (p Page) Blocks(language string) (all []File) {
	p.t.Helper()
	for _, m := range fenced.FindAllStringSubmatch(p.text, -1) {
		if m[1] == language {
			all = append(all, File{p.t, m[2]})
		}
	}
	if all == nil {
		p.t.Fatalf("%s has no block in the language %q", p.name, language)
	}
	return all
}

// Block returns the first code block in a language.
func (p Page) Block(language string) File {
	p.t.Helper()
	return p.Blocks(language)[0]
}

// Cat returns the file that a console block shows with "$ cat NAME".
func (p Page) Cat(name string) File {
	p.t.Helper()
	m := regexp.MustCompile(`(?ms)^\$ cat ` + regexp.QuoteMeta(name) + "\n(.*?)^(?:\\$ |```)").FindStringSubmatch(p.text)
	if m == nil {
		p.t.Fatalf("%s does not show the file %s", p.name, name)
	}
	return File{p.t, m[1]}
}

// A File is a file that a page prints.
type File struct {
	t    testing.TB
	text string
}

// Replace replaces the page's placeholders, in pairs of old and new text. The file must contain each of them.
func (f File) Replace(pairs ...string) File {
	f.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if !strings.Contains(f.text, pairs[i]) {
			f.t.Fatalf("the page has no %q in\n%s", pairs[i], f.text)
		}
	}
	return File{f.t, strings.NewReplacer(pairs...).Replace(f.text)}
}

// Append adds a line, where the page tells its reader to.
func (f File) Append(line string) File { return File{f.t, f.text + line + "\n"} }

// An Editor is a way to save text. Each ends the last line.
type Editor string

// The editors.
const (
	Unix    Editor = "LF"
	Windows Editor = "CRLF"
	Notepad Editor = "CRLF and a byte-order mark"
)

// Editors returns all editors. Conclave must read the files of each; other programs need only read those of Unix.
func Editors() []Editor { return []Editor{Unix, Windows, Notepad} }

// Text returns the contents of the file as an editor saves it.
func (f File) Text(e Editor) string {
	switch e {
	case Windows:
		return strings.ReplaceAll(f.text, "\n", "\r\n")
	case Notepad:
		return "\ufeff" + f.Text(Windows)
	}
	return f.text
}

// Save writes the file as an editor would, and returns its path.
func (f File) Save(e Editor, dir, name string) string {
	f.t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(f.Text(e)), 0o600); err != nil {
		f.t.Fatal(err)
	}
	return path
}
