package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// idle returns a node that is assembled but not started, and its clock.
func idle(t *testing.T, change func(*Config)) (*Node, *stopwatch) {
	clock := &stopwatch{monotonic: time.Hour, wall: time.Unix(1e9, 0)}
	cfg := Config{ID: "n0", Machine: &recordingMachine{}, Clock: clock, Log: raft.NewInmemStore(), Stable: raft.NewInmemStore(),
		Snapshots: &recordingSnapshotStore{tape: &recordingMachine{}}}
	if change != nil {
		change(&cfg)
	}
	cfg.fill()
	n := assemble(cfg)
	t.Cleanup(func() { n.life.end(ErrClosed) })
	return n, clock
}

// A replica halts if its state differs from that of a majority of members. If it differs from fewer, it continues, because they
// may be wrong.
func TestMostMembersDecideWhoseStateIsRight(t *testing.T) {
	ours, other, third := fsm.StateHash{1}, fsm.StateHash{2}, fsm.StateHash{3}
	for _, c := range []struct {
		members, same, other, third int
		halts                       bool
	}{{1, 1, 0, 0, false}, {2, 1, 1, 0, false}, {3, 1, 1, 0, false}, {3, 1, 2, 0, true}, {3, 1, 1, 1, false}, {4, 1, 2, 0, false}, {4, 1, 3, 0, true},
		{5, 2, 2, 0, false}, {5, 1, 2, 2, false}, {5, 2, 3, 0, true}, {5, 1, 1, 3, true}, {5, 5, 0, 0, false}, {5, 3, 2, 0, false}} {
		n, _ := idle(t, nil)
		votes := map[fsm.StateHash]int{ours: c.same}
		if c.other > 0 {
			votes[other] = c.other
		}
		if c.third > 0 {
			votes[third] = c.third
		}
		n.comparer.haltIfDiverged(7, ours, votes, c.members)
		var diverged *DivergedError
		if halted := n.Halted() != nil; halted != c.halts || halted && (!errors.As(n.Halted(), &diverged) || diverged.Index != 7 || diverged.Theirs == ours) {
			t.Errorf("of %d members %d, %d and %d have a state each: it halts for %v, want it to halt: %v", c.members, c.same,
				c.other, c.third, n.Halted(), c.halts)
		}
	}
}

// hashed is a state machine with a known current hash and some earlier ones.
type hashed struct {
	*recordingMachine
	at      uint64
	earlier map[uint64]fsm.StateHash
}

func (h hashed) StateHash() (uint64, fsm.StateHash) { return h.at, fsm.StateHash{byte(h.at)} }
func (h hashed) HashAt(index uint64) (fsm.StateHash, bool) {
	sum, ok := h.earlier[index]
	return sum, ok
}

// A node returns its state hash at an index only if it is the current one or a remembered one.
func TestHashesOfEarlierStates(t *testing.T) {
	n, _ := idle(t, func(c *Config) { c.Machine = hashed{&recordingMachine{}, 70, map[uint64]fsm.StateHash{64: {64}}} })
	for index, known := range map[uint64]bool{70: true, 64: true, 69: false, 71: false, 0: false} {
		if got := n.comparer.hashAt(index); got.Known != known || known && got.Sum != (fsm.StateHash{byte(index)}) {
			t.Errorf("at %d: %v %x, want it known: %v", index, got.Known, got.Sum[:1], known)
		}
	}
}

// A node does not campaign while its disk hangs or is completely full, while it lacks acknowledged entries, or for a while after
// fencing a term. It does not act as leader in a fenced term, or while its disk hangs.
func TestWhoStandsForElection(t *testing.T) {
	vital := true // there is space for vital entries
	n, clock := idle(t, func(c *Config) { c.Room = func(_ int64, v bool) bool { return v && vital } })
	is := func(when string, abstains bool, muted string) {
		t.Helper()
		got := ""
		for term := range uint64(6) {
			if n.eligibility.muted(term) {
				got += fmt.Sprint(term)
			}
		}
		if n.eligibility.abstains() != abstains || got != muted {
			t.Errorf("%s: it abstains: %v, and is muted in the terms %q; want %v, %q", when, n.eligibility.abstains(), got, abstains, muted)
		}
	}
	is("at first", false, "")
	vital = false
	is("with a full disk", true, "")
	vital = true
	n.eligibility.promised.Store(7)
	n.applyWait.advance(6)
	is("it lacks an entry", true, "")
	n.applyWait.advance(7)
	is("it has it", false, "")
	write := n.disk.begin(otherWrite, "something")
	clock.monotonic += n.cfg.DiskSlow
	is("a write takes a while", false, "")
	clock.monotonic++
	is("it takes longer", true, "012345")
	n.disk.end(write)
	is("it has ended", false, "")
	n.eligibility.fence(4)
	is("it gave up term 4", true, "4")
	clock.monotonic += transferStuck - 1
	is("just now", true, "4")
	clock.monotonic++
	is("a while ago", false, "4")
	n.life.end(ErrClosed)
	is("closed", true, "012345")
}

