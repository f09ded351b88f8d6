package snapshot

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/errors/oserror"
	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// DefaultRetain is how many snapshots New keeps if retain is 0. An older snapshot is useful only if the log still reaches back to
// it (L10 in cluster/DESIGN.md).
const DefaultRetain = 3

// Store is a raft.SnapshotStore in one directory. It is safe for concurrent use
// within one process; the directory belongs to it alone.
type Store struct {
	dir    string
	fs     vfs.FS
	retain int
	logger *slog.Logger

	report func(name string, err error) // set only if the store is read-only

	mu      sync.Mutex
	writing map[identity]bool // sinks that are open
	damaged []string          // file names, oldest report first
}

var _ raft.SnapshotStore = (*Store)(nil)

// Option changes a default of [New].
type Option func(*Store)

// WithLogger sends the store's reports to l instead of slog.Default().
func WithLogger(l *slog.Logger) Option { return func(s *Store) { s.logger = l } }

// New opens the store in dir, which it creates durably if needed, and removes
// what a crash left half-written. retain is how many snapshots to keep; 0 means
// [DefaultRetain].
func New(dir string, fs vfs.FS, retain int, options ...Option) (*Store, error) {
	if retain < 0 {
		return nil, fmt.Errorf("opening snapshots: cannot retain %d", retain)
	}
	if retain == 0 {
		retain = DefaultRetain
	}
	s := &Store{dir: dir, fs: fs, retain: retain, logger: slog.Default(), writing: map[identity]bool{}}
	for _, o := range options {
		o(s)
	}
	if err := vfs.MkdirAllSync(fs, dir); err != nil {
		return nil, fmt.Errorf("opening snapshots: %w", err)
	}
	if err := s.tidy(); err != nil {
		return nil, fmt.Errorf("opening snapshots: %w", err)
	}
	return s, nil
}

// OpenReadOnly opens the store in dir only to list and read snapshots. It passes a damaged file to report, each time that it is
// read, instead of quarantining it. A missing directory has no snapshots.
func OpenReadOnly(dir string, fs vfs.FS, retain int, report func(name string, err error)) *Store {
	return &Store{dir: dir, fs: fs, retain: retain, report: report}
}

// tidy removes temporary files, and lists the snapshots that were quarantined before this start.
func (s *Store) tidy() error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return err
	}
	removed := false
	for _, name := range names {
		switch {
		case strings.HasSuffix(name, fileSuffix+vfs.TempSuffix):
			if err := s.fs.Remove(s.path(name)); err != nil {
				return err
			}
			removed = true
		case strings.HasSuffix(name, damagedSuffix):
			s.damaged = append(s.damaged, name)
		}
	}
	if !removed {
		return nil
	}
	return vfs.SyncDir(s.fs, s.dir)
}

// Damaged returns the names of the corrupt snapshot files that were quarantined in the store's directory. They are kept until an
// operator removes them.
func (s *Store) Damaged() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.damaged)
}

// List returns the newest snapshots, up to the number retained, newest first. It verifies each file's head and length, but reads
// no body. A damaged file is quarantined (see [Store.Damaged]) and not listed. An unreadable file, or one of a later format, is
// an error: skipping it could restart a node from an older state than it acknowledged.
func (s *Store) List() ([]*raft.SnapshotMeta, error) {
	ids, err := s.identities()
	if err != nil {
		return nil, fmt.Errorf("listing snapshots: %w", err)
	}
	return s.newest(ids)
}

// newest returns the metadata of the first intact snapshots in ids, up to the number retained.
func (s *Store) newest(ids []identity) (metas []*raft.SnapshotMeta, err error) {
	for _, id := range ids {
		if len(metas) == s.retain {
			break
		}
		meta, err := s.stat(id)
		switch {
		case err == nil:
			metas = append(metas, meta)
		case oserror.IsNotExist(err): // removed meanwhile, because newer ones exist
		case !errors.Is(err, ErrDamaged):
			return nil, fmt.Errorf("listing snapshots: %w", err)
		}
	}
	return metas, nil
}

