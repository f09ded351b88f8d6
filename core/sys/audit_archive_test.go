package sys_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// The routes find archived records, and say so if the archive is unreadable or was changed.
func TestSearchArchivedAuditFiles(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RecordToFile()
	o.Must(o.Root, engine.VerbWrite, "secret/data/app/db", `{"data":{"password":"hunter2"}}`)
	dir := o.ArchiveAudit()
	want := func(parts ...string) {
		t.Helper()
		for _, path := range []string{"sys/audit/records", "sys/audit/search"} {
			_, answer := o.SendHTTP(o.Root, "GET", "/v1/"+path+"?path=app/db", "", "")
			coretest.WantText(t, answer, parts...)
		}
	}
	complete := []string{`"path":"secret/data/app/db"`, `"verdict":"passed","examined":["the audit log of n1"]`, "!begins_at"}
	want(complete...)
	o.BreakAuditArchive(true)
	want(`"records":[]`, `"verdict":"not-examined"`, "cannot be read: its service is down", "begins_at")
	o.BreakAuditArchive(false)
	want(complete...)

	file := filepath.Join(dir, "audit-n1.log.00000000000000000001")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, bytes.ReplaceAll(text, []byte("app/db"), []byte("app/dc")), 0o600); err != nil {
		t.Fatal(err)
	}
	o.BreakAuditArchive(false)
	want(`"records":[]`, `"verdict":"not-examined"`, "does not verify", "begins_at")
}