// A node whose log and snapshots end before its state has lost votes and acknowledged entries, and does not start.
func TestLogsReachAsFarAsTheState(t *testing.T) {
	for _, c := range []struct {
		log, snapshot, state uint64
		fits                 bool
	}{{0, 0, 0, true}, {5, 0, 5, true}, {5, 0, 6, false}, {9, 0, 5, true}, {0, 6, 6, true}, {0, 6, 7, false}, {5, 6, 6, true},
		{7, 6, 7, true}, {5, 6, 7, false}, {0, 0, 1, false}} {
		cfg := &Config{Log: raft.NewInmemStore(), Machine: &recordingMachine{index: c.state}, Snapshots: &recordingSnapshotStore{}}
		if c.log > 0 {
			if err := cfg.Log.StoreLog(&raft.Log{Index: c.log, Term: 1}); err != nil {
				t.Fatal(err)
			}
		}
		if c.snapshot > 0 {
			cfg.Snapshots = &recordingSnapshotStore{list: []*raft.SnapshotMeta{{Index: c.snapshot}, {Index: 1}}}
		}
		if err := checkLogComplete(cfg); (err == nil) != c.fits || err != nil && !errors.Is(err, ErrAmnesia) {
			t.Errorf("the log ends at %d, the newest snapshot at %d, the state at %d: %v", c.log, c.snapshot, c.state, err)
		}
	}
}

// early is a stable store that checks whether a term was published before it was written.
type early struct {
	raft.StableStore
	newest *newestTerm
	late   []uint64
}

func (e *early) SetUint64(key []byte, term uint64) error {
	if e.newest.Load() < term {
		e.late = append(e.late, term)
	}
	return e.StableStore.SetUint64(key, term)
}

// A node publishes a term in which it may vote before it stores it, and so before it votes. That term never decreases, and a node
// that has lost its data reports none.
func TestTermsAreKnownBeforeTheyAreWritten(t *testing.T) {
	n, _ := idle(t, nil)
	store := &early{StableStore: raft.NewInmemStore(), newest: &n.eligibility.newest}
	stable := &watchedStable{store, n.disk, &n.eligibility.newest}
	for _, c := range []struct{ writes, knows uint64 }{{3, 3}, {5, 5}, {4, 5}, {6, 6}} {
		if err := stable.SetUint64([]byte("CurrentTerm"), c.writes); err != nil || n.eligibility.newest.Load() != c.knows ||
			n.eligibility.reportedTerm() != c.knows {
			t.Errorf("it writes %d and knows %d, want %d: %v", c.writes, n.eligibility.newest.Load(), c.knows, err)
		}
	}
	if len(store.late) > 0 {
		t.Errorf("written before it was known: %v", store.late)
	}
	if got, err := (handler{n}).HandleNewestTerm(t.Context()); err != nil || got != 6 {
		t.Errorf("asked, it tells %d, %v", got, err)
	}
	n.eligibility.rejoining.Store(&rejoinWait{})
	if got, err := (handler{n}).HandleNewestTerm(t.Context()); err == nil || n.eligibility.reportedTerm() != 0 {
		t.Errorf("without its data it tells %d", got)
	}
}

// Any failed write halts the replica, and so does a failed read of an existing entry. A missing entry does not.
func TestEachStoreIsWatched(t *testing.T) {
	broken := errors.New("input/output error")
	for name, do := range map[string]func(*watchedLog, *watchedStable){
		"an entry":        func(l *watchedLog, _ *watchedStable) { _ = l.StoreLog(&raft.Log{Index: 1}) },
		"entries":         func(l *watchedLog, _ *watchedStable) { _ = l.StoreLogs([]*raft.Log{{Index: 1}}) },
		"a deletion":      func(l *watchedLog, _ *watchedStable) { _ = l.DeleteRange(1, 2) },
		"a term":          func(_ *watchedLog, s *watchedStable) { _ = s.SetUint64([]byte("t"), 1) },
		"a vote":          func(_ *watchedLog, s *watchedStable) { _ = s.Set([]byte("v"), nil) },
		"a read":          func(l *watchedLog, _ *watchedStable) { _ = l.GetLog(1, &raft.Log{}) },
		"a missing entry": func(l *watchedLog, _ *watchedStable) { _ = l.GetLog(2, &raft.Log{}) },
	} {
		n, _ := idle(t, nil)
		store, went := brokenStore{err: broken}, make(chan bool, 1)
		go func() {
			on := false
			defer func() { went <- on }() // Goexit runs it, too
			do(&watchedLog{store, n.disk, &raftHandle{}}, &watchedStable{store, n.disk, &n.eligibility.newest})
			on = true
		}()
		if on := <-went; on != (name == "a missing entry") || errors.Is(n.Halted(), broken) == on {
			t.Errorf("%s fails: its caller goes on: %v, and the node halts for %v", name, on, n.Halted())
		}
	}
}

// brokenStore fails, except for entries that it does not have.
type brokenStore struct {
	raft.LogStore
	raft.StableStore
	err error
}

func (b brokenStore) StoreLogs([]*raft.Log) error      { return b.err }
func (b brokenStore) DeleteRange(uint64, uint64) error { return b.err }
func (b brokenStore) SetUint64([]byte, uint64) error   { return b.err }
func (b brokenStore) Set([]byte, []byte) error         { return b.err }
func (b brokenStore) GetLog(index uint64, _ *raft.Log) error {
	if index > 1 {
		return raft.ErrLogNotFound
	}
	return b.err
}

