package outfile

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

func text(t *testing.T, path string) string {
	t.Helper()
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(got)
}

// begun makes a folder with one file.
func begun(t *testing.T, name, text string, mode fs.FileMode) (dir, path string) {
	t.Helper()
	dir = t.TempDir()
	path = filepath.Join(dir, name)
	if err := errors.Join(os.WriteFile(path, []byte(text), 0o600), os.Chmod(path, mode)); err != nil {
		t.Fatal(err)
	}
	return dir, path
}

func entries(t *testing.T, dir string, want int) {
	t.Helper()
	if left, err := os.ReadDir(dir); err != nil || len(left) != want {
		t.Errorf("the folder has %v, want %d entries: %v", left, want, err)
	}
}

// A regular file is replaced atomically, readable only by its owner. Rewrite keeps its mode. A reader that has the old file open
// still reads the old contents.
func TestOrdinaryFiles(t *testing.T) {
	for name, c := range map[string]struct {
		write func(string) error
		want  fs.FileMode
	}{
		"Write":   {func(path string) error { return Write(path, []byte("new")) }, 0o600},
		"Rewrite": {func(path string) error { return Rewrite(path, []byte("new"), 0o755) }, 0o640},
	} {
		dir, path := begun(t, "f", "old", 0o640)
		reader, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		defer reader.Close()
		if err := c.write(path); err != nil {
			t.Fatal(err)
		}
		info, err := os.Stat(path)
		if err != nil || text(t, path) != "new" || info.Mode() != c.want {
			t.Errorf("%s: %q, %v, %v", name, text(t, path), info, err)
		}
		old := make([]byte, 9)
		if n, _ := reader.Read(old); string(old[:n]) != "old" {
			t.Errorf("%s: the reader has %q", name, old[:n])
		}
		entries(t, dir, 1)
	}
	path := filepath.Join(t.TempDir(), "hook")
	if err := Rewrite(path, nil, 0o755); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Mode() != 0o755 {
		t.Errorf("a new file: %v, %v", info, err)
	}
}

// Links stay, and what they lead to is written, also if that is not there yet.
func TestLinks(t *testing.T) {
	dir, file := begun(t, "f", "old", 0o600)
	for name, to := range map[string]string{"near": "f", "far": file, "twice": "near", "nowhere": "made"} {
		link := filepath.Join(dir, name)
		if err := os.Symlink(to, link); err != nil {
			t.Fatal(err)
		}
	}
	for link, to := range map[string]string{"near": "f", "far": "f", "twice": "f", "nowhere": "made"} {
		if err := Write(filepath.Join(dir, link), []byte("by "+link)); err != nil {
			t.Fatal(err)
		}
		info, err := os.Lstat(filepath.Join(dir, link))
		if err != nil || info.Mode().Type() != fs.ModeSymlink || text(t, filepath.Join(dir, to)) != "by "+link {
			t.Errorf("%s: %v, %v, and %s has %q", link, info, err, to, text(t, filepath.Join(dir, to)))
		}
	}
	if err := os.Symlink("loop", filepath.Join(dir, "loop")); err != nil {
		t.Fatal(err)
	}
	if err := Write(filepath.Join(dir, "loop"), nil); !errors.Is(err, syscall.ELOOP) {
		t.Errorf("a link to itself: %v", err)
	}
}

// A pipe is written into, and is a pipe afterwards.
func TestPipes(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	read := make(chan string, 1)
	go func() {
		got, err := os.ReadFile(pipe)
		if err != nil {
			got = []byte(err.Error())
		}
		read <- string(got)
	}()
	if err := Write(pipe, []byte("through")); err != nil {
		t.Fatal(err)
	}
	if got := <-read; got != "through" {
		t.Errorf("read %q", got)
	}
	if info, err := os.Lstat(pipe); err != nil || info.Mode().Type() != fs.ModeNamedPipe {
		t.Errorf("it is %v now, %v", info, err)
	}
}

// A device is written into, and not replaced.
func TestDevices(t *testing.T) {
	null, root := os.DevNull, os.Geteuid() == 0
	if root { // it could replace /dev/null for the whole machine, so it uses another node of the same device
		null = filepath.Join(t.TempDir(), "null")
		if err := syscall.Mknod(null, syscall.S_IFCHR|0o666, 1<<8|3); err != nil {
			t.Skipf("no device can be made here: %v", err)
		}
	}
	err := errors.Join(Write(null, []byte("x")), Rewrite(null, []byte("x"), 0o600))
	noDevices := root && errors.Is(err, fs.ErrPermission) // the temporary file system may forbid them
	if err != nil && !noDevices {
		t.Error(err)
	}
	if info, err := os.Lstat(null); err != nil || info.Mode().Type() != fs.ModeDevice|fs.ModeCharDevice {
		t.Errorf("it is %v now, %v", info, err)
	}
}

// Writing to /dev/stdout preserves other output before and after. So does writing to another process's output, which is how
// programs in containers log.
func TestOpenFiles(t *testing.T) {
	_, path := begun(t, "log", "before\n", 0o644)
	log, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	other := exec.Command("cat")
	other.Stdout = log
	in, err := other.StdinPipe()
	if err == nil {
		err = other.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "out")
	if err := os.Symlink("/dev/fd/"+strconv.Itoa(int(log.Fd())), link); err != nil {
		t.Fatal(err)
	}
	err = errors.Join(
		Write("/dev/fd/"+strconv.Itoa(int(log.Fd())), []byte("own\n")),
		Write(link, []byte("by a link\n")),
		Write("/proc/"+strconv.Itoa(other.Process.Pid)+"/fd/1", []byte("another's\n")))
	if err != nil {
		t.Error(err)
	}
	if _, err := log.WriteString("after\n"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(in.Close(), other.Wait()); err != nil {
		t.Error(err)
	}
	if got, want := text(t, path), "before\nown\nby a link\nanother's\nafter\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A failed or canceled write leaves only the old file.
func TestNothingIsLost(t *testing.T) {
	dir, path := begun(t, "f", "old", 0o600)
	to, err := At(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := to.Create()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteString("half"); err != nil {
		t.Fatal(err)
	}
	if err := f.Discard(); err != nil || text(t, path) != "old" {
		t.Errorf("%v, it has %q", err, text(t, path))
	}
	if err := Write(dir, nil); err == nil {
		t.Error("a folder was written")
	}
	if err := Write(filepath.Join(dir, "none", "f"), nil); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("in a folder that is not there: %v", err)
	}
	entries(t, dir, 1)
}
