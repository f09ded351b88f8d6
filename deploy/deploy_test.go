// Package deploy holds the deployment files. The alerts in prometheus/ are tested in package server, against a node.
package deploy

import (
	"bytes"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// systemd finds nothing wrong in the unit.
func TestUnit(t *testing.T) {
	tool := testenv.Program(t, "systemd-analyze")
	unit, err := os.ReadFile("systemd/conclave.service")
	if err != nil {
		t.Fatal(err)
	}
	copied := filepath.Join(t.TempDir(), "conclave.service")
	// It checks that the binary exists.
	if err := os.WriteFile(copied, bytes.Replace(unit, []byte("/usr/bin/conclave"), []byte("/bin/true"), 1), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"verify", "--man=no", copied}, {"security", "--offline=yes", "--threshold=20", copied}} {
		if out, err := exec.CommandContext(t.Context(), tool, args...).CombinedOutput(); err != nil {
			t.Errorf("systemd-analyze %v: %v\n%s", args, err, out)
		}
	}
}

// systemd examines each path of a unit before it starts the service, and waits for a mount that does not respond. So the
// unit must make the directories for backups and the audit log writable without naming them.
func TestUnitDoesNotDependOnBackupMounts(t *testing.T) {
	unit, err := os.ReadFile("systemd/conclave.service")
	if err != nil {
		t.Fatal(err)
	}
	directories := []string{"/mnt/backups", "/var/backups/conclave", "/var/log/conclave"}
	var writable, parents []string
	for line := range strings.Lines(string(unit)) {
		if paths, is := strings.CutPrefix(line, "ReadWritePaths="); is {
			writable = append(writable, strings.Fields(paths)...)
		}
		for _, dir := range directories {
			if !strings.HasPrefix(line, "#") && strings.Contains(line, dir) {
				t.Errorf("the unit names %s: %s", dir, line)
			}
		}
	}
	for _, dir := range directories {
		parents = append(parents, "-"+path.Dir(dir)) // the prefix makes it optional
	}
	if !slices.Equal(writable, parents) || !bytes.Contains(unit, []byte("\nProtectSystem=strict\n")) {
		t.Errorf("want ProtectSystem=strict with the exceptions %q, got %q", parents, writable)
	}
}
