package target

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A directory takes as much as local_max_space says, to the byte, over all backups of the schedule. Other files do not count, and what was
// refused leaves nothing.
func TestRoomOfADirectory(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "other"), make([]byte, 100), 0o600); err != nil {
		t.Fatal(err)
	}
	to := made(t, &storev1.SnapshotTarget{StorageType: Local, PathPrefix: dir, FilePrefix: "snap", LocalMaxSpace: 10})
	for _, c := range []struct {
		name string
		size int
		fits bool
	}{{"snap-1", 4, true}, {"snap-2", 7, false}, {"snap-2", 6, true}, {"snap-3", 1, false}, {"snap-4", 0, true}} {
		if err := to.Write(t.Context(), c.name, text(strings.Repeat("x", c.size))); (err == nil) != c.fits {
			t.Errorf("%s of %d bytes: %v, want that it fits: %v", c.name, c.size, err, c.fits)
		}
	}
	if err := to.Remove(t.Context(), "snap-1"); err != nil {
		t.Fatal(err)
	}
	if err := to.Write(t.Context(), "snap-5", text("1234")); err != nil {
		t.Errorf("after one was removed: %v", err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 4 {
		t.Errorf("there is %v, %v", left, err)
	}
}

// Only the server's user can read its backups. Removing a name also removes its partial file, and only backups are listed.
func TestFilesOfADirectory(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0))
	dir := t.TempDir()
	to := made(t, &storev1.SnapshotTarget{StorageType: Local, PathPrefix: dir, FilePrefix: "snap"})
	if err := to.Write(t.Context(), "snap-1", text("x")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(filepath.Join(dir, "snap-1")); err != nil || info.Mode() != 0o600 {
		t.Errorf("its mode is %v, %v", info, err)
	}
	begun := false
	err := to.Write(t.Context(), "snap-2", func(w io.Writer) error {
		files, err := os.ReadDir(dir)
		begun = err == nil && len(files) == 2
		has, err := to.Sizes(t.Context())
		if got := slices.Sorted(maps.Keys(has)); !slices.Equal(got, []string{"snap-1"}) {
			t.Errorf("while another is written, there is %q", got)
		}
		return errors.Join(err, text("y")(w))
	})
	if err != nil || !begun {
		t.Errorf("%v, begun %v", err, begun)
	}
	for _, err := range []error{os.WriteFile(filepath.Join(dir, ".snap-3.part"), []byte("half"), 0o600), os.Mkdir(filepath.Join(dir, "snap-dir"), 0o700),
		os.Symlink("snap-1", filepath.Join(dir, "snap-link"))} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if has, err := to.Sizes(t.Context()); err != nil || len(has) != 2 {
		t.Errorf("listed are %v, %v", has, err)
	}
	if err := to.Remove(t.Context(), "snap-3"); err != nil {
		t.Error(err)
	}
	if _, err := os.Stat(filepath.Join(dir, ".snap-3.part")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("half a file is left: %v", err)
	}
}

// An unavailable mount does not mean that a backup is gone.
func TestMissingDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mount")
	to := made(t, &storev1.SnapshotTarget{StorageType: Local, PathPrefix: dir, FilePrefix: "snap"})
	if _, err := to.Read(t.Context(), "snap-1"); errors.Is(err, ErrMissing) || !errors.As(err, new(*Error)) {
		t.Errorf("while the directory is away: %v", err)
	}
	if has, err := to.Sizes(t.Context()); has != nil || !errors.As(err, new(*Error)) || !strings.Contains(err.Error(), "does not exist: mount it") {
		t.Errorf("while the directory is away, it has %v, %v", has, err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if has, err := to.Sizes(t.Context()); has != nil || err == nil || !strings.Contains(err.Error(), "is not a directory: correct path_prefix") {
		t.Errorf("where there is a file, it has %v, %v", has, err)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := to.Read(t.Context(), "snap-1"); !errors.Is(err, ErrMissing) {
		t.Errorf("when it is there: %v", err)
	}
}

// Opening a named pipe without a writer blocks in the kernel, as on a dead mount.
func TestDirectoryAbandonsABlockedSystemCall(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pipe := filepath.Join(dir, "snap-1")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	to := made(t, &storev1.SnapshotTarget{StorageType: Local, PathPrefix: dir, FilePrefix: "snap"})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := to.Read(ended, "snap-1"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	if err := os.WriteFile(pipe, nil, 0o600); err != nil { // ends the system call
		t.Error(err)
	}
}
