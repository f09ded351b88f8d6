package cluster

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/entries"
)

// scriptedTransport is a transport whose responses the test decides.
type scriptedTransport struct {
	Transport
	append  func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
	install func(*raft.InstallSnapshotResponse) error
}

func (f *scriptedTransport) AppendEntries(_ raft.ServerID, _ raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return f.append(req, resp)
}

func (f *scriptedTransport) InstallSnapshot(_ raft.ServerID, _ raft.ServerAddress, _ *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, _ io.Reader) error {
	return f.install(resp)
}

// newTestTransport returns the transport of a node that replicates to no peer, so that it never waits for an absent one.
func newTestTransport(t *testing.T, to Transport) *trackedTransport {
	return &trackedTransport{durable: new(disk).durable, links: &links{}, rollback: &rollbackGuard{}, history: &historyGuard{cfg: &Config{}},
		Transport: to, log: entries.New(raft.NewInmemStore()), clock: &stopwatch{}, ctx: t.Context(),
		address: func(string) (string, bool) { return "", false }, muted: func(uint64) bool { return false }, abstain: func() bool { return false },
		replicatesTo: func(raft.ServerID, uint64) bool { return false }, forgot: func(raft.ServerID, uint64, uint64) {},
		accepted: map[raft.ServerID]acceptance{}, termReports: map[raft.ServerID]termReport{}, catchingUp: map[raft.ServerID]catchUp{},
	}
}

func isOver(q *quorumWait) bool {
	select {
	case <-q.done:
		return true
	default:
		return false
	}
}

// A read waits for confirmation by a quorum. A voter counts once it has answered a message sent after the read began, unless it
// has ever reported a later term. Responses may be late and out of order. The leader knows a follower's log only from the
// messages that it accepted in the newest term.
func TestWhoseAnswersCount(t *testing.T) {
	type answer struct {
		sent, term     uint64 // when the message was sent, and in which term it was accepted; 0: it was not
		newest         uint64
		matched, named uint64
	}
	for seed := range uint64(400) {
		dice := rand.New(rand.NewPCG(seed, 4))
		w := newTestTransport(t, nil)
		voters := []raft.ServerID{"a", "b", "c", "d"}[:1+dice.IntN(4)]
		answers := map[raft.ServerID][]answer{}
		type reader struct {
			*quorumWait
			since uint64
			over  bool
		}
		var readers []*reader
		var underWay []uint64
		counts := func(r *reader, v raft.ServerID) bool {
			reported, newest, accepted, term := false, uint64(0), false, uint64(0)
			for _, a := range answers[v] {
				reported = reported || a.newest > 0 && a.sent > r.since
				newest, term = max(newest, a.newest), max(term, a.term)
				accepted = accepted || a.term == r.term && a.sent > r.since
			}
			if r.accepting {
				return accepted && term == r.term
			}
			return reported && newest <= r.term
		}
		for step := range 60 {
			now := w.numbers.Load()
			v := voters[dice.IntN(len(voters))]
			switch {
			case dice.IntN(3) == 0 || len(underWay) == 0:
				underWay = append(underWay, w.numbers.Add(1))
			case dice.IntN(4) == 0:
				q := &quorumWait{term: 3 + dice.Uint64N(2), voters: voters, need: (len(voters)+1)/2 + 1, accepting: dice.IntN(3) == 0}
				readers = append(readers, &reader{w.expect(q), now, false})
			default:
				i := dice.IntN(len(underWay))
				a := answer{sent: underWay[i]}
				underWay = append(underWay[:i], underWay[i+1:]...)
				if dice.IntN(2) == 0 {
					a.newest = 2 + dice.Uint64N(3)
					w.noteTerm(v, a.newest, a.sent)
				} else {
					a.term, a.matched, a.named = 2+dice.Uint64N(3), 1+dice.Uint64N(9), dice.Uint64N(9)
					w.accept(v, &raft.AppendEntriesRequest{Term: a.term, PrevLogEntry: a.matched, LeaderCommitIndex: a.named}, a.sent)
				}
				answers[v] = append(answers[v], a)
			}
			for i, r := range readers {
				votes := 1
				for _, v := range voters {
					if counts(r, v) {
						votes++
					}
				}
				if r.over = r.over || votes >= r.need; isOver(r.quorumWait) != r.over {
					t.Fatalf("seed %d, step %d: reader %d has %d votes of %d and waits: %v", seed, step, i, votes, r.need, r.over)
				}
			}
			term, matched, reported := uint64(0), uint64(0), uint64(0)
			for _, a := range answers[v] {
				if a.term > term {
					term, matched, reported = a.term, 0, 0
				}
				if a.term == term && a.term > 0 {
					matched, reported = max(matched, a.matched), max(reported, a.named)
				}
			}
			for in := uint64(2); in < 5; in++ {
				if got, _, ok := w.progress(v, in); ok != (in == term) || ok && got != matched {
					t.Fatalf("seed %d, step %d: in term %d %s holds %d, %v; want %d of term %d", seed, step, in, v, got, ok, matched, term)
				}
				if index := dice.Uint64N(10); w.needsCommitIndex(v, in, index) != (in == term && reported < index && reported < matched) {
					t.Fatalf("seed %d, step %d: %s holds %d and was told of %d; it is to be told of %d: %v", seed, step, v,
						matched, reported, index, w.needsCommitIndex(v, in, index))
				}
			}
		}
	}
}

