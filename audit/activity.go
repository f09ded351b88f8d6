package audit

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"
)

// activityMemory is how long counts are kept at least.
const activityMemory = 31 * 24 * time.Hour

// A Tally counts the requests that returned a secret, and those that were denied.
type Tally struct {
	Reads   int `json:"reads"`
	Denials int `json:"denials"`
}

// activity counts records by minute. Append counts new ones. Those from before the log was opened are read from the files once,
// in the background, when someone asks for them.
type activity struct {
	mu      sync.Mutex // guards what follows
	minutes map[int64]Tally
	before  uint64    // the records with lower numbers are not counted yet; 0: all are
	wanted  time.Time // how far back the files are to be read
	covered time.Time // how far back they were read; zero: not at all
	done    chan struct{}
	err     error
	skipped []Gap     // what the counting has passed over
	blocked []Gap     // why the records from before on could not be counted
	retry   time.Time // when those are tried again, on the monotonic clock
}

// A count that the archive has blocked is repeated after retryFactor times its duration, and after activityRetry at the latest. That is long
// enough for a client to see the results of all nodes before one of them counts again.
const (
	retryFactor   = 10
	activityRetry = time.Minute
)

func (a *activity) note(e *Entry, now time.Time) {
	denied := e.Outcome == OutcomeDenied
	if denied || e.Outcome == OutcomeOK && readsSecret(e.RouteClass, e.Operation, e.Path, e.Mount, e.MountType) {
		a.add(now, denied)
	}
}

func (a *activity) add(at time.Time, denied bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	minute := at.Unix() / 60
	t := a.minutes[minute]
	memory := int64(activityMemory / time.Minute)
	if a.minutes == nil {
		a.minutes = map[int64]Tally{}
	} else if len(a.minutes) > 2*int(memory) {
		maps.DeleteFunc(a.minutes, func(old int64, _ Tally) bool { return old < minute-memory })
	}
	if denied {
		t.Denials++
	} else {
		t.Reads++
	}
	a.minutes[minute] = t
}

// Activity is like Count, but says only whether the counting has ended, and not what it lacks.
func (l *Log) Activity(ctx context.Context, from time.Time, length time.Duration, n int) (periods []Tally, complete bool, err error) {
	periods, coverage, err := l.Count(ctx, from, length, n)
	return periods, coverage.Known && !coverage.Waiting, err
}

// Count counts the records in n periods of a length, from a time on. Both must be whole minutes. If ctx ends before the older
// records are counted, the coverage has Waiting, and the counting continues.
func (l *Log) Count(ctx context.Context, from time.Time, length time.Duration, n int) ([]Tally, Coverage, error) {
	if length < time.Minute || n < 1 {
		return nil, Coverage{}, errors.New("counting audit records: a period must be at least a minute")
	}
	a := &l.activity
	if done := l.countBack(from); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	periods := make([]Tally, n)
	for minute, t := range a.minutes {
		if after := time.Unix(60*minute, 0).Sub(from); after >= 0 && after/length < time.Duration(n) {
			periods[after/length].Reads += t.Reads
			periods[after/length].Denials += t.Denials
		}
	}
	coverage := Coverage{Known: true, Waiting: !a.covers(from) && a.blocked == nil}
	for _, g := range slices.Concat(a.skipped, a.blocked) {
		if g.Before.After(from) {
			coverage.Gaps = append(coverage.Gaps, g)
		}
	}
	return periods, coverage, a.err
}

func (a *activity) covers(from time.Time) bool {
	return a.before == 0 || !a.covered.IsZero() && !a.covered.After(from)
}

// countBack starts counting the older records, if necessary. The channel is closed when that has ended.
func (l *Log) countBack(from time.Time) <-chan struct{} {
	a := &l.activity
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.covers(from) || a.blocked != nil && time.Now().Before(a.retry) {
		return nil
	}
	if a.wanted.IsZero() || from.Before(a.wanted) {
		a.wanted = from
	}
	if a.done == nil {
		a.done = make(chan struct{})
		a.blocked = nil
		l.background(func(ctx context.Context) {
			for l.countMore(ctx) {
			}
		})
	}
	return a.done
}

// countMore reads the files back to the wanted time, and reports whether an earlier one is wanted by then.
func (l *Log) countMore(ctx context.Context) bool {
	a := &l.activity
	a.mu.Lock()
	scan := &backScan{archive: l.archive, before: a.before, since: a.wanted, visit: a.visit}
	a.mu.Unlock()
	began := time.Now()
	var err error
	scan.files, err = l.snapshot()
	if err == nil {
		err = scan.run(ctx)
		scan.files.close()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.before = scan.before
	a.err = err
	a.retry = time.Now().Add(min(retryFactor*time.Since(began), activityRetry))
	a.noteGaps(scan, l.now)
	switch {
	case err != nil || scan.stopped || a.blocked != nil:
	case scan.past || scan.blocked:
		a.covered = scan.since
		if !a.covers(a.wanted) {
			return true
		}
	default:
		a.before = 0
	}
	close(a.done)
	a.done = nil
	return false
}

func (a *activity) visit(line []byte) bool {
	var e envelope
	if !e.peek(line) {
		return true
	}
	outcome := e.outcome()
	if outcome == OutcomeDenied || outcome == OutcomeOK && e.readsSecret() {
		a.add(e.time(), outcome == OutcomeDenied)
	}
	return true
}

// noteGaps keeps what a scan could not count. It can try again only at the gap that has ended it.
func (a *activity) noteGaps(scan *backScan, now func() time.Time) {
	gaps := scan.coverage.Gaps
	if n := len(gaps); scan.blocked && n > 0 && gaps[n-1].Before.Equal(scan.newer.at) {
		a.blocked = gaps[n-1:]
		a.covered = scan.newer.at
		gaps = gaps[:n-1]
	}
	a.skipped = append(a.skipped, gaps...)
	if scan.flaws > 0 {
		at := scan.flawedAt
		if at.IsZero() {
			at = now()
		}
		a.skipped = append(a.skipped, Gap{Before: at, Why: "lines are damaged or missing: run 'conclave audit status'"})
	}
}

// background runs work in a goroutine, with a context that ends when the log is closed.
func (l *Log) background(work func(context.Context)) {
	ctx, cancel := context.WithCancel(context.Background())
	go func() {
		defer cancel()
		work(ctx)
	}()
	go func() {
		select {
		case <-l.closing:
			cancel()
		case <-ctx.Done():
		}
	}()
}
