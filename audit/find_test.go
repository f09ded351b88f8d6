package audit

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A search finds a secret by its kv name, and a user by login name.
func TestFilterSpellings(t *testing.T) {
	r := Record{Path: "secret/data/shop/db", Mount: "secret/", MountType: "kv", Auth: RecordAuth{DisplayName: "corp-people-bob"}}
	for _, c := range []struct {
		f    Filter
		want bool
	}{
		{Filter{Path: "shop/db"}, true},
		{Filter{Path: "secret/shop/db"}, true},
		{Filter{Path: "secret/data/shop/db"}, true},
		{Filter{Path: "shop/*"}, true},
		{Filter{Path: "db"}, false},
		{Filter{Path: "shop"}, false},
		{Filter{Who: "bob"}, true},
		{Filter{Who: "people-bob"}, true},
		{Filter{Who: "corp-people-bob"}, true},
		{Filter{Who: "ob"}, false},
		{Filter{Who: "corp-people"}, true},
		{Filter{Who: "people"}, false},
	} {
		if got := c.f.pass(&r); got != c.want {
			t.Errorf("%+v passes: %v", c.f, got)
		}
	}
	r.Auth = RecordAuth{DisplayName: "userpass-ann@example.com", Name: "userpass/ann@example.com"}
	for who, want := range map[string]bool{"ann@example.com": true, "ann@*": true, "ann": false} {
		if got := (&Filter{Who: who}).pass(&r); got != want {
			t.Errorf("%s passes: %v", who, got)
		}
	}
	r.MountType = "database"
	if (&Filter{Path: "shop/db"}).pass(&r) {
		t.Error("data/ is cut off the path of an engine that is not kv")
	}
}

// A search returns the newest records first across all files, reports how far back it read, and can summarize.
func TestFind(t *testing.T) {
	fsys, c := newMemFS(1), newClock()
	o := testOptions(fsys)
	o.Now, o.MaxSize = c.now, 4000
	l := mustOpen(t, o)
	start := c.now()
	for i := range 40 {
		e := entry(fmt.Sprint(i % 2))
		e.RequestID, e.Reason = fmt.Sprint(i), fmt.Sprintf("T-%d", i%8)
		if err := l.Append(context.Background(), e); err != nil {
			t.Fatal(err)
		}
		c.advance(time.Hour)
	}
	if len(mustFiles(t, fsys)) < 3 {
		t.Fatal("too few files")
	}
	find := func(ctx context.Context, f Filter, summary bool) *Found {
		t.Helper()
		found, err := l.Find(ctx, f, summary)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	ids := func(found *Found) string {
		var all []string
		for _, r := range found.Records {
			all = append(all, r.RequestID)
		}
		return strings.Join(all, " ")
	}

	all := find(t.Context(), Filter{Path: "1", Who: "ada"}, false)
	if len(all.Records) != 20 || all.Records[0].RequestID != "39" || all.More || all.Damaged != 0 || !all.Back.Before(start) {
		t.Errorf("%d records, the newest is %s; %+v", len(all.Records), ids(all), all)
	}
	if slash := find(t.Context(), Filter{Path: "/1"}, false); len(slash.Records) != 20 {
		t.Errorf("with a slash in front of the path: %d records, want 20", len(slash.Records))
	}
	few := find(t.Context(), Filter{Limit: 3}, false)
	if ids(few) != "39 38 37" || !few.More {
		t.Errorf("with a limit: %s, more: %v", ids(few), few.More)
	}
	if exact := find(t.Context(), Filter{Limit: 40}, false); exact.More || len(exact.Records) != 40 {
		t.Errorf("a limit that is just enough leaves more: %v", exact.More)
	}
	since := start.Add(30*time.Hour + time.Minute)
	late := find(t.Context(), Filter{Since: since}, false)
	if ids(late) != "39 38 37 36 35 34 33 32 31" || late.Back.After(since) || late.Back.Before(start.Add(5*time.Hour)) {
		t.Errorf("since: %s, back to %v", ids(late), late.Back)
	}
	uses := find(t.Context(), Filter{Path: "0"}, true).Uses
	if len(uses) != 1 || uses[0].Times != 20 || uses[0].Who != "userpass-ada" || uses[0].Last.Sub(uses[0].First) < 37*time.Hour ||
		strings.Join(uses[0].Reasons, " ") != "T-6 T-4 T-2 T-0" {
		t.Errorf("in sum: %+v", uses)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if cut := find(ended, Filter{}, false); !cut.More || len(cut.Records) != 0 {
		t.Errorf("a search that was cut off says that there is no more: %+v", cut)
	}
}

func TestJoinOfTwoLogs(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 3, 1, hour, 0, 0, 0, time.UTC) }
	for name, c := range map[string]struct {
		one, other Found
		back       time.Time
		more       bool
	}{
		"both whole":     {Found{Back: at(3)}, Found{Back: at(1)}, at(1), false},
		"one is empty":   {Found{}, Found{Back: at(1)}, at(1), false},
		"one cut short":  {Found{Back: at(1)}, Found{Back: at(3), More: true}, at(3), true},
		"both cut short": {Found{Back: at(5), More: true}, Found{Back: at(3), More: true}, at(5), true},
		"too many": {Found{Back: at(1), Records: []Brief{{Time: at(6)}, {Time: at(2)}}},
			Found{Back: at(1), Records: []Brief{{Time: at(4)}}}, at(4), true},
	} {
		for _, pair := range [][2]Found{{c.one, c.other}, {c.other, c.one}} {
			got := pair[0]
			got.Records = slices.Clone(got.Records)
			got.Join(&pair[1], 2)
			if !got.Back.Equal(c.back) || got.More != c.more {
				t.Errorf("%s: back to %v, more: %v", name, got.Back, got.More)
			}
		}
	}
}
