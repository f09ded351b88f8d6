package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// An oldFile is one file of a log, as its header describes it.
type oldFile struct {
	name    string
	start   uint64
	born    time.Time
	Info          // as it is stored
	skipped error // why an older file could not be read
}

// inventory returns the log's files, oldest first, and may be called from any goroutine. It has only those whose header names this
// node and cluster: any other may be evidence, and is never changed. It opens only the files that have changed since the last call.
func (c *file) inventory() (ours []oldFile, _ error) {
	c.closedFiles.Lock()
	defer c.closedFiles.Unlock()
	names, err := list(c.fs, c.path)
	last := c.known
	c.known = map[string]oldFile{}
	var skipped error
	for _, name := range distinct(names) {
		old := last[name]
		info, err := c.fs.Stat(name)
		if err == nil && (old.Info != info || !rotatedName.MatchString(plainName(name))) { // logrotate reuses names, and copytruncate also files
			var b fileStart
			if b, err = probe(c.fs, name); err == nil && (b.header == nil || b.header.Node != c.node || b.header.Cluster != c.cluster) {
				continue
			} else if err == nil {
				old = oldFile{name: name, start: b.start, born: b.header.Time, Info: info}
			}
		}
		if err != nil {
			skipped = cmp.Or(skipped, err)
			continue
		}
		old.skipped = skipped
		c.known[name] = old
		ours = append(ours, old)
	}
	slices.SortStableFunc(ours, func(a, b oldFile) int { return cmp.Compare(a.start, b.start) })
	return ours, err
}

// closed omits the active file and the one before it, which a log shipper may still be reading.
func closed(files []oldFile) []oldFile { return files[:max(len(files)-2, 0)] }

// withBytes opens a file as it is stored.
func withBytes(fsys FS, name string, use func(*io.SectionReader) error) error {
	f, err := fsys.Open(name, ModeRead)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	return use(io.NewSectionReader(f, 0, info.Size))
}

var errHeld = errors.New("disk space is low, but an open incident holds the old files: close it, or enlarge the disk")

// Archive moves the closed files that ended before a time elsewhere, and newer ones too while disk space is low. It takes the oldest
// first, and leaves those that are on hold. It removes a file once store has returned nil, so that must verify its copy.
func (l *Log) Archive(ctx context.Context, before time.Time, store func(name string, content *io.SectionReader) error) error {
	c := l.file
	files, err := c.inventory()
	for i, old := range closed(files) {
		short, held := c.policy.short != nil && c.policy.short(), isEvidence(files[i:], c.policy.heldSince())
		switch {
		case short && held:
			return errHeld
		case held, !short && !endedBefore(files[i:], before):
			return nil
		case old.skipped != nil:
			return old.skipped
		case !rotatedName.MatchString(plainName(old.name)):
			return fmt.Errorf("another program has renamed %s: stop logrotate, and move its files yourself", old.name)
		}
		if _, err := Verify(ctx, VerifyOptions{FS: c.fs, Files: []string{old.name}}); errors.As(err, new(*Fault)) {
			c.notify(Event{Kind: EventTampered, Sink: fileSink, Detail: "a file is archived with its damage", Err: err}) // or the disk would fill
		}
		name := archivePrefix(c.node) + strings.TrimPrefix(old.name, c.path)
		if err := withBytes(c.fs, old.name, func(content *io.SectionReader) error { return store(name, content) }); err != nil {
			return fmt.Errorf("archiving %s: %w", old.name, err)
		}
		if err := c.removeBothForms(old.name); err != nil {
			return err
		}
		if err := c.fs.SyncDir(filepath.Dir(c.path)); err != nil || ctx.Err() != nil { // or a crash could leave a gap
			return err
		}
	}
	return err
}

// removeBothForms removes a file, whether or not it has been compressed since it was listed.
func (c *file) removeBothForms(name string) error {
	c.closedFiles.Lock()
	defer c.closedFiles.Unlock()
	if err := remove(c.fs, plainName(name)+CompressedSuffix); err != nil {
		return err
	}
	return remove(c.fs, plainName(name))
}

// assumedRatio is by how much the files will shrink that are not compressed yet.
const assumedRatio = 7

// Growth returns the size of the log's files, and what a day adds, judging by the last week. compressed says whether it will be compressed.
func (l *Log) Growth(compressed bool) (stored, daily float64, _ error) {
	files, err := l.file.inventory()
	now, days := l.now(), 1.0 // a shorter period would take a burst for a trend
	for i, f := range files {
		size := float64(f.Size)
		stored += size
		if compressed && f.name == plainName(f.name) {
			size /= assumedRatio
		}
		if !endedBefore(files[i:], now.AddDate(0, 0, -7)) {
			daily, days = daily+size, max(days, now.Sub(f.born).Hours()/24)
		}
	}
	return stored, daily / days, err
}
