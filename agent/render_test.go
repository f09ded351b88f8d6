package agent

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/command/consumer"
)

// once runs an agent without a cluster on an existing file, with a secret in its environment.
func once(t *testing.T, template Template) (text string, err error) {
	template.Path = filepath.Join(t.TempDir(), "out")
	if err := os.WriteFile(template.Path, []byte("old"), 0o644); err != nil {
		t.Fatal(err)
	}
	a := &agent{Env: []string{"WORD=s3cret", "PATH=" + os.Getenv("PATH")}, Tell: func(bool, string) {},
		consumer: consumer.New(""), config: Config{Once: true, Templates: []Template{template}}}
	r, err := a.newRenderer()
	if err == nil {
		err = r.round(t.Context())
	}
	raw, unread := os.ReadFile(template.Path)
	if unread != nil {
		t.Fatal(unread)
	}
	return string(raw), err
}

// A failing template leaves its file unchanged. The error gives the position but never a value.
func TestFailuresShowNoValue(t *testing.T) {
	for contents, want := range map[string]string{
		`a{{ env "WORD" | parseInt }}`:                                                  "out:1:17: at <parseInt>: the value has the wrong format",
		`a{{ range env "WORD" }}{{ end }}`:                                              "wrong format",
		`a{{ regexMatch (print "(" (env "WORD")) "" }}`:                                 "wrong format",
		`a{{ print "a: [" (env "WORD") | parseYAML }}`:                                  "wrong format",
		`a{{ (env "WORD").Data }}`:                                                      "can't evaluate field Data",
		`a{{ ("{}" | parseJSON).absent }}`:                                              `no entry for key "absent"`,
		`a{{ mustEnv "UNSET" }}`:                                                        "UNSET is not set",
		`a{{ 1 | divide 0 }}`:                                                           "at <divide 0>",
		`a{{ env "WORD" | add 1 }}`:                                                     "needs numbers",
		`a{{ loop 1000000 }}`:                                                           "is limited to",
		`{{ range loop 9000 }}{{ indent 1000 "a" }}{{ end }}`:                           "larger than 8 MiB",
		`{{ $s := "a" }}{{ range 99 }}{{ $s = print $s $s }}{{ end }}`:                  "larger than 8 MiB",
		`{{ sprig_repeat 99999999999 "a" }}`:                                            "larger than 8 MiB",
		`{{ sprig_until 99999999999 }}`:                                                 "longer than 100000",
		`{{ sprig_seq 0 2 99999999999 }}`:                                               "longer than 100000",
		`{{ env "WORD" | sprig_fail }}`:                                                 "at <sprig_fail>",
		`{{ define "a" }}{{ env "WORD" | parseInt }}{{ end }}{{ executeTemplate "a" }}`: "at <parseInt>",
		`{{ define "a" }}{{ executeTemplate "a" }}{{ end }}{{ executeTemplate "a" }}`:   "nested more than",
		`{{ sprig_env "WORD" }}`:                                                        "not defined",
		`{{ plugin "sh" }}`:                                                             `"plugin" not defined`,
	} {
		text, err := once(t, Template{Contents: contents, StrictKeys: true})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") || text != "old" {
			t.Errorf("%s: the file has %.20q after %v, want the old text and %q", contents, text, err, want)
		}
	}
}

func TestOtherDelimitersAndTOML(t *testing.T) {
	if text, err := once(t, Template{Contents: `{{ }} [[ "{\"a\":\"b\"}" | parseJSON | toTOML ]]`, Left: "[[", Right: "]]"}); text != "{{ }} a = 'b'" ||
		err != nil {
		t.Errorf("%q, %v", text, err)
	}
}

// A command runs only after a change, and one that fails or hangs is reported.
func TestCommands(t *testing.T) {
	for _, c := range []struct {
		template Template
		want     string
	}{
		{Template{Contents: "old", Command: []string{"exit 3"}}, ""},
		{Template{Contents: "new", Command: []string{"exit 3"}}, "exit status 3"},
		{Template{Contents: "new", Command: []string{"test", "a b", "=", "a b"}}, ""},
		{Template{Contents: "new", Command: []string{"tail -f /dev/null; true"}, Timeout: time.Millisecond}, "killed after 1ms"},
	} {
		if _, err := once(t, c.template); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q: %v, want %q", c.template.Command, err, c.want)
		}
	}
}

