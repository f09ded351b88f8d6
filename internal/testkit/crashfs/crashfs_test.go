package crashfs

import (
	"errors"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Without the wrapper, this test deadlocks.
func TestCloneBesideWrites(t *testing.T) {
	fs := New(vfs.NewCrashableMem())
	if err := vfs.AtomicWrite(fs, "a", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	const rounds = 20_000
	var clones sync.WaitGroup
	defer clones.Wait()
	clones.Go(func() {
		for range rounds {
			if _, err := fs.CrashClone(vfs.CrashCloneCfg{}).Stat("a"); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for range rounds {
		lock, err := fs.Lock("lock")
		if err = errors.Join(err, fs.Link("a", "b")); err != nil {
			t.Fatal(err)
		}
		file, err := fs.ReuseForWrite("b", "c", vfs.WriteCategory)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(file.Close(), fs.Remove("c"), lock.Close()); err != nil {
			t.Fatal(err)
		}
	}
}
