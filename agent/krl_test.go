package agent

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/command/consumer"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// The last byte of revokingKRL, which is part of a section, is a newline.
var (
	emptyKRL    = "SSHKRL\n\x00\x00\x00\x00\x01" + strings.Repeat("\x00", 32)
	revokingKRL = emptyKRL + "\x03\x00\x00\x00\x18\x00\x00\x00\x14" + strings.Repeat("\n", 20)
)

// printing returns the action that prints a binary text.
func printing(text string) string {
	return fmt.Sprintf(`{{ %q | base64Decode }}`, base64.StdEncoding.EncodeToString([]byte(text)))
}

// White space around a KRL is removed, a KRL that is corrupt otherwise is not written, and other output is never changed.
func TestKRLStaysValid(t *testing.T) {
	signed := revokingKRL + "\x04\x00\x00\x00\x01k\x00\x00\x00\x01\n"
	for _, list := range []string{emptyKRL, revokingKRL, signed} {
		for _, form := range []string{"%s", "%s\n", "%s\r\n", "\n  %s \n\n\n\n\n\n"} {
			if got, err := once(t, Template{Contents: fmt.Sprintf(form, printing(list))}); err != nil || got != list {
				t.Errorf("%q: got %q, %v, want %q", form, got, err, list)
			}
		}
		for _, corrupt := range []string{list + "\n# comment\n", list + list, list[:len(list)-1], list[:20]} {
			if got, err := once(t, Template{Contents: printing(corrupt)}); !errors.Is(err, errCorruptKRL) || got != "old" {
				t.Errorf("%q: got %q, %v, want the old file and errCorruptKRL", corrupt, got, err)
			}
		}
	}
	for _, other := range []string{"\n a \r\n", "SSHKRL\n", "\x00\xff\n", "archive" + emptyKRL + "\n"} {
		if got, err := once(t, Template{Contents: printing(other)}); err != nil || got != other {
			t.Errorf("got %q, %v, want %q", got, err, other)
		}
	}
}

// The manual's template prints the list and nothing else, however it is saved. So it needs no repair, and works with earlier
// agents too. A template that needs the repair gets a warning.
func TestKRLTemplateOfTheManual(t *testing.T) {
	data := fmt.Sprintf(`sprig_dict "Data" (sprig_dict "krl" %q)`, base64.StdEncoding.EncodeToString([]byte(revokingKRL)))
	current := testmanual.Open(t, "docs/guides/ssh-hosts.md").Cat("krl.tmpl").Replace(`secret "ssh/trust"`, data)
	for _, editor := range testmanual.Editors() {
		for file, wantWarning := range map[testmanual.File]bool{current: false, current.Replace("-}}", "}}"): true} {
			dir, warned := t.TempDir(), false
			template := Template{Path: filepath.Join(dir, "krl"), Source: file.Save(editor, dir, "krl.tmpl")}
			a := &agent{consumer: consumer.New(""), Tell: func(warning bool, _ string) { warned = warned || warning },
				config: Config{Once: true, Templates: []Template{template}}}
			r, err := a.newRenderer()
			if err == nil {
				err = r.round(t.Context())
			}
			if got, _ := os.ReadFile(template.Path); err != nil || string(got) != revokingKRL || warned != wantWarning {
				t.Errorf("%q: got %q, %v; a warning: %t", file.Text(editor), got, err, warned)
			}
		}
	}
}

// OpenSSH reads a list that the agent has repaired, and cannot read it without the repair.
func TestKRLWithOpenSSH(t *testing.T) {
	program, dir := testenv.Program(t, "ssh-keygen"), t.TempDir()
	keygen := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, args := range [][]string{{"-t", "ed25519", "-N", "", "-f", "good"}, {"-t", "ed25519", "-N", "", "-f", "bad"}, {"-k", "-f", "krl", "bad.pub"}} {
		if out, err := keygen(args...); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	list, err := os.ReadFile(filepath.Join(dir, "krl"))
	if err != nil {
		t.Fatal(err)
	}
	repaired, err := once(t, Template{Contents: printing(string(list)) + "\n"})
	if err != nil {
		t.Fatal(err)
	}
	for text, readable := range map[string]bool{repaired: true, string(list) + "\n": false} {
		if err := os.WriteFile(filepath.Join(dir, "krl"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := keygen("-Q", "-f", "krl", "good.pub")
		if out, _ := keygen("-Q", "-f", "krl", "bad.pub"); (err == nil) != readable || strings.Contains(out, "REVOKED") != readable {
			t.Errorf("readable: %t; got %v for the valid key, and %q for the revoked one", readable, err, out)
		}
	}
}
