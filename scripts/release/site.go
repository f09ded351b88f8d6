package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// This file builds the manual as a static site, with mdBook. Pages keep their paths in the repository, so a page that the CLI or the web UI
// names is at the same path, with ".html".

// manualIndex is the page whose tables become the sidebar.
const manualIndex = "docs/README.md"

// The default preprocessors are off: one would rename README.md and break the links to it, and the other reads "{{#…}}" in examples.
const bookConfig = `[book]
title = "Conclave %s"
[build]
create-missing = false
use-default-preprocessors = false
[output.html]
no-section-label = true
smart-punctuation = false
[output.html.fold]
enable = true
[output.html.print]
enable = false
`

var (
	markdownLink = regexp.MustCompile(`(!?)\[((?:[^\[\]]|\[[^\]]*\])*)\]\(([^)\s#]*)(#[^)\s]*)?\)`)
	indexGroup   = regexp.MustCompile(`^\| \*\*(.*)\*\* \|`)
	pageTitle    = regexp.MustCompile(`(?m)^# (.*)$`)
)

// site returns the files of the site.
func (r *release) site() (tree, error) {
	if _, err := exec.LookPath("mdbook"); err != nil {
		return nil, errors.New("the manual's site needs mdBook 0.5: install it, or run 'make test-deps'")
	}
	summary, pages, err := sidebar()
	if err != nil {
		return nil, err
	}
	book := tree{"book.toml": {content: fmt.Appendf(nil, bookConfig, r.version)}, "src/SUMMARY.md": {content: []byte(summary)}}
	for _, page := range pages {
		if err := addPage(book, page, pages); err != nil {
			return nil, err
		}
	}
	dir := filepath.Join(r.work, "book")
	if err := book.write(dir); err != nil {
		return nil, err
	}
	if _, err := output(exec.Command("mdbook", "build", dir)); err != nil {
		return nil, err
	}
	return readTree(filepath.Join(dir, "book"))
}

// sidebar returns mdBook's SUMMARY.md, and the paths of its pages.
func sidebar() (_ string, pages []string, _ error) {
	index, err := os.ReadFile(manualIndex)
	if err != nil {
		return "", nil, err
	}
	var summary strings.Builder
	summary.WriteString("[Overview](README.md)\n[Contents](" + manualIndex + ")\n")
	pages, indent := []string{"README.md", manualIndex}, ""
	for line := range strings.Lines(string(index)) {
		if part, ok := strings.CutPrefix(line, "## "); ok {
			summary.WriteString("\n# " + part + "\n")
			indent = ""
		} else if group := indexGroup.FindStringSubmatch(line); group != nil {
			summary.WriteString("- [" + group[1] + "]()\n")
			indent = "  "
		} else if link := markdownLink.FindStringSubmatch(line); link != nil && strings.HasPrefix(line, "| [") {
			page := path.Join("docs", link[3])
			fmt.Fprintf(&summary, "%s- [%s](%s)\n", indent, link[2], page)
			pages = append(pages, page)
			if path.Base(page) != "README.md" || !strings.HasPrefix(page, "docs/") {
				continue
			}
			generated, _ := fs.Glob(os.DirFS("."), path.Dir(page)+"/*.md") // the pattern is valid
			for _, other := range slices.DeleteFunc(generated, func(p string) bool { return p == page }) {
				text, err := os.ReadFile(other)
				if err != nil {
					return "", nil, err
				}
				fmt.Fprintf(&summary, "%s  - [%s](%s)\n", indent, pageTitle.FindSubmatch(text)[1], other)
				pages = append(pages, other)
			}
		}
	}
	return summary.String(), pages, nil
}

// addPage adds a page to the book, with the pictures and other files that it links to. A link to source code becomes text with its path.
func addPage(book tree, page string, pages []string) error {
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	parts := strings.Split(string(text), "\n```") // every second part is a code block
	for i := 0; i < len(parts); i += 2 {
		parts[i] = markdownLink.ReplaceAllStringFunc(parts[i], func(link string) string {
			m := markdownLink.FindStringSubmatch(link)
			target := path.Join(path.Dir(page), m[3])
			if m[3] == "" || strings.Contains(m[3], "://") || slices.Contains(pages, target) {
				return link
			}
			content, err := os.ReadFile(target)
			if err != nil || slices.Contains([]string{".go", ".md"}, path.Ext(target)) { // a directory cannot be read
				return fmt.Sprintf("%s (`%s` in the source)", m[2], target)
			}
			book["src/"+target] = file{content: content}
			return link
		})
	}
	book["src/"+page] = file{content: []byte(strings.Join(parts, "\n```"))}
	return nil
}

// write writes the files of a tree below a directory.
func (t tree) write(dir string) error {
	for name, f := range t {
		name = filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, f.content, 0o644)); err != nil {
			return err
		}
	}
	return nil
}

// packSite adds the site to the release.
func (r *release) packSite() error {
	site, err := r.site()
	if err != nil {
		return err
	}
	base := "conclave_" + r.version + "_manual"
	r.files[base+".zip"], err = site.zip(base, r.time)
	return err
}
