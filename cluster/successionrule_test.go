package cluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The voter with the most recent log should lead, because the others vote for no other. Ties go to an unsealed voter, and then to
// the first by name, so that all nodes agree.
func TestWhoShouldSucceed(t *testing.T) {
	order := []Departure{
		{Voter: "e", LastTerm: 5, LastIndex: 9, Unsealed: true}, {Voter: "f", LastTerm: 5, LastIndex: 9, Unsealed: true},
		{Voter: "a", LastTerm: 5, LastIndex: 9},
		{Voter: "b", LastTerm: 5, LastIndex: 8, Unsealed: true}, {Voter: "c", LastTerm: 4, LastIndex: 90, Unsealed: true},
		{Voter: "d", LastTerm: 4, LastIndex: 89, Unsealed: true},
	}
	for i, a := range order {
		for j, b := range order {
			if a.before(b) != (i < j) {
				t.Errorf("%s before %s: %v", a.Voter, b.Voter, a.before(b))
			}
		}
	}
}

// A voter can win if its log is as recent as those of enough others. A voter that has not reported does not count.
func TestWhoCanWin(t *testing.T) {
	for _, c := range []struct {
		ends    string // the logs' ends, as term.index; the candidate's first
		voters  int
		can     bool
		because string
	}{
		{"5.9 5.9", 3, true, "two of three have the same"},
		{"5.9", 3, false, "nobody else is heard"},
		{"5.9 5.10", 3, false, "the other has more"},
		{"5.9 5.10 5.8", 3, true, "one of two others has less"},
		{"5.9 4.99 6.1", 3, true, "an earlier term is less, however long"},
		{"5.9 5.9", 4, false, "two of four are no majority"},
		{"5.9 5.9 5.9", 4, true, "three of four are one"},
		{"5.9 5.9 5.10 5.10", 5, false, "two of five are none"},
		{"5.9 5.9 5.8 5.10 5.10", 5, true, "three of five are one"},
	} {
		heard := map[string]departureReport{}
		var own Departure
		for i, end := range strings.Fields(c.ends) {
			d := Departure{Voter: fmt.Sprint(i)}
			if _, err := fmt.Sscanf(end, "%d.%d", &d.LastTerm, &d.LastIndex); err != nil {
				t.Fatal(err)
			}
			heard[d.Voter] = (departureReport{Departure: d})
			if i == 0 {
				own = d
			}
		}
		if own.electable(heard, c.voters) != c.can {
			t.Errorf("%s, of %d voters: it can win: %v, but %s", c.ends, c.voters, !c.can, c.because)
		}
	}
}

// A voter's report of a lost leader counts once, briefly, and only for its term. Exactly one report completes the quorum.
func TestWordsOfALostLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fresh = 400 * time.Millisecond
		s := &succession{fresh: fresh}
		for i, c := range []struct {
			after time.Duration
			voter string
			term  uint64
			heard string
			first bool
		}{
			{0, "a", 4, "a", false},
			{0, "b", 4, "a b", false},
			{0, "a", 4, "a b", false}, // again
			{0, "c", 3, "", false},    // about an earlier leader
			{fresh, "c", 4, "a b c", true},
			{0, "d", 4, "a b c d", false},
			{1, "d", 4, "c d", false}, // the reports of a and b are old
			{fresh + 1, "a", 4, "a", false},
			{0, "b", 4, "a b", false},
			{0, "c", 4, "a b c", true}, // they have lost it once more
			{0, "d", 5, "d", false},    // about the next leader
			{0, "a", 5, "a d", false},
			{0, "b", 4, "", false},
			{0, "b", 5, "a b d", true},
		} {
			<-time.After(c.after)
			heard, first := s.note(Departure{Voter: c.voter, Term: c.term}, 3)
			if got := strings.Join(slices.Sorted(maps.Keys(heard)), " "); got != c.heard || first != c.first {
				t.Errorf("word %d, of %s in term %d: heard are %q, first %v; want %q, %v", i+1, c.voter, c.term, got, first, c.heard, c.first)
			}
		}
		if len(s.of(5)) != 3 || s.of(4) != nil || s.of(6) != nil {
			t.Errorf("of terms 4, 5 and 6 it knows %v, %v and %v", s.of(4), s.of(5), s.of(6))
		}
	})
}
