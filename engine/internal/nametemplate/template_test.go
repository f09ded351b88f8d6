package nametemplate

import (
	"strings"
	"testing"
	"time"
)

// Names are made as Vault's templates say.
func TestNames(t *testing.T) {
	n := Input{"token-alice smith", "reporting", constant(7), time.Unix(1_700_000_000, 0)}
	tail := "-" + strings.Repeat("7", 20)
	for text, want := range map[string]string{
		`{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) ` +
			`| truncate 63 }}`: "v-token-al-reportin" + tail + "-1700000000",
		`{{.DisplayName | truncate 30}}-{{random 20}}`:                           "token-alice-smith" + tail,
		`x{{uppercase (truncate 3 .RoleName)}}-{{random 20}}`:                    "xREP" + tail,
		`{{.RoleName | replace "o" "0" | truncate 9 | lowercase}}-{{random 20}}`: "rep0rting" + tail,
		`{{unix_time_millis}}-{{random 20}}`:                                     "1700000000000" + tail,
		`{{.RoleName | sha256 | truncate 4}}-{{random 20}}`:                      hashed("reporting")[:4] + tail,
		`{{.DisplayName | truncate_sha256 12}}-{{random 20}}`:                    "toke" + hashed("n-alice-smith")[:8] + tail,
		`{{.RoleName | truncate 3 | base64}}-{{random 20}}`:                      "cmVw" + tail,
		`{{timestamp "2006-01-02"}}-{{random 20}}`:                               "2023-11-14" + tail,
		`{{uuid}}`:                   "07070707-0707-4707-8707-070707070707",
		`{{.RoleName}}-{{random 8}}`: "reporting-77777777",
		`{{printf "%s%d%%" "a" 5}}-{{random 20}}`: "a5%" + tail,
	} {
		parsed, err := Parse(text, 63)
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got, err := parsed.Name(n, 63); err != nil || got != want {
			t.Errorf("%s: got %s %v, want %s", text, got, err, want)
		}
	}
}

// A template that could make a name twice, or one that does not fit or leaves its quotes,
// or that computes more than a name takes, is rejected.
func TestBadNames(t *testing.T) {
	for _, text := range []string{
		"", "fixed", "{{.RoleName | truncate 20}}", "{{unix_time}}", "{{random 7}}", "{{random 20 | truncate 7}}", "{{timestamp}}-{{random 20}}",
		"{{uuid 1}}", "{{uuid | truncate 7}}", `{{timestamp "'"}}-{{random 20}}`, "{{printf \"%s\" (random 30) | truncate 5}}",
		"{{.RoleName}}-{{random 20}}" + strings.Repeat("x", 50), "{{.RoleName}}-{{random 20}}{{.RoleName | truncate 0}}'",
		"{{random 64}}", "{{random 101}}", "{{random 20}}'", `{{random 20}}"`, "{{random 20}}$$", "ä{{random 20}}",
		"{{range 1000000000}}x{{end}}", "{{if true}}x{{end}}{{random 20}}", "{{$x := 1}}{{random 20}}", `{{template "x"}}`, `{{define "x"}}{{end}}`,
		"{{.Password}}{{random 20}}", "{{.}}{{random 20}}", "{{random}}", "{{random -1}}", "{{truncate 5}}{{random 20}}", `{{"x" "y"}}{{random 20}}`,
		`{{printf "%1000000s" "x" | truncate 3}}{{random 20}}`, `{{printf "%s"}}{{random 20}}`, "{{call 1}}", "{{random 20",
		strings.Repeat("x", maxTemplateBytes+1),
		`{{replace "" "` + strings.Repeat("y", 100) + `" (random 100) | truncate 20}}`, "{{5}}{{5 | random 20}}",
		"{{uppercase}}{{random 20}}", "u-{{random 1 | sha256 | truncate 20}}",
	} {
		if _, err := Parse(text, 63); err == nil {
			t.Errorf("%.60s: it is accepted", text)
		}
	}
}

// A name that is too long is rejected when it is asked for: others by the template may fit.
func TestLongName(t *testing.T) {
	parsed, err := Parse("{{.RoleName}}-{{random 8}}", 63)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := parsed.Name(Input{"d", strings.Repeat("r", 55), constant(7), time.Unix(0, 0)}, 63); err == nil {
		t.Errorf("got %s, with %d bytes", got, len(got))
	}
}

func FuzzNames(f *testing.F) {
	for _, s := range []string{`{{ printf "v-%s" (random 20) | truncate 63 }}`, "{{.RoleName | truncate 8}}{{random 30}}", "{{range}}"} {
		f.Add(s, "display", "role")
	}
	f.Fuzz(func(t *testing.T, text, displayName, roleName string) {
		parsed, err := Parse(text, 63)
		if err != nil {
			return
		}
		name, err := parsed.Name(Input{displayName, roleName, constant(1), time.Unix(0, 0)}, 63)
		if err == nil && (len(name) > 63 || strings.ContainsFunc(name, needsQuoting)) {
			t.Errorf("%q makes %q", text, name)
		}
	})
}

func TestConditionsOnType(t *testing.T) {
	const text = `{{ if (eq .Type "STS") }}s{{ else }}{{ .PolicyName }}{{ end }}-{{random 8}}`
	for kind, want := range map[string]string{"STS": "s-77777777", "IAM": "role-77777777"} {
		parsed, err := ParseFor(kind, text, 32)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := parsed.Name(Input{"d", "role", constant(7), time.Unix(0, 0)}, 32); got != want {
			t.Errorf("%s: got %s %v, want %s", kind, got, err, want)
		}
	}
	for _, text := range []string{`{{eq 1 1}}{{random 8}}`, `{{printf "%s" eq}}{{random 8}}`, `{{if eq .RoleName "a"}}a{{end}}{{random 8}}`} {
		if _, err := ParseFor("IAM", text, 32); err == nil {
			t.Errorf("%s is accepted", text)
		}
	}
}