// A node accepts an entry if its disk has space for it twice, for log and state. Heartbeats write nothing, and always fit. Small
// vital entries fit when nothing else does, and a node without space even for those takes no part in elections.
func TestWhatFitsOnTheDisk(t *testing.T) {
	entries := func(sizes ...int) *raft.AppendEntriesRequest {
		req := &raft.AppendEntriesRequest{}
		for _, size := range sizes {
			req.Entries = append(req.Entries, &raft.Log{Data: make([]byte, size-1), Extensions: make([]byte, 1)})
		}
		return req
	}
	const beside = spaceMargin
	for _, c := range []struct {
		name        string
		message     any
		room, vital int64
		fits        bool
	}{
		{"a heartbeat", entries(), -1, -1, true},
		{"an entry", entries(5000), 10_000 + beside, 0, true},
		{"an entry that is too large", entries(5000), 9_999 + beside, 1 << 40, false},
		{"two entries", entries(5000, 5000), 20_000 + beside, 0, true},
		{"two that are too large", entries(5000, 5000), 19_999 + beside, 1 << 40, false},
		{"small ones in the last room", entries(essentialBytes, essentialBytes), 0, 4*essentialBytes + beside, true},
		{"one of them is larger", entries(essentialBytes+1, 1), 0, 1 << 40, false},
		{"the last of them is", entries(1, essentialBytes+1), 0, 1 << 40, false},
		{"a snapshot", &raft.InstallSnapshotRequest{Size: 5000}, 10_000 + beside, 0, true},
		{"one that is too large", &raft.InstallSnapshotRequest{Size: 5000}, 9_999 + beside, 1 << 40, false},
		{"a vote in the last room", &raft.RequestVoteRequest{}, 0, beside, true},
		{"a vote without room", &raft.RequestVoteRequest{}, 0, beside - 1, false},
		{"a pre-vote without room", &raft.RequestPreVoteRequest{}, 0, beside - 1, false},
		{"an election without room", &raft.TimeoutNowRequest{}, 0, beside - 1, false},
	} {
		n, _ := idle(t, func(cfg *Config) {
			cfg.Room = func(bytes int64, vital bool) bool { return bytes <= c.room || vital && bytes <= c.vital }
		})
		if n.space.fits(raft.RPC{Command: c.message}) != c.fits {
			t.Errorf("%s: fits %v, want %v", c.name, !c.fits, c.fits)
		}
		n.cfg.Room = nil
		if !n.space.fits(raft.RPC{Command: c.message}) || n.space.full() || n.space.exhausted() {
			t.Errorf("%s does not fit where there is always room", c.name)
		}
	}
}

// A node that has lost its data rejects all messages, but learns the leader's identity from them.
func TestWhoIsAskedForLostData(t *testing.T) {
	header := raft.RPCHeader{ID: []byte("n2"), Addr: []byte("at n2")}
	for name, c := range map[string]struct {
		message any
		leads   bool
	}{
		"entries":    {&raft.AppendEntriesRequest{RPCHeader: header}, true},
		"a snapshot": {&raft.InstallSnapshotRequest{RPCHeader: header}, true},
		"a vote":     {&raft.RequestVoteRequest{RPCHeader: header}, false},
		"a pre-vote": {&raft.RequestPreVoteRequest{RPCHeader: header}, false},
		"a handover": {&raft.TimeoutNowRequest{RPCHeader: header}, false},
		"no name":    {&raft.AppendEntriesRequest{}, false},
	} {
		r, answer := &rejoinWait{leaders: make(chan Peer, 1)}, make(chan raft.RPCResponse, 2)
		for range 2 {
			r.reject(raft.RPC{Command: c.message, RespChan: answer}, func(b []byte) raft.ServerAddress { return raft.ServerAddress(b) })
		}
		if got := <-answer; !errors.Is(got.Error, errRejoining) || (len(r.leaders) == 1) != c.leads {
			t.Errorf("%s: %v, and a leader is known: %v", name, got.Error, len(r.leaders) == 1)
		} else if c.leads && <-r.leaders != (Peer{"n2", "at n2"}) {
			t.Errorf("%s: the leader is another", name)
		}
	}
}

// A batch that is withdrawn while still queued is not done. One that was already taken has an unknown outcome, unless its result
// has arrived.
func TestGivingUpOnABatch(t *testing.T) {
	n, _ := idle(t, nil)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		taken, answered bool
		want            ReplyCode
	}{"nobody took it": {false, false, ReplyNotLeader}, "it is under way": {true, false, ReplyUnknown}, "it is answered": {true, true, ReplyDone}} {
		for range 20 { // either event may be seen first
			i := newItem([]byte("x"), 1)
			if c.taken {
				i.state.Store(itemTaken)
			}
			if c.answered {
				i.answer <- outcome{code: ReplyDone}
			}
			if got := n.proposer.await(over, i); got.code != c.want || i.withdraw() {
				t.Fatalf("%s: got %d, want %d", name, got.code, c.want)
			}
		}
	}
}

