package auditcmd

import (
	"compress/gzip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
)

// The operations that only additional records have are valid filters too, so the query gets as far as opening the file.
func TestOperationsOfAdditionalRecords(t *testing.T) {
	for operation, valid := range map[string]bool{"revoke": true, "events": true, "revoked": false} {
		inv, _, _ := clitest.World(t, "", nil)
		cmd := auditQuery(inv)
		if err := cmd.Flags().Set("operation", operation); err != nil {
			t.Fatal(err)
		}
		err := cmd.RunE(cmd, []string{filepath.Join(t.TempDir(), "missing.log")})
		if err == nil || strings.Contains(err.Error(), "is not an operation") == valid {
			t.Errorf("%s: got %v", operation, err)
		}
	}
}

// A shell expands audit.log* to all files of a log. Each counts once, under whichever name, and a compressed one is reported.
func TestFilesOfOneLog(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"audit.log", "audit.log.1", "audit.log.2"} {
		if err := os.WriteFile(name, []byte("{}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("audit.log.2", "older"); err != nil {
		t.Fatal(err)
	}
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"audit.log"}, {"audit.log", "audit.log.1", "audit.log.2"},
		{"audit.log.1", "./audit.log", filepath.Join(here, "audit.log"), "older"}} {
		if files, err := auditFiles(args...); err != nil || len(files) != 3 {
			t.Errorf("%q: %q, %v", args, files, err)
		}
	}
	f, err := os.Create("audit.log.3.gz")
	if err != nil {
		t.Fatal(err)
	}
	z := gzip.NewWriter(f)
	if _, err = z.Write([]byte("{}\n")); err == nil {
		err = z.Close()
	}
	if err != nil || f.Close() != nil {
		t.Fatal(err)
	}
	if _, err := auditFiles("audit.log", "audit.log.3.gz"); err == nil || !strings.Contains(err.Error(), "audit.log.3.gz is compressed") {
		t.Errorf("a compressed file: %v", err)
	}
}