// A message that was in flight when a read began does not confirm that read, whenever its response arrives. The next message
// does.
func TestAnswersToEarlierMessages(t *testing.T) {
	line := &scriptedTransport{}
	w := newTestTransport(t, line)
	var readers []*quorumWait
	line.append = func(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
		for _, accepting := range []bool{false, true} {
			readers = append(readers, w.expect(&quorumWait{term: req.Term, voters: []raft.ServerID{"a", "b"}, need: 2, accepting: accepting}))
		}
		*resp = raft.AppendEntriesResponse{Term: req.Term, Success: true}
		return nil
	}
	for round := range 3 {
		if err := w.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: 4}, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		for i, r := range readers {
			if isOver(r) != (i < 2*round) {
				t.Errorf("after message %d, reader %d is answered: %v", round+1, i, isOver(r))
			}
		}
	}
}

// A member's response confirms the term even if it rejects the message. Only a message accepted in its own term shows what the
// member holds, and a member whose log ends before that has lost entries.
func TestWhatAnswersTell(t *testing.T) {
	for name, c := range map[string]struct {
		answer raft.AppendEntriesResponse
		holds  uint64 // afterwards, in term 4; it held 7 before
		lost   string
	}{
		"accepted":                         {raft.AppendEntriesResponse{Term: 4, Success: true, LastLog: 9}, 9, ""},
		"refused":                          {raft.AppendEntriesResponse{Term: 4, LastLog: 9}, 7, ""},
		"refused, with all that it had":    {raft.AppendEntriesResponse{Term: 4, LastLog: 7}, 7, ""},
		"refused, with less than it had":   {raft.AppendEntriesResponse{Term: 4, LastLog: 6}, 7, "had 7, has 6"},
		"accepted, with less than it had":  {raft.AppendEntriesResponse{Term: 4, Success: true, LastLog: 6}, 7, "had 7, has 6"},
		"from a later term":                {raft.AppendEntriesResponse{Term: 5, Success: true, LastLog: 9}, 7, ""},
		"from a later term, which cut off": {raft.AppendEntriesResponse{Term: 5, LastLog: 3}, 7, ""},
	} {
		line, lost := &scriptedTransport{}, ""
		w := newTestTransport(t, line)
		w.forgot = func(_ raft.ServerID, had, has uint64) { lost = fmt.Sprintf("had %d, has %d", had, has) }
		w.accept("a", &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 7}, w.numbers.Add(1))
		line.append = func(_ *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
			*resp = c.answer
			return nil
		}
		asked := w.expect(&quorumWait{term: 4, voters: []raft.ServerID{"a"}, need: 2})
		req := &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 8, Entries: []*raft.Log{{Index: 9, Term: 4}}}
		if err := w.AppendEntries("a", "a", req, &raft.AppendEntriesResponse{}); err != nil {
			t.Fatal(err)
		}
		if holds, _, _ := w.progress("a", 4); holds != c.holds || lost != c.lost {
			t.Errorf("%s: it holds %d, and has lost %q; want %d, %q", name, holds, lost, c.holds, c.lost)
		}
		if later := c.answer.Term > 4; isOver(asked) == later || w.beyond("a", 4) != later || w.beyond("a", 5) {
			t.Errorf("%s: its word counts: %v, and it is beyond the term: %v", name, isOver(asked), w.beyond("a", 4))
		}
	}
}

// A message's commit index covers exactly the entries that it compares. Messages that compare nothing are sent unchanged.
func TestMessagesVouchForTheirOwnEntries(t *testing.T) {
	entries := []*raft.Log{{Index: 6, Term: 1}, {Index: 7, Term: 1}}
	for _, c := range []struct {
		before          uint64 // the entry before those of the message
		entries         []*raft.Log
		commits, wanted uint64
	}{{5, entries, 6, 6}, {5, entries, 7, 7}, {5, entries, 8, 7}, {5, nil, 4, 4}, {5, nil, 5, 5}, {5, nil, 6, 5}, {0, nil,
		6, 6}, {0, nil, 0, 0}, {0, entries, 9, 7}} {
		req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: c.before, Entries: c.entries, LeaderCommitIndex: c.commits}
		if got := withSafeCommit(req).LeaderCommitIndex; got != c.wanted || req.LeaderCommitIndex != c.commits {
			t.Errorf("%d entries after %d commit up to %d, want %d", len(c.entries), c.before, got, c.wanted)
		}
	}
}

