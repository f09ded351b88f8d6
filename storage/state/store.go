// Package state is the state machine's storage: an ordered map from byte keys to byte values in a Pebble store, read through
// stable views and changed by transactions that are atomic but not synced.
//
// Not syncing is safe because the Raft log is the source of truth. After a power cut the map holds some consistent earlier state,
// including its applied index, and the log is replayed from there.
//
// Package fsm interprets the bytes; this package knows nothing about records, leases or encryption keys. Start reading at Store.
package state

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/sstable"

	"github.com/conclave-secrets/conclave/storage/vfs"
)

// format is the Pebble format that this release writes. It is pinned, not "the newest", so that an upgrade of Pebble does not
// change what is on disk.
const format = pebble.FormatValueSeparation

// currentFile names the directory of the live map. Replace swaps its content.
const currentFile = "current"

// ErrClosed is returned by all methods of a closed Store.
var ErrClosed = errors.New("state store is closed")

// Options tunes a Store. Zero values mean the stated defaults.
type Options struct {
	// CacheBytes limits the block cache, not counting the memtables. The cache grows as blocks are read. Default 24 MiB.
	CacheBytes int64
	// MemTableBytes limits one memtable. The first has 256 KiB, and each later one doubles; up to two are in memory. Default 16 MiB.
	MemTableBytes uint64
	// Fatal is called once with an unrecoverable error, and should stop the process. It is not called before Open returns. If it
	// returns, the store fails all calls with ErrFailed. It may run on a Pebble goroutine with Pebble's locks held, and must not
	// call the store. Default: panic.
	Fatal func(error)
	// Logger receives the store's messages. Default: discard.
	Logger *slog.Logger
}

