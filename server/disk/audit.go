package disk

import (
	"errors"
	"syscall"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// AuditFiles is the file system of the audit log.
func (d *Guard) AuditFiles() audit.FS { return auditFS{audit.Disk, d} }

type auditFS struct {
	audit.FS
	guard *Guard
}

// Open implements audit.FS.
func (a auditFS) Open(name string, mode audit.Mode) (audit.File, error) {
	f, err := a.FS.Open(name, mode)
	if errors.Is(err, syscall.ENOSPC) && a.guard.Shrink() {
		f, err = a.FS.Open(name, mode)
	}
	if err != nil {
		return nil, err
	}
	return auditFile{f, a.guard}, nil
}

type auditFile struct {
	audit.File
	guard *Guard
}

// Write implements audit.File. It takes from the reserve, and does not wait: the log has
// a deadline, and repairs itself.
func (a auditFile) Write(p []byte) (int, error) {
	wrote := 0
	for {
		n, err := a.File.Write(p[wrote:])
		wrote += n
		if !errors.Is(err, syscall.ENOSPC) || !a.guard.Shrink() {
			return wrote, err
		}
	}
}

// RunsShort tells whether less than a tenth of the disk of dir is free: time for the audit
// log to give up what nobody asks it to keep. It is soon enough to matter long before any
// write is refused.
func RunsShort(free vfs.SpaceChecker, dir string) bool {
	left, total, err := free(dir)
	return err == nil && left < total/10 // remove nothing if the disk cannot be asked
}
