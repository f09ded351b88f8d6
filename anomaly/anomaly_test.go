package anomaly

import (
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"
	"unsafe"
)

var (
	office  = address(192, 0, 2)
	outside = address(198, 51, 100)
)

// A life feeds uses into a profile, which is stored and reloaded after each one.
type life struct {
	t *testing.T
	Identity
	Profile
}

// newLife returns a life that has read two secrets at noon every day for some days.
func newLife(t *testing.T, program bool, days int) *life {
	l := &life{t: t, Identity: Identity{"x/y", program}}
	for day := range days {
		l.quiet(l.does(day, 12, office, Read, 10, "a", "b"))
	}
	return l
}

func (l *life) does(day, hour int, from netip.Addr, act Act, times int, paths ...string) *Finding {
	var a actor
	a.add(dayOf(day).Add(time.Duration(hour)*time.Hour), from, act, times, paths...)
	f := l.Observe(l.Identity, a.moments[0])
	packed, err := l.MarshalBinary()
	l.Profile = (Profile{})
	if err != nil || l.UnmarshalBinary(packed) != nil {
		l.t.Fatalf("storing the profile: %v", err)
	}
	return f
}

func (l *life) quiet(f *Finding) {
	l.t.Helper()
	if f != nil {
		l.t.Errorf("got %s", f.Sentence)
	}
}

// Each kind of finding includes its figures, is reported once, and is not reported again after it was marked as normal.
func TestSentences(t *testing.T) {
	for _, c := range []struct {
		kind      Kind
		program   bool
		day, hour int
		from      netip.Addr
		act       Act
		times     int
		paths     []string
		want      string
	}{
		{NewNetwork, true, 22, 12, outside, Read, 1, []string{"a"}, "came from the new network 198.51.100.0/24 (usual: 192.0.2.0/24)."},
		{UnusualHour, true, 22, 3, office, Read, 1, []string{"a"}, "was active at 03:00 UTC (usual: 11:00-14:00)."},
		{MorePaths, true, 22, 12, office, Read, 1, loot(9), "read secrets that it had not read before, 9 in a day (usual: at most 0)."},
		{Volume, false, 22, 12, office, Read, 2000, []string{"a"}, "read secrets 2000 times in an hour (usual: at most 20)."},
		{Refusals, false, 22, 12, office, Refused, 1, loot(16), "was denied at 16 different paths in a day (usual: at most 0)."},
		{Refusals, false, 22, 12, office, Refused, 300, loot(1), "was denied 300 times in an hour (usual: at most 0)."},
		{LongSilent, false, 82, 13, office, Read, 1, []string{"a"}, "is active again after 61 idle days (usual: at most 24 h)."},
		{Refusals, false, 22, 1, outside, Refused, 1, loot(5), "was denied at 5 different paths in a day (usual: at most 0), came from the new network " +
			"198.51.100.0/24 (usual: 192.0.2.0/24), and was active at 01:00 UTC (usual: 11:00-14:00)."},
	} {
		l := newLife(t, c.program, 22)
		f := l.does(c.day, c.hour, c.from, c.act, c.times, c.paths...)
		if f == nil || f.Kind != c.kind || f.Sentence != "x/y "+c.want {
			t.Errorf("got %+v\nwant %s: %s", f, c.kind, c.want)
			continue
		}
		l.quiet(l.does(c.day, c.hour, c.from, c.act, 1, c.paths...))
		l.Learn(f.Lesson)
		l.quiet(l.does(c.day+2, c.hour, c.from, c.act, c.times, c.paths...))
	}
}

func TestTheFirstWeekIsQuiet(t *testing.T) {
	l := newLife(t, true, 6)
	l.quiet(l.does(6, 3, outside, Read, 1e6, loot(500)...))
	const want = "x/y is suspended, and someone tried its token or login 2 times, last from 198.51.100.7 at 2026-03-08 04:00:10 UTC; access was denied."
	if f := l.does(6, 4, outside, Left, 2, "a"); f == nil || f.Sentence != want {
		t.Errorf("got %+v", f)
	}
}

// A daily attack stays anomalous for days. A lasting change eventually becomes the baseline.
func TestAnAttackDoesNotTeachAtOnce(t *testing.T) {
	l, odd := newLife(t, true, 10), 0
	for day := 10; day < 40; day++ {
		if l.does(day, 12, office, Read, 5000, "a") != nil {
			odd = day - 9
		}
	}
	if odd < changedAfter+2 || odd > 14 {
		t.Errorf("it was odd for %d days", odd)
	}

	l = newLife(t, true, 10)
	l.does(10, 12, outside, Read, 1, "a")
	l.does(11, 12, outside, Read, 1, "a")
	l.does(12, 12, outside, Read, 1, "a")
	l.quiet(l.does(13, 12, office, Read, 1, "a"))
	if l.does(14, 12, outside, Read, 1, "a") == nil {
		t.Error("three days have made the attacker's network usual")
	}
}

