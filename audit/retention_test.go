package audit

import (
	"context"
	"regexp"
	"strconv"
	"sync/atomic"
	"testing"
	"time"
)

// By default a log keeps everything. When disk space is low, only files older than 90 days are removed, and the chain records
// that and stays valid.
func TestShortDisk(t *testing.T) {
	for name, x := range map[string]struct {
		set  func(*Options)
		left int
	}{
		"by default":                    {func(*Options) {}, 4},
		"if somebody said for how long": {func(o *Options) { o.KeepDays = 400 }, 6},
		"if somebody said how many":     {func(o *Options) { o.Keep = 100 }, 6},
		"if they are evidence":          {func(o *Options) { held := o.Now(); o.Keep, o.Held = 1, func() time.Time { return held } }, 6},
		"if later ones are evidence":    {func(o *Options) { held := o.Now().AddDate(0, 0, 40); o.Held = func() time.Time { return held } }, 5},
	} {
		t.Run(name, func(t *testing.T) {
			fsys, c, told := newMemFS(1), newClock(), &events{}
			var short atomic.Bool
			o := testOptions(fsys)
			o.Now, o.Short, o.Notify, o.MaxAge = c.now, short.Load, told.notify, 24*time.Hour
			x.set(&o)
			l := mustOpen(t, o)
			for month := range 5 {
				mustAppend(t, l, 10*month, 3)
				c.advance(35 * 24 * time.Hour)
			}
			mustAppend(t, l, 100, 1)
			if files := mustFiles(t, fsys); len(files) != 6 {
				t.Fatalf("with room enough, these are left: %v", files)
			}
			short.Store(true)
			c.advance(time.Minute)
			mustAppend(t, l, 101, 3)
			// Two files ended more than 90 days ago. One began, so that its header tells.
			files := mustFiles(t, fsys)
			if shed := told.count(EventShed); len(files)-shed != x.left {
				t.Errorf("%d files are left, and %d events tell of it: %v", len(files), shed, files)
			}
			mustVerify(t, fsys, l.Head())
			c.advance(time.Minute)
			mustAppend(t, l, 200, 3)
			if more := mustFiles(t, fsys); len(more) != len(files) {
				t.Errorf("then %v", more)
			}
		})
	}
}

// No file is removed for its age while the clocks are in doubt, or by a later time than the checked one. Each removal is reported.
func TestRetentionWaitsForTheClocks(t *testing.T) {
	for name, set := range map[string]func(*Options){
		"keep_days":  func(o *Options) { o.KeepDays = 90 },
		"short disk": func(o *Options) { o.Short = func() bool { return true } },
	} {
		t.Run(name, func(t *testing.T) {
			fsys, c, told := newMemFS(1), newClock(), &events{}
			var checked atomic.Pointer[time.Time] // nil: clean-up waits
			o := testOptions(fsys)
			o.Now, o.Notify, o.MaxAge = c.now, told.notify, time.Hour
			o.CleanupTime = func(now time.Time) (time.Time, bool) {
				if t := checked.Load(); t != nil {
					return *t, true
				}
				return now, false
			}
			set(&o)
			l := mustOpen(t, o)
			mustAppend(t, l, 0, 1)
			rotate := func(after time.Duration, removed int) {
				t.Helper()
				c.advance(after)
				before, reported := mustFiles(t, fsys), told.count(EventRemoved)
				mustAppend(t, l, 0, 1)
				c.advance(shortEvery) // a record that begins no file checks the disk space
				mustAppend(t, l, 0, 1)
				if files := mustFiles(t, fsys); files[0] != before[removed] && len(before) > 1 || told.count(EventRemoved) != reported+removed {
					t.Fatalf("got %v from %v, and %d reports; want %d removed", files, before, told.count(EventRemoved), removed)
				}
			}
			rotate(time.Hour, 0)
			rotate(time.Hour, 0)
			right := c.now()
			rotate(365*24*time.Hour, 0)
			checked.Store(&right)
			rotate(time.Hour, 0)
			checked.Store(new(c.now()))
			rotate(time.Hour, 2)
			mustVerify(t, fsys, l.Head())
		})
	}
}

// A header that was written while the clock was behind does not make the file before it old.
func TestAClockThatWasBehindAgesNoFile(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	files := []oldFile{{born: now}, {born: now.AddDate(-1, 0, 0)}, {born: now.Add(time.Hour)}}
	k := &retentionPolicy{age: 24 * time.Hour}
	if early, late := k.removable(files, now.Add(2*time.Hour), time.Time{}, false), k.removable(files, now.Add(26*time.Hour), time.Time{}, false); early != 0 || late != 2 {
		t.Errorf("%d files are removed after two hours, and %d after 26; want 0 and 2", early, late)
	}
}

// Requests with invalid tokens can write a burst of a thousand records, and then one per second. The rest are counted in the next
// record. No login is omitted.
func TestStrangersFillNoDisk(t *testing.T) {
	fsys, c := newMemFS(1), newClock()
	o := testOptions(fsys)
	o.Now = c.now
	l := mustOpen(t, o)
	stranger := &Entry{Type: TypeAccess, RequestID: "s", Operation: "read", Path: "secret/data/x", Outcome: OutcomeDenied, Stranger: true}
	const calls = 5000
	for range calls {
		if err := l.Append(context.Background(), stranger); err != nil {
			t.Fatal(err)
		}
	}
	login := &Entry{Type: TypeAccess, RequestID: "login", Operation: "update", Path: "auth/userpass/login/ada",
		Outcome: OutcomeDenied, Error: Failure{Class: "denied"}}
	if err := l.Append(context.Background(), login); err != nil {
		t.Fatal(err)
	}
	found, _ := ids(t, fsys, Filter{})
	written := len(found) - 1
	if written < anonymousBurst || written > anonymousBurst+20 || found[written] != "login" {
		t.Errorf("%d records of strangers, then %s", written, found[written])
	}
	told := 0
	for _, m := range regexp.MustCompile(`,"omitted":(\d+),`).FindAllSubmatch(fsys.bytes(testPath), -1) {
		n, err := strconv.Atoi(string(m[1]))
		if err != nil {
			t.Fatal(err)
		}
		told += n
	}
	if told != calls-written {
		t.Errorf("%d calls have no record, and records tell of %d", calls-written, told)
	}
	c.advance(time.Hour)
	if err := l.Append(context.Background(), stranger); err != nil {
		t.Fatal(err)
	}
	if found, _ := ids(t, fsys, Filter{}); found[len(found)-1] != "s" {
		t.Error("an hour later, a stranger's call is not on record")
	}
	mustVerify(t, fsys, l.Head())
}