func rendererOf(t *testing.T, templates ...Template) *renderer {
	a := &agent{Tell: func(bool, string) {}, consumer: consumer.New(""), config: Config{Once: true, Templates: templates}}
	r, err := a.newRenderer()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func contentsOf(name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		return "missing"
	}
	return string(text)
}

// A template that never ends is stopped, even if it prints nothing and calls no function. It is not executed again in the next round.
func TestTimeLimit(t *testing.T) {
	for _, contents := range []string{
		`{{ if true }}{{ range 999999999999 }}{{ end }}{{ end }}`,
		`{{ define "a" }}{{ if . }}{{ template "a" slice . 1 }}{{ template "a" slice . 1 }}{{ end }}{{ end }}{{ template "a" loop 99 }}`,
	} {
		r := rendererOf(t, Template{Path: os.DevNull, Contents: contents})
		r.timeLimit = 10 * time.Millisecond
		if err := r.round(t.Context()); !errors.Is(err, errTooSlow) || r.templates[0].last.outdated() {
			t.Errorf("%s: got %v, want %v once", contents, err, errTooSlow)
		}
	}
}

// A template with random output is executed again only when an input changes. Its file is still restored.
func TestExecutedOnlyAfterChanges(t *testing.T) {
	in, out := filepath.Join(t.TempDir(), "in"), filepath.Join(t.TempDir(), "out")
	r := rendererOf(t, Template{Path: out, Contents: fmt.Sprintf(`{{ file %q }} {{ sprig_randInt 0 2000000000 }}`, in)})
	render := func(input string) string {
		if err := errors.Join(os.WriteFile(in, []byte(input), 0o600), os.RemoveAll(out), r.round(t.Context())); err != nil {
			t.Fatal(err)
		}
		return contentsOf(out)
	}
	if first, same, changed := render("a"), render("a"), render("b"); first != same || !strings.HasPrefix(changed, "b ") {
		t.Errorf("got %q, then %q, and %q after a change", first, same, changed)
	}
}

// writeToFile writes nothing if its template fails, and appends once for each execution.
func TestWriteToFile(t *testing.T) {
	for end, want := range map[string]string{"": "a\nb", `{{ mustEnv "UNSET" }}`: "missing"} {
		name := filepath.Join(t.TempDir(), "other")
		r := rendererOf(t, Template{Path: os.DevNull,
			Contents: fmt.Sprintf(`{{ "a" | writeToFile %q "" "" "0600" "append,newline" }}{{ "b" | writeToFile %[1]q "" "" "0600" "append" }}%s`, name, end)})
		if err := errors.Join(r.round(t.Context()), r.round(t.Context())); (err != nil) != (end != "") || contentsOf(name) != want {
			t.Errorf("%q: got %q, %v, want %q", end, contentsOf(name), err, want)
		}
	}
}

// A source file writes only below the allowed folders, and no template follows a symbolic link or "..".
func TestWriteToFileIsConfined(t *testing.T) {
	dir := t.TempDir()
	allowed, source := filepath.Join(dir, "out"), filepath.Join(dir, "source")
	if err := errors.Join(os.Mkdir(allowed, 0o700), os.Symlink(dir, allowed+"/link"), os.Symlink(dir+"/target", allowed+"/file")); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]struct{ inline, fromSource string }{
		"out/new/a":       {},
		"outside":         {"", "--allow-write"},
		"out/../a":        {`".."`, `".."`},
		"out/file":        {"symbolic link", "symbolic link"},
		"out/link/a":      {"symbolic link", "symbolic link"},
		"out/link/deep/a": {"", "symbolic link"},
	} {
		path := dir + "/" + name
		contents := fmt.Sprintf(`{{ "a" | writeToFile %q "" "" "0600" }}`, path)
		if err := os.WriteFile(source, []byte(contents), 0o600); err != nil {
			t.Fatal(err)
		}
		check := func(template Template, want string) {
			template.Path = os.DevNull
			r := rendererOf(t, template)
			r.config.WritableFolders = []string{allowed}
			if err := r.round(t.Context()); (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) || (contentsOf(path) == "a") != (want == "") {
				t.Errorf("%s from %q: the file has %q after %v, want %q", name, template.Source, contentsOf(path), err, want)
			}
		}
		check(Template{Source: source}, want.fromSource)
		check(Template{Contents: contents}, want.inline)
	}
}