// A node's in-flight batches are limited by number and size. A finished batch frees its share.
func TestLoadIsBounded(t *testing.T) {
	l := &load{maxBatches: 3, maxBytes: 100}
	for i, c := range []struct {
		size int // negative: it finishes
		fits bool
	}{{60, true}, {41, false}, {40, true}, {1, false}, {0, true}, {0, false}, {-60, true}, {60, true}, {-40, true}, {-60, true}, {101, false}, {100, true}} {
		if c.size < 0 {
			l.release(-c.size)
			continue
		}
		if err := l.admit(c.size); (err == nil) != c.fits || err != nil && !errors.Is(err, ErrOverloaded) {
			t.Errorf("batch %d, of %d bytes: %v", i+1, c.size, err)
		}
	}
}

// All waiters share one session, which is kept until it expires. If opening one has an unknown outcome, nothing was done under
// it, and the next attempt uses a new id.
func TestSessionsAreShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names []fsm.SessionID
		var result fsm.Result
		var failure error
		s := newSessions(rand.Reader, func(_ context.Context, raw RawBatch, sign bool) (delivery, error) {
			<-time.After(time.Second)
			b, err := fsm.DecodeBatch(raw)
			if err != nil || !sign || b.Operations[0].Kind != fsm.OpOpenSession || b.Operations[0].Number != 7 {
				t.Errorf("a session is opened by %+v, signed %v, %v", b, sign, err)
			}
			names = append(names, b.Session)
			return delivery{result: result}, failure
		}, func() fsm.LogTime { return 7 })
		for _, c := range []struct {
			code    fsm.ResultCode
			failure error
		}{{fsm.Refused, nil}, {fsm.Applied, fmt.Errorf("lost: %w", fsm.ErrUnknown)}, {fsm.Applied, ErrNoLeader}} {
			result.Code, failure = c.code, c.failure
			if x, err := s.get(t.Context()); x != nil || !errors.Is(err, fsm.ErrNotDone) || errors.Is(err, fsm.ErrUnknown) || s.inUse() != nil {
				t.Errorf("code %d, %v: the caller gets %v", c.code, c.failure, err)
			}
		}
		result, failure = fsm.Result{Code: fsm.Applied}, nil
		got := make(chan *session, 10)
		for range 10 {
			go func() {
				x, err := s.get(t.Context())
				if err != nil {
					t.Error(err)
				}
				got <- x
			}()
		}
		first := <-got
		for range 9 {
			if x := <-got; x != first {
				t.Error("two callers have two sessions")
			}
		}
		soon, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		s.lost(&session{}) // another one, lost before
		if x, err := s.get(soon); x != first || err != nil {
			t.Errorf("it is not kept: %v", err)
		}
		s.lost(first)
		go func() { _, _ = s.get(t.Context()) }()
		synctest.Wait()
		if _, err := s.get(soon); !errors.Is(err, fsm.ErrNotDone) {
			t.Errorf("who does not wait for it gets %v", err)
		}
		<-time.After(time.Minute)
		if s.inUse() == first || len(names) != 5 {
			t.Errorf("%d sessions were opened, want 5", len(names))
		}
		slices.SortFunc(names, func(a, b fsm.SessionID) int { return strings.Compare(string(a[:]), string(b[:])) })
		if len(slices.Compact(names)) != 5 {
			t.Error("two have one name")
		}
	})
}

// Waiters learn immediately of a new leader, and of its loss. The end of an earlier term does not end a later one, and while this
// node leads, Raft's report of another leader is ignored.
func TestWhoLeadsIsTold(t *testing.T) {
	l := newLeadership(t.Context())
	first, second := &leaderTerm{number: 1}, &leaderTerm{number: 2}
	for i, c := range []struct {
		do     func()
		office *leaderTerm
		peer   string
		told   bool
	}{
		{func() { l.setPeer(Peer{ID: "b"}) }, nil, "b", true},
		{func() { l.setPeer(Peer{ID: "b"}) }, nil, "b", false},
		{func() { l.setPeer(Peer{ID: "b", Address: "elsewhere"}) }, nil, "b", true},
		{func() { l.setTerm(first, true) }, first, "", true},
		{func() { l.setTerm(second, true) }, second, "", true},
		{func() { l.setTerm(first, false) }, second, "", false},
		{func() { l.setTerm(second, false) }, nil, "b", true},
		{func() { l.setTerm(second, false) }, nil, "b", false},
		{func() { l.setTerm(nil, false) }, nil, "b", false},
		{func() { l.setPeer(Peer{}) }, nil, "", true},
	} {
		before := l.now()
		c.do()
		now := l.now()
		if now.term != c.office || now.peer.ID != c.peer || (before.ctx.Err() != nil) != c.told || now.ctx.Err() != nil ||
			now.known() != (c.office != nil || c.peer != "") {
			t.Errorf("step %d: %+v leads, told %v", i+1, now, before.ctx.Err() != nil)
		}
	}
}

