package catalogue_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

var update = flag.Bool("update", false, "write events.md, api/ and the table of fields in limits.md, in docs/reference")

// A feature is a row of the page.
type feature struct {
	manifest.Manifest
	name string
	// newer is what a restore does with a mount that is newer than the snapshot.
	newer string
}

func features(t *testing.T) (all []feature) {
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := e.Backend.Routes(e.Options)
		if err != nil {
			t.Fatal(err)
		}
		f := feature{Manifest: manifest.Of(e.Backend, e.Options, routes), name: "`" + e.Backend.Type() + "`", newer: "removed"}
		switch {
		case e.IsLogin():
			f.name, f.newer = "`auth/"+e.Backend.Type()+"`", "removed, unless access is kept"
		case f.Irreplaceable():
			f.newer = "kept"
		case f.Has(manifest.External):
			f.newer = "kept if it has " + names(f.Data, func(d manifest.Data) bool { return d.Class == manifest.Access|manifest.External })
		}
		if !slices.Contains(catalogue.Mountable(e.IsLogin()), e.Backend.Type()) {
			f.newer = ""
		}
		for _, part := range f.Parts {
			all = append(all, feature{Manifest: part, name: part.Name})
		}
		if f.Parts == nil && !slices.ContainsFunc(all, func(other feature) bool { return other.name == f.name }) {
			all = append(all, f)
		}
	}
	return all
}

func names(data []manifest.Data, wanted func(manifest.Data) bool) string {
	var all []string
	for _, d := range data {
		if wanted(d) && !slices.Contains(all, d.Name) {
			all = append(all, d.Name)
		}
	}
	return strings.Join(all, "; ")
}

func (f feature) ofClass(c manifest.Class) string {
	return names(f.Data, func(d manifest.Data) bool { return d.Class == c })
}

// routes lists the patterns that have one of some classes.
func (f feature) routes(c manifest.RouteClass) string {
	var all []string
	for _, class := range slices.Sorted(maps.Keys(f.Routes)) {
		for _, pattern := range f.Routes[class] {
			if class&c != 0 {
				all = append(all, "`"+pattern+"`")
			}
		}
	}
	return strings.Join(all, ", ")
}

func restoreRows(f feature) [][]string {
	return [][]string{{f.ofClass(manifest.Content), f.ofClass(manifest.Access), f.ofClass(manifest.Access | manifest.External), f.ofClass(manifest.External), f.newer}}
}

func copyRows(f feature) [][]string {
	return [][]string{{f.routes(manifest.Calls), f.routes(manifest.Attests), f.routes(manifest.Verifies)}}
}

func moveRows(f feature) (rows [][]string) {
	for _, p := range f.Paths {
		rows = append(rows, []string{p.Name, string(p.OnMove), string(p.OnDisable)})
	}
	return rows
}

func credentialRows(f feature) (rows [][]string) {
	for _, c := range f.Credentials {
		rows = append(rows, []string{string(c.Name), string(c.Cause), string(c.Expiry), string(c.Revocation), string(c.Storage), c.Advice})
	}
	return rows
}

func jobRows(f feature) (rows [][]string) {
	for _, j := range f.Jobs {
		onCopy := map[bool]string{true: "waits", false: "runs"}[j.Reach == manifest.Outside || j.When != ""]
		rows = append(rows, []string{"`" + j.Name + "`", j.Does, cmp.Or(j.When, strings.Replace(fmt.Sprint("checks every ", j.Every), "m0s", "m", 1)), onCopy})
	}
	return rows
}

func table(all []feature, heading string, rows func(feature) [][]string) string {
	text := "| feature | " + heading + " |\n" + strings.Repeat("|---", 2+strings.Count(heading, "|")) + "|\n"
	for _, f := range all {
		name := f.name
		for _, row := range rows(f) {
			if strings.Join(row, "") != "" {
				text, name = text+strings.Join(strings.Fields("| "+name+" | "+strings.Join(row, " | ")+" |"), " ")+"\n", ""
			}
		}
	}
	return text
}

func TestEventsPage(t *testing.T) {
	const path = "../docs/reference/events.md"
	frame, err := os.ReadFile("testdata/events.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := features(t)
	page := strings.NewReplacer(
		"{{restore}}\n", table(all, "content | access | access and external | external | a newer mount", restoreRows),
		"{{copy}}\n", table(all, "rejected at an external call | always rejected | still ask the identity provider", copyRows),
		"{{move}}\n", table(all, "what | on a move | on disabling", moveRows),
		"{{credentials}}\n", table(all, "credential | who is behind it | expires | revocation | secret part | if it still works", credentialRows),
		"{{jobs}}\n", table(all, "job | purpose | schedule | on a copy", jobRows),
	).Replace(string(frame))
	if *update {
		err = os.WriteFile(path, []byte(page), 0o644)
	}
	if written, failure := os.ReadFile(path); cmp.Or(err, failure) != nil || string(written) != page {
		t.Errorf("%s is out of date: run 'make generate' (%v)", path, cmp.Or(err, failure))
	}
}
