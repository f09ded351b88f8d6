package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// A snapshot is the files of a log that is being written. It keeps the active file open, so a rotation does not affect its readers.
type snapshot struct {
	FS
	files  []string // oldest first
	active File     // the last of them; nil if the log is not being written
}

func (l *Log) snapshot() (*snapshot, error) {
	for range 5 {
		files, err := Files(l.fs, l.path)
		if err != nil {
			return nil, err
		} else if len(files) == 0 {
			return nil, fmt.Errorf("the audit log %s has no file", l.path)
		}
		active, unopened := l.fs.Open(files[len(files)-1], ModeRead)
		now, err := Files(l.fs, l.path)
		switch unchanged := err == nil && len(now) > 0 && notRotated(files, now); {
		case unchanged && unopened != nil:
			return nil, fmt.Errorf("opening audit file: %w", unopened)
		case unchanged:
			return &snapshot{l.fs, now, active}, nil
		case unopened == nil:
			_ = active.Close() // it was only read
		}
	}
	return nil, errors.New("reading the audit log: it keeps being rotated")
}

// Open implements FS.
func (s *snapshot) Open(name string, mode Mode) (File, error) {
	if s.active != nil && name == s.files[len(s.files)-1] {
		return borrowed{s.active}, nil
	}
	return s.FS.Open(name, mode)
}

type borrowed struct{ File }

func (borrowed) Close() error { return nil }

func (s *snapshot) close() { _ = s.active.Close() } // it was only read

// with calls read with the file at an index, and its size.
func (s *snapshot) with(file int, read func(f File, size int64) error) error {
	f, err := openRecords(s, s.files[file])
	if err != nil {
		return fmt.Errorf("opening audit file: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil {
		err = read(f, info.Size)
	}
	if err != nil {
		return fmt.Errorf("reading audit file %s: %w", s.files[file], err)
	}
	return nil
}

// seek finds by bisection an offset from which all records of a file are tooNew. Some before it may be too.
func seek(f io.ReaderAt, size int64, tooNew func(*link) bool) (int64, error) {
	low, high, end := int64(0), size, size
	for at := low; high-low > reverseBlock; at = low + (high-low)/2 { // the first line often decides for the whole file
		l, offset, err := intactAfter(f, at, end)
		switch {
		case err != nil:
			return 0, err
		case l != nil && tooNew(l):
			high, end = at, offset
		default:
			low = at
		}
	}
	return end, nil
}

// intactAfter returns the first intact record between two offsets, or nil.
func intactAfter(f io.ReaderAt, from, to int64) (*link, int64, error) {
	for lines := newLineReader(f, from, to); ; {
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			return nil, 0, nil
		} else if err != nil {
			return nil, 0, err
		}
		if l, err := parse(line.text); err == nil && l.intact && line.ending {
			return &l, line.off, nil
		}
	}
}

// lastIntact returns the last intact record of a file, or nil.
func lastIntact(f io.ReaderAt, size int64) (*link, error) {
	for lines := newReverseReader(f, size); ; {
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		l, err := parse(line.text)
		if err == nil && l.intact && line.ending {
			return &l, nil
		}
	}
}

// follows reports whether a text occurs within some bytes after an offset, which may extend into the next files.
func (s *snapshot) follows(text []byte, file int, offset, within int64) (found bool, err error) {
	for ; file < len(s.files) && within > 0 && !found && err == nil; file, offset = file+1, 0 {
		err = s.with(file, func(f File, size int64) error {
			part := make([]byte, max(min(size-offset, within), 0))
			if _, err := f.ReadAt(part, offset); err != nil && len(part) > 0 {
				return err
			}
			found, within = bytes.Contains(part, text), within-int64(len(part))
			return nil
		})
	}
	return found, err
}
