package servercmd

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/internal/operator/diagnose"
)

// The diagnosis of a machine has one critical finding for each damaged file, which names the runbook.
func TestDiagnosisNamesDamagedFiles(t *testing.T) {
	dir, config := t.TempDir(), filepath.Join(t.TempDir(), "node.hcl")
	damaged := []string{"identity.json", "raft/raft.db"}
	var listeners string
	for _, name := range []string{"api", "http", "peer", "gossip"} {
		listeners += name + ` { address = "127.0.0.1:0" }` + "\n"
	}
	for path, content := range map[string]string{config: listeners, filepath.Join(dir, damaged[0]): "\x00", filepath.Join(dir, damaged[1]): "\x00"} {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	inv, _, _ := clitest.World(t, "", nil)
	report, err := DiagnoseMachine(inv, config, dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range damaged {
		found := slices.DeleteFunc(slices.Clone(report.Findings), func(f diagnose.Finding) bool { return !strings.Contains(f.Problem, name) })
		if len(found) != 1 || found[0].Severity != diagnose.Critical || !strings.Contains(found[0].Next, "#a-file-is-damaged") {
			t.Errorf("%s: got %+v", name, report.Findings)
		}
	}
	if slices.Contains(report.Passed, "start") || slices.Contains(report.Passed, "data") {
		t.Errorf("these checks passed: %q", report.Passed)
	}
}
