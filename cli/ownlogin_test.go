package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Auto-login is configured by flag, environment or project file, in this order, and an existing token overrides the project file.
// Credentials are never arguments and never appear in errors.
func TestOwnLogins(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("swordfish\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	good := func(role string) string { return "approle role_id=" + role + " secret_id=@" + secret }
	for name, c := range map[string]struct {
		own       OwnLogin
		env       map[string]string
		tokenFile string
		want      string // the words, or a part of the error
	}{
		"nothing": {},
		"the flag": {own: OwnLogin{Words: good("flag"), Project: good("project")},
			env: map[string]string{"CONCLAVE_LOGIN": good("env"), "CONCLAVE_TOKEN": "t"}, want: "role_id=flag"},
		"the environment": {own: OwnLogin{Project: good("project")},
			env: map[string]string{"CONCLAVE_LOGIN": good("env"), "CONCLAVE_TOKEN": "t"}, want: "role_id=env"},
		"the project file":           {own: OwnLogin{Project: good("project")}, want: "role_id=project"},
		"a developer is logged in":   {own: OwnLogin{Project: good("project")}, env: map[string]string{"CONCLAVE_TOKEN": "t"}},
		"a file with the token":      {env: map[string]string{"CONCLAVE_LOGIN": good("env")}, tokenFile: secret},
		"two that exclude another":   {own: OwnLogin{Words: good("flag")}, tokenFile: secret, want: "--login and --token-file are mutually exclusive"},
		"a secret as an argument":    {own: OwnLogin{Words: "approle role_id=r secret_id=swordfish"}, want: "must name a file with the secret id"},
		"no secret":                  {own: OwnLogin{Words: "jwt role=r"}, want: "must name a file with the JWT"},
		"a role without a secret id": {own: OwnLogin{Words: "approle role_id=r"}, want: "approle role_id=r"},
		"nothing to unwrap":          {own: OwnLogin{Words: "approle role_id=r secret_id_response_wrapping_path=p"}, want: "must name a file with the secret id"},
		"no such method":             {own: OwnLogin{Words: "kerberos"}, want: "does not begin with a usable auth method"},
		"a file that is not there":   {own: OwnLogin{Words: "jwt role=r jwt=@" + secret + ".none"}, want: "reading the JWT"},
		"a method at another mount":  {own: OwnLogin{Words: "jwt path=ci role=r jwt=@" + secret}, want: "path=ci"},
		"a name, as login takes one": {own: OwnLogin{Words: "userpass ann password=@" + secret}, want: "userpass ann"},
	} {
		c.own.Allowed = true
		inv := &Invocation{OwnLogin: c.own, TokenFile: c.tokenFile,
			Env: func(name string) (string, bool) { v, ok := c.env[name]; return v, ok }}
		words, _, err := inv.ownWords()
		login, wrong := inv.logsIn()
		if wrong != nil {
			err, words = wrong, wrong.Error()
		}
		if (words == "") != (c.want == "") || !strings.Contains(words, c.want) || (login == nil) != (words == "" || err != nil) ||
			strings.Contains(words, "swordfish") {
			t.Errorf("%s: %q, %v, want %q", name, words, err, c.want)
		}
	}
	inv := &Invocation{OwnLogin: OwnLogin{Words: good("x")}, Env: func(string) (string, bool) { return "", false }}
	if login, err := inv.logsIn(); login != nil || err != nil {
		t.Errorf("a command without --login: %v, %v", login, err)
	}
}

// The offline cache is encrypted with a secret that is unguessable and stable across starts: a token, or an AppRole's role ID and
// secret ID.
func TestOfflineKeys(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(file, []byte("swordfish\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for words, want := range map[string]string{
		"": "hvs.mine", "approle role_id=r secret_id=@" + file: "r swordfish", "approle path=ci role_id=x secret_id=@" + file: "x swordfish",
		"userpass ann password=@" + file: "error", "jwt role=r jwt=@" + file: "error", "approle role_id=r secret_id=@" + file + ".none": "error",
		"approle role_id=r": "error", "approle role_id=r secret_id_response_wrapping_path=p secret_id=@" + file: "error",
	} {
		env := map[string]string{"CONCLAVE_TOKEN": "hvs.mine"}
		inv := &Invocation{OwnLogin: OwnLogin{Allowed: true, Words: words},
			Env: func(name string) (string, bool) { v, ok := env[name]; return v, ok }}
		got, err := inv.OfflineKey()
		if err != nil {
			got = "error"
		}
		if got != want {
			t.Errorf("%q: %q, %v, want %q", words, got, err, want)
		}
	}
}

// A command waits for a new token if it can get one, by login or from a token file. A token in the environment never changes.
func TestReplaceableTokens(t *testing.T) {
	token := map[string]string{"CONCLAVE_TOKEN": "hvs.mine"}
	for name, c := range map[string]struct {
		inv  Invocation
		env  map[string]string
		want bool
	}{
		"a file":                    {Invocation{TokenFile: "x"}, token, true},
		"the environment":           {Invocation{}, token, false},
		"the one of a person":       {Invocation{}, nil, true},
		"a login":                   {Invocation{OwnLogin: OwnLogin{Allowed: true, Words: "approle"}}, token, true},
		"a login that is not taken": {Invocation{OwnLogin: OwnLogin{Allowed: true, Project: "approle"}}, token, false},
	} {
		c.inv.Env = func(name string) (string, bool) { v, ok := c.env[name]; return v, ok }
		if got := c.inv.Replaceable(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// A repeated failure is logged once, and again only after a different message.
func TestComplaintsAreSaidOnce(t *testing.T) {
	var said bytes.Buffer
	log := (&Invocation{Err: &said}).complaints()
	for _, why := range []string{"a", "a", "b", "a"} {
		log.Warn("The token could not be replaced.", "attempt", 3, "error", why)
	}
	line := func(why string) string { return "warning: The token could not be replaced: " + why + "\n" }
	if got := said.String(); got != line("a")+line("b")+line("a") {
		t.Errorf("it said %q", got)
	}
}

// A quoted value may contain spaces. Other quotes and all backslashes are literal.
func TestLoginWords(t *testing.T) {
	for text, want := range map[string][]string{
		" jwt\trole=a\r\n":                      {"jwt", "role=a"},
		`jwt=@"C:\My Files\jwt" role='a b'`:     {`jwt=@C:\My Files\jwt`, "role=a b"},
		`"jwt=@/a b" role="say ""a b"""`:        {"jwt=@/a b", `role=say "a b"`},
		`username=o'brien password=@/o'brien/p`: {"username=o'brien", "password=@/o'brien/p"},
		`role="a b`:                             {`role="a`, "b"},
	} {
		if got := splitWords(text); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// Whitespace around a secret id or JWT is dropped, in any encoding. A password keeps its spaces.
func TestCredentialFilesAsSaved(t *testing.T) {
	file := filepath.Join(t.TempDir(), "my file")
	for _, saved := range []string{"ab \n", "\ufeffab \r\n", "\xff\xfea\x00b\x00 \x00\r\x00\n\x00"} {
		if err := os.WriteFile(file, []byte(saved), 0o600); err != nil {
			t.Fatal(err)
		}
		for words, want := range map[string]string{"approle role_id=r secret_id": "ab", "jwt jwt": "ab", "userpass ann password": "ab "} {
			l, err := parseLogin(words+`=@"`+file+`"`, "--login")
			if err != nil {
				t.Fatal(err)
			}
			if got, err := new(Invocation).LoginFields(l.method, l.fields); err != nil || got[l.method.Secret] != want {
				t.Errorf("%s from %q: got %q, %v, want %q", words, saved, got, err, want)
			}
		}
	}
}
