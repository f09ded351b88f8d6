package audit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// testArchive is an Archive in memory. Tests change it only while no download runs.
type testArchive struct {
	files archived
	// serve, if set, replaces the reader of each file.
	serve     func(ctx context.Context, content []byte) io.Reader
	listFails func(ctx context.Context) error

	mu           sync.Mutex
	reads, lists int
}

func (a *testArchive) Name() string { return "offsite" }

func (a *testArchive) List(ctx context.Context, _ string) ([]string, error) {
	a.mu.Lock()
	a.lists++
	a.mu.Unlock()
	if a.listFails != nil {
		return nil, a.listFails(ctx)
	}
	return a.names(), nil
}

func (a *testArchive) Read(ctx context.Context, name string) (io.ReadCloser, error) {
	a.mu.Lock()
	a.reads++
	a.mu.Unlock()
	if a.serve != nil {
		return io.NopCloser(a.serve(ctx, a.files[name])), nil
	}
	return io.NopCloser(bytes.NewReader(a.files[name])), nil
}

func (a *testArchive) names() []string { return slices.Sorted(maps.Keys(a.files)) }

func (a *testArchive) downloads() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.reads
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// An archivedLog has three files in its archive and two of its own. Each but the last has the reads of one day.
type archivedLog struct {
	*Log
	options Options
	archive *testArchive
	days    []time.Time // when each file began
	all     []string    // the ids of the requests, newest first
}

func newArchivedLog(t *testing.T, perFile int, compressed bool) *archivedLog {
	t.Helper()
	c := newClock()
	l := &archivedLog{archive: &testArchive{files: archived{}}, options: testOptions(newMemFS(1))}
	l.options.Now, l.options.Archive, l.options.SyncEvery = c.now, l.archive, time.Hour
	l.days = append(l.days, c.now())
	l.Log = mustOpen(t, l.options)
	for day := range 4 {
		mustAppend(t, l.Log, day*perFile, perFile)
		c.advance(24 * time.Hour)
		l.days = append(l.days, c.now())
		check(t, l.Rotate(t.Context()))
	}
	l.all, _ = ids(t, l.fs, Filter{NewestFirst: true})
	if compressed {
		check(t, l.Compress(t.Context()))
	}
	check(t, l.Archive(t.Context(), farFuture, l.archive.files.store))
	return l
}

// paged is the sum of all pages of a search.
type paged struct {
	ids            []string
	gaps           []Gap
	pages, damaged int
}

// pageAll gives each page two seconds, as a node does.
func pageAll(t *testing.T, l *Log, q PageQuery) (all paged) {
	t.Helper()
	for {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		page, err := l.Page(ctx, q)
		cancel()
		check(t, err)
		for _, r := range page.Records {
			all.ids = append(all.ids, r.RequestID)
		}
		if page.Begins.IsZero() != (len(page.Coverage.Gaps) == 0) || !page.Coverage.Known {
			t.Fatalf("the page begins at %v, and has the coverage %+v", page.Begins, page.Coverage)
		}
		all.gaps = append(all.gaps, page.Coverage.Gaps...)
		all.damaged += page.Damaged
		all.pages++
		q.Before = page.Before
		if q.Before == 0 {
			return all
		}
		if all.pages == 5000 {
			t.Fatal("the search does not end")
		}
	}
}

var everything = PageQuery{Filter: Filter{Limit: 700}}

func (p paged) wantComplete(t *testing.T, want []string) {
	t.Helper()
	if !slices.Equal(p.ids, want) || p.gaps != nil || p.damaged > 0 {
		t.Fatalf("got %d records, the gaps %v and %d damaged; want %d records", len(p.ids), p.gaps, p.damaged, len(want))
	}
}