// A read joins the next round, because one that has begun may miss later writes.
func TestReadersJoinTheNextRound(t *testing.T) {
	s := newRounds()
	first := s.join()
	if s.join() != first || len(s.wake) != 1 {
		t.Error("two readers that wait do not share a round")
	}
	<-s.wake
	if s.begin() != first {
		t.Error("it is not the one that begins")
	}
	if next := s.join(); next == first || len(s.wake) != 1 || s.begin() != next || s.begin() != nil {
		t.Error("who comes later joins a round that has begun, or wakes nobody")
	}
}

// The committed membership is the newest one, in whatever order they arrive. A removal is reported once; an addition or promotion
// is not reported as one.
func TestNewestMembership(t *testing.T) {
	gone := 0
	r := &committedConfig{logger: slog.New(slog.DiscardHandler), removed: func() { gone++ }}
	for i, c := range []struct {
		index   uint64
		members string
		newest  uint64
		gone    int
	}{{5, "a b c", 5, 0}, {4, "a", 5, 0}, {5, "a", 5, 0}, {7, "a b c d", 7, 0}, {8, "a b d", 8, 1}, {9, "b d e", 9, 2}, {8, "a b d", 9, 2}} {
		r.update(members(strings.Fields(c.members)...), c.index)
		if _, at := r.latest(); at != c.newest || r.at() != c.newest || gone != c.gone {
			t.Errorf("step %d: the newest is that of %d, and %d are gone; want %d, %d", i+1, at, gone, c.newest, c.gone)
		}
	}
	if all, _ := r.latest(); len(all.Servers) != 3 || r.has("a") || !r.has("e") {
		t.Errorf("members are %v", all.Servers)
	}
}

// A node that learns of its removal right after a restart exits. One that was running drops its keys, once.
func TestRemovedNodesLeave(t *testing.T) {
	for _, c := range []struct{ restarted, unsealed, knowsTime, exits bool }{
		{restarted: true, exits: true},
		{restarted: true, unsealed: true, exits: true},
		{restarted: true, knowsTime: true},
		{exits: true},
		{unsealed: true},
		{unsealed: true, knowsTime: true},
	} {
		sealings := 0
		n, _ := idle(t, func(cfg *Config) {
			cfg.Member = c.restarted
			cfg.Unsealed = func() bool { return c.unsealed && sealings == 0 }
			cfg.Dismissed = func() { sealings++ }
		})
		if c.knowsTime {
			n.times.Hear(1000)
		}
		n.poller.handleRemoval()
		n.poller.handleRemoval()
		if c.exits == (sealings == 1) || !n.Dismissed() || c.exits != errors.Is(n.Halted(), ErrRemoved) {
			t.Errorf("%+v: it drops its keys %d times, halts for %v, and Dismissed is %t", c, sealings, n.Halted(), n.Dismissed())
		}
	}
	n, _ := idle(t, nil)
	n.times.Hear(1000)
	n.poller.handleRemoval()
	if !n.Dismissed() {
		t.Error("one without keys does not say that it was removed")
	}
}

// sources are peers that each return their own entry.
type sources struct {
	Caller
	has map[string]uint64
}

func (s sources) FetchEntry(_ context.Context, p Peer, _ uint64) (RawEntry, error) {
	if s.has[p.ID] == 0 {
		return RawEntry{}, io.ErrUnexpectedEOF
	}
	return RawEntry{Index: s.has[p.ID], Term: 3, Type: uint8(raft.LogNoop), Data: []byte(p.ID), Extensions: []byte("x")}, nil
}

