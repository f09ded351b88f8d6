package server

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func TestOldAuditFilesMoveToTheBackupTarget(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, Config{Audit: AuditConfig{Compress: true, Archive: "offsite"}})
	_, m := f.first.identityAndMember()
	testwait.Until(t, "the level is raised", func() bool { return m.machine.FeatureLevel() >= levels.CompressedAudit })
	path, archive := filepath.Join(t.TempDir(), "audit.log"), t.TempDir()
	log, err := audit.Open(audit.Options{Path: path, Node: "n1", Cluster: "c1", Hash: audit.NewHasher(make([]byte, 32)),
		Now: func() time.Time { return time.Now().AddDate(0, 0, -31) }})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := errors.Join(log.Rotate(f.ctx), log.Rotate(f.ctx), m.auditFiles.tidy(f.ctx, log)); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Fatalf("without the schedule: %v", err)
	}
	f.write("sys/storage/raft/snapshot-auto/config/offsite", map[string]any{"interval": "1h", "retain": 1, "storage_type": "local", "path_prefix": archive})
	if err := m.auditFiles.tidy(f.ctx, log); err != nil {
		t.Fatal(err)
	}
	moved, errMoved := audit.Files(nil, filepath.Join(archive, "audit-n1.log"))
	kept, errKept := audit.Files(nil, path)
	_, err = audit.Verify(f.ctx, audit.VerifyOptions{Files: append(kept, moved...), Whole: true})
	if err := errors.Join(errMoved, errKept, err); err != nil || len(kept) != 2 || len(moved) != 1 || !strings.HasSuffix(moved[0], audit.CompressedSuffix) {
		t.Errorf("%v are archived, and %v are kept: %v", moved, kept, err)
	}
}

func TestScheduleThatArchivesTheAuditLogIsInUse(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, Config{Audit: AuditConfig{Archive: "offsite"}})
	const schedules = "sys/storage/raft/snapshot-auto/config/"
	for _, name := range []string{"offsite", "other"} {
		f.write(schedules+name, map[string]any{"interval": "1h", "retain": 1, "storage_type": "local", "path_prefix": t.TempDir()})
	}
	_, m := f.first.identityAndMember()
	testwait.Until(t, "the level is raised", func() bool { return m.machine.FeatureLevel() >= levels.Services })
	remove := func(name string) (*core.Reply, error) {
		return f.first.Serve(f.ctx, callerOf(f.made.RootToken), core.Request{Verb: engine.VerbDelete, Path: schedules + name})
	}
	f.write("sys/security-profile", map[string]any{"profile": "strict"})
	if _, err := remove("other"); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"offsite", "offsite/"} {
		if _, err := remove(name); err == nil || !strings.Contains(err.Error(), "audit.archive") {
			t.Fatalf("deleting %s under the strict profile: %v", name, err)
		}
	}
	f.write("sys/security-profile", map[string]any{"profile": "standard"})
	if reply, err := remove("offsite"); err != nil || !strings.Contains(fmt.Sprint(reply.Warnings), "audit.archive") {
		t.Errorf("under the standard profile: %v, %v", reply, err)
	}
}
