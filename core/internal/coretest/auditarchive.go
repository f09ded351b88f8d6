package coretest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"
)

// ArchiveAudit moves all audit records so far to a directory, from which searches read them back. It returns the directory. It needs
// RecordToFile, and can be repeated.
func (o *Harness) ArchiveAudit() (dir string) {
	o.T.Helper()
	for range 2 { // a log keeps its two newest files
		if err := o.auditFile.Rotate(o.T.Context()); err != nil {
			o.T.Fatal(err)
		}
	}
	if err := o.auditFile.Archive(o.T.Context(), o.Now().Add(time.Hour), o.auditArchive.store); err != nil {
		o.T.Fatal(err)
	}
	return o.auditArchive.dir
}

// BreakAuditArchive makes the archive unreadable, or readable again. Either way the log drops what it has cached, so call it with false
// after you change the files.
func (o *Harness) BreakAuditArchive(broken bool) {
	a := o.auditArchive
	a.mu.Lock()
	defer a.mu.Unlock()
	a.broken = broken
	a.changes++
}

// auditArchive implements audit.Archive.
type auditArchive struct {
	dir string

	mu      sync.Mutex // guards what follows
	broken  bool
	changes int
}

func (a *auditArchive) store(name string, content *io.SectionReader) error {
	text, err := io.ReadAll(content)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(a.dir, name), text, 0o600)
}

func (a *auditArchive) Name() string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return fmt.Sprint("offsite-", a.changes)
}

func (a *auditArchive) check() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.broken {
		return errors.New("its service is down")
	}
	return nil
}

func (a *auditArchive) List(context.Context, string) (names []string, _ error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(a.dir)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names, nil
}

func (a *auditArchive) Read(_ context.Context, name string) (io.ReadCloser, error) {
	if err := a.check(); err != nil {
		return nil, err
	}
	return os.Open(filepath.Join(a.dir, name))
}
