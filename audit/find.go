package audit

import (
	"context"
	"errors"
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
	// Begins is the start of the oldest file, if the requested period began in an earlier one that was archived or deleted.
	Begins time.Time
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

// Find searches the log's files, newest record first. When ctx is done, it returns what it has found so far.
func (l *Log) Find(ctx context.Context, f Filter, summary bool) (*Found, error) {
	files, err := Files(l.fs, l.path)
	for range 3 {
		if err != nil {
			return nil, err
		}
		found, ferr := Find(ctx, l.fs, files, f, summary)
		var now []string
		if now, err = Files(l.fs, l.path); err == nil && notRotated(files, now) && (ferr == nil || len(now) == len(files)) {
			return found, ferr
		}
		files = now // the log was rotated during the search, so the current file has been renamed
	}
	return nil, errors.New("searching the audit log: it keeps being rotated during the search")
}

// Find searches files as Log.Find does. A nil fsys means Disk.
func Find(ctx context.Context, fsys FS, files []string, f Filter, summary bool) (*Found, error) {
	found, uses := &Found{Records: []Brief{}, Uses: []Use{}}, Uses{}
	limit := f.Limit
	f.NewestFirst, f.Limit = true, 0
	var failed error
	q := newQuery(ctx, fsys, f)
	q.yield = func(r Record, err error) bool {
		var fault *Fault
		switch {
		case errors.As(err, &fault):
			if fault.Kind != FaultTorn { // the last record may still be incomplete
				found.Damaged++
			}
		case err != nil && ctx.Err() == nil:
			failed = err
		case err != nil:
			found.More = true
		case summary:
			uses.Add(r.Brief())
			found.More = uses.Len() >= maxUses
		case limit > 0 && len(found.Records) == limit:
			found.More, q.reached = true, found.Records[limit-1].Time
		default:
			found.Records = append(found.Records, r.Brief())
			return true
		}
		return !found.More && failed == nil
	}
	q.run(files)
	found.Back, found.Begins = q.reached, begins(q.fs, files, f.Since)
	if summary {
		found.Uses = uses.All()
	}
	return found, failed
}

// begins returns Found.Begins. The search itself reports a file that cannot be read.
func begins(fsys FS, files []string, since time.Time) (at time.Time) {
	if len(files) > 0 {
		if b, _ := probe(fsys, files[0]); b.header != nil && b.start > 1 && b.header.Time.After(since) {
			at = b.header.Time
		}
	}
	return at
}