func (p paged) wantGap(t *testing.T, want []string, why string) {
	t.Helper()
	if !slices.Equal(p.ids, want) || len(p.gaps) != 1 || !strings.Contains(p.gaps[0].Why, why) {
		t.Fatalf("got %d records and the gaps %v; want %d records, and a gap with %q", len(p.ids), p.gaps, len(want), why)
	}
}

// Pages, searches and counts give the same results after archiving, and download each file once.
func TestSearchesContinueInTheArchive(t *testing.T) {
	for _, compressed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := newArchivedLog(t, 1000, compressed)
			check(t, l.Close())
			l.Log = mustOpen(t, l.options)
			pageAll(t, l.Log, PageQuery{Filter: Filter{Since: l.days[3].Add(2 * time.Hour), Limit: 10}}).wantComplete(t, nil)
			if l.archive.lists > 0 {
				t.Error("a search of a recent period has used the archive")
			}
			pageAll(t, l.Log, everything).wantComplete(t, l.all)
			pageAll(t, l.Log, PageQuery{Filter: Filter{Since: l.days[1], Until: l.days[2], Limit: 300}}).wantComplete(t, l.all[2000:3000])

			var found []string
			for before, more := uint64(0), true; more; {
				part, err := l.FindBefore(t.Context(), Filter{Limit: 900}, false, before)
				if err != nil || !part.Begins.IsZero() || part.Damaged > 0 {
					t.Fatalf("%v: %+v", err, part.Coverage)
				}
				for _, r := range part.Records {
					found = append(found, r.RequestID)
				}
				before, more = part.Before, part.More
			}
			if !slices.Equal(found, l.all) {
				t.Errorf("a search finds %d of %d records", len(found), len(l.all))
			}
			counts, coverage, err := l.Count(t.Context(), l.days[0].Truncate(time.Hour), 30*24*time.Hour, 1)
			if err != nil || counts[0].Reads != 4000 || coverage.Waiting || coverage.Gaps != nil {
				t.Errorf("counted %v with %+v: %v", counts, coverage, err)
			}
			if l.archive.reads != 3 || l.archive.lists != 1 {
				t.Errorf("the archive had %d downloads and %d listings, want 3 and 1", l.archive.reads, l.archive.lists)
			}
		})
	}
}

// rechain gives lines valid hashes, as anyone can.
func rechain(t *testing.T, text []byte) (out []byte) {
	var head Head
	for line := range records(text) {
		l, err := parseLink(line)
		check(t, err)
		if out == nil {
			head = boundaryOf(&l).prev
		}
		out, head = seal(out, head, l.synced, l.body)
	}
	return out
}

func zstdOf(t *testing.T, text []byte, options ...zstd.EOption) []byte {
	var out bytes.Buffer
	w, err := zstd.NewWriter(&out, append(options, zstd.WithEncoderConcurrency(1))...)
	check(t, err)
	_, err = w.Write(text)
	check(t, errors.Join(err, w.Close()))
	return out.Bytes()
}

