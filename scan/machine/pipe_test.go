//go:build unix

package machine_test

import (
	"path/filepath"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/folder"
	"github.com/conclave-secrets/conclave/scan/machine"
	"github.com/conclave-secrets/conclave/scan/scantest"
)

// Password managers make a named pipe of .env. A scan names it, and does not wait for it.
func TestNamedPipe(t *testing.T) {
	dir := t.TempDir()
	if err := syscall.Mkfifo(filepath.Join(dir, ".env"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, source := range []scan.Source{&machine.Source{Folder: dir, Env: unset, Leave: everyone}, &folder.Source{Root: dir}} {
		if got, want := scantest.Find(t, source), "skipped .env: "+scan.IsPipe+"\n"; got != want {
			t.Errorf("%s: got %q, want %q", source.Name(), got, want)
		}
	}
}
