package audit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// withClosedFiles returns a log with two closed files of so many records, and two more files.
func withClosedFiles(t *testing.T, o Options, records int) *Log {
	l := mustOpen(t, o)
	for i, n := range []int{records, records, 1} {
		mustAppend(t, l, i*records, n)
		check(t, l.Rotate(t.Context()))
	}
	return l
}

type archived map[string][]byte

func (a archived) store(name string, content *io.SectionReader) error {
	text, err := io.ReadAll(content)
	if err == nil {
		a[name] = text
	}
	return err
}

var farFuture = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

func TestCompressionChangesNoResult(t *testing.T) {
	fsys := newMemFS(1)
	l := withClosedFiles(t, testOptions(fsys), 1500)
	listed := mustFiles(t, fsys)
	results := func() string {
		forward, faults := ids(t, fsys, Filter{})
		backward, _ := ids(t, fsys, Filter{NewestFirst: true})
		page, errPage := l.Page(t.Context(), PageQuery{Filter: Filter{Limit: 900}, Before: 2000})
		found, err := Find(t.Context(), fsys, listed, Filter{Path: "r7"}, false)
		check(t, errors.Join(errPage, err))
		return fmt.Sprint(forward, faults, backward, page, found, mustVerify(t, fsys, l.Head()))
	}
	before := results()
	check(t, l.Compress(t.Context()))
	if got, want := mustFiles(t, fsys), []string{listed[0] + CompressedSuffix, listed[1] + CompressedSuffix, listed[2], testPath}; !slices.Equal(got, want) {
		t.Fatalf("the files are %v, want %v", got, want)
	}
	if results() != before {
		t.Error("the results differ")
	}

	// Damage is reported, and hides no other file or frame.
	name := listed[1] + CompressedSuffix
	intact := fsys.bytes(name)
	for at, least := range map[int]int{100: 2000, len(intact) / 2: 2000, len(intact) - 1: 1501} {
		damaged := bytes.Clone(intact)
		damaged[at] ^= 0x55
		fsys.put(name, damaged)
		found, faults := ids(t, fsys, Filter{NewestFirst: true})
		if _, err := verify(t, fsys); !errors.As(err, new(*Fault)) || len(faults) == 0 || len(found) < least {
			t.Errorf("damage at %d: %v; a query has %d records and %d faults", at, err, len(found), len(faults))
		}
		if page, err := l.Page(t.Context(), PageQuery{Filter: Filter{Path: "none", Limit: 1}}); err != nil || page.Damaged == 0 {
			t.Errorf("damage at %d: a page is %+v: %v", at, page, err)
		}
	}
	fsys.put(name, nil)
	if _, faults := ids(t, fsys, Filter{}); len(faults) != 1 {
		t.Errorf("an empty file has the faults %v", faults)
	}
}

func TestZstdReadsCompressedFiles(t *testing.T) {
	zstd, fsys := exec.Command(testenv.Program(t, "zstd"), "--decompress"), newMemFS(1)
	l := withClosedFiles(t, testOptions(fsys), 1000)
	name := mustFiles(t, fsys)[0]
	want := fsys.bytes(name)
	check(t, l.Compress(t.Context()))
	zstd.Stdin = bytes.NewReader(fsys.bytes(name + CompressedSuffix))
	if got, err := zstd.Output(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, want %d: %v", len(got), len(want), err)
	}
}

// After a kill, a power failure or one I/O error at any step, the node's files and the archive together have each record once.
func TestCrashWhileCompressingAndArchiving(t *testing.T) {
	for seed := range uint64(6) {
		for at, reached := 1, true; reached; at++ {
			fsys, archive := newMemFS(seed<<16+uint64(at)), archived{}
			l := withClosedFiles(t, testOptions(fsys), 3)
			want, _ := ids(t, fsys, Filter{})
			head, fatal := l.Head(), fsys.steps+at
			tidy := func() error {
				return errors.Join(l.Compress(t.Context()), l.Archive(t.Context(), farFuture, archive.store))
			}
			complete := func() {
				t.Helper()
				whole := newMemFS(0)
				for name, text := range archive {
					whole.put(strings.Replace(name, "audit-n1.log", testPath, 1), text)
				}
				for _, name := range mustFiles(t, fsys) {
					whole.put(name, fsys.bytes(name))
				}
				_, errLocal := Verify(t.Context(), VerifyOptions{FS: fsys, Files: mustFiles(t, fsys)})
				_, err := verify(t, whole, head)
				if got, _ := ids(t, whole, Filter{}); errLocal != nil || err != nil || !slices.Equal(got, want) {
					t.Fatalf("seed %d, step %d: %v, %v, records %v", seed, at, errLocal, err, got)
				}
			}
			fsys.fail = func(step int, _ string) error {
				if step == fatal || step > fatal && seed > 0 {
					return errKilled
				}
				return nil
			}
			err := tidy()
			if reached = fsys.steps >= fatal; !reached {
				check(t, err)
			}
			_ = l.Close() // the process is gone
			fsys.fail = nil
			if seed > 1 {
				fsys = fsys.crash()
			}
			complete()
			l = mustOpen(t, testOptions(fsys))
			check(t, tidy())
			complete()
			if len(mustFiles(t, fsys)) != 2 {
				t.Fatalf("seed %d, step %d: %v are left", seed, at, slices.Collect(maps.Keys(fsys.names)))
			}
		}
	}
}