// A node that must not act as leader sends neither entries nor snapshots, and one that must not campaign requests no votes. A
// snapshot goes only to this leader's members, and the log is retained for those that have installed one.
func TestWhoMaySpeak(t *testing.T) {
	line, sent := &scriptedTransport{}, 0
	line.append = func(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error { sent++; return nil }
	for name, c := range map[string]struct {
		muted, feeds, succeeds bool
		broken, want           error
		kept                   bool // the log is retained for the receiver
	}{
		"a leader":         {false, true, true, nil, nil, true},
		"it is refused":    {false, true, false, nil, nil, false},
		"a muted one":      {true, true, true, nil, errMuted, false},
		"a deposed one":    {false, false, true, nil, errDeposed, false},
		"the line was cut": {false, true, true, io.ErrUnexpectedEOF, io.ErrUnexpectedEOF, false},
	} {
		sent = 0
		w := newTestTransport(t, line)
		calls := 0
		w.muted = func(term uint64) bool { return c.muted && term == 4 }
		w.replicatesTo = func(raft.ServerID, uint64) bool { calls++; return c.feeds && calls == 1 }
		line.install = func(resp *raft.InstallSnapshotResponse) error {
			sent++
			if !w.installs("a") {
				t.Errorf("%s: the log does not wait while the snapshot is sent", name)
			}
			resp.Success = c.succeeds
			return c.broken
		}
		err := w.InstallSnapshot("a", "a", &raft.InstallSnapshotRequest{Term: 4, LastLogIndex: 9, Size: 3}, &raft.InstallSnapshotResponse{}, nil)
		next, size, kept := w.firstNeeded()
		if !errors.Is(err, c.want) || kept != c.kept || kept && (next != 10 || size != 3) || (sent == 0) != (c.muted || !c.feeds) || w.installs("a") {
			t.Errorf("%s: %v; %d sent; the log is kept: %v, from %d on, for %d bytes", name, err, sent, kept, next, size)
		}
		sent = 0
		if err := w.AppendEntries("a", "a", &raft.AppendEntriesRequest{Term: 4}, &raft.AppendEntriesResponse{}); errors.Is(err,
			errMuted) != c.muted || (sent == 0) != c.muted {
			t.Errorf("%s: entries: %v, %d sent", name, err, sent)
		}
	}
	w := newTestTransport(t, line)
	w.abstain = func() bool { return true }
	if err := w.RequestVote("a", "a", nil, nil); !errors.Is(err, errAbstains) {
		t.Errorf("a vote is asked for: %v", err)
	}
	if err := w.RequestPreVote("a", "a", nil, nil); !errors.Is(err, errAbstains) {
		t.Errorf("a pre-vote is asked for: %v", err)
	}
}

// The voters that answered last are asked first. The leader forgets the progress of a member that has lost its data.
func TestFreshestVotersFirst(t *testing.T) {
	w := newTestTransport(t, nil)
	voters := []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}, {ID: "d"}}
	for i, id := range []raft.ServerID{"c", "a", "d"} {
		w.noteTerm(id, 4, uint64(i+1))
	}
	w.freshest(voters)
	if fmt.Sprint(voters[0].ID, voters[1].ID, voters[2].ID, voters[3].ID) != "dacb" {
		t.Errorf("they are asked in the order %v", voters)
	}
	w.accept("a", &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 7}, 9)
	w.accept("b", &raft.AppendEntriesRequest{Term: 4, PrevLogEntry: 7}, 10)
	w.clock.(*stopwatch).monotonic = time.Second
	w.resetProgress("a")
	if _, _, ok := w.progress("a", 4); ok {
		t.Error("a is still taken to hold what it has lost")
	}
	if holds, ago, ok := w.progress("b", 4); !ok || holds != 7 || ago != time.Second {
		t.Errorf("b holds %d, as of %v ago, %v", holds, ago, ok)
	}
}

// If an entry's data is gone, no message is sent, because the receiver would mistake it for a heartbeat.
func TestLostEntriesAreNotSent(t *testing.T) {
	w := newTestTransport(t, &scriptedTransport{append: func(req *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) error {
		t.Errorf("%d entries are sent", len(req.Entries))
		return nil
	}})
	req := &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 7, Term: 1, Data: onDisk}}}
	if err := w.AppendEntries("b", "b", req, &raft.AppendEntriesResponse{}); !errors.Is(err, entries.ErrNotWhole) {
		t.Errorf("it ends with %v", err)
	}
}

// An abandoned wait for a quorum is removed, and the other waits remain.
func TestForgottenWaits(t *testing.T) {
	w := newTestTransport(t, nil)
	gone, stays := w.expect(&quorumWait{voters: []raft.ServerID{"b"}, need: 2}), w.expect(&quorumWait{voters: []raft.ServerID{"b"}, need: 2})
	w.forget(gone)
	if len(w.waiting) != 1 || w.waiting[0] != stays {
		t.Errorf("%d wait", len(w.waiting))
	}
}
