package objects

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/scan"
)

// A Store has the objects of a repository. It is safe for concurrent use.
type Store struct {
	packs []*pack
	loose map[ID]string // files of objects that have one of their own
	hash  int
}

// A Version is a file at some time, or the parts of it that are new.
type Version struct {
	Object ID
	Text   []byte // all of it; only until the call returns
	// Fresh are the parts of Text that no other version has shown. nil: all of it, if it is a file of its own.
	Fresh []Part
	// Large reads an object that is too large to be held in memory. Text is nil then.
	Large io.Reader
}

// Part is a part of a text, of whole lines where they are short enough.
type Part struct {
	Text []byte
	Line int // of its first byte, from 1
	// Column is that of its first byte, from 1.
	Column int
}

// ID names an object as git does, in bytes.
type ID string

func (id ID) String() string { return hex.EncodeToString([]byte(id)) }

// Open opens the objects in the given folders. hash is how many bytes a name has: 20, or 32 with SHA-256. Packs that
// cannot be read are told to skip, and left out.
func Open(folders []string, hash int, skip func(what, why string)) (*Store, error) {
	s := &Store{hash: hash, loose: map[ID]string{}}
	for _, folder := range folders {
		indexes, err := filepath.Glob(filepath.Join(folder, "pack", "*.idx"))
		if err != nil {
			return nil, errors.Join(err, s.Close())
		}
		for _, index := range indexes {
			p, err := openPack(index, hash)
			if err != nil {
				skip(index, scan.Cause(err))
				continue
			}
			s.packs = append(s.packs, p)
		}
		s.findLoose(folder, skip)
	}
	return s, nil
}

func (s *Store) findLoose(folder string, skip func(what, why string)) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		skip(folder, scan.Cause(err))
		return
	}
	for _, e := range entries {
		if len(e.Name()) != 2 || !e.IsDir() {
			continue
		}
		files, err := os.ReadDir(filepath.Join(folder, e.Name()))
		if err != nil {
			skip(filepath.Join(folder, e.Name()), scan.Cause(err))
			continue
		}
		for _, f := range files {
			if name, err := hex.DecodeString(e.Name() + f.Name()); err == nil && len(name) == s.hash {
				s.loose[ID(name)] = filepath.Join(folder, e.Name(), f.Name())
			}
		}
	}
}

// Close closes the files.
func (s *Store) Close() error {
	var all []error
	for _, p := range s.packs {
		all = append(all, p.file.Close())
	}
	return errors.Join(all...)
}

// Has tells whether the store has an object.
func (s *Store) Has(id ID) bool {
	return s.loose[id] != "" || slices.ContainsFunc(s.packs, func(p *pack) bool { return p.find([]byte(id)) != none })
}

// A Visitor takes versions. Its methods are called from several goroutines.
type Visitor interface {
	// Wants tells whether the text of an object should be looked through, and of which file it is a version. What only
	// other files have shown counts as new, or chance would decide in which of them something is found.
	Wants(ID) (file uint64, wanted bool)
	// Visit takes a version. An error ends it all.
	Visit(*Version) error
	// Skip takes the name of an object that cannot be read, and why.
	Skip(what, why string)
}

// Versions hands every file at every time to a visitor.
func (s *Store) Versions(ctx context.Context, to Visitor) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	type task func(*worker) error
	tasks := make(chan task, 64)
	known := newSeen()
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			w := &worker{to: to, seen: known}
			for do := range tasks {
				if ctx.Err() != nil {
					continue
				}
				if err := do(w); err != nil {
					cancel(err)
				}
			}
		})
	}
	give := func(do task) bool {
		select {
		case tasks <- do:
			return true
		case <-ctx.Done():
			return false
		}
	}
	for id, path := range s.loose {
		if !give(func(w *worker) error { return w.loose(id, path) }) {
			break
		}
	}
	for _, p := range s.packs {
		for i := range p.objects {
			o := &p.objects[i]
			if o.lost {
				to.Skip(ID(p.nameOf(int32(i))).String(), "it differs from an object that is not here")
			}
			if o.kind == kindBlob && !give(func(w *worker) error { return w.tree(p, int32(i)) }) {
				break
			}
		}
	}
	close(tasks)
	workers.Wait()
	return context.Cause(ctx)
}

// A Reader reads single objects, on one goroutine.
type Reader struct {
	store *Store
	worker
}

// NewReader returns a reader.
func (s *Store) NewReader() *Reader { return &Reader{store: s} }

// Read returns a whole object. It wraps fs.ErrNotExist if the store does not have it.
func (r *Reader) Read(id ID) ([]byte, error) {
	for _, p := range r.store.packs {
		if number := p.find([]byte(id)); number != none {
			return r.whole(p, number)
		}
	}
	if path := r.store.loose[id]; path != "" {
		_, text, err := r.readLoose(path)
		return text, err
	}
	return nil, fmt.Errorf("object %s: %w", id, fs.ErrNotExist)
}
