package main

import (
	"bytes"
	"html"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

var (
	siteLink = regexp.MustCompile(`<(?:a|img)\b[^>]*? (?:href|src)="([^"]*)"`)
	siteID   = regexp.MustCompile(` id="([^"]*)"`)
)

// The site has every page of the manual and a search index, no link in it is broken, and two builds are equal.
func TestSite(t *testing.T) {
	testenv.Program(t, "mdbook")
	t.Chdir("../..")
	build := func() tree {
		site, err := (&release{source: source{"1.2.0", time.Unix(1_800_000_000, 0)}, work: t.TempDir()}).site()
		if err != nil {
			t.Fatal(err)
		}
		return site
	}
	site := build()
	if !maps.EqualFunc(site, build(), func(a, b file) bool { return bytes.Equal(a.content, b.content) }) {
		t.Error("two builds differ")
	}
	if !slices.ContainsFunc(site.paths(), func(name string) bool { return strings.HasPrefix(name, "searchindex") }) {
		t.Error("the site has no search index")
	}
	manual, err := readTree("docs")
	if err != nil {
		t.Fatal(err)
	}
	for name := range manual {
		if page, ok := strings.CutSuffix(name, ".md"); ok && site["docs/"+page+".html"].content == nil {
			t.Errorf("the site lacks docs/%s", name)
		}
	}
	anchors := map[string]bool{}
	for name, f := range site {
		anchors[name+"#"] = true
		for _, m := range siteID.FindAllSubmatch(f.content, -1) {
			anchors[name+"#"+string(m[1])] = true
		}
	}
	for name, f := range site {
		for _, m := range siteLink.FindAllSubmatch(f.content, -1) {
			link := html.UnescapeString(string(m[1]))
			target, anchor, _ := strings.Cut(link, "#")
			target = path.Join(path.Dir(name), target)
			if strings.HasPrefix(link, "#") {
				target = name
			}
			if path.Ext(name) == ".html" && !strings.Contains(link, "://") && !anchors[target+"#"+anchor] {
				t.Errorf("%s: the link %s is broken", name, link)
			}
		}
	}
}
