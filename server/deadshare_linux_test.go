package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// silentShare mounts a FUSE file system that no program serves, so each system call on it blocks until the test ends.
func silentShare(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	fd, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		testenv.Missing(t, "root and /dev/fuse")
	}
	if err := unix.Mount("share", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", fd)); err != nil {
		testenv.Missing(t, "the permission to mount: "+errors.Join(err, unix.Close(fd)).Error())
	}
	t.Cleanup(func() {
		if err := errors.Join(unix.Close(fd), unix.Unmount(dir, unix.MNT_DETACH)); err != nil {
			t.Error(err)
		}
	})
	return dir
}

func TestSilentShareBlocksNeitherTheArchiveJobNorTheShutdown(t *testing.T) {
	t.Parallel()
	// Without the timeout, a shutdown that waits for the share would end too.
	f := foundClusterWith(t, Config{Audit: AuditConfig{Archive: "share"}, ShutdownTimeout: time.Hour})
	_, m := f.first.identityAndMember()
	f.write("sys/storage/raft/snapshot-auto/config/share",
		map[string]any{"interval": "1h", "storage_type": "local", "path_prefix": silentShare(t)})
	testwait.Until(t, "a snapshot has begun", func() bool {
		all, err := m.jobs.backups.Schedules.All(f.ctx)
		return err == nil && all[0].Runs.GetFile() != ""
	})
	log, err := audit.Open(audit.Options{Path: filepath.Join(t.TempDir(), "audit.log"), Node: "n1", Cluster: "c1",
		Hash: audit.NewHasher(make([]byte, 32)), Now: func() time.Time { return time.Now().AddDate(0, 0, -31) }})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := errors.Join(log.Rotate(f.ctx), log.Rotate(f.ctx)); err != nil {
		t.Fatal(err)
	}
	returned := func(what string, call func() error) error {
		done := make(chan error, 1)
		go func() { done <- call() }()
		testwait.Until(t, what+" returns", func() bool { return len(done) > 0 })
		return <-done
	}

	ended, cancel := context.WithCancel(f.ctx)
	cancel()
	err = returned("the archive job", func() error { return m.auditFiles.tidy(ended, log) })
	if err == nil || !strings.Contains(err.Error(), "check its disk or mount") {
		t.Errorf("the archive job: %v", err)
	}
	if status, err := f.first.Status(f.ctx); err != nil || status.Sealed {
		t.Errorf("the status: %v, %v", status, err)
	}
	if err := returned("the shutdown", f.first.Close); err != nil {
		t.Error(err)
	}
}
