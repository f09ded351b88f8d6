package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"
)

// A backScan visits the lines of a log, newest first. It is several times faster than a Query, because it neither hashes nor decodes a
// line of the node's own files: its visitor does that as needed.
//
// Invariant: it accounts for each sequence number of its period. It visits the record, in the node's files or else in the archive, or it
// reports a gap or a flaw.
type backScan struct {
	files        *snapshot
	archive      *archiveCache // may be nil
	before       uint64        // only records with a lower number; 0: all
	since, until time.Time     // records outside this period may be skipped
	// visit returns false to stop the scan after the line.
	visit func(line []byte) bool

	// The results:
	coverage Coverage
	reached  time.Time // of the oldest record so far, roughly
	stopped  bool      // by visit or the context; before is then where to continue
	past     bool      // the remaining records are older than since
	blocked  bool      // the oldest records are unavailable; before is then where to try again
	flaws    int       // places where damage may hide records: zeros, lines without a number, and jumps in the numbers
	flawedAt time.Time // no flaw is after this time, roughly

	// The position:
	newer    *boundary  // where the part begins that is done; nil at first
	expected uint64     // the number of the next line; 0 if it is unknown
	file     int        // the index of the current file; in the archive, that of the file after it
	offset   int64      // in that file, of the end of the current line
	rest     []byte     // the lines after the current one, within its block
	segments []*segment // in the archive: the current segment, after the newer ones
	block    []byte
}

// scanBlock holds at least one line.
const scanBlock = 2 * maxLine

// run scans at least one block or starts a download, so that repeated calls make progress under any deadline.
func (s *backScan) run(ctx context.Context) error {
	s.coverage.Known = true
	s.block = make([]byte, scanBlock)
	for file := len(s.files.files) - 1; file >= 0 && !s.ended(); file-- {
		err := s.files.with(file, func(f File, size int64) error { return s.scanFile(ctx, file, f, size) })
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // it was archived or deleted meanwhile, like those before it
			return err
		}
	}
	switch {
	case s.stopped && !s.archive.exists():
		return s.foreseeGap()
	case s.ended():
		return nil
	case s.newer == nil:
		s.noteFlaw() // no file has an intact record
		return nil
	}
	return s.scanArchive(ctx, 0)
}

func (s *backScan) ended() bool { return s.stopped || s.past }

// tooNew reports whether a record and all later ones are outside the scan. The record at the cursor is not, because the next line is
// compared with it.
func (s *backScan) tooNew(seq uint64, at time.Time) bool {
	return s.before > 0 && seq > s.before || !s.until.IsZero() && at.After(s.until.Add(clockSlack))
}

func (s *backScan) scanFile(ctx context.Context, file int, f File, size int64) error {
	tooNew := func(l *link) bool { return s.tooNew(l.head.Seq, l.time()) }
	first, _, err := intactAfter(f, 0, size)
	if err != nil {
		return err
	}
	end := size
	if first != nil {
		start := boundaryOf(first)
		if tooNew(first) {
			s.pass(file, start)
			return nil
		}
		if err := s.scanHole(ctx, f, size); err != nil || s.ended() {
			return err
		}
		defer s.pass(file, start)
		end, err = seek(f, size, tooNew)
		if err != nil {
			return err
		}
	}
	s.segments = nil
	s.expected = 0
	s.file = file
	for end > 0 && !s.ended() {
		end, err = s.scanBlock(f, end)
		if err != nil {
			return err
		}
		s.checkDeadline(ctx)
	}
	return nil
}

// pass records that a file of the node is done.
func (s *backScan) pass(file int, start boundary) {
	s.file = file
	s.newer = &start
}

func (s *backScan) checkDeadline(ctx context.Context) {
	if !s.past && !s.reached.IsZero() && ctx.Err() != nil {
		s.stopped = true
	}
}

// scanHole scans the records between a file and the next newer one. Some are missing if a file was deleted, or if this one stayed
// behind when later ones were archived.
func (s *backScan) scanHole(ctx context.Context, f File, size int64) error {
	if s.newer == nil {
		return nil
	}
	last, err := lastIntact(f, size)
	if err != nil || last == nil || s.tooNew(last.head.Seq+2, last.time()) {
		return err
	}
	return s.scanArchive(ctx, last.head.Seq)
}

// scanArchive scans the records between the record floor and the part that is done.
func (s *backScan) scanArchive(ctx context.Context, floor uint64) error {
	for s.newer.prev.Seq > floor && !s.ended() {
		end := *s.newer
		if end.at.Before(s.since.Add(-clockSlack)) {
			s.past = true
			return nil
		}
		if s.before == 0 || s.before > end.seq() {
			s.before = end.seq()
		}
		part, err := s.segmentBefore(ctx, end, floor)
		if errors.Is(err, errDownloading) {
			s.stopped = true
			s.coverage.Waiting = true
			s.reached = end.at
			return nil
		}
		if err != nil {
			s.noteGap(end, err)
			s.blocked = floor == 0
			return nil
		}
		if err := s.scanSegment(ctx, part); err != nil {
			return err
		}
		s.newer = &part.first
	}
	return nil
}

var errNoArchive = errors.New("the node no longer has their files, and audit.archive is not set: " +
	"retention has deleted them, or they were moved; 'conclave audit query FILE' searches a copy")

