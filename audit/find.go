package audit

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Found is the result of a search.
type Found struct {
	Records []Brief // newest first
	Uses    []Use   // instead of Records, if a summary was requested
	// Back is the time of the oldest record that the search examined. It is zero if nothing was readable.
	Back time.Time
	// More reports that the search stopped before it had seen all matching records.
	More    bool
	Damaged int // lines that are not intact records
	// Begins is set if records of the period before this time could not be searched. Coverage says why.
	Begins time.Time

	// These fields are about one log, so Join does not change them.
	Before   uint64 // with More: where FindBefore continues
	Coverage Coverage
}

// Join merges the result of the same search in another node's log, and keeps the newest limit records.
func (f *Found) Join(other *Found, limit int) {
	var uses Uses
	for _, use := range slices.Concat(f.Uses, other.Uses) {
		uses.Join(use)
	}
	f.Uses, f.Records, f.Damaged = uses.All(), append(f.Records, other.Records...), f.Damaged+other.Damaged
	slices.SortStableFunc(f.Records, func(a, b Brief) int { return b.Time.Compare(a.Time) })
	f.Back, f.More = searchedBack(f, other), f.More || other.More
	if other.Begins.After(f.Begins) {
		f.Begins = other.Begins
	}
	if len(f.Records) > limit {
		if f.Records, f.More = f.Records[:limit], true; f.Records[limit-1].Time.After(f.Back) {
			f.Back = f.Records[limit-1].Time
		}
	}
}

// searchedBack returns how far back two searches are complete together. A truncated search sets that limit. If both are complete,
// it is the older of their oldest records.
func searchedBack(a, b *Found) time.Time {
	earlier, later := a.Back, b.Back
	if earlier.After(later) {
		earlier, later = later, earlier
	}
	switch {
	case a.More && b.More:
		return later
	case a.More:
		return a.Back
	case b.More:
		return b.Back
	case earlier.IsZero(): // that log is empty
		return later
	}
	return earlier
}

// maxUses bounds a summary.
const maxUses = 10_000

// Node returns the name of the node that writes the log.
func (l *Log) Node() string { return l.node }

// Find searches the log, newest record first, and its archive if the period reaches that. When ctx is done, it returns what it has found
// so far.
func (l *Log) Find(ctx context.Context, f Filter, summary bool) (*Found, error) {
	return l.FindBefore(ctx, f, summary, 0)
}

// FindBefore continues a search at its Found.Before.
func (l *Log) FindBefore(ctx context.Context, f Filter, summary bool, before uint64) (*Found, error) {
	files, err := l.snapshot()
	if err != nil {
		return nil, err
	}
	defer files.close()
	return find(ctx, &backScan{files: files, archive: l.archive, before: before}, f, summary)
}

// Find searches files as Log.Find does. A nil fsys means Disk.
func Find(ctx context.Context, fsys FS, files []string, f Filter, summary bool) (*Found, error) {
	fsys = orDisk(fsys)
	for _, name := range files { // a scan would take a missing file for an archived one
		file, err := openRecords(fsys, name)
		if err != nil {
			return nil, fmt.Errorf("opening audit file: %w", err)
		}
		_ = file.Close() // it was only read
	}
	if len(files) == 0 {
		return &Found{Records: []Brief{}, Uses: []Use{}}, nil
	}
	return find(ctx, &backScan{files: &snapshot{FS: fsys, files: order(fsys, files)}}, f, summary)
}

func find(ctx context.Context, scan *backScan, f Filter, summary bool) (*Found, error) {
	if ctx.Err() != nil {
		return &Found{Records: []Brief{}, Uses: []Use{}, More: true, Before: scan.before, Coverage: Coverage{Known: true}}, nil
	}
	s := &finder{Found: Found{Records: []Brief{}}, selector: newSelector(PageQuery{Filter: f}), summary: summary}
	scan.since = f.Since
	scan.until = f.Until
	scan.visit = s.visit
	if err := scan.run(ctx); err != nil {
		return nil, err
	}
	s.Uses = s.uses.All()
	s.Back = scan.reached
	s.More = scan.stopped
	s.Damaged = max(s.Damaged, scan.flaws) // most flaws are also lines that are not intact
	s.Coverage = scan.coverage
	s.Begins = scan.coverage.begins()
	switch {
	case s.surplus > 0:
		s.Before = s.surplus + 1
		s.Back = s.Records[len(s.Records)-1].Time
	case s.More:
		s.Before = scan.before
	}
	return &s.Found, nil
}

type finder struct {
	Found
	selector *selector
	summary  bool
	uses     Uses
	surplus  uint64 // the first record that matches beyond the limit
}

func (s *finder) visit(line []byte) bool {
	l, err := parse(line)
	if err != nil || !l.intact {
		s.Damaged++
		return true
	}
	if !s.selector.candidate(line) {
		return true
	}
	r, err := s.selector.decode(&l)
	limit := s.selector.query.Filter.Limit
	switch {
	case err != nil:
		s.Damaged++
	case r == nil:
	case s.summary:
		s.uses.Add(r.Brief())
		return s.uses.Len() < maxUses
	case limit > 0 && len(s.Records) == limit:
		s.surplus = r.Seq
		return false
	default:
		s.Records = append(s.Records, r.Brief())
	}
	return true
}