// stat verifies a snapshot's head and length; a damaged file is quarantined.
func (s *Store) stat(id identity) (*raft.SnapshotMeta, error) {
	meta, r, err := s.open(id)
	if err != nil {
		return nil, err
	}
	return meta, r.Close()
}

// Open returns the snapshot's metadata and its body as a stream.
//
// The stream must not be trusted until it returns io.EOF: restore into a staging area, and swap only then. Corruption ends it
// with an error wrapping [ErrDamaged]. The last frame (of 64 KiB) is withheld until the hash of the whole file has matched, so a
// consumer that only waits for Size bytes, such as a follower, never gets them all from a damaged file. Open therefore need not
// read the file twice, once to verify and once to stream.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	parsed, ok := parseIdentity(id)
	if !ok {
		return nil, nil, fmt.Errorf("opening snapshot: %q is not a snapshot id", id)
	}
	meta, r, err := s.open(parsed)
	if err != nil {
		return nil, nil, fmt.Errorf("opening snapshot %s: %w", id, err)
	}
	return meta, r, nil
}

func (s *Store) open(id identity) (*raft.SnapshotMeta, *reader, error) {
	name := id.String() + fileSuffix
	f, err := s.fs.Open(s.path(name))
	if err != nil {
		return nil, nil, err
	}
	meta, r, err := newReader(f, id)
	if err != nil {
		return nil, nil, errors.Join(s.classify(name, err), f.Close())
	}
	r.classify = func(err error) error { return s.classify(name, err) }
	return meta, r, nil
}

// classify returns err, after quarantining the file if err means corruption.
func (s *Store) classify(name string, err error) error {
	if !errors.Is(err, ErrDamaged) {
		return err
	}
	if s.report != nil {
		s.report(name, err)
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	aside := name + damagedSuffix
	if slices.Contains(s.damaged, aside) {
		return err
	}
	s.logger.Error("snapshot is damaged and was moved aside; check the disk of the data directory", "file", s.path(aside), "error", err)
	if moved := s.fs.Rename(s.path(name), s.path(aside)); moved != nil {
		return errors.Join(err, fmt.Errorf("setting it aside: %w", moved))
	}
	s.damaged = append(s.damaged, aside)
	// If the rename is lost in a crash, the damage is detected again.
	return errors.Join(err, vfs.SyncDir(s.fs, s.dir))
}

// identities returns the snapshots in the directory, newest first.
func (s *Store) identities() ([]identity, error) {
	names, err := s.fs.List(s.dir)
	if s.report != nil && oserror.IsNotExist(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var ids []identity
	for _, name := range names {
		if id, ok := parseFileName(name); ok {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, newer)
	return ids, nil
}

// reap removes snapshots older than the newest retain ones. It also removes those with a body that are older than one without,
// because an empty snapshot means that the state is stored elsewhere. Quarantined files do not count, so every retained snapshot
// is one that List shows.
func (s *Store) reap() error {
	// Decide what to keep and what to remove from a single listing, because another snapshot may appear meanwhile.
	ids, err := s.identities()
	if err != nil {
		return fmt.Errorf("removing old snapshots: %w", err)
	}
	metas, err := s.newest(ids)
	if err != nil || len(metas) == 0 {
		return err
	}
	kept := map[string]bool{}
	for _, m := range metas {
		kept[m.ID] = m.Size == 0 || metas[0].Size > 0
	}
	removed := false
	for _, id := range ids {
		if kept[id.String()] {
			continue
		}
		err := s.fs.Remove(s.path(id.String() + fileSuffix))
		if err != nil && !oserror.IsNotExist(err) {
			return fmt.Errorf("removing old snapshots: %w", err)
		}
		removed = true
	}
	if !removed {
		return nil
	}
	return vfs.SyncDir(s.fs, s.dir)
}

func (s *Store) path(name string) string { return s.fs.PathJoin(s.dir, name) }
