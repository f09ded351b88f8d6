package audit

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"
)

// file is the file that the log writes. One goroutine uses it.
type file struct {
	fs       FS
	path     string
	previous string // Options.Previous
	now      func() time.Time
	node     string
	cluster  string
	policy   retentionPolicy
	short    bool // the disk is filling up: the next retention also removes files older than KeptDays
	notify   func(Event)

	// Compress and Archive share these two with that goroutine.
	closedFiles sync.Mutex         // held while they are listed, or one is removed or replaced
	known       map[string]oldFile // the last inventory, by name

	f        File
	first    uint64 // the number of its header
	born     time.Time
	size     int64 // everything before size is written; nothing after it was acknowledged
	head     Head  // of the record that ends at size
	unsynced unsynced

	moved string    // the new name of the old file while a swap is incomplete; otherwise empty
	fault error     // the failure of the last write, until a recovery
	lost  uint64    // records rejected since then
	retry time.Time // no recovery is attempted before this time
	self  []byte    // the log's own records, such as headers, that the sinks have not received yet
}

// retryEvery is the interval between attempts to recover a failed file. Each takes several system calls, and without it every
// request would make one.
const retryEvery = 200 * time.Millisecond

// begin continues the log in a new file and renames the old one. broken, if not nil, is recorded in the new header.
//
// The new file is durable under another name before any file is renamed, and the old file stays in use until
// the last step. So a failure leaves the log as it was.
func (c *file) begin(broken *Break) error {
	if err := c.sync(); err != nil {
		return err
	}
	kept, doomed, err := c.retention()
	if err != nil {
		return err
	}
	now := c.now()
	h := Header{Time: now, Format: Format, Node: c.node, Cluster: c.cluster, Oldest: kept, Break: broken}
	line, head := seal(nil, c.head, true, appendHeader(nil, &h))
	f, err := c.prepare(line)
	if err != nil {
		return err
	}
	if err := c.swap(); err != nil {
		return errors.Join(err, f.Close(), c.settle())
	}
	if c.f != nil {
		// Everything in it is synced, so an error of Close loses nothing.
		_ = c.f.Close()
	}
	c.f, c.first, c.born, c.size, c.head = f, head.Seq, now, int64(len(line)), head
	c.self = append(c.self, line...)
	c.discard(doomed)
	return nil
}

// prepare creates a durable file that contains only line, at the path plus suffixNext.
func (c *file) prepare(line []byte) (File, error) {
	next := c.path + suffixNext
	if err := remove(c.fs, next); err != nil {
		return nil, fmt.Errorf("beginning audit file: %w", err)
	}
	f, err := c.fs.Open(next, ModeCreate)
	if err != nil {
		return nil, fmt.Errorf("beginning audit file: %w", err)
	}
	if _, err = f.Write(line); err == nil {
		err = f.Sync()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("beginning audit file: %w", err), f.Close(), remove(c.fs, next))
	}
	return f, nil
}

// swap renames the old file and then puts the next one at the path. It syncs the directory in between, so that
// no crash leaves the old file without a name.
func (c *file) swap() error {
	dir, next := filepath.Dir(c.path), c.path+suffixNext
	if err := c.aside(); err != nil {
		return err
	}
	err := c.fs.SyncDir(dir)
	if err == nil {
		err = c.fs.Rename(next, c.path)
	}
	if err == nil {
		err = c.fs.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("beginning audit file: %w", err)
	}
	c.moved = ""
	return nil
}

// settle rolls back an incomplete swap. Nothing may be written until it succeeds: after a crash, the log might continue in the
// new file without the records that were acknowledged in the old one.
func (c *file) settle() error {
	if c.moved == "" {
		return nil
	}
	there, err := exists(c.fs, c.moved)
	if err == nil && there {
		err = c.fs.Rename(c.moved, c.path)
	}
	if err == nil {
		err = c.fs.SyncDir(filepath.Dir(c.path))
	}
	if err != nil {
		return fmt.Errorf("putting the audit file back: %w", err)
	}
	c.moved = ""
	return nil
}

// aside renames the file at the path and notes the new name in moved. It removes an empty file instead.
func (c *file) aside() error {
	b, err := probe(c.fs, c.path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && b.size == 0:
		return remove(c.fs, c.path)
	}
	// A file that cannot be read is kept like any other: it may be evidence.
	name, err := c.spare(b.start)
	if err != nil {
		return err
	}
	c.moved = name
	if err := c.fs.Rename(c.path, name); err != nil {
		return fmt.Errorf("rotating audit file: %w", err)
	}
	return nil
}

// spare returns an unused name for a file that begins with record start.
func (c *file) spare(start uint64) (string, error) {
	name := fmt.Sprintf("%s.%020d", c.path, start)
	for i := 2; ; i++ {
		taken, err := exists(c.fs, name)
		if err != nil {
			return "", fmt.Errorf("rotating audit file: %w", err)
		}
		if !taken {
			return name, nil
		}
		name = fmt.Sprintf("%s.%020d.%d", c.path, start, i)
	}
}

// ready prepares the file for a group of n bytes: it recovers from a failure, handles external changes to the file, and rotates
// it if due. It may write records, and so advance the head.
func (c *file) ready(n int) error {
	if c.fault != nil {
		if err := c.recover(); err != nil {
			return err
		}
	}
	if c.unsynced.bytes+int64(n) > maxGroup {
		if err := c.sync(); err != nil {
			return err
		}
	}
	if err := c.examine(); err != nil {
		return c.fail(err)
	}
	if c.policy.due(c.size, int64(n), c.now().Sub(c.born)) || c.sheds() {
		return c.rotate()
	}
	return nil
}

// note writes a record about the log itself.
func (c *file) note(body []byte) error {
	line, head := seal(nil, c.head, c.unsynced.bytes == 0, body)
	if err := c.put(line, head); err != nil {
		return err
	}
	if err := c.sync(); err != nil {
		return err
	}
	c.self = append(c.self, line...)
	return nil
}

func (c *file) fail(err error) error {
	c.fault = err
	c.retry = c.now().Add(retryEvery)
	return err
}
