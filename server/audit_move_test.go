package server

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Changing audit.file is safe: the chain continues in the new file, even after a second move, and all files verify together.
func TestAuditFileMoves(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	paths := []string{f.first.cfg.Audit.File}
	for _, name := range []string{"one", "two"} {
		if err := f.first.Close(); err != nil {
			t.Fatal(err)
		}
		cfg := restarted(f.first)
		cfg.Audit.File = filepath.Join(t.TempDir(), name, "audit.log")
		paths = append(paths, cfg.Audit.File)
		f.first = startNode(t, cfg)
		f.unseal(f.first)
		testwait.For(t, "a request", func(context.Context) error {
			_, err := f.first.Members(f.ctx, callerOf(f.made.RootToken))
			return err
		})
	}
	var all []string
	for _, path := range paths {
		files, err := audit.Files(nil, path)
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %v, %v", path, files, err)
		}
		if _, err := audit.Verify(f.ctx, audit.VerifyOptions{Files: files, Live: true}); err != nil {
			t.Error(err)
		}
		all = append(all, files...)
	}
	r, err := audit.Verify(f.ctx, audit.VerifyOptions{Files: all, Live: true})
	if err != nil || r.First != 1 || r.Files != 3 {
		t.Errorf("all of it: %v, %+v", err, r)
	}
}

// The setting applies to the file that the node continues, and to the one that it starts after a rotation.
func TestAuditFilesCanBeReadableByTheirGroup(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	path := f.first.cfg.Audit.File
	wantMode := func(want fs.FileMode) {
		t.Helper()
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if got := info.Mode().Perm(); got != want {
			t.Errorf("the mode is %04o, want %04o", got, want)
		}
	}
	wantMode(0o600)
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	cfg := restarted(f.first)
	cfg.Audit.GroupReadable = true
	f.first = startNode(t, cfg)
	f.unseal(f.first)
	wantMode(0o640)
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	if err := f.first.ReopenAudit(f.ctx); err != nil {
		t.Fatal(err)
	}
	wantMode(0o640)
}
