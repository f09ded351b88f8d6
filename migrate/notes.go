package migrate

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Notes persist the digests of versions from one run to the next. They only ever avoid a read of the source: data that does not
// match its note is read again, so a lost or corrupt file costs only time.
//
// The key of the digests is random, and is stored in the cubbyhole of the cluster's token. So the file reveals nothing to anyone
// without that token, and nothing at all once the token has expired.
//
// The file is a sequence of notes, each the digest of a version's name and that of its data. The first note identifies the key.

const (
	keyPath  = "cubbyhole/conclave-migrate"
	noteSize = 2 * len(digest{})
	maxNotes = 1 << 25 // no more are read, which limits the memory that a corrupt file can use
)

// notes appends to the file. It is not safe for concurrent use.
type notes struct {
	file *os.File
	out  *bufio.Writer // its buffer is lost if the process is killed
}

// digestsFor returns the digests of a run, and a function to call when it ends. Only Copy mode uses notes: the other modes write
// nothing.
func digestsFor(ctx context.Context, o Options, clusterID string) (d *digests, done func()) {
	warn := func(err error) {
		if err != nil {
			o.Warn(fmt.Sprintf("no digests are saved, so the next run will read all versions from the source again: %v", err))
		}
	}
	if o.Notes != "" && o.Mode == Copy {
		d, err := keptDigests(ctx, o, clusterID)
		warn(err)
		if err == nil {
			return d, func() { warn(d.notes.close()) }
		}
	}
	return newDigests(), func() {}
}

// keptDigests returns the digests that earlier runs from this source to this cluster have saved in o.Notes.
func keptDigests(ctx context.Context, o Options, clusterID string) (*digests, error) {
	key, err := keyOf(ctx, target{o.Target})
	if err != nil {
		return nil, fmt.Errorf("storing their key at %s: %w", keyPath, err)
	}
	pair := fmt.Sprintf("%s %q %q", clusterID, o.Source.Address, o.Source.Namespace)
	name, d := sha256.Sum256([]byte(pair)), newDigests()
	d.key = key + pair
	return d, d.open(filepath.Join(o.Notes, fmt.Sprintf("%x.notes", name[:8])))
}

// keyOf returns the key in the token's cubbyhole, and creates one if there is none.
func keyOf(ctx context.Context, cluster target) (string, error) {
	var kept struct {
		Key string `json:"key"`
	}
	if _, err := cluster.has(ctx, keyPath, &kept); err != nil || kept.Key != "" {
		return kept.Key, err
	}
	kept.Key = rand.Text()
	return kept.Key, cluster.write(ctx, keyPath, kept)
}

// open reads the notes in a file, and appends new ones to it. It drops notes under another key, and a torn last one.
func (d *digests) open(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	mark := d.sum([]byte("notes"))
	size, err := d.load(bufio.NewReader(file), mark)
	if err == nil {
		err = file.Truncate(size)
	}
	if err == nil {
		_, err = file.Seek(size, io.SeekStart)
	}
	if err != nil {
		return errors.Join(err, file.Close())
	}
	d.notes = (&notes{file, bufio.NewWriterSize(file, 128*noteSize)})
	if size == 0 {
		d.notes.add(mark, digest{})
	}
	return nil
}

// load reads notes if the first one is mark, and returns the number of bytes consumed.
func (d *digests) load(in io.Reader, mark digest) (size int64, err error) {
	var note [noteSize]byte
	for range maxNotes {
		if _, err := io.ReadFull(in, note[:]); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break
		} else if err != nil {
			return 0, err
		}
		name, data := digest(note[:noteSize/2]), digest(note[noteSize/2:])
		if size == 0 && name != mark {
			break
		}
		d.versions[name], size = data, size+int64(noteSize)
	}
	return size, nil
}

// add appends a note. The writer keeps any error, and close returns it.
func (n *notes) add(name, data digest) { _, _ = n.out.Write(append(name[:], data[:]...)) }

func (n *notes) close() error { return errors.Join(n.out.Flush(), n.file.Close()) }
