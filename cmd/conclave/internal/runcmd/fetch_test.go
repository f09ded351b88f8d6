package runcmd

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// stored are the secrets of these tests.
var stored = map[reference.Path]fetched{
	"app/db":     {data: client.Data{"user": client.Text("app"), "api-key": client.Text("k")}},
	"app/mail":   {data: client.Data{"user": client.Text("mail")}},
	"app/evil":   {data: client.Data{"ld_preload": client.Text("/evil.so")}},
	"app/odd":    {data: client.Data{"1st": client.Text("x")}},
	"app/none":   {err: errNone},
	"app/secret": {err: errRefused},
	"database/static-creds/report": {rotated: true,
		data: client.Data{"username": client.Text("u"), "password": client.Text("p"), "ttl": client.JSON([]byte("5"))}},
}

// Arguments name secrets, fields and variables. The error for a missing one reveals nothing else.
func TestVariables(t *testing.T) {
	for args, want := range map[string]string{
		"app/db":                             "API_KEY=k USER=app",
		"app/db#user":                        "USER=app",
		"NAME=app/db#user":                   "NAME=app",
		"DB_=app/db":                         "DB_API_KEY=k DB_USER=app",
		"app/db#user app/db#user":            "USER=app USER=app",
		"app/db app/mail":                    "error 1: app/db#user and app/mail#user both become USER",
		"app/db M_=app/mail":                 "API_KEY=k USER=app M_USER=mail",
		"app/evil":                           "error 1: app/evil#ld_preload: it would become LD_PRELOAD, which controls what code runs",
		"LD=app/evil#ld_preload":             "LD=/evil.so",
		"database/static-creds/report":       "PASSWORD=p USERNAME=u",
		"app/db#pasword":                     `error 4: app/db#pasword: secret "app/db" has no field "pasword"`,
		"app/none app/db":                    "error 4: app/none: no such secret",
		"app/none#x app/none#x":              "error 4: app/none#x: no such secret",
		"app/secret app/none":                "error 3: 2 secrets cannot be read:\napp/secret: not permitted\napp/none: no such secret",
		"app/none app/secret":                "error 4: 2 secrets cannot be read:\napp/none: no such secret\napp/secret: not permitted",
		"X=database/static-creds/report#ttl": "X=5",
		"=app/db":                            "error 4: =app/db: no such secret",
		"app/db#":                            "error 1: ",
		"#user":                              "error 1: ",
		"NAME=":                              "error 1: a secret has no path",
		"app/odd":                            `error 1: app/odd#1st: "1ST" is not a valid variable name: it starts with a digit`,
		"FIRST=app/odd#1st":                  "FIRST=x",
	} {
		got := ""
		needs, err := parseNeeds(strings.Fields(args), "")
		var vars []variable
		if err == nil {
			found := map[reference.Path]fetched{}
			for _, path := range pathsOf(needs) {
				f, there := stored[path]
				if !there {
					f = fetched{err: errNone}
				}
				found[path] = f
			}
			vars, err = resolve(needs, found)
		}
		for _, v := range vars {
			got += fmt.Sprintf("%s=%s ", v.name, v.value.Reveal())
			if !v.secret {
				t.Errorf("%s: %s is no secret", args, v.name)
			}
		}
		if err != nil {
			got = fmt.Sprintf("error %d: %v", exit.Code(err), err)
		}
		if got = strings.TrimSuffix(got, " "); got != want && !(strings.HasSuffix(want, ": ") && strings.HasPrefix(got, want)) {
			t.Errorf("%s:\n got %s\nwant %s", args, got, want)
		}
	}
}

