package audit

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// busyLog writes four days of mixed requests into several files. It returns what was appended, with the times.
func busyLog(t *testing.T) (Options, *clock, []Brief) {
	c, dice := newClock(), rand.New(rand.NewPCG(1, 2))
	o := testOptions(nil)
	o.Path, o.Now, o.MaxSize, o.SyncEvery = filepath.Join(t.TempDir(), "audit.log"), c.now, 1200<<10, time.Hour
	l := mustOpen(t, o)
	var all []Brief
	for i := range 4000 {
		c.advance(90 * time.Second)
		e := entry(fmt.Sprint("r", i))
		e.Path = []string{"secret/data/app/db", "secret/data/app/db2", "secret/metadata/app/db", `secret/data/q"uote`, "sys/mounts"}[dice.IntN(5)]
		if e.Path == "sys/mounts" {
			e.Mount, e.MountType = "sys/", "system"
		}
		e.Auth.DisplayName, e.Outcome = []string{"userpass-ada", "ldap-bob"}[dice.IntN(2)], []Outcome{OutcomeOK, OutcomeOK, OutcomeDenied}[dice.IntN(3)]
		entries := []*Entry{e}
		if dice.IntN(4) == 0 {
			e.Type, e.Operation = TypeResponse, "update"
			request := *e
			request.Type, request.Outcome = TypeRequest, ""
			entries = []*Entry{&request, e}[:1+min(i%50, 1)] // some get no response
		}
		for _, e = range entries {
			if err := l.Append(t.Context(), e); err != nil {
				t.Fatal(err)
			}
		}
		all = append(all, Brief{Time: c.now(), RequestID: e.RequestID, Who: e.Auth.DisplayName, Path: e.Path, Operation: e.Operation, Outcome: string(e.Outcome)})
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	slices.Reverse(all)
	return o, c, all
}

func gaveSecret(b Brief) bool {
	return b.Operation == "read" && b.Outcome == "ok" && b.Path != "sys/mounts" && b.Path != "secret/metadata/app/db"
}

// Pages have each matching request once, newest first, however soon the time for each runs out. Counts and the verification cover
// the records from before the log was opened, and newer ones.
func TestPagesCountsAndVerification(t *testing.T) {
	t.Parallel()
	o, c, all := busyLog(t)
	l := mustOpen(t, o)
	day := time.Date(2026, 3, 3, 0, 0, 45, 0, time.UTC)
	onDay := func(b Brief) bool { return b.Time.After(day) && b.Time.Before(day.Add(24*time.Hour)) }
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	for name, test := range map[string]struct {
		query PageQuery
		want  func(Brief) bool
	}{
		"all":     {PageQuery{}, func(Brief) bool { return true }},
		"nothing": {PageQuery{Filter: Filter{Path: "app/d"}}, func(Brief) bool { return false }},
		"a day": {PageQuery{Filter: Filter{Path: "secret/data/app/db", Since: day, Until: day.Add(24 * time.Hour)}},
			func(b Brief) bool { return onDay(b) && b.Path == "secret/data/app/db" }},
		"a user's denials": {PageQuery{Filter: Filter{Who: "LDAP/bob", Outcome: OutcomeDenied}},
			func(b Brief) bool { return b.Who == "ldap-bob" && b.Outcome == "denied" }},
		"escaped": {PageQuery{Filter: Filter{Path: `q"uo*`, Who: "a*a"}},
			func(b Brief) bool { return b.Who == "userpass-ada" && b.Path == `secret/data/q"uote` }},
		"secret reads": {PageQuery{SecretReads: true}, gaveSecret},
		"a caller's writes": {PageQuery{Writes: true, Callers: &[]string{"LDAP-Bob", "userpass"}},
			func(b Brief) bool { return b.Who == "ldap-bob" && b.Operation == "update" && b.Outcome != "denied" }},
		"no routine": {PageQuery{HideRoutine: true},
			func(b Brief) bool { return b.Path != "sys/mounts" || b.Operation != "read" || b.Outcome == "denied" }},
	} {
		var want []string
		for _, b := range all {
			if test.want(b) {
				want = append(want, b.RequestID+b.Outcome)
			}
		}
		for _, ctx := range []context.Context{t.Context(), expired} {
			var got []string
			q := test.query
			for q.Filter.Limit = 700; ; {
				page, err := l.Page(ctx, q)
				if err != nil || page.Damaged > 0 {
					t.Fatal(err, page)
				}
				for _, b := range page.Records {
					got = append(got, b.RequestID+b.Outcome)
				}
				if q.Before = page.Before; q.Before == 0 {
					break
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s, %v: got %d records, want %d", name, ctx.Err(), len(got), len(want))
			}
		}
	}

	mustAppend(t, l, 0, 3)
	all = append(all, slices.Repeat([]Brief{{Time: c.now(), Operation: "read", Outcome: "ok"}}, 3)...)
	for _, from := range []time.Time{day.Add(24 * time.Hour).Truncate(time.Hour), day.AddDate(0, 0, -3).Truncate(time.Hour)} {
		want := make([]Tally, 7)
		for _, b := range all {
			i := b.Time.Sub(from) / (24 * time.Hour)
			if b.Time.After(from) && gaveSecret(b) {
				want[i].Reads++
			} else if b.Time.After(from) && b.Outcome == "denied" {
				want[i].Denials++
			}
		}
		if got, complete, err := l.Activity(t.Context(), from, 24*time.Hour, 7); err != nil || !complete || !slices.Equal(got, want) {
			t.Errorf("from %v: %v, %v, %v; want %v", from, got, complete, err, want)
		}
	}

	head := l.Head()
	if v := l.Verification(t.Context(), []Head{head}, false); v.Running || v.Report.FaultCount > 0 || v.Report.Records != head.Seq+3 || v.Report.Anchored != 1 {
		t.Errorf("an intact log: %+v", v)
	}
	files, err := Files(nil, o.Path)
	if err != nil || len(files) < 3 {
		t.Fatal(files, err)
	}
	text, err := os.ReadFile(files[1])
	if err == nil {
		err = os.WriteFile(files[1], bytes.Replace(text, []byte("TICKET-123"), []byte("TICKET-124"), 1), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	if v := l.Verification(t.Context(), nil, true); v.Report.FaultCount != 1 {
		t.Errorf("an edited log: %+v", v)
	}
	if page, err := l.Page(t.Context(), PageQuery{Filter: Filter{Limit: 5000}}); err != nil || page.Damaged != 1 {
		t.Errorf("an edited log: %v, %d damaged", err, page.Damaged)
	}
}
