package adopt_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/adopt"
)

// A repository has files and old versions of one line each. In a line, | encloses the secret.
type repository struct {
	texts    map[string]string // by path or object
	findings []*scan.Finding
}

// add adds a current file, or with a year a version that was committed then.
func (r *repository) add(path, line string, year int) *scan.Finding {
	f := &scan.Finding{Rule: "any", Secret: redact.New([]byte(strings.Split(line, "|")[1])), Place: scan.Place{Path: path, Line: 1}}
	if year != 0 {
		path = fmt.Sprint(path, year)
		f.Place.Gone, f.Place.Object, f.Place.Commit = true, path, &scan.Commit{Date: time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)}
	}
	if r.texts == nil {
		r.texts = map[string]string{}
	}
	r.texts[path] = strings.ReplaceAll(line, "|", "") + "\n"
	r.findings = append(r.findings, f)
	return f
}

func (r *repository) read(name string) ([]byte, error) { return []byte(r.texts[name]), nil }

func (r *repository) plan(t *testing.T, to adopt.Place) *adopt.Plan {
	t.Helper()
	to.Mount, to.Into = "secret", "shop"
	p, err := adopt.New(r.findings, to, r.read)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func wantLines(t *testing.T, got []string, want ...string) {
	t.Helper()
	if strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestValuesOfTheHistoryGetVariables(t *testing.T) {
	var r repository
	r.add(".env", "DATABASE_URL='postgres://shop:|older-1|@db/shop?key=other-secret'", 2020)
	r.add(".env", "DATABASE_URL=postgres://shop:|newer-2|@db/shop", 2021)
	r.add("settings.py", `API_KEY = "|in-code-3|"`, 2020)
	r.add("old.yml", "token: |still-used-4|", 2020)
	r.add("app.yml", "token: |still-used-4|", 0)
	r.add("stored.yml", "token: |stored-5|", 2020).Store.State = secretloc.Current
	moved := r.add("moved.yml", "token: |moved-6|", 2020)

	p := r.plan(t, adopt.Place{History: r.read, Moved: func(f *scan.Finding) bool { return f == moved }})
	var got []string
	for _, m := range p.Moves {
		got = append(got, fmt.Sprintf("%s %s %s", m.To, m.Variable, m.Value.Expose()))
	}
	wantLines(t, got, "shop/app#token  still-used-4",
		"shop/env#database_url DATABASE_URL postgres://shop:newer-2@db/shop",
		"shop/env#database_url_2 DATABASE_URL_2 postgres://shop:older-1@db/shop?key=other-secret",
		"shop/settings#api_key API_KEY in-code-3",
		"shop/app#token  still-used-4")
	wantLines(t, p.Files(), "app.yml")
	project, err := p.Project(nil)
	if err != nil || strings.Contains(string(project), "other-secret") {
		t.Errorf("a part of an old line is in the project file: %s, %v", project, err)
	}

	p = r.plan(t, adopt.Place{})
	if len(p.Moves) != 1 || !strings.Contains(p.Left[0].Why, "--history") {
		t.Errorf("without History, the plan has %d moves, and says: %s", len(p.Moves), p.Left[0].Why)
	}
}

func TestAnEnvironmentGetsEachValueOnce(t *testing.T) {
	var r repository
	r.add(".env", "URL=postgres://shop:|only-here-1|@db/shop", 0)
	r.add("a/.env", "SHARED=|in-two-files-2|", 0)
	r.add("app.yml", "token: |in-two-files-2|", 0)
	r.add(".env.staging", "OTHER=|of-staging-3|", 0)
	r.add(".env.production", "OLD=|in-history-4|", 2020)
	r.add("b/.env", "ROTATED=|of-a-role-5|", 0).Store = scan.Stored{State: secretloc.Current, Mount: "database/",
		Path: "database/static-creds/shop", Read: "database/static-creds/shop", Field: "password"}

	p := r.plan(t, adopt.Place{History: r.read})
	variables, err := p.TakeForEnvironment("production")
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, v := range variables {
		got = append(got, fmt.Sprintf("%s=%s %v", v.Name, v.Value.Expose(), v.Refers))
	}
	wantLines(t, got, "URL=postgres://shop:only-here-1@db/shop false", "SHARED={{conclave:/secret/data/shop/a/env#shared}} true",
		"ROTATED={{conclave:database/static-creds/shop#password}} true", "OLD=in-history-4 false")
	got = nil
	for _, m := range p.Moves {
		if p.NeedsSecret(m) {
			got = append(got, m.Finding.Place.Path)
		}
	}
	wantLines(t, got, "a/.env", "app.yml", ".env.staging", "b/.env")
	wantLines(t, p.Users, "{{conclave:database/static-creds/shop#username}}")
	if len(p.Variables) != 1 || p.Variables[0].Name != "OTHER" {
		t.Errorf("the project file gets %v", p.Variables)
	}
}

func TestTwoValuesOfOneVariableAreAConflict(t *testing.T) {
	var r repository
	r.add(".env", "TOKEN=|value-1|", 0)
	r.add(".env.production", "TOKEN=|value-2|", 0)
	if _, err := r.plan(t, adopt.Place{}).TakeForEnvironment("production"); err == nil {
		t.Error("one of the values would be lost")
	}
}
