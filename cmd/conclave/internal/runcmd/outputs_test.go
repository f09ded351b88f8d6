package runcmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// withoutServer returns a command that runs in a project without secrets, which needs no server.
func withoutServer(t *testing.T, program string, args ...string) *exec.Cmd {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "conclave.hcl"), []byte(`env { A = "x" }`), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "HOME="+dir, "CONCLAVE_ADDR="+nobody(t))
	return cmd
}

// With --mask, lines keep their order if both outputs go to one file or pipe, and stay apart otherwise.
func TestMaskKeepsTheOrderOfOutputs(t *testing.T) {
	const lines = 500
	var both, out, errs strings.Builder
	for i := range lines {
		fmt.Fprintf(&both, "out %d\nerr %d\n", i, i)
		fmt.Fprintf(&out, "out %d\n", i)
		fmt.Fprintf(&errs, "err %d\n", i)
	}
	script := fmt.Sprintf(`i=0; while [ $i -lt %d ]; do echo out $i; echo err $i >&2; i=$((i+1)); done`, lines)
	for redirection, want := range map[string]string{
		">log 2>&1; cat log":        both.String(),
		">>log 2>>log; cat log":     both.String(),
		"2>&1 | cat":                both.String(),
		">log 2>errs; cat log errs": out.String() + errs.String(),
	} {
		got, err := withoutServer(t, "sh", "-c", `conclave run --mask -- sh -c "$0" `+redirection, script).CombinedOutput()
		if err != nil || string(got) != want {
			t.Errorf("%s: %v, the output begins with %.60q, want %.60q", redirection, err, got, want)
		}
	}
}
