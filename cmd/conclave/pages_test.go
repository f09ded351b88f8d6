package main

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"

	"github.com/conclave-secrets/conclave/cli"
)

// pages returns all Markdown files, by their paths in the repository.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	top := os.DirFS("../..")
	err := fs.WalkDir(top, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		text, err := fs.ReadFile(top, path)
		all[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all
}

var (
	pageLink    = regexp.MustCompile(`\]\(([^)\s]*)\)`)
	pageHeading = regexp.MustCompile(`(?m)^#+ (.*)$`)
	codeBlock   = regexp.MustCompile("(?ms)^```.*?^```")
	manualPath  = regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	linkText    = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
)

// anchors returns the link anchors of a page's headings.
func anchors(page string) map[string]bool {
	all := map[string]bool{"": true}
	for _, m := range pageHeading.FindAllStringSubmatch(codeBlock.ReplaceAllString(page, ""), -1) {
		heading := linkText.ReplaceAllString(m[1], "$1")
		all[strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-', r == '_', unicode.IsLetter(r), unicode.IsDigit(r):
				return unicode.ToLower(r)
			}
			return -1
		}, heading)] = true
	}
	return all
}

// Every relative link in a Markdown file points to an existing file and heading.
func TestLinksOfPages(t *testing.T) {
	all := pages(t)
	headings := map[string]map[string]bool{}
	for path, text := range all {
		headings[path] = anchors(text)
	}
	found := 0
	for path, text := range all {
		for _, m := range pageLink.FindAllStringSubmatch(text, -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			found++
			file, heading, _ := strings.Cut(m[1], "#")
			target := path
			if file != "" {
				target = filepath.Join(filepath.Dir(path), file)
			}
			if _, err := os.Stat(filepath.Join("../..", target)); err != nil {
				t.Errorf("%s: the link %s points to no file", path, m[1])
			} else if known, isPage := headings[target]; isPage && !known[heading] {
				t.Errorf("%s: the link %s points to no heading", path, m[1])
			}
		}
	}
	if found < 100 {
		t.Errorf("only %d links were found", found)
	}
}

// Every page of the manual that a message, comment, script or deployment file mentions exists, and so does the heading.
func TestMentionsOfPages(t *testing.T) {
	all := pages(t)
	// These name paths in other projects, or are not source.
	skipped := []string{"scan/order_test.go", "scan/rules/rules_test.go", "scan/rules/borrowed", "scan/rules/DESIGN.md", ".git", ".test", ".site", "dist"}
	found := 0
	top := os.DirFS("../..")
	err := fs.WalkDir(top, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case slices.Contains(skipped, path) && entry.IsDir():
			return fs.SkipDir
		case slices.Contains(skipped, path), !entry.Type().IsRegular():
			return nil
		}
		text, err := fs.ReadFile(top, path)
		if err != nil || !bytes.Contains(text, []byte("docs/")) || bytes.IndexByte(text, 0) >= 0 {
			return err
		}
		for _, m := range manualPath.FindAllStringSubmatch(string(text), -1) {
			found++
			if page, ok := all[m[1]]; !ok || !anchors(page)[m[2]] {
				t.Errorf("%s mentions %s, which does not exist", path, m[0])
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if found < 50 {
		t.Errorf("only %d mentions were found", found)
	}
}

// The index of the manual links to every page. The CLI and API references have their own, generated indexes.
func TestIndexOfPages(t *testing.T) {
	all := pages(t)
	found := 0
	for path := range all {
		name, ok := strings.CutPrefix(path, "docs/")
		if !ok || name == "README.md" || strings.HasPrefix(name, "reference/cli/") || strings.HasPrefix(name, "reference/api/") {
			continue
		}
		found++
		if !strings.Contains(all["docs/README.md"], "]("+name+")") {
			t.Errorf("docs/README.md does not link to %s", name)
		}
	}
	if found < 30 {
		t.Errorf("only %d pages were found", found)
	}
}

// Every command in the manual's examples exists, with its flags.
func TestCommandsOfPages(t *testing.T) {
	root := newRoot(cli.Streams{})
	found := 0
	for path, text := range pages(t) {
		text = strings.ReplaceAll(text, "\\\n", " ")
		for line := range strings.Lines(text) {
			typed, ok := strings.CutPrefix(line, "$ ")
			if !ok {
				continue
			}
			typed, _, _ = strings.Cut(typed, "  #")
			typed = strings.ReplaceAll(typed, "=conclave", "=") // a user's name
			for _, m := range mentioned.FindAllStringSubmatch(typed, -1) {
				found++
				flags := typed[strings.Index(typed, m[0])+len("conclave")+len(m[1]):]
				flags, _, _ = strings.Cut(flags+" ", " -- ")
				flags, _, _ = strings.Cut(flags, " | ")
				if err := command(root, m[1], strings.ReplaceAll(flags, "=", " ")); err != nil {
					t.Errorf("%s: %s: %v", path, strings.TrimSpace(typed), err)
				}
			}
		}
	}
	if found < 100 {
		t.Errorf("only %d commands were found", found)
	}
}