func TestScalingIsOrdinary(t *testing.T) {
	l := newLife(t, true, 10)
	l.quiet(l.does(10, 12, office, Login, 1000, ""))
	l.quiet(l.does(10, 12, address(192, 0, 9), Read, 5000, "a", "b"))
}

// A thousand pods start in the first week. A single pod that reads as much as all of them is still detected.
func TestABurstHidesNoLoop(t *testing.T) {
	l := newLife(t, true, 3)
	l.quiet(l.does(3, 12, office, Login, 1000, ""))
	l.quiet(l.does(3, 12, office, Read, 5000, "a", "b"))
	for day := 4; day < 10; day++ {
		l.quiet(l.does(day, 12, office, Read, 10, "a", "b"))
	}
	l.quiet(l.does(10, 12, office, Login, 1000, ""))
	l.quiet(l.does(10, 12, office, Read, 5000, "a", "b"))
	l.quiet(l.does(11, 12, office, Read, 10, "a", "b"))
	if f := l.does(12, 12, office, Read, 5000, "a"); f == nil || f.Kind != Volume {
		t.Errorf("got %+v", f)
	}
}

// A service that has moved is reported once, and its new network is part of the baseline a week later.
func TestAMoveIsToldOnce(t *testing.T) {
	l := newLife(t, true, 10)
	if l.does(10, 12, outside, Read, 10, "a", "b") == nil {
		t.Fatal("the move was not told")
	}
	for day := 11; day < 30; day++ {
		l.quiet(l.does(day, 12, outside, Read, 10, "a", "b"))
		if usual := len(l.Habits().Networks) == 2; usual != (day > 10+suspectFor) {
			t.Errorf("on day %d the usual networks are %v", day, l.Habits().Networks)
		}
	}

	l = newLife(t, true, 10)
	l.does(10, 12, outside, Read, 10, "a", "b")
	l.quiet(l.does(14, 12, outside, Read, 10, "a", "b")) // it runs only now and then
}

// A node that was down reports a day's requests late, as one use.
func TestLateUses(t *testing.T) {
	l := newLife(t, false, 10)
	network, _ := office.Prefix(24)
	l.quiet(l.Observe(l.Identity,
		[]Use{{Act: Read, Path: "a", Network: network, First: dayOf(9).Add(12 * time.Hour), Last: dayOf(10).Add(12 * time.Hour), Times: 2400}}))
	l.quiet(l.does(8, 12, office, Read, 5000, "a"))
	if f := l.does(8, 12, office, Read, 1, loot(100)...); f == nil || !strings.Contains(f.Sentence, "about") {
		t.Errorf("a late copy of the store: %+v", f)
	}
}

// No use, however absurd, makes a profile panic or unreadable.
func TestAbsurdUses(t *testing.T) {
	d := dice{rand.New(rand.NewPCG(1, 1))}
	times := []time.Time{{}, time.Unix(1, 0), monday, dayOf(9), dayOf(400), time.Unix(1<<40, 0)}
	networks := []netip.Prefix{{}, netip.MustParsePrefix("2001:db8::/48"), netip.MustParsePrefix("0.0.0.0/24")}
	for range 200 {
		var p Profile
		for range 50 {
			p.Observe(Identity{Program: d.chance(0.5)}, []Use{{Act: Act(d.IntN(6)), Path: fmt.Sprint(d.Int()), Network: networks[d.IntN(3)],
				First: times[d.IntN(6)], Last: times[d.IntN(6)], Times: math.MaxUint64 >> d.IntN(65)}})
		}
		p.Habits()
		if packed, err := p.MarshalBinary(); err != nil || p.UnmarshalBinary(packed) != nil || p.UnmarshalBinary(packed[1:]) == nil {
			t.Fatalf("storing the profile: %v", err)
		}
	}
}

func TestCounter(t *testing.T) {
	var c counter
	for i := range 100_000 {
		c.add(hashOf(secret("a", i)))
		c.add(hashOf(secret("a", i/2)))
		if n, want := float64(c.count()), float64(i+1); want < float64(exactBelow) && n != want || n < want/2 || n > want*2 {
			t.Fatalf("got %v, want %v", n, want)
		}
	}
}

// Stored profiles stay readable in later releases, and 10,000 of them fit on the leader.
func TestTheFormatStays(t *testing.T) {
	packed, _ := newLife(t, true, 3).MarshalBinary()
	if got := fmt.Sprintf("%d %x", len(packed), sha256.Sum256(packed))[:21]; got != "1570 6feeb58f9758606c" {
		t.Errorf("got %q: a new layout takes a new format, and a way to read the old one", got)
	}
	if size := unsafe.Sizeof(Profile{}); size > 1792-16 {
		t.Errorf("a profile takes %d bytes", size)
	}
}