func (o *Options) defaults() {
	if o.CacheBytes == 0 {
		o.CacheBytes = 24 << 20
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = 16 << 20
	}
	if o.Fatal == nil {
		o.Fatal = func(err error) { panic(err) }
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

// A Store holds the map in a directory of its own.
//
//	DIR/current      text: the name of the live map
//	DIR/map-000001/  a Pebble store
//
// Views and one transaction at a time may be used concurrently.
type Store struct {
	dir   string
	fs    vfs.FS
	opts  Options
	cache blockCache // shared by all maps; referenced until Close

	failed  atomic.Pointer[error] // set once
	stop    chan struct{}         // closed after failed is set
	opening atomic.Bool           // Open reports failures itself
	retries atomic.Int32          // consecutive background errors
	fence   fence                 // shut when Open fails, or a failed store is closed

	mu     sync.Mutex
	live   *generation // guarded by mu; nil after Close
	serial uint64      // guarded by mu; number of the newest map directory
}

// A generation is a reference-counted Pebble store. Replace creates a new one; the old one is removed when its last view is
// closed.
type generation struct {
	db   database
	path string
	refs int  // guarded by Store.mu; the Store itself holds one
	gone bool // guarded by Store.mu; replaced: remove the directory on the last release
}

// newStore returns a Store that is being opened. It holds a reference to its cache.
func newStore(dir string, fsys vfs.FS, opts Options) *Store {
	opts.defaults()
	s := &Store{dir: dir, fs: fsys, opts: opts, stop: make(chan struct{})}
	// Pebble deducts its memtables from the cache size, so add them here. Otherwise two full memtables could leave no space for
	// blocks.
	s.cache = pebble.NewCache(opts.CacheBytes + 2*int64(opts.MemTableBytes))
	s.opening.Store(true)
	return s
}

// Open opens or creates the store in dir, and removes the leftovers of an interrupted Replace. Errors name the file at fault.
// Nothing is removed until the live map has opened.
func Open(dir string, fsys vfs.FS, opts Options) (store *Store, err error) {
	s := newStore(dir, fsys, opts)
	defer func() {
		if err != nil {
			s.fence.shut()
			s.cache.Unref()
		}
	}()
	if err := vfs.MkdirAllSync(fsys, dir); err != nil {
		return nil, fmt.Errorf("opening state store: %w", err)
	}
	name, err := s.readCurrent()
	if err == nil && name == "" {
		name, err = s.create()
	}
	if err == nil {
		s.serial, err = mapSerial(name)
	}
	if err != nil {
		return nil, fmt.Errorf("opening state store: %w", err)
	}
	path := fsys.PathJoin(dir, name)
	db, err := s.openMap(path, existing)
	if err != nil {
		return nil, fmt.Errorf("opening state store: %w", err)
	}
	if err := s.removeStrays(name); err != nil {
		return nil, errors.Join(fmt.Errorf("opening state store: %w", err), db.Close())
	}
	s.live = &generation{db: db, path: path, refs: 1}
	s.opening.Store(false)
	if err := s.Failed(); err != nil {
		return nil, fmt.Errorf("opening state store: %w", err)
	}
	return s, nil
}

// create creates the first map, and then the file that names it; after a crash in between, it reuses the map. Any other map
// without that file means that the file was lost, and starting empty would lose data.
func (s *Store) create() (name string, err error) {
	if name, err = s.firstMap(); err != nil {
		return "", err
	}
	db, err := s.openMap(s.fs.PathJoin(s.dir, name), anyMap)
	if err != nil {
		return "", err
	}
	if err := s.guardWait(db.Close); err != nil {
		return "", err
	}
	return name, vfs.AtomicWrite(s.fs, s.fs.PathJoin(s.dir, currentFile), []byte(name+"\n"))
}

// firstMap returns the name of the map of a store without a current file.
func (s *Store) firstMap() (string, error) {
	names, err := s.fs.List(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("listing directory: %w", err)
	}
	name := mapName(1)
	for _, n := range names {
		if strings.HasPrefix(n, mapPrefix) && n != name {
			return "", fmt.Errorf("%s is missing, but there is %s", s.fs.PathJoin(s.dir, currentFile), n)
		}
	}
	return name, nil
}

const mapPrefix = "map-"

func mapName(serial uint64) string { return fmt.Sprintf(mapPrefix+"%06d", serial) }

func mapSerial(name string) (uint64, error) {
	n, err := strconv.ParseUint(strings.TrimPrefix(name, mapPrefix), 10, 64)
	if err != nil || mapName(n) != name {
		return 0, fmt.Errorf("file %s is damaged: %q is not the name of a map", currentFile, name)
	}
	return n, nil
}

func (s *Store) readCurrent() (string, error) {
	f, err := s.fs.Open(s.fs.PathJoin(s.dir, currentFile))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("reading file %s: %w", currentFile, err)
	}
	data, err := io.ReadAll(f)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", fmt.Errorf("reading file %s: %w", currentFile, err)
	}
	name, ended := strings.CutSuffix(string(data), "\n")
	if !ended {
		return "", fmt.Errorf("file %s is damaged: its line does not end", currentFile)
	}
	return name, nil
}

// removeStrays removes map directories other than keep: a crash during Replace
// leaves a half-built or a replaced one.
func (s *Store) removeStrays(keep string) error {
	names, err := s.fs.List(s.dir)
	if err != nil {
		return fmt.Errorf("listing state directory: %w", err)
	}
	for _, name := range names {
		if name == keep || !strings.HasPrefix(name, mapPrefix) {
			continue
		}
		if err := s.fs.RemoveAll(s.fs.PathJoin(s.dir, name)); err != nil {
			return fmt.Errorf("removing stray %s: %w", name, err)
		}
	}
	return nil
}

// openMode says whether openMap may create or change a map.
type openMode int

const (
	anyMap   openMode = iota // create an empty map if there is none
	existing                 // the map must exist
	readOnly                 // the map must exist, and is not changed
)

func mapOptions(s *Store, want openMode) *pebble.Options {
	o := &pebble.Options{
		Cache:              s.cache.(*pebble.Cache), // see newStore
		ErrorIfNotExists:   want == existing,
		ReadOnly:           want == readOnly,
		FS:                 mapFS{s.fs, s},
		FormatMajorVersion: format,
		MemTableSize:       s.opts.MemTableBytes,
		Logger:             logger{s.opts.Logger, s},
		EventListener:      events(s),
	}
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		// One index block per table, or a lookup would read two.
		o.Levels[i].IndexBlockSize = 256 << 10
		// Encrypted values and blinded keys do not compress.
		o.Levels[i].Compression = func() *sstable.CompressionProfile { return sstable.NoCompression }
	}
	return o
}

