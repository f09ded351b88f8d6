package dotenv_test

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/format/dotenv"
)

// Each value is read back as it was, by the package and by a real shell, or is rejected.
func TestDialectsKeepValues(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	var script, want strings.Builder
	for range 500 {
		value := draw(dice)
		entries := []dotenv.Entry{{Name: "A", Value: value}}
		text, err := dotenv.FormatShell(entries)
		if (err != nil) != strings.Contains(value, "\r") {
			t.Fatalf("shell, %q: %v", value, err)
		} else if err == nil {
			if got, _, err := dotenv.Parse(text); err != nil || got[0].Value != value {
				t.Errorf("shell: %q was written as %q: %v", value, text, err)
			}
			script.WriteString(string(text) + "printf '%s|' \"$A\"\n")
			want.WriteString(value + "|")
		}
		if text, err = dotenv.FormatDocker(entries); (err != nil) != strings.ContainsAny(value, "\r\n") {
			t.Fatalf("docker, %q: %v", value, err)
		} else if err == nil {
			if got, err := dotenv.ParseDocker(text); err != nil || got[0].Value != value || string(text) != "A="+value+"\n" {
				t.Errorf("docker: %q was written as %q: %v", value, text, err)
			}
		}
	}
	shell := exec.Command("sh")
	shell.Stdin = strings.NewReader(script.String())
	if got, err := shell.Output(); err != nil || string(got) != want.String() {
		t.Errorf("a shell read %q, %v; want %q", got, err, want.String())
	}
	if text, err := dotenv.FormatShell([]dotenv.Entry{{Name: "A;id"}}); err == nil {
		t.Errorf("a name became the command %q", text)
	}
	if _, err := dotenv.ParseDocker([]byte("A=1\ns3cret\n")); err == nil || err.Error() != "line 2: it is not NAME=value" {
		t.Errorf("a line without a value: %v", err)
	}
}