// No record of a changed file is returned, nor any older one. The search says why, and finds them all once the file is restored.
func TestChangedArchiveIsNotTrusted(t *testing.T) {
	edit := func(text []byte) []byte { return bytes.Replace(text, []byte("TICKET-123"), []byte("TICKET-666"), 1) }
	lines := func(text []byte) [][]byte { return slices.Collect(bytes.Lines(text)) }
	for name, c := range map[string]struct {
		change func(t *testing.T, text []byte) []byte // nil deletes the file
		suffix string
		why    string
	}{
		"edited":    {change: func(_ *testing.T, text []byte) []byte { return edit(text) }, why: "does not match its hash"},
		"rewritten": {change: func(t *testing.T, text []byte) []byte { return rechain(t, edit(text)) }, why: "does not link to its last record"},
		"one record rehashed": {change: func(t *testing.T, text []byte) []byte {
			all := lines(text)
			all[5] = rechain(t, edit(all[5]))
			return bytes.Join(all, nil)
		}, why: "does not link to the one before it"},
		"a line removed": {change: func(_ *testing.T, text []byte) []byte { return bytes.Join(slices.Delete(lines(text), 3, 4), nil) }, why: "in place of"},
		"no header":      {change: func(_ *testing.T, text []byte) []byte { return bytes.Join(lines(text)[1:], nil) }, why: "in place of"},
		"truncated":      {change: func(_ *testing.T, text []byte) []byte { return text[:len(text)/2] }, why: "truncated"},
		"last line cut":  {change: func(_ *testing.T, text []byte) []byte { return bytes.Join(lines(text)[:20], nil) }, why: "truncated"},
		"empty":          {change: func(*testing.T, []byte) []byte { return nil }, why: "truncated"},
		"extended":       {change: func(_ *testing.T, text []byte) []byte { return slices.Concat(text, lines(text)[1]) }, why: "continues after"},
		"an error page":  {change: func(*testing.T, []byte) []byte { return []byte("<html>a password</html>\n") }, why: "is not a record"},
		"one long line":  {change: func(*testing.T, []byte) []byte { return make([]byte, 4*maxLine) }, why: "too long"},
		"deleted":        {why: "the next one was deleted"},
		"foreign": {change: func(t *testing.T, text []byte) []byte {
			return rechain(t, bytes.ReplaceAll(text, []byte(`"node":"n1"`), []byte(`"node":"n2"`)))
		}, why: "from another log"},
		"not compressed": {change: func(_ *testing.T, text []byte) []byte { return text }, suffix: CompressedSuffix, why: "cannot be decompressed"},
		"compressed and cut": {change: func(t *testing.T, text []byte) []byte { return zstdOf(t, text)[:200] }, suffix: CompressedSuffix,
			why: "cannot be decompressed"},
		"a huge window": {change: func(t *testing.T, _ []byte) []byte {
			return zstdOf(t, make([]byte, 1<<20), zstd.WithWindowSize(4*maxWindow))
		},
			suffix: CompressedSuffix, why: "cannot be decompressed"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newArchivedLog(t, 20, false)
				files, file := l.archive.files, l.archive.names()[1]
				original := files[file]
				delete(files, file)
				if c.change != nil {
					files[file+c.suffix] = c.change(t, original)
				}
				got := pageAll(t, l.Log, everything)
				got.wantGap(t, l.all[:40], c.why)
				if gap := got.gaps[0]; gap.Before.Sub(l.days[2]).Abs() > time.Second || strings.Contains(gap.Why, "password") {
					t.Errorf("the gap is %+v, want it before %v", gap, l.days[2])
				}
				found, err := l.Find(t.Context(), Filter{}, true)
				if err != nil || len(found.Uses) != 40 || found.More || !found.Begins.Equal(got.gaps[0].Before) {
					t.Errorf("%v: a summary has %d uses, and begins at %v", err, len(found.Uses), found.Begins)
				}
				pageAll(t, l.Log, PageQuery{Filter: Filter{Since: l.days[2].Add(time.Minute), Limit: 99}}).wantComplete(t, l.all[:20])

				files[file] = original
				pageAll(t, l.Log, everything).wantComplete(t, l.all)
			})
		})
	}
}

func TestOldestArchivedFilesAreMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newArchivedLog(t, 20, false)
		first := l.archive.names()[0]
		l.archive.files[strings.Replace(first, "n1", "n2", 1)] = l.archive.files[first]
		l.archive.files[first+".bak"] = l.archive.files[first]
		delete(l.archive.files, first)
		pageAll(t, l.Log, everything).wantGap(t, l.all[:60], "neither the node nor the archive offsite has the file with record 21")
	})
}

// pause waits in virtual time.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func throttled(bytesPerSecond int) func(context.Context, []byte) io.Reader {
	return func(ctx context.Context, content []byte) io.Reader {
		rest := bytes.NewReader(content)
		return readerFunc(func(p []byte) (int, error) {
			if err := pause(ctx, time.Second); err != nil {
				return 0, err
			}
			return rest.Read(p[:min(len(p), bytesPerSecond)])
		})
	}
}

