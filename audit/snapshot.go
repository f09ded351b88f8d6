package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// A snapshot is the files of a log that is being written. It keeps the active file open, so a rotation does not affect its readers.
type snapshot struct {
	FS
	files  []string // oldest first; never empty
	active File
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
	if name == s.files[len(s.files)-1] {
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

// A backScan visits the lines of a snapshot, newest first. It is several times faster than a Query, because it neither hashes nor
// decodes a line: its visitor does that for the few that matter.
type backScan struct {
	*snapshot
	before       uint64    // only records with a lower number; 0: all
	since, until time.Time // records outside this period may be skipped
	// visit gets the line's file, and the offset of its end. It returns false to stop the scan.
	visit func(line []byte, file int, end int64) bool

	reached time.Time // of the oldest record so far, roughly
	stopped bool      // by visit or the context; before is then where to continue
	past    bool      // the remaining records are older than since
	zeroed  int       // blocks with a zero byte, which no record has: their damage may hide records
	block   []byte
}

// scanBlock holds at least one line.
const scanBlock = 2 * maxLine

// run scans at least one block, so that repeated calls make progress under any deadline.
func (s *backScan) run(ctx context.Context) error {
	s.block = make([]byte, scanBlock)
	for file := len(s.files) - 1; file >= 0 && !s.stopped && !s.past; file-- {
		err := s.with(file, func(f File, size int64) error {
			end, err := seek(f, size, func(l *link) bool {
				return s.before > 0 && l.head.Seq >= s.before || !s.until.IsZero() && l.time().After(s.until.Add(clockSlack))
			})
			for ; err == nil && end > 0 && !s.stopped && !s.past; s.stopped = s.stopped || !s.past && !s.reached.IsZero() && ctx.Err() != nil {
				end, err = s.readBlock(f, file, end)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// readBlock visits the complete lines of the block before an offset, and returns where the first begins.
func (s *backScan) readBlock(f File, file int, end int64) (int64, error) {
	start := max(end-scanBlock, 0)
	block := s.block[:end-start]
	if _, err := f.ReadAt(block, start); err != nil {
		return 0, err
	}
	if bytes.IndexByte(block, 0) >= 0 {
		s.zeroed++
	}
	if i := bytes.IndexByte(block, '\n'); start > 0 && (i < 0 || i == len(block)-1) {
		return start, nil // part of a line that is too long to be a record
	} else if start > 0 {
		block, start = block[i+1:], start+int64(i+1)
	}
	block = block[:bytes.LastIndexByte(block, '\n')+1] // the last record may still be incomplete
	lines, at := slices.Collect(records(block)), start+int64(len(block))
	newer, oldest := s.before, []byte(nil)
	for _, line := range slices.Backward(lines) {
		if seq := seqOf(line); newer == 0 || seq < newer {
			if s.stopped = !s.visit(line, file, at); s.stopped {
				s.before, oldest = seq, line
				break
			}
			if seq > 0 {
				s.before, oldest = seq, line
			}
		}
		at -= int64(len(line) + 1)
	}
	if l, err := parse(oldest); err == nil && l.intact {
		s.reached = l.time()
		s.past = s.reached.Before(s.since.Add(-clockSlack))
	} else if !s.stopped {
		s.before = newer // an edited number must not hide other records
	}
	return start, nil
}

// seqOf returns the number that a line claims, or 0.
func seqOf(line []byte) (seq uint64) {
	rest, _ := bytes.CutPrefix(line, []byte(lineSeq))
	for _, digit := range rest[:min(digits(rest), 19)] {
		seq = 10*seq + uint64(digit-'0')
	}
	return seq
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