// segmentBefore returns the segment that ends at a boundary. It may have no frames if the scan needs none of them.
func (s *backScan) segmentBefore(ctx context.Context, end boundary, floor uint64) (*segment, error) {
	if !s.archive.exists() {
		return nil, errNoArchive
	}
	if known := s.archive.known(end); known != nil && s.skips(known.first) {
		return known, nil
	}
	return s.archive.load(ctx, end, floor)
}

// skips reports whether the archived records from a boundary on are outside the scan. Their numbers need no comparison.
func (s *backScan) skips(b boundary) bool { return s.tooNew(b.seq()+1, b.at) }

func (s *backScan) scanSegment(ctx context.Context, part *segment) error {
	if n := len(s.segments); n > 0 { // otherwise a long scan would keep the whole archive in memory
		s.segments[n-1] = &segment{late: s.segments[n-1].late}
	}
	s.segments = append(s.segments, part)
	for _, f := range slices.Backward(part.frames) {
		if s.ended() {
			break
		}
		if s.skips(f.first) {
			continue
		}
		lines, err := f.lines(s.block)
		if err != nil {
			return fmt.Errorf("reading a cached audit file: %w", err)
		}
		s.block = lines[:cap(lines)]
		s.expected = 0
		s.visitLines(lines, 0)
		s.checkDeadline(ctx)
	}
	return nil
}

// noteGap reports the records before a boundary, unless they are older than the period.
func (s *backScan) noteGap(end boundary, why error) {
	if end.at.After(s.since) {
		s.coverage.Gaps = append(s.coverage.Gaps, Gap{Before: end.at, Why: why.Error()})
	}
}

// foreseeGap reports the records that a node without an archive lacks, although the scan has stopped before it needed them.
func (s *backScan) foreseeGap() error {
	err := s.files.with(0, func(f File, size int64) error {
		first, _, err := intactAfter(f, 0, size)
		if first != nil && first.head.Seq > 1 {
			s.noteGap(boundaryOf(first), errNoArchive)
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) { // the page that gets there reports it
		return nil
	}
	return err
}

func (s *backScan) noteFlaw() {
	if s.flaws == 0 {
		s.flawedAt = s.reached
	}
	s.flaws++
}

// scanBlock visits the complete lines of the block before an offset, and returns where the first begins.
func (s *backScan) scanBlock(f File, end int64) (int64, error) {
	start := max(end-scanBlock, 0)
	block := s.block[:end-start]
	if _, err := f.ReadAt(block, start); err != nil {
		return 0, err
	}
	if bytes.IndexByte(block, 0) >= 0 {
		s.noteFlaw()
	}
	if start > 0 {
		i := bytes.IndexByte(block, '\n')
		if i < 0 || i == len(block)-1 {
			s.noteFlaw() // part of a line that is too long to be a record
			return start, nil
		}
		block = block[i+1:]
		start += int64(i + 1)
	}
	s.visitLines(block[:bytes.LastIndexByte(block, '\n')+1], start) // the last record may still be incomplete
	return start, nil
}

// visitLines visits whole lines, which begin at an offset of the current file.
func (s *backScan) visitLines(block []byte, start int64) {
	cursor := s.before
	var oldest []byte
	end := len(block)
	for _, line := range slices.Backward(slices.Collect(records(block))) {
		seq := seqOf(line)
		if cursor == 0 || seq < cursor {
			if seq == 0 || s.expected > 0 && seq != s.expected {
				s.noteFlaw()
			}
			s.rest = block[end:]
			s.offset = start + int64(end)
			s.stopped = !s.visit(line)
			if seq > 0 {
				s.before = seq
				oldest = line
			}
			if s.stopped {
				break
			}
		}
		s.expected = max(seq, 1) - 1
		end -= len(line) + 1
	}
	l, err := parse(oldest)
	switch {
	case err == nil && l.intact:
		s.reached = l.time()
		s.past = s.reached.Before(s.since.Add(-clockSlack))
	case !s.stopped:
		s.before = cursor // an edited number must not hide other records
	}
}

// answered reports whether the request record that is being visited has a response, which is nearly always close behind it.
func (s *backScan) answered(id string) (bool, error) {
	field := []byte(requestIDField + id + `"`)
	offset := s.offset
	if n := len(s.segments); n > 0 {
		answersLate := func(newer *segment) bool { return newer.late[id] }
		if !s.segments[n-1].unanswered[id] || slices.ContainsFunc(s.segments[:n-1], answersLate) {
			return true, nil
		}
		offset = 0
	} else if bytes.Contains(s.rest, field) {
		return true, nil
	}
	for within := int64(8 << 10); within <= 32<<20; within *= 8 {
		found, err := s.files.follows(field, s.file, offset, within)
		if errors.Is(err, fs.ErrNotExist) { // it was archived meanwhile, so the request may appear twice
			return false, nil
		}
		if found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// seqOf returns the number that a line claims, or 0.
func seqOf(line []byte) (seq uint64) {
	rest, _ := bytes.CutPrefix(line, []byte(lineSeq))
	for _, digit := range rest[:min(digits(rest), 19)] {
		seq = 10*seq + uint64(digit-'0')
	}
	return seq
}
