package kvcmd

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/client"
)

// An import reads an export back unchanged, whatever the values are.
func TestExportsCanBeImported(t *testing.T) {
	texts := client.Data{}
	for i, s := range clitest.TrickyTexts {
		texts[fmt.Sprintf("F_%d", i)] = client.Text(s)
	}
	all := client.Data{"name with blanks": client.Text("a"), "bytes": client.Binary([]byte{0, 0xff}), "number": client.JSON([]byte("1.50")),
		"null": client.JSON([]byte("null")), "document": client.JSON([]byte(`{"a":[true,"NO",{}],"b":-1}`))}
	bytesToo := client.Data{"bytes": client.Binary([]byte{0, 0xff}), "a.b-c": client.Text("a")}
	for name, v := range texts {
		all[name], bytesToo[name] = v, v
	}
	inv := &cli.Invocation{Err: new(bytes.Buffer)}
	for as, data := range map[string]client.Data{input.FileEnv: texts, input.FileJSON: all, input.FileYAML: all, input.FileKubernetes: bytesToo} {
		for _, path := range []string{"app/db", "app/"} {
			secrets := map[string]client.Secret{"": {Data: data}}
			if isDirectory(path) {
				if as == input.FileEnv {
					continue
				}
				secrets = map[string]client.Secret{"db": {Data: data}, "mail": {Data: client.Data{"a": client.Text("b")}}}
			}
			text, err := formatSecrets(inv, path, secrets, as)
			if err != nil {
				t.Fatalf("%s of %s: %v", as, path, err)
			}
			found, notes, err := input.SecretsIn("file", text, as, isDirectory(path))
			if err != nil || len(found) != len(secrets) {
				t.Fatalf("%s of %s: %d secrets, %v in\n%s", as, path, len(found), err, text)
			}
			if as != input.FileEnv && len(notes) > 0 {
				t.Errorf("%s of %s: other tools read it differently: %v", as, path, notes)
			}
			for _, s := range found {
				want := secrets[s.Name].Data
				if want == nil {
					want = data
				}
				got, err := input.DataFromJSON(s.Fields)
				if d := compare("", &client.Secret{Data: want}, got); err != nil || d.Result != resultUnchanged {
					t.Errorf("%s of %s: %q comes back with other fields: %+v, %v", as, path, s.Name, d, err)
				}
			}
		}
	}
}

// YAML files are read without changing any value, and no message shows one.
func TestYAMLFiles(t *testing.T) {
	for _, c := range []struct{ file, want, note string }{
		{"a: swordfish", `a="swordfish"`, ""},
		{"a: 0123", `a="0123"`, "line 1"},
		{"a: NO", `a="NO"`, "line 1"},
		{"a: 12:30", `a="12:30"`, "line 1"},
		{"a: 1_000", `a="1_000"`, "line 1"},
		{"b: 'NO'\na: 5", `a=5 b="NO"`, ""},
		{"a: true\nb: ~\nc:", `a=true b=null c=null`, ""},
		{"a: !!binary AP8=", `a={"$binary":"AP8="}`, ""},
		{"a: |\n  x\n  y\n", `a="x\ny\n"`, ""},
		{"a: swordfish\na: b", `error: line 2: the name "a" occurs twice`, ""},
		{"a: *swordfish", "error: line 1: a value begins with *, which marks a YAML alias; quote it", ""},
		{"a: &x swordfish\nb: *x", `a="swordfish" b="swordfish"`, ""},
		{"- swordfish", "error: line 1: it is not a mapping of names to values", ""},
		{"a: 1\n---\nb: 2", "error: line 1: the file has several documents, and this one is not a Kubernetes manifest", ""},
		{"", "error: it contains no fields", ""},
	} {
		fields, notes, err := input.ReadFields("a.yaml", []byte(c.file))
		var got []string
		for _, name := range []string{"a", "b", "c"} {
			if raw, ok := fields[name]; ok {
				got = append(got, name+"="+string(raw))
			}
		}
		if err != nil {
			got = []string{"error: " + err.Error()}
		}
		told := strings.Join(notes, "\n")
		if strings.Join(got, " ") != c.want || !strings.HasPrefix(told, c.note) || c.note == "" && told != "" || strings.Contains(told, "swordfish") {
			t.Errorf("%q: got %s with notes %q; want %s with %q", c.file, got, told, c.want, c.note)
		}
	}
}

// The format is detected from the file name, or else from the first line.
func TestFormatOf(t *testing.T) {
	for _, c := range []struct{ file, text, want string }{
		{".env", "", input.FileEnv}, {".env.local", "", input.FileEnv}, {`C:\app\db.env`, "", input.FileEnv}, {"a.JSON",
			"A=1", input.FileJSON}, {"a.yml", "", input.FileYAML},
		{"x", "# c\n\nA=1", input.FileEnv}, {"x", "export A='b: c'", input.FileEnv}, {"x", "\ufeffA=1", input.FileEnv}, {"x",
			"a: b=c", input.FileYAML}, {"x", "---\na: 1", input.FileYAML},
		{"x", " {\"a\": 1}", input.FileJSON}, {"x", "[1]", input.FileJSON}, {"x", "", input.FileJSON}, {"x", "url: postgres://a?b=c", input.FileYAML},
	} {
		if got := input.FormatOf(c.file, []byte(c.text)); got != c.want {
			t.Errorf("%s with %q: got %s, want %s", c.file, c.text, got, c.want)
		}
	}
}

// The values of an exported .env file are what a shell reads, too.
func TestShellReadsExport(t *testing.T) {
	inv := &cli.Invocation{Err: new(bytes.Buffer)}
	want := "it's $(a) `b` \"c\" \\ #d\n e"
	text, err := formatSecrets(inv, "a", map[string]client.Secret{"": {Data: client.Data{"A": client.Text(want)}}}, input.FileEnv)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("/bin/sh", "-c", string(text)+`printf %s "$A"`)
	cmd.Env = []string{"PATH="}
	if got, err := cmd.Output(); err != nil || string(got) != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
}
