package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/backup/target"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Snapshots never go into a node's data directory, by any path.
func TestTargetsOutsideOfTheData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data, link, beside := filepath.Join(dir, "data"), filepath.Join(dir, "link"), filepath.Join(dir, "data-backups")
	for _, d := range []string{filepath.Join(data, "state"), beside} {
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(data, link); err != nil {
		t.Fatal(err)
	}
	targets := backupTargets{dataDir: data}
	for path, good := range map[string]bool{data: false, data + "/state": false, link + "/state": false, beside: true, dir: true} {
		to, err := targets.open(&storev1.SnapshotTarget{StorageType: target.Local, PathPrefix: path, FilePrefix: "x"})
		if err != nil {
			t.Fatal(err)
		}
		if err := target.Probe(t.Context(), to); good != (err == nil) {
			t.Errorf("%s: %v", path, err)
		}
	}
}