func TestArchiveTakesOnlyWhatIsDue(t *testing.T) {
	for name, c := range map[string]struct {
		before, held time.Time
		short        bool
		failure      error
		left         int
	}{
		"old": {before: farFuture, left: 2}, "new": {left: 4}, "new, on a full disk": {short: true, left: 2},
		"on hold":             {before: farFuture, short: true, held: time.Unix(1, 0), failure: errHeld, left: 4},
		"on hold, with space": {before: farFuture, held: time.Unix(1, 0), left: 4},
		"not stored":          {before: farFuture, failure: io.ErrShortWrite, left: 4},
	} {
		o := testOptions(newMemFS(1))
		o.Short, o.Held = func() bool { return c.short }, func() time.Time { return c.held }
		l := withClosedFiles(t, o, 1)
		err := l.Archive(t.Context(), c.before, func(string, *io.SectionReader) error { return c.failure })
		if left := mustFiles(t, o.FS); len(left) != c.left || !errors.Is(err, c.failure) {
			t.Errorf("%s: %v, and %v are left", name, err, left)
		}
		for since, lacks := range map[time.Time]bool{{}: c.left < 4, farFuture: false} {
			page, errPage := l.Page(t.Context(), PageQuery{Filter: Filter{Since: since, Limit: 1}})
			found, err := l.Find(t.Context(), Filter{Since: since}, false)
			check(t, errors.Join(errPage, err))
			if page.Begins.IsZero() == lacks || found.Begins != page.Begins {
				t.Errorf("%s: searches since %v begin at %v and %v", name, since, page.Begins, found.Begins)
			}
		}
	}
}

func TestRetentionDuringCompression(t *testing.T) {
	o := testOptions(newMemFS(1))
	o.Keep = 4
	l := withClosedFiles(t, o, 3)
	for i := range 30 {
		var compressing sync.WaitGroup
		compressing.Go(func() {
			if err := l.Compress(t.Context()); err != nil {
				t.Error(err)
			}
		})
		for range 1 + i%4 {
			mustAppend(t, l, 0, 3)
			check(t, l.Rotate(t.Context()))
		}
		compressing.Wait()
		if r := mustVerify(t, o.FS, l.Head()); r.Files != 5 {
			t.Fatalf("the files are %v", mustFiles(t, o.FS))
		}
	}
}

func TestGrowthIsThatOfTheLastWeek(t *testing.T) {
	o, clock := testOptions(newMemFS(1)), newClock()
	o.Now = clock.now
	l := withClosedFiles(t, o, 100)
	var day float64
	for range 10 {
		mustAppend(t, l, 10, 10)
		clock.advance(24 * time.Hour)
		day = float64(l.Status()[0].Size)
		check(t, l.Rotate(t.Context()))
	}
	if stored, daily, err := l.Growth(false); err != nil || daily < 0.85*day || daily > 1.15*day || stored < 25*day {
		t.Errorf("it has %v bytes, and grows by %v, want %v: %v", stored, daily, day, err)
	}
}

func TestArchiveReportsDamage(t *testing.T) {
	fsys, seen := newMemFS(1), &events{}
	o := testOptions(fsys)
	o.Notify = seen.notify
	l := withClosedFiles(t, o, 3)
	name := mustFiles(t, fsys)[0]
	fsys.put(name, bytes.Replace(fsys.bytes(name), []byte("TICKET"), []byte("ticket"), 1))
	check(t, l.Archive(t.Context(), farFuture, archived{}.store))
	if seen.count(EventTampered) != 1 {
		t.Errorf("the events are %v", seen.all)
	}
}
