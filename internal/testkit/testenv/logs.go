package testenv

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// LogDir is t.TempDir with KeepLogs.
func LogDir(t testing.TB) string {
	dir := t.TempDir()
	KeepLogs(t, dir)
	return dir
}

// KeepLogs calls SaveLogs when the test ends.
func KeepLogs(t testing.TB, dir string) { t.Cleanup(func() { SaveLogs(t, dir) }) }

// SaveLogs copies the *.log files below dir to a new folder, and names that folder, if the test has failed.
func SaveLogs(t testing.TB, dir string) {
	if !t.Failed() {
		return
	}
	kept, err := os.MkdirTemp("", "conclave-logs-")
	if err == nil {
		err = copyLogs(kept, os.DirFS(dir))
	}
	if err != nil {
		t.Errorf("saving the logs: %v", err)
		return
	}
	t.Attr(AttrLogs, kept)
	t.Log("the logs are in", kept)
}

func copyLogs(to string, from fs.FS) error {
	return fs.WalkDir(from, ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "state" || entry.Name() == "browser"): // their logs are database files
			return fs.SkipDir
		case !entry.Type().IsRegular() || filepath.Ext(name) != ".log":
			return nil
		}
		text, err := fs.ReadFile(from, name)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(to, strings.ReplaceAll(name, "/", "-")), text, 0o600)
	})
}
