package project

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

const example = `mount = "team"
env {
  URL   = "postgres://{{conclave:app/db#user}}@db/app"
  PORT  = 8080
  TRACE = { from = "{{conclave:app/trace#key}}", default = "off" }
  EXTRA = {
    from     = "{{conclave:app/extra#key}}"
    required = false
  }
}
env "staging" {
  PORT = 9090
}
`

// names lists variables with their values, references shown as <PATH#FIELD>.
func names(t *testing.T, f *File, env string) string {
	t.Helper()
	vars, err := f.In(env)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, v := range vars {
		value, err := v.From.Fill(func(r reference.Reference) ([]byte, error) { return []byte("<" + r.String() + ">"), nil })
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, v.Name+"="+string(value))
	}
	return strings.Join(out, " ")
}

// An environment changes what it names, and keeps the rest. Files from Windows read alike.
func TestParse(t *testing.T) {
	for name, text := range map[string]string{
		"as it is": example,
		"Windows":  "\ufeff" + strings.ReplaceAll(example, "\n", "\r\n"),
	} {
		f, err := Parse(Name, []byte(text))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		const rest = "URL=postgres://<app/db#user>@db/app "
		if got := names(t, f, ""); got != rest+"PORT=8080 TRACE=<app/trace#key> EXTRA=<app/extra#key>" {
			t.Errorf("%s: got %s", name, got)
		}
		if got := names(t, f, "staging"); got != rest+"PORT=9090 TRACE=<app/trace#key> EXTRA=<app/extra#key>" {
			t.Errorf("%s, staging: got %s", name, got)
		}
		vars, _ := f.In("")
		if f.Mount != "team" || *vars[2].Default != "off" || !vars[0].Required || vars[3].Required {
			t.Errorf("%s: got %+v", name, vars)
		}
		if _, err := f.In("prod"); err == nil || !strings.Contains(err.Error(), "it has: staging") {
			t.Errorf("%s: an unknown environment: %v", name, err)
		}
	}
}

// A typo is named by line and column.
func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"env {\n  A = \"x\n}": "conclave.hcl:2:",
		"mont = \"x\"":        `conclave.hcl:1:1: unknown setting "mont"`,
		"\n evn { }":          `conclave.hcl:2:2: unknown block "evn"`,
		"env {\n  A = \"{{conclave:app/db}}\"\n}":           "conclave.hcl:2:7: a reference needs a field",
		"env {\n  A = { from = \"x\", defualt = \"y\" }\n}": "conclave.hcl:2:21: a variable accepts only from, default and required",
		"env {\n  A = { default = \"y\" }\n}":               "conclave.hcl:2:3: A has no from",
		"env {\n  A = \"${HOME}\"\n}":                       "conclave.hcl:2:7: expected a quoted string; write $${",
		"env {\n  A = [1]\n}":                               "conclave.hcl:2:7: expected a quoted string",
		"env {\n  a-b = 1\n}":                               `conclave.hcl:2:3: "a-b" is not a valid variable name`,
		"env {\n  A = 1\n  A = 2\n}":                        "conclave.hcl:3:3:",
		"env { }\nenv { }":                                  "conclave.hcl:2:1: this environment is defined twice",
	} {
		if _, err := Parse(Name, []byte(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q:\n got %v\nwant %s", text, err, want)
		}
	}
}

// The file is looked for in the folder and above.
func TestFind(t *testing.T) {
	root := t.TempDir()
	below := filepath.Join(root, "a", "b")
	if err := os.MkdirAll(below, 0o700); err != nil {
		t.Fatal(err)
	}
	if path, err := Find(below); !errors.Is(err, ErrNone) {
		t.Fatalf("got %q, %v", path, err)
	}
	want := filepath.Join(root, Name)
	if err := os.WriteFile(want, []byte(example), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := Find(below); got != want || err != nil {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	testenv.Root(t, "give a file to another user")
	if err := os.Chown(want, 4711, -1); err != nil {
		t.Fatal(err)
	}
	if got, err := Find(below); !errors.Is(err, ErrForeign) {
		t.Errorf("the file of another user: got %q, %v", got, err)
	}
}