// A download that takes many pages is made once, also for searches that run together.
func TestSlowDownloadOutlivesPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newArchivedLog(t, 1000, false)
		l.archive.serve = throttled(8 << 10)
		var results [3]paged
		var searching sync.WaitGroup
		for i := range results {
			searching.Go(func() { results[i] = pageAll(t, l.Log, everything) })
		}
		searching.Wait()
		for _, got := range results {
			got.wantComplete(t, l.all)
		}
		if l.archive.reads != 3 || results[0].pages < 100 {
			t.Errorf("%d pages needed %d downloads, want 3", results[0].pages, l.archive.reads)
		}
	})
}

// Whatever the archive does, a search ends soon with a gap, and the log goes on recording.
func TestFaultyArchiveEndsTheSearch(t *testing.T) {
	hang := func(ctx context.Context) error { return pause(ctx, 1000*time.Hour) }
	serving := func(read func(context.Context, []byte) (int, error)) func(context.Context, []byte) io.Reader {
		return func(ctx context.Context, _ []byte) io.Reader {
			return readerFunc(func(p []byte) (int, error) { return read(ctx, p) })
		}
	}
	for name, c := range map[string]struct {
		archive *testArchive
		why     string
	}{
		"the listing fails": {&testArchive{listFails: func(context.Context) error { return errors.New("slow down") }}, "cannot be read: slow down"},
		"the listing hangs": {&testArchive{listFails: hang}, "less than 64 KiB"},
		"a file hangs":      {&testArchive{serve: serving(func(ctx context.Context, _ []byte) (int, error) { return 0, hang(ctx) })}, "less than 64 KiB"},
		"a file trickles":   {&testArchive{serve: throttled(1)}, "less than 64 KiB"},
		"a file breaks off": {&testArchive{serve: serving(func(context.Context, []byte) (int, error) { return 0, errors.New("reset") })}, "cannot be read: reset"},
		"its client panics": {&testArchive{serve: serving(func(context.Context, []byte) (int, error) { panic("a password") })}, "panic"},
		"endless frames without records": {&testArchive{serve: func(ctx context.Context, _ []byte) io.Reader {
			return io.MultiReader(strings.NewReader("\x50\x2a\x4d\x18\xff\xff\xff\xff"), readerFunc(func(p []byte) (int, error) {
				return len(p), pause(context.WithoutCancel(ctx), 10*time.Millisecond)
			}))
		}}, "less than 64 KiB"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newArchivedLog(t, 20, true)
				l.archive.serve, l.archive.listFails = c.archive.serve, c.archive.listFails
				for range 2 {
					got := pageAll(t, l.Log, everything)
					got.wantGap(t, l.all[:20], c.why)
					if got.pages > 11 || strings.Contains(got.gaps[0].Why, "password") {
						t.Errorf("it took %d pages: %v", got.pages, got.gaps)
					}
				}
				mustAppend(t, l.Log, 0, 1)
			})
		})
	}
}

// A user who asks for the next page long after a download has failed gets that failure, and not another wait.
func TestFailedDownloadIsReportedToALatePage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newArchivedLog(t, 20, false)
		l.archive.serve = throttled(1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		page, err := l.Page(ctx, everything)
		if err != nil || !page.Coverage.Waiting || page.Before == 0 || !page.Begins.IsZero() {
			t.Fatalf("%+v: %v", page, err)
		}
		check(t, pause(t.Context(), 2*time.Minute))
		page, err = l.Page(ctx, PageQuery{Filter: everything.Filter, Before: page.Before})
		if err != nil || len(page.Coverage.Gaps) != 1 || page.Before != 0 || l.archive.downloads() != 1 {
			t.Fatalf("%+v after %d downloads: %v", page, l.archive.downloads(), err)
		}
		l.archive.serve = nil
		check(t, pause(t.Context(), stallTimeout))
		pageAll(t, l.Log, everything).wantComplete(t, l.all)
	})
}

func TestClosingTheLogEndsADownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newArchivedLog(t, 1000, false)
		l.archive.serve = throttled(8 << 10)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := l.Page(ctx, PageQuery{Filter: Filter{Path: "none", Limit: 1}})
		check(t, errors.Join(err, l.Close()))
		synctest.Wait()
		if l.Log.archive.downloading != nil {
			t.Error("the download continues")
		}
	})
}

func (c *archiveCache) size() (total int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range c.segments {
		total += entry.size
	}
	return total
}

// An archive that is larger than the cache is searched completely, even if one file is. The newest files stay cached, and files after the
// period are verified only once.
func TestCacheIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newArchivedLog(t, 1500, false)
		cache := l.Log.archive
		pageAll(t, l.Log, everything).wantComplete(t, l.all)
		oneFile := cache.size() / 3
		check(t, pause(t.Context(), cacheIdle+time.Second))
		if cache.size() > 0 {
			t.Error("an idle cache keeps its records")
		}
		wantDownloads := func(q PageQuery, want []string, downloads int) {
			t.Helper()
			before := l.archive.downloads()
			pageAll(t, l.Log, q).wantComplete(t, want)
			if got := l.archive.downloads() - before; got != downloads || cache.size() > cache.maxSize {
				t.Errorf("%d downloads, want %d; %d of %d bytes are cached", got, downloads, cache.size(), cache.maxSize)
			}
		}
		cache.maxSize = oneFile * 5 / 2
		wantDownloads(PageQuery{Filter: Filter{Until: l.days[0].Add(time.Hour), Limit: 700}}, l.all[4500:], 1)
		wantDownloads(everything, l.all, 3)
		wantDownloads(everything, l.all, 2)

		check(t, l.Close())
		l.Log = mustOpen(t, l.options)
		cache = l.Log.archive
		cache.maxSize, cache.downloader.maxSegment = oneFile*3/4, oneFile*3/4
		wantDownloads(everything, l.all, 6)
	})
}

// A write appears once although its two records are in different files, and one without a response appears too.
func TestRequestsAndResponsesAcrossArchivedFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		archive := &testArchive{files: archived{}}
		o := testOptions(newMemFS(1))
		o.Archive = archive
		l := mustOpen(t, o)
		for _, file := range []string{"?a !a ?b ?c ?lost", "!b ?d", "!c ?e", "!d !e"} {
			for step := range strings.FieldsSeq(file) {
				e := entry(step[1:])
				e.Type, e.Operation = TypeResponse, "update"
				if step[0] == '?' {
					e.Type, e.Outcome = TypeRequest, ""
				}
				check(t, l.Append(t.Context(), e))
			}
			check(t, l.Rotate(t.Context()))
		}
		check(t, l.Archive(t.Context(), farFuture, archive.files.store))
		l.archive.maxSize = 0 // only the last download stays
		for _, limit := range []int{1, 10} {
			pageAll(t, l, PageQuery{Filter: Filter{Limit: limit}}).wantComplete(t, strings.Fields("e d c b lost a"))
		}
	})
}

// The records between two of the node's own files come from the archive. If they are not there, the search says so and goes on.
func TestHoleBetweenOwnFiles(t *testing.T) {
	for _, limit := range []int{1, 7, 700} {
		synctest.Test(t, func(t *testing.T) {
			l := newArchivedLog(t, 20, false)
			names := l.archive.names()
			l.fs.(*memFS).put(strings.Replace(names[0], "audit-n1.log", testPath, 1), l.archive.files[names[0]])
			middle := l.archive.files[names[1]]
			delete(l.archive.files, names[1])
			q := PageQuery{Filter: Filter{Limit: limit}}
			pageAll(t, l.Log, q).wantGap(t, slices.Concat(l.all[:40], l.all[60:]), "the file with record 42")
			l.archive.files[names[1]] = middle
			pageAll(t, l.Log, q).wantComplete(t, l.all)
		})
	}
}

