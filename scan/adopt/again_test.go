package adopt_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/adopt"
)

// again plans the move of the value behind the first "=" of each file.
func again(t *testing.T, files map[string]string, to adopt.Place) *adopt.Plan {
	t.Helper()
	var findings []*scan.Finding
	for _, path := range []string{".env", "api/.env", "main.go"} {
		if _, value, found := strings.Cut(strings.TrimSpace(files[path]), "="); found {
			findings = append(findings, &scan.Finding{Rule: "github-pat", Secret: redact.New([]byte(value)), Place: scan.Place{Path: path, Line: 1}})
		}
	}
	to.Mount, to.Into = "secret", "shop"
	p, err := adopt.New(findings, to, func(path string) ([]byte, error) { return []byte(files[path]), nil })
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// A second move goes on where the first has ended: what conclave.hcl has already is used, and nothing there is replaced.
func TestAgain(t *testing.T) {
	files := map[string]string{".env": "TOKEN=value-one-1\n", "main.go": "token=value-two-2\n"}
	first, err := again(t, files, adopt.Place{}).Project(nil)
	if err != nil {
		t.Fatal(err)
	}
	files[".env"] = "OTHER=value-three-3\n"
	for name, text := range map[string]string{"as it was": string(first),
		"with a mount": "mount = \"team\"\n" + strings.ReplaceAll(string(first), "conclave:", "conclave:/secret/data/")} {
		p := again(t, files, adopt.Place{Project: []byte(text)})
		second, err := p.Project([]byte(text))
		if err != nil || len(p.Moves) != 1 || len(p.Left) != 1 || !strings.Contains(p.Left[0].Why, "read TOKEN_2") {
			t.Errorf("%s: %d moves, left %+v, %v", name, len(p.Moves), p.Left, err)
		}
		for line := range strings.SplitSeq(strings.TrimSuffix(text, "}\n"), "\n") {
			if !strings.Contains(string(second), line) {
				t.Errorf("%s: the line %s has gone from\n%s", name, line, second)
			}
		}
	}
	// The same line is back, as after a checkout of an old version.
	files[".env"] = "TOKEN=value-one-1\n"
	p := again(t, files, adopt.Place{Project: first})
	if text := p.Rewrite(".env", []byte(files[".env"])); len(p.Moves) != 1 || text == nil || len(text) != 0 {
		t.Errorf("%d moves, and .env is %q", len(p.Moves), text)
	}
	// The program asks for TOKEN, and nobody can say which value is right.
	files[".env"] = "TOKEN=value-four-4\n"
	p = again(t, files, adopt.Place{Project: first, Other: func(path, field string, _ []byte) bool { return path+"#"+field == "shop/env#token" }})
	if len(p.Moves) != 0 || len(p.Left) != 2 || !p.Left[0].Conflict || p.Rewrite(".env", []byte(files[".env"])) != nil {
		t.Errorf("%d moves, left %+v", len(p.Moves), p.Left)
	}
}

// A field that has another value in the store is not replaced.
func TestTakenField(t *testing.T) {
	p := again(t, map[string]string{".env": "TOKEN=value-one-1\n"}, adopt.Place{Other: func(_, field string, _ []byte) bool { return field == "token" }})
	if got := p.Moves[0].To.String(); got != "shop/env#token_2" {
		t.Errorf("it goes to %s", got)
	}
}

// Compose finds a variable in its environment if the file for a container has only its name.
func TestFilesForContainers(t *testing.T) {
	for name, compose := range map[string]string{
		"a name": "services: {web: {env_file: .env}}", "a list": "services: {web: {env_file: [api/.env, ./.env]}}",
		"a path": "services: {web: {env_file: [{path: .env, required: false}]}}", "an alias": "x: &x [.env]\nservices: {web: {env_file: *x}}",
	} {
		files := map[string]string{".env": "TOKEN=value-one-1", "compose.yaml": compose}
		p := again(t, files, adopt.Place{Compose: []string{"compose.yaml"}})
		if text := p.Rewrite(".env", []byte(files[".env"])); string(text) != "TOKEN\n" {
			t.Errorf("%s: .env becomes %q", name, text)
		}
	}
	files := map[string]string{".env": "TOKEN=value-one-1\n", "api/.env": "TOKEN=value-two-2\n", "api/compose.yaml": "services: {web: {env_file: .env}}"}
	p := again(t, files, adopt.Place{Compose: []string{"api/compose.yaml"}})
	if one, two := p.Rewrite(".env", []byte(files[".env"])), p.Rewrite("api/.env", []byte(files["api/.env"])); len(one) != 0 ||
		string(two) != "TOKEN=${TOKEN_2}\n" {
		t.Errorf("the files become %q and %q", one, two)
	}
}
