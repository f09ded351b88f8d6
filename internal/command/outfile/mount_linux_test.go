package outfile

import (
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A file that a container has mounted by itself cannot be replaced, and is written into.
func TestMountedFiles(t *testing.T) {
	testenv.Root(t, "mount a file")
	_, from := begun(t, "f", "a longer text", 0o600)
	dir, at := begun(t, "f", "", 0o600)
	if err := syscall.Mount(from, at, "", syscall.MS_BIND, ""); err != nil {
		t.Skipf("nothing can be mounted here: %v", err)
	}
	defer func() {
		if err := syscall.Unmount(at, 0); err != nil {
			t.Error(err)
		}
	}()
	if err := Write(at, []byte("new")); err != nil || text(t, from) != "new" {
		t.Errorf("%v, it has %q", err, text(t, from))
	}
	entries(t, dir, 1)
}