// A lost entry comes from the first peer that has it. An entry other than the requested one is rejected.
func TestEntriesComeFromWhoHasThem(t *testing.T) {
	peers := []Peer{{ID: "away"}, {ID: "wrong"}, {ID: "right"}, {ID: "later"}}
	has := map[string]uint64{"wrong": 8, "right": 7, "later": 7}
	got, err := FetchEntry(t.Context(), sources{has: has}, peers, 7)
	if err != nil || got.Index != 7 || got.Term != 3 || got.Type != raft.LogNoop || string(got.Data) != "right" || string(got.Extensions) != "x" {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := FetchEntry(t.Context(), sources{has: has}, peers[:2], 7); !errors.Is(err, ErrEntryUnknown) {
		t.Errorf("nobody has it, and it is %+v, %v", got, err)
	}
}

// proposeTransport is a transport that receives the groups of batches forwarded to the leader.
type proposeTransport struct {
	Transport
	replies []Reply
	err     error
}

func (p proposeTransport) Propose(context.Context, Peer, []RawBatch) ([]Reply, error) {
	return p.replies, p.err
}

// The outcome of forwarded batches is known only when the leader has answered each of them. Those that never left this node are
// not done.
func TestFatesOfForwardedBatches(t *testing.T) {
	done, full := Reply{Code: ReplyDone, Result: fsm.Result{Index: 7}}, Reply{Code: ReplyOverloaded}
	for name, c := range map[string]struct {
		line proposeTransport
		want []ReplyCode
	}{
		"each has its answer": {proposeTransport{replies: []Reply{done, full}}, []ReplyCode{ReplyDone, ReplyOverloaded}},
		"one has none":        {proposeTransport{replies: []Reply{done}}, []ReplyCode{ReplyUnknown, ReplyUnknown}},
		"one has two":         {proposeTransport{replies: []Reply{done, done, full}}, []ReplyCode{ReplyUnknown, ReplyUnknown}},
		"the line was cut":    {proposeTransport{err: io.ErrUnexpectedEOF}, []ReplyCode{ReplyUnknown, ReplyUnknown}},
		"nobody was there":    {proposeTransport{err: fmt.Errorf("refused: %w", fsm.ErrNotDone)}, []ReplyCode{ReplyNotLeader, ReplyNotLeader}},
	} {
		n, _ := idle(t, func(cfg *Config) { cfg.Transport, cfg.Machine = c.line, trusting{&recordingMachine{}, 0} })
		items := []*item{newItem([]byte("a"), 1), newItem([]byte("b"), 1)}
		n.proposer.forwardGroup(&leader{peer: Peer{ID: "n1"}, ctx: t.Context()}, items)
		for i, item := range items {
			if got := <-item.answer; got.code != c.want[i] || got.code == ReplyDone && got.results[0].Index != 7 {
				t.Errorf("%s: batch %d is answered by %+v, want code %d", name, i+1, got, c.want[i])
			}
		}
	}
}

// The timeout for large batches covers their transfer to the leader, and from there to a quorum.
func TestLargeBatchesHaveTimeToCross(t *testing.T) {
	for size, want := range map[int]time.Duration{0: 0, minForwardRate - 1: 0, minForwardRate: 2 * time.Second, 20 * minForwardRate: 40 * time.Second} {
		if got := forwardTimeout([]*item{newItem(make([]byte, size/2), 1), newItem(make([]byte, size-size/2), 1)}); got != want {
			t.Errorf("%d bytes have %v, want %v", size, got, want)
		}
	}
}

// A node starts with the newest membership up to the end of its log: that of an entry, or of a later snapshot.
func TestMembershipBelowAnEntry(t *testing.T) {
	for _, c := range []struct {
		name            string
		snapshot, below uint64
		want            int // members
	}{
		{"the first one", 0, 3, 1}, {"behind the second", 0, 6, 2}, {"just behind it", 0, 5, 2}, {"at the second", 0, 4, 1},
		{"a snapshot is newer", 5, 7, 3}, {"a snapshot of just that entry", 4, 7, 3}, {"an entry is newer", 3, 7, 2}, {"nothing", 0, 1, 0},
	} {
		log, store := raft.NewInmemStore(), &recordingSnapshotStore{}
		for i := uint64(1); i <= 7; i++ {
			l := &raft.Log{Index: i, Term: 1}
			if all := map[uint64]raft.Configuration{1: members("a"), 4: members("a", "b")}[i]; all.Servers != nil {
				l.Type, l.Data = raft.LogConfiguration, raft.EncodeConfiguration(all)
			}
			if err := log.StoreLog(l); err != nil {
				t.Fatal(err)
			}
		}
		if c.snapshot > 0 {
			store.list = []*raft.SnapshotMeta{{Index: c.snapshot, Configuration: members("a", "b", "c")}}
		}
		if got, _, err := configurationBelow(c.below, log, store); err != nil || len(got.Servers) != c.want {
			t.Errorf("%s: %d members, want %d: %v", c.name, len(got.Servers), c.want, err)
		}
	}
	for voters, sole := range map[string]bool{"a": true, "a b": false, "b": false, "": false} {
		all := members(strings.Fields(voters)...)
		all.Servers = append(all.Servers, raft.Server{ID: "x", Suffrage: raft.Nonvoter})
		if soleVoter(all, "a") != sole || soleVoter(all, "x") {
			t.Errorf("of the voters %q, a is the only one: %v", voters, !sole)
		}
	}
}

// The state machine starts requiring signatures at that level, which only an unsealed leader can raise. After that it is offered
// only newer keys.
func TestWhenKeysAreOffered(t *testing.T) {
	for _, c := range []struct {
		trusted, known uint64
		signer         Signer
		offers         int
		to             uint64
	}{
		{0, fsm.LevelSigned - 1, fakeSigner{}, 0, fsm.LevelSigned - 1}, {0, fsm.LevelSigned, fakeSigner{}, 1, fsm.LevelSigned},
		{0, fsm.LevelSigned, nil, 0, fsm.LevelSigned},
		{0, fsm.FeatureLevel, lost{}, 0, fsm.LevelSigned - 1}, {1, fsm.FeatureLevel, lost{}, 0, fsm.FeatureLevel}, {1,
			fsm.FeatureLevel, fakeSigner{}, 0, fsm.FeatureLevel},
	} {
		n, _ := idle(t, func(cfg *Config) { cfg.Machine, cfg.Signer = trusting{&recordingMachine{}, c.trusted}, c.signer })
		if offered, to := n.jobs.firstKey(c.known); len(offered) != c.offers || to != c.to {
			t.Errorf("from key %d on, to level %d: %d keys are offered, and it goes to level %d; want %d, %d", c.trusted,
				c.known, len(offered), to, c.offers, c.to)
		}
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for trusted, offers := range map[uint64]bool{0: false, 4: true, 5: false, 6: false} {
		for _, signer := range []Signer{fifth{}, lost{}} {
			var log strings.Builder
			n, _ := idle(t, func(cfg *Config) {
				cfg.Machine, cfg.Signer, cfg.Logger = trusting{&recordingMachine{}, trusted}, signer, slog.New(slog.NewTextHandler(&log, nil))
			})
			want := offers && signer == Signer(fifth{})
			n.jobs.renewKey(over)
			if strings.Contains(log.String(), "could not be committed") != want {
				t.Errorf("%T offers a key to a machine that trusts key %d: %v, want %v: %s", signer, trusted, !want, want, &log)
			}
		}
	}
}

// fifth is the signer of a node that has the fifth key.
type fifth struct{ fakeSigner }

func (fifth) NewestKey() (uint64, []byte, error) { return 5, nil, nil }

// lost is the signer of a sealed node.
type lost struct{ fakeSigner }

func (lost) NewestKey() (uint64, []byte, error) { return 9, nil, errAbstains }

// A node learns the time only from a leader. A member with a wrong clock, or one that has just started, could make credentials
// expire early or late.
func TestTimeComesFromLeaders(t *testing.T) {
	reported := fsm.LogTime(2e18)
	for name, c := range map[string]struct {
		from Status
		want fsm.LogTime
	}{
		"a leader":                     {Status{Leader: true, Time: reported}, reported},
		"another member":               {Status{Time: reported}, 0},
		"a leader who knows none":      {Status{Leader: true}, 0},
		"a leader of the last release": {Status{Leader: true, Wall: reported}, 0},
	} {
		n, _ := idle(t, nil)
		n.clusterTime.syncFromLeader(c.from)
		if n.Now() != c.want {
			t.Errorf("%s: it is %d, want %d", name, n.Now(), c.want)
		}
	}
}

// scriptedChange is a membership change with a scripted duration and result.
type scriptedChange struct {
	raft.IndexFuture
	over chan struct{}
	err  error
}

func (f scriptedChange) Error() error {
	<-f.over
	return f.err
}

// A change of the membership ends as done, not done or unknown, and never leaves its caller waiting.
func TestEndsOfAChange(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, c := range map[string]struct {
		ctx   context.Context // nil: it waits for the result
		err   error
		setup func(*Node)
		want  []error
	}{
		"it is made":              {nil, nil, nil, nil},
		"another leads by now":    {nil, raft.ErrNotLeader, nil, []error{ErrNotLeader}},
		"the library is busy":     {nil, raft.ErrEnqueueTimeout, nil, []error{ErrNotLeader}},
		"leadership is lost":      {nil, raft.ErrLeadershipLost, nil, []error{fsm.ErrUnknown}},
		"the library has stopped": {nil, raft.ErrRaftShutdown, nil, []error{fsm.ErrUnknown}},
		"nobody waits":            {ended, nil, nil, []error{fsm.ErrUnknown, context.Canceled}},
		"the node ends":           {t.Context(), nil, func(n *Node) { n.life.end(ErrClosed) }, []error{fsm.ErrUnknown, ErrClosed}},
		"it does not lead":        {t.Context(), nil, func(n *Node) { n.leadership.setTerm(n.leadership.term, false) }, []error{ErrNotLeader}},
		"its disk is full":        {t.Context(), nil, func(n *Node) { n.cfg.Room = func(int64, bool) bool { return false } }, []error{ErrNoRoom}},
	} {
		n, _ := idle(t, nil)
		n.leadership.setTerm(&leaderTerm{}, true)
		if c.setup != nil {
			c.setup(n)
		}
		f := scriptedChange{over: make(chan struct{}), err: c.err}
		if c.ctx == nil {
			c.ctx = t.Context()
			close(f.over)
		} else {
			defer close(f.over)
		}
		err := n.manager.change(c.ctx, "adding n3", 1, func(uint64) raft.IndexFuture { return f })
		if (err == nil) != (c.want == nil) {
			t.Errorf("%s: %v", name, err)
		}
		for _, want := range c.want {
			if !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", name, err, want)
			}
		}
	}
}

// A stopped node starts nothing, and returns an error to every caller and waiter.
func TestEndedNodesSaySo(t *testing.T) {
	n, _ := idle(t, nil)
	r := n.reads.rounds.join()
	<-n.reads.rounds.wake
	n.life.end(ErrClosed)
	n.reads.readRounds()
	if !isClosed(r.done) || !errors.Is(r.err, ErrClosed) {
		t.Errorf("a reader waits on, or hears %v", r.err)
	}
	never := func() { t.Error("a goroutine has begun") }
	n.life.awaitFuture(never)
	if n.life.spawn(never) {
		t.Error("it says that a goroutine has begun")
	}
	if _, code := n.proposer.applyEntry(&leaderTerm{}, raft.Log{}); code != ReplyNotLeader {
		t.Errorf("an entry that was never proposed: code %d", code)
	}
	h := handler{n}
	_, term := h.HandleNewestTerm(t.Context())
	_, status := h.HandleStatus(t.Context())
	for name, err := range map[string]error{"its term": term, "its status": status,
		"a departure": h.HandleDeparture(t.Context(), "n1", Departure{Voter: "n1"}), "a snapshot": n.Snapshot(t.Context()),
		"a change": n.Change(t.Context(), Change{Kind: ChangeAdd, ID: "n9"})} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("asked for %s: %v", name, err)
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Batches that are queued when leadership is lost are rejected, so that they go to the next leader.
func TestOrdersWithoutAnOffice(t *testing.T) {
	n, _ := idle(t, nil)
	i := newItem([]byte("x"), 1)
	n.proposer.orders.put(i)
	go n.proposer.order()
	if got := <-i.answer; got.code != ReplyNotLeader {
		t.Errorf("answered by %+v", got)
	}
}

// A leader that waits for an entry asks no other node, because it learns of the commit first.
func TestLeadersWaitInSilence(t *testing.T) {
	for _, leads := range []bool{true, false} {
		n, _ := idle(t, nil)
		n.leadership.setTerm(&leaderTerm{}, leads)
		soon, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		defer cancel()
		if err := n.WaitApplied(soon, 7); !errors.Is(err, context.DeadlineExceeded) || (len(n.reads.rounds.wake) == 0) != leads {
			t.Errorf("it leads: %v; it asks: %v, and ends with %v", leads, len(n.reads.rounds.wake) > 0, err)
		}
	}
}

// refusing is a transport on which every change fails.
type refusing struct{ Transport }

func (refusing) Change(context.Context, Peer, Change) (ChangeAnswer, error) {
	return ChangeAnswer{}, io.ErrUnexpectedEOF
}

// A node that has lost its data logs why it cannot get itself demoted.
func TestWhyAVoteIsKept(t *testing.T) {
	n, _ := idle(t, func(c *Config) { c.Transport = refusing{} })
	if _, err := n.eligibility.giveUpVote(Peer{ID: "n1"}); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the line was cut: %v", err)
	}
}

// peeked is a log that supports Peek.
type peeked struct{ raft.LogStore }

func (peeked) Peek(index uint64, l *raft.Log) error {
	l.Index = index
	return nil
}

func (peeked) GetLog(uint64, *raft.Log) error { return io.ErrUnexpectedEOF }

// Another node's fetch neither repairs this node's log nor halts the node.
func TestOthersOnlyPeek(t *testing.T) {
	n, _ := idle(t, func(c *Config) { c.Log = peeked{} })
	l := new(raft.Log)
	if err := n.peek(7, l); err != nil || l.Index != 7 {
		t.Errorf("got entry %d, %v", l.Index, err)
	}
}

// Cluster time counts as stalled when it is three seconds behind right after a confirmed read, which would have advanced it.
func TestWhenLogTimeStandsStill(t *testing.T) {
	for lag, want := range map[time.Duration]bool{timeStalledAfter - 1: false, timeStalledAfter: true} {
		n, _ := idle(t, nil)
		n.times.Hear(fsm.LogTime(lag))
		n.clusterTime.noteTime()
		if n.clusterTime.stalled() != want {
			t.Errorf("%v behind, it stands: %v", lag, !want)
		}
	}
}

// timed is a state machine whose cluster time a test sets.
type timed struct {
	recordingMachine
	at fsm.LogTime
}

func (m *timed) Time() fsm.LogTime { return m.at }

// Reads use cluster time again as soon as an entry advances it. Using the estimate until the next confirmed read would show a
// lease as expired while other nodes still show it alive.
func TestLogTimeCountsAgainWhenItMoves(t *testing.T) {
	m := &timed{}
	n, _ := idle(t, func(c *Config) { c.Machine = m })
	present := fsm.LogTime(timeStalledAfter + time.Second)
	n.times.Hear(present)
	n.clusterTime.noteTime()
	for _, c := range []struct {
		at     time.Duration
		stands bool
	}{{0, true}, {time.Second, true}, {time.Second + 1, false}} {
		m.at = fsm.LogTime(c.at)
		if n.clusterTime.stalled() != c.stands {
			t.Errorf("with log time at %v of %v it stands: %v", c.at, time.Duration(present), !c.stands)
		}
	}
}

// A follower that has stopped waiting for the leader's confirmation is not told that it may read.
func TestReadersWhoGiveUp(t *testing.T) {
	n, _ := idle(t, nil)
	n.leadership.setTerm(&leaderTerm{}, true)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if index, err := (handler{n}).HandleReadIndex(over, "n1", 0); !errors.Is(err, context.Canceled) {
		t.Errorf("it reads at %d, %v", index, err)
	}
}

// A member is live if it has accepted a message within the heartbeat timeout. A node always considers itself live.
func TestWhoIsLive(t *testing.T) {
	n, _ := idle(t, nil)
	limit := n.cfg.HeartbeatTimeout
	for i, c := range []struct {
		Member
		live bool
	}{{Member{ID: "b", Known: true, Contact: limit}, true}, {Member{ID: "b", Known: true, Contact: limit + 1},
		false}, {Member{ID: "b"}, false},
		{Member{ID: "n0", Contact: limit + 1}, true}} {
		if n.members.live(c.Member) != c.live {
			t.Errorf("member %d, %+v, is live: %v", i+1, c.Member, !c.live)
		}
	}
}