// A default replaces a missing secret, but not a denied one.
func TestDefaults(t *testing.T) {
	standby := "local"
	for path, want := range map[string]string{"app/db#user": "app", "app/none#user": "local", "app/db#none": "local", "app/secret#user": "error"} {
		needs, err := parseNeeds([]string{"V=" + path}, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, required := range []bool{false, true} {
			needs[0].required, needs[0].fallback = required, &standby
			vars, err := resolve(needs, stored)
			got := "error"
			if err == nil {
				got = string(vars[0].value.Reveal())
			}
			if got != want || err == nil && vars[0].secret != (want == "app") {
				t.Errorf("%s: got %s, %v, want %s", path, got, err, want)
			}
			needs[0].fallback = nil
			vars, err = resolve(needs, stored)
			if missing := want == "local"; missing && !required && (err != nil || len(vars) > 0) || missing && required && err == nil {
				t.Errorf("%s, required %v, without a default: %v, %v", path, required, vars, err)
			}
		}
	}
}

// A default replaces a template only if nothing in it is denied or invalid, in any order.
func TestDefaultsBesideRefusals(t *testing.T) {
	standby := "local"
	for text, serves := range map[string]bool{
		"{{conclave:app/none#a}}{{conclave:app/secret#b}}": false, "{{conclave:app/secret#b}}{{conclave:app/none#a}}": false,
		"{{conclave:app/none#a}}{{conclave:app/away#b}}": false, "{{conclave:app/none#a}}{{conclave:app/db#user}}": true,
	} {
		of, err := reference.ParseText(text)
		if err != nil {
			t.Fatal(err)
		}
		found := maps.Clone(stored)
		found["app/away"] = fetched{err: errAway}
		vars, err := resolve([]need{{name: "V", text: of, fallback: &standby, required: true}}, found)
		if (err == nil) != serves || serves && string(vars[0].value.Reveal()) != "local" {
			t.Errorf("%s: %v, %v", text, vars, err)
		}
	}
}

// A variable may have the maximum size that Linux allows. The token is removed from the environment, whatever its variable is
// called.
func TestEnvironment(t *testing.T) {
	t.Setenv("CONCLAVE_TOKEN", "hvs.mine")
	t.Setenv("VAULT_TOKEN", " hvs.mine\n")
	t.Setenv("USER", "before")
	t.Setenv("OTHER", "stays")
	inv := &cli.Invocation{Env: func(name string) (string, bool) { return "hvs.mine", name == "CONCLAVE_TOKEN" }}
	made := func(value string, keepToken bool) (string, error) {
		env, err := environment(inv, []variable{{"USER", "app/db#user", client.Text(value), true}, {"USER", "app/db#user", client.Text(value), true}},
			keepToken)
		return "\n" + strings.Join(env, "\n") + "\n", err
	}
	env, err := made("app", false)
	if err != nil || strings.Contains(env, "hvs.mine") || strings.Count(env, "\nUSER=") != 1 || !strings.Contains(env, "\nUSER=app\n") ||
		!strings.Contains(env, "\nOTHER=stays\n") {
		t.Errorf("%v: %s", err, env)
	}
	if env, err = made("app", true); err != nil || strings.Count(env, "hvs.mine") != 2 {
		t.Errorf("with --keep-token: %v: %s", err, env)
	}
	// Another token also counts as a token, and an empty variable does not.
	t.Setenv("CONCLAVE_TOKEN", "hvs.other")
	t.Setenv("EMPTY", "")
	for _, own := range []string{"hvs.mine", ""} {
		inv.Env = func(name string) (string, bool) { return own, name == "CONCLAVE_TOKEN" }
		if env, err = made("app", false); err != nil || strings.Contains(env, "hvs.other") || !strings.Contains(env, "\nEMPTY=\n") {
			t.Errorf("with the token %q: %v: %s", own, err, env)
		}
	}
	most := maxVariable - len("USER=") - 1
	if _, err = made(strings.Repeat("x", most), false); err != nil {
		t.Errorf("the largest: %v", err)
	}
	for _, bad := range []string{strings.Repeat("x", most+1), "a\x00b", "\x00"} {
		if _, err = made(bad, false); exit.Code(err) != exit.Usage || strings.Contains(err.Error(), "xxx") {
			t.Errorf("%d bytes: %.200v", len(bad), err)
		}
	}
	inv.TokenFile = filepath.Join(t.TempDir(), "none") // then the variables that hold the token cannot be identified
	if env, err = made("app", false); exit.Code(err) != exit.Usage {
		t.Errorf("with a token that cannot be read: %v: %s", err, env)
	}
}

// --prefix applies to names derived from fields, not to explicit ones.
func TestPrefix(t *testing.T) {
	needs, err := parseNeeds([]string{"app/db", "app/db#user", "OWN=app/db#user", "M_=app/mail"}, "P_")
	if err != nil {
		t.Fatal(err)
	}
	vars, err := resolve(needs, stored)
	var got []string
	for _, v := range vars {
		got = append(got, v.name)
	}
	if strings.Join(got, " ") != "P_API_KEY P_USER P_USER OWN M_USER" {
		t.Errorf("%v, %v", got, err)
	}
}

// An error in a variable names its secrets, or its line if it has none.
func TestWhereVariablesComeFrom(t *testing.T) {
	for text, want := range map[string]string{"{{conclave:app/db#user}}@{{conclave:app/mail#user}}": "app/db#user and app/mail#user",
		"{{conclave:app/db#user}}": "app/db#user", "plain": "conclave.hcl:3"} {
		of, err := reference.ParseText(text)
		if err != nil {
			t.Fatal(err)
		}
		if vars, err := resolve([]need{{name: "V", text: of, where: "conclave.hcl:3"}}, stored); err != nil ||
			vars[0].from != want || vars[0].secret != (text != "plain") {
			t.Errorf("%s: %+v, %v, want %s", text, vars, err, want)
		}
	}
}

// The error for a missing secret in a project file gives the line and the variable that need it.
func TestMissingSecretsOfAProject(t *testing.T) {
	url, err := reference.ParseText("{{conclave:app/none#user}}@{{conclave:app/db#host}}")
	if err != nil {
		t.Fatal(err)
	}
	_, err = resolve([]need{{name: "URL", text: url, required: true, where: "conclave.hcl:3"}}, stored)
	if want := "2 secrets cannot be read:\nconclave.hcl:3: URL needs app/none#user: no such secret\n" + `conclave.hcl:3: URL needs app/db#host: ` +
		`secret "app/db" has no field "host"`; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// The error for a missing secret has a hint for the specific mistake.
func TestHintsForMissingSecrets(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("app.env", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for arg, want := range map[string]string{
		"app/none":            "List the existing secrets with 'conclave kv list app'.",
		"none":                "List the existing secrets with 'conclave kv list'.",
		"app/db.password":     "List the existing secrets with 'conclave kv list app'. Select a field with #, as in app/db#password.",
		"app/db:password":     "List the existing secrets with 'conclave kv list app'. Select a field with #, as in app/db#password.",
		"app/db,app/mail":     "Separate several secrets with spaces.",
		"database/creds/none": "List the mounts with 'conclave secrets list'.",
		"/team/data/none":     "List the mounts with 'conclave secrets list'.",
		"app.env":             "To use the fields of a file, import them first: 'conclave kv import app/db app.env'.",
		"app/db#pasword":      "Available fields: api-key, user",
		"app/none#x":          "List the existing secrets with 'conclave kv list app'.",
		"app/secret": "Use a token whose policies allow this. 'conclave policy explain' shows which rule applies. " +
			"'conclave approval policy list' shows what you can request.",
		"app/evil": "Name the variable explicitly: 'NAME=app/evil#ld_preload'.",
	} {
		needs, err := parseNeeds([]string{arg}, "")
		if err == nil {
			found := map[reference.Path]fetched{}
			for _, path := range pathsOf(needs) {
				found[path] = stored[path]
				if stored[path].data == nil && stored[path].err == nil {
					found[path] = fetched{err: errNone}
				}
			}
			_, err = resolve(needs, found)
		}
		if got := exit.Hint(err); got != want {
			t.Errorf("%s: the hint is %q, want %q", arg, got, want)
		}
	}
}