func (s *Store) openMap(path string, want openMode) (database, error) {
	o := mapOptions(s, want)
	opened := make(chan *pebble.DB, 1)
	err := s.guardWait(func() error {
		db, err := openPebble(path, o)
		opened <- db
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}
	return pebbleDatabase{<-opened}, nil
}

// openPebble turns a panic into an error, because some corruption makes Pebble panic while reading its files.
func openPebble(path string, o *pebble.Options) (db *pebble.DB, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%w: %v", errDamaged, p)
		}
	}()
	return pebble.Open(path, o)
}

// Close closes the store. Views must be closed first. A failed store must not call Pebble, so its files stay open until the
// process exits, and Close returns the failure. In either case the store no longer changes its directory.
func (s *Store) Close() error {
	s.mu.Lock()
	g := s.live
	s.live = nil
	s.mu.Unlock()
	if g == nil {
		return nil
	}
	defer s.cache.Unref() // a map that is still open holds its own references
	err := s.release(g)
	if s.Failed() != nil {
		s.fence.shut()
	}
	return err
}

// acquire returns the live generation with a reference taken.
func (s *Store) acquire() (*generation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.live == nil {
		return nil, ErrClosed
	}
	if err := s.Failed(); err != nil {
		return nil, err
	}
	s.live.refs++
	return s.live, nil
}

// release drops a reference, and closes the generation with the last one.
func (s *Store) release(g *generation) error {
	s.mu.Lock()
	g.refs--
	last, gone := g.refs == 0, g.gone
	s.mu.Unlock()
	if !last {
		return nil
	}
	if err := s.guardWait(g.db.Close); err != nil {
		return fmt.Errorf("closing state store: %w", err)
	}
	if gone {
		if err := s.fs.RemoveAll(g.path); err != nil {
			// The next Open removes it.
			s.opts.Logger.Warn("replaced state could not be removed; check the disk of the data directory", "path", g.path, "error", err)
		}
	}
	return nil
}

// Flush makes everything committed so far durable.
func (s *Store) Flush() error {
	g, err := s.acquire()
	if err != nil {
		return err
	}
	if err = s.flush(g.db); err != nil {
		err = fmt.Errorf("flushing state: %w", err)
	}
	return errors.Join(err, s.release(g))
}

// flush flushes db, but stops waiting if the store fails, because Pebble retries a failed flush forever.
func (s *Store) flush(db database) error {
	started := make(chan (<-chan struct{}), 1)
	err := s.guardWait(func() error {
		ch, err := db.AsyncFlush()
		started <- ch
		return err
	})
	if err != nil {
		return err
	}
	select {
	case <-<-started:
		return nil
	case <-s.stop:
		return s.Failed()
	}
}

// TableBytes returns the size of the map's tables on disk. It excludes Pebble's log, which is bounded by the memtables.
func (s *Store) TableBytes() (bytes int64, err error) {
	g, err := s.acquire()
	if err != nil {
		return 0, err
	}
	err = s.guard(func() error {
		bytes = g.db.tableBytes()
		return nil
	})
	return bytes, errors.Join(err, s.release(g))
}

// Forget empties the block cache and returns its memory to the OS. Later reads refill it.
func (s *Store) Forget() error {
	g, err := s.acquire()
	if err != nil {
		return err
	}
	s.cache.Reserve(int(s.cache.MaxSize()))() // briefly reserving the whole cache evicts every block
	trim()
	debug.FreeOSMemory()
	return s.release(g)
}

// Compact rewrites the key range [from, to), dropping deleted and overwritten data that no view needs.
func (s *Store) Compact(from, to []byte) error {
	g, err := s.acquire()
	if err != nil {
		return err
	}
	err = s.guardWait(func() error { return g.db.Compact(context.Background(), from, to, false) })
	return errors.Join(err, s.release(g))
}