// A page notices removed lines although it hashes only those that match, wherever the previous page has ended.
func TestRemovedLinesAreDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := newMemFS(1)
		l := withClosedFiles(t, testOptions(fsys), 300)
		name := mustFiles(t, fsys)[0]
		fsys.put(name, bytes.Join(slices.Delete(slices.Collect(bytes.Lines(fsys.bytes(name))), 150, 152), nil))
		for _, q := range []Filter{{Path: "none", Limit: 1}, {Limit: 452}} {
			if got := pageAll(t, l, PageQuery{Filter: q}); got.damaged != 1 {
				t.Errorf("%+v: %d damaged, want 1", q, got.damaged)
			}
		}
	})
}

// vanishingFS runs a function before it opens a file.
type vanishingFS struct {
	FS
	before func(name string)
}

func (v *vanishingFS) Open(name string, mode Mode) (File, error) {
	if v.before != nil {
		v.before(name)
	}
	return v.FS.Open(name, mode)
}

func TestFilesAreArchivedDuringASearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		archive, fsys := &testArchive{files: archived{}}, &vanishingFS{FS: newMemFS(1)}
		o := testOptions(fsys)
		o.Archive = archive
		l := withClosedFiles(t, o, 5)
		want, _ := ids(t, fsys, Filter{NewestFirst: true})
		check(t, l.Compress(t.Context())) // so that only the scan opens the files
		fsys.before = func(name string) {
			if strings.HasSuffix(name, CompressedSuffix) {
				fsys.before = nil
				check(t, l.Archive(t.Context(), farFuture, archive.files.store))
			}
		}
		pageAll(t, l, everything).wantComplete(t, want)
		if archive.reads != 2 {
			t.Errorf("%d files came from the archive, want 2", archive.reads)
		}
	})
}

// Counts say what they lack, and are completed after a repair without counting anything twice.
func TestCountsWithAnUnreadableArchive(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newArchivedLog(t, 20, false)
		check(t, l.Close())
		l.Log = mustOpen(t, l.options)
		count := func(from time.Time, wait time.Duration, want string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(t.Context(), wait)
			defer cancel()
			counts, coverage, err := l.Count(ctx, from.Truncate(time.Minute), 30*24*time.Hour, 1)
			check(t, err)
			if got := fmt.Sprintf("%d reads, %d gaps, waiting: %v", counts[0].Reads, len(coverage.Gaps), coverage.Waiting); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		l.archive.serve = throttled(1)
		count(l.days[0], time.Second, "20 reads, 0 gaps, waiting: true")
		count(l.days[0], time.Hour, "20 reads, 1 gaps, waiting: false")
		count(l.days[0], time.Second, "20 reads, 1 gaps, waiting: false")
		count(l.days[4], time.Second, "0 reads, 0 gaps, waiting: false")
		l.archive.serve = nil
		check(t, pause(t.Context(), activityRetry))
		count(l.days[0], time.Hour, "80 reads, 0 gaps, waiting: false")
	})
}

// A page finds a credential by the path in its event, as a search does.
func TestPageMatchesThePathOfACredential(t *testing.T) {
	l := mustOpen(t, testOptions(newMemFS(1)))
	e := entry("issue")
	e.Events = []auditevent.Event{{Action: auditevent.CredentialIssue, Kind: auditevent.Path, Target: "pki/cert/17"}}
	check(t, l.Append(t.Context(), e))
	pageAll(t, l, PageQuery{Filter: Filter{Path: "pki/cert/17", Limit: 9}}).wantComplete(t, []string{"issue"})
}
