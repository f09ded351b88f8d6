package sys_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/widening"
	"github.com/conclave-secrets/conclave/internal/runtime/version"
	"github.com/conclave-secrets/conclave/policy"
)

var update = flag.Bool("update", false, "write testdata/gains.txt, and add new routes to routes.txt")

func readLines(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A new route, or a new permission for an old one, fails until a reviewer has checked what it grants to older policies. The files
// rights.txt have the routes of this source tree, which TestRights in package core checks.
func TestRoutesAreReviewed(t *testing.T) {
	var current, reviewed []string
	for _, pattern := range []string{"../../*/*/rights.txt", "../../*/*/*/rights.txt"} {
		files, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			for line := range strings.Lines(readLines(t, file)) {
				current = append(current, strings.Join(strings.Fields(line), " "))
			}
		}
	}
	current = append(current, sys.Acts...)
	for _, r := range widening.Routes() {
		if r.Remark == "node" {
			reviewed = append(reviewed, r.Path)
		} else {
			reviewed = append(reviewed, r.Path+" "+r.Needs)
		}
	}
	for _, route := range reviewed {
		if !slices.Contains(current, route) {
			t.Errorf("routes.txt has a route that does not exist: %s", route)
		}
	}
	added := slices.DeleteFunc(current, func(route string) bool { return slices.Contains(reviewed, route) })
	if len(added) > 0 && !*update {
		t.Fatalf("routes.txt lacks %q: run make generate", added)
	}
	text := readLines(t, routesFile)
	if len(added) > 0 {
		text += unreviewedLines(added)
		if err := os.WriteFile(routesFile, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if strings.Contains(text, unreviewed) {
		t.Errorf("internal/access/widening/routes.txt has routes below the line %q", unreviewed)
	}
}

const (
	routesFile = "../../internal/access/widening/routes.txt"
	unreviewed = "# Not reviewed: follow the instructions at the top of this file, and replace this line with the result."
)

// unreviewedLines returns what to append to routes.txt for new routes, each given as its path and its permissions.
func unreviewedLines(routes []string) string {
	lines := "\n" + unreviewed + "\n"
	for _, route := range routes {
		path, needs, _ := strings.Cut(route, " ")
		if slices.Contains(sys.Acts, route) {
			needs = "(write its permissions here); node"
		}
		lines += fmt.Sprintf("%-60s %s\n", path, needs)
	}
	return lines
}

// A route that no release has promised cannot be listed under an earlier release, where it would count as known.
func TestNewRoutesAreListedAsNew(t *testing.T) {
	variables := regexp.MustCompile(`/?\{[^}]*\}|/$`)
	released := map[string]bool{}
	for line := range strings.Lines(readLines(t, "../../internal/compat/surface/released.txt")) {
		if f := strings.Fields(line); len(f) == 3 && f[0] == "http" {
			released[f[1]+" "+variables.ReplaceAllString(f[2], "")] = true
		}
	}
	methods := map[string]string{"read": "GET", "list": "GET", "scan": "GET", "create": "POST", "update": "POST",
		"write": "POST", "patch": "PATCH", "delete": "DELETE"}
	for _, r := range widening.Routes() {
		method := methods[strings.TrimSuffix(strings.Fields(r.Needs)[0], ",")]
		if r.Release != version.Source && r.Remark != "node" && r.Remark != "grpc" && !released[method+" "+variables.ReplaceAllString("/"+r.Path, "")] {
			t.Errorf("%s %s is listed under %s, and no release has it", r.Path, r.Needs, r.Release)
		}
	}
}

// typical are wildcard policies as users wrote them for the first release.
var typical = []struct{ name, rules string }{
	{"application", "secret/data/app/* read; secret/metadata/app/* list; database/creds/+ read"},
	{"owner of mounts", "secret/* create,read,update,patch,delete,list; old/* create,read,update,delete,list; database/* create,read,update,delete,list"},
	{"help desk", "auth/userpass/* create,read,update,list; auth/userpass/users/admin* deny"},
	{"user administrator", "auth/userpass/users/* create,read,update,delete,list; auth/token/* create,read,update,list"},
	{"auditor", "sys/* read,list; secret/* deny"},
	{"operator", "sys/* create,read,update,delete,list,sudo; sys/policies/* deny; sys/policy/* deny; secret/* deny"},
	{"lease administrator", "sys/leases/* read,update,list,sudo"},
	{"reader of everything", "* read; sys/* deny"},
	{"reader of any configuration", "+/config read; auth/+/config read"},
}

// What typical policies gain with each release is in testdata/gains.txt, so that it shows in review.
func TestWhatWildcardsGain(t *testing.T) {
	var all []engine.Mount
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		all = append(all, engine.Mount{Path: e.Path, Type: e.Backend.Type(), Options: e.Options})
	}
	routes := widening.In(all)
	if !slices.Equal(routes, widening.Routes()) {
		t.Fatalf("the catalogue's mounts have %d of the %d listed routes: see listedAt", len(routes), len(widening.Routes()))
	}
	got := "# The routes that typical policies gain with each release. internal/access/widening/routes.txt says why each is acceptable.\n"
	for _, p := range typical {
		text := ""
		for rule := range strings.SplitSeq(p.rules, "; ") {
			pattern, capabilities, _ := strings.Cut(rule, " ")
			text += fmt.Sprintf("path %q { capabilities = [\"%s\"] }\n", pattern, strings.ReplaceAll(capabilities, ",", `", "`))
		}
		parsed, err := policy.Parse("typical", text)
		if err != nil {
			t.Fatal(err)
		}
		got += "\n" + p.name + ": " + p.rules + "\n"
		for _, r := range widening.Gains(parsed, "", routes) {
			got += fmt.Sprintf("  %-9s %-50s %s\n", r.Release, r.Path, r.Needs)
		}
		if gained := widening.Gains(parsed, version.Source, routes); gained != nil {
			t.Errorf("%s, reviewed on this release, gains %v", p.name, gained)
		}
	}
	const golden = "testdata/gains.txt"
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got != readLines(t, golden) {
		t.Error("typical policies gain other routes than were reviewed: run 'make generate', and review the change of " + golden)
	}
}
