package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	rand2 "math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/fsm"
)

// A batch's outcome is reported only when it is certain. After an attempt with an unknown outcome, no later response proves that
// nothing was done; before that, every rejection does.
func TestDeliveriesSayWhatIsCertain(t *testing.T) {
	for name, c := range map[string]struct {
		of      outcome
		first   error // of the first attempt; nil: the batch is sent again
		later   error // after an attempt with an unknown outcome
		unclear bool  // afterwards
	}{
		"not the leader":     {outcome{code: ReplyNotLeader}, nil, nil, false},
		"lost from sight":    {outcome{code: ReplyUnknown}, nil, nil, true},
		"overloaded":         {outcome{code: ReplyOverloaded}, ErrOverloaded, nil, false},
		"no room":            {outcome{code: ReplyNoRoom}, ErrNoRoom, nil, false},
		"malformed":          {outcome{code: ReplyMalformed}, fsm.ErrNotDone, fsm.ErrUnknown, false},
		"nothing could sign": {outcome{code: ReplyNotLeader, err: errAbstains}, errAbstains, fsm.ErrUnknown, false},
	} {
		d := delivery{}
		if err := d.note(c.of); !errors.Is(err, c.first) || (err == nil) != (c.first == nil) || errors.Is(err, fsm.ErrUnknown) || d.unresolved != c.unclear {
			t.Errorf("%s at first: %v, unresolved %t", name, err, d.unresolved)
		}
		d = delivery{unresolved: true}
		if err := d.note(c.of); !errors.Is(err, c.later) || (err == nil) != (c.later == nil) || errors.Is(err, fsm.ErrNotDone) || !d.unresolved {
			t.Errorf("%s later: %v, unresolved %t", name, err, d.unresolved)
		}
	}
	for _, c := range []struct {
		led, unresolved bool
		is              error
	}{{false, false, ErrNoLeader}, {true, false, fsm.ErrNotDone}, {false, true, fsm.ErrUnknown}, {true, true, fsm.ErrUnknown}} {
		err := undelivered(context.Canceled, c.led, c.unresolved)
		if !errors.Is(err, c.is) || !errors.Is(err, context.Canceled) || errors.Is(err, fsm.ErrUnknown) != c.unresolved ||
			errors.Is(err, fsm.ErrNotDone) == c.unresolved {
			t.Errorf("ended with a leader %t, an attempt unresolved %t: %v", c.led, c.unresolved, err)
		}
	}
	for _, r := range []fsm.Result{{Code: fsm.Applied}, {Code: fsm.Refused}, {Code: fsm.Applied, Reason: fsm.RefusedUnsigned}} {
		if outdated(r) {
			t.Errorf("%+v is signed anew", r)
		}
	}
	if !outdated(fsm.Result{Code: fsm.Refused, Reason: fsm.RefusedUnsigned}) {
		t.Error("a batch that lacks a signature is not signed")
	}
}

// A node's queue is limited by number and size, and returns each item once, in order. A single item may have any size.
func TestQueues(t *testing.T) {
	data := make([]byte, entryBytes)
	for seed := range uint64(300) {
		dice := rand2.New(rand2.NewPCG(seed, 2))
		most, room := 1+dice.IntN(2*entryBatches), 1+dice.IntN(3*entryBytes)
		q := newQueue(most, room)
		var waits []*item
		bytes := 0
		for range 200 {
			if dice.IntN(40) > 0 {
				i := newItem(data[:dice.IntN(1+dice.IntN(entryBytes))], 1)
				fits := len(waits) < most && (len(waits) == 0 || bytes+len(i.raw) <= room)
				if q.put(i) != fits {
					t.Fatalf("seed %d: with %d of %d items and %d of %d bytes, %d more fit: %t", seed, len(waits), most, bytes, room, len(i.raw), !fits)
				}
				if fits {
					waits, bytes = append(waits, i), bytes+len(i.raw)
				}
				continue
			}
			size := 0
			got := q.take()
			for n, i := range got {
				if size += len(i.raw); i != waits[n] || n > 0 && size > entryBytes || i.withdraw() {
					t.Fatalf("seed %d: item %d of %d is wrong, or too much with %d bytes", seed, n, len(got), size)
				}
			}
			if len(got) > entryBatches || len(got) < min(len(waits), entryBatches) && size+len(waits[len(got)].raw) <= entryBytes {
				t.Fatalf("seed %d: %d items of %d come at once, with %d bytes", seed, len(got), len(waits), size)
			}
			waits, bytes = waits[len(got):], bytes-size
			select {
			case <-q.wake:
			default:
				if len(waits) > 0 {
					t.Fatalf("seed %d: nobody is woken for the %d items that are left", seed, len(waits))
				}
			}
		}
	}
}

// A withdrawn item is never taken, and its space is freed at the next take.
func TestWithdrawnItems(t *testing.T) {
	q := newQueue(2, 100)
	a, b, c := newItem(make([]byte, 60), 1), newItem(make([]byte, 40), 1), newItem(make([]byte, 100), 1)
	if !q.put(a) || !q.put(b) || !a.withdraw() || a.withdraw() {
		t.Fatal("two items fit, and one is withdrawn once")
	}
	if got := q.take(); len(got) != 1 || got[0] != b || b.withdraw() {
		t.Errorf("took %d items", len(got))
	}
	if !q.put(c) {
		t.Error("what was withdrawn takes room for ever")
	}
}

// A session issues each sequence number once, and acknowledges all results below the first one in flight.
func TestSequences(t *testing.T) {
	s, err := newSession(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	open := map[uint64]bool{}
	dice := rand2.New(rand2.NewPCG(1, 3))
	for last := uint64(0); last < 3*sessionWindow; {
		sequence, answered, ok := s.begin()
		oldest := last + 1
		for o := range open {
			oldest = min(oldest, o)
		}
		if ok != (last+1-oldest < sessionWindow) {
			t.Fatalf("with %d to %d under way, another one begins: %t", oldest, last, ok)
		}
		if ok {
			if sequence != last+1 || answered != oldest {
				t.Fatalf("after %d comes %d, which promises %d of %d", last, sequence, answered, oldest)
			}
			last = sequence
			open[sequence] = true
		}
		for o := range open {
			if !ok || dice.IntN(3) > 0 {
				s.end(o)
				delete(open, o)
			}
			break
		}
	}
}

// A fakeSigner is a fake signer. It can be made to fail, like that of a sealed node.
type fakeSigner struct{ dry bool }

func (fakeSigner) NewestKey() (uint64, []byte, error) { return 1, nil, nil }
func (p fakeSigner) Sign(uint64, []byte) ([]byte, error) {
	if p.dry {
		return nil, errAbstains
	}
	return make([]byte, 64), nil
}

// trusting is a state machine that requires signatures by one key.
type trusting struct {
	Machine
	key uint64
}

func (t trusting) TrustedKey() uint64 { return t.key }

// A node signs its own batches as one bundle if the state machine requires it. If it cannot, only those batches fail; batches
// signed by other nodes proceed. The results match the forwarded batches, in order.
func TestOnlyOwnBatchesAreSigned(t *testing.T) {
	for name, c := range map[string]struct {
		key            uint64
		signer         Signer
		travel, answer string // o: of another node, m: of this one
		refused        int
	}{
		"an older machine": {0, fakeSigner{}, "3", "omo", 0},
		"nobody who signs": {7, nil, "3", "omo", 0},
		"a signature":      {7, fakeSigner{}, "3", "oom", 0},
		"no ink":           {7, fakeSigner{dry: true}, "2", "oo", 1},
	} {
		n := &proposer{cfg: &Config{Machine: trusting{key: c.key}, Signer: c.signer}}
		items := []*item{newItem([]byte("a"), 1), newItem([]byte("b"), 1), newItem([]byte("c"), 1)}
		items[1].ours = true
		raws, waiting := n.pack(items)
		answer := ""
		for _, i := range waiting {
			answer += map[bool]string{false: "o", true: "m"}[i.ours]
		}
		if fmt.Sprint(len(raws)) != c.travel || answer != c.answer || len(items[1].answer) != c.refused || len(items[0].answer)+len(items[2].answer) > 0 {
			t.Errorf("%s: %d travel, %q are answered, %d refused", name, len(raws), answer, len(items[1].answer))
		}
	}
}

// A group has no more batches than one entry takes, however small they are.
func TestSmallItemsComeInGroups(t *testing.T) {
	q := newQueue(1000, 1000)
	for range 2*entryBatches + 3 {
		q.put(newItem([]byte("x"), 1))
	}
	for _, want := range []int{entryBatches, entryBatches, 3, 0} {
		if got := q.take(); len(got) != want {
			t.Errorf("%d come at once, want %d", len(got), want)
		}
	}
	q = newQueue(10, 10*entryBytes)
	for range 2 {
		q.put(newItem(make([]byte, entryBytes+1), 1))
	}
	for range 2 {
		if got := q.take(); len(got) != 1 {
			t.Errorf("of two that are larger than an entry should be, %d come at once, want one", len(got))
		}
	}
}

// A batch is resent, byte for byte, until it has a result or its failure is certain. After an unknown outcome, no rejection ends
// the retries. A batch that needs a key which this node did not know is re-signed, a few times.
func TestBatchesAreSentUntilTheyAreAnswered(t *testing.T) {
	unsigned := fsm.Result{Code: fsm.Refused, Reason: fsm.RefusedUnsigned}
	for _, c := range []struct {
		answers string // d: done, u: unknown, n: not the leader, o: overloaded, f: the queue is full for a while, s: it lacks a signature
		sent    int
		end     error
		clear   bool // no other copy can have been applied
		code    fsm.ResultCode
	}{
		{"d", 1, nil, true, fsm.Applied}, {"nnd", 3, nil, true, fsm.Applied}, {"und", 3, nil, false, fsm.Applied}, {"o", 1,
			ErrOverloaded, true, 0}, {"uod", 3, nil, false, fsm.Applied},
		{"no", 2, ErrOverloaded, true, 0}, {"nfd", 2, ErrOverloaded, true, 0}, {"ufd", 3, nil, false, fsm.Applied}, {"sd",
			2, nil, true, fsm.Applied}, {"ssd", 3, nil, true, fsm.Applied},
		{"sssd", 3, nil, true, fsm.Refused}, {"n", 1, fsm.ErrNotDone, true, 0}, {"u", 1, fsm.ErrUnknown, false, 0}, {"un", 2, fsm.ErrUnknown, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, _ := idle(t, nil)
			n.leadership.setTerm(&leaderTerm{}, true)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			sent := 0
			go func() {
				for ; sent < len(c.answers); sent++ {
					select {
					case <-n.proposer.orders.wake:
					case <-ctx.Done():
						return
					}
					items := n.proposer.orders.take()
					if len(items) != 1 || string(items[0].raw) != "batch" || !items[0].ours {
						t.Errorf("%s: it is sent as %+v", c.answers, items)
						return
					}
					o := outcome{code: ReplyDone, results: []fsm.Result{{Code: fsm.Applied}}}
					switch c.answers[sent] {
					case 'u':
						o.code = ReplyUnknown
					case 'n':
						o.code = ReplyNotLeader
					case 'o':
						o.code = ReplyOverloaded
					case 's':
						o.results[0] = unsigned
					}
					if sent+1 < len(c.answers) && c.answers[sent+1] == 'f' {
						sent++
						n.proposer.orders.limit(0)
						time.AfterFunc(time.Second, func() { n.proposer.orders.limit(10) })
					}
					items[0].answer <- o
				}
			}()
			d, err := n.proposer.deliver(ctx, []byte("batch"), true)
			cancel()
			synctest.Wait()
			if !errors.Is(err, c.end) || (err == nil) != (c.end == nil) || sent != c.sent || d.unresolved == c.clear || err == nil && d.result.Code != c.code {
				t.Errorf("%s: after %d attempts it ends with %+v, %v; want %d, %v", c.answers, sent, d, err, c.sent, c.end)
			}
			<-time.After(time.Minute)
		})
	}
}

func (q *queue) limit(items int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.maxItems = items
}

// leadWithoutLog makes n a leader whose proposals are answered without a log.
func leadWithoutLog(n *Node, answer func(*item) outcome) {
	n.leadership.setTerm(&leaderTerm{}, true)
	go func() {
		for {
			select {
			case <-n.proposer.orders.wake:
			case <-n.life.stop:
				return
			}
			for _, i := range n.proposer.orders.take() {
				i.answer <- answer(i)
			}
		}
	}()
}

// A batch that was applied, but whose result the state machine has dropped, has an unknown outcome. One that cannot be sent at
// all is not done.
func TestBatchesWithoutAnAnswer(t *testing.T) {
	sent := 0
	n, _ := idle(t, nil)
	leadWithoutLog(n, func(*item) outcome {
		sent++
		// first, a session is opened
		return outcome{code: ReplyDone, results: []fsm.Result{{Code: map[bool]fsm.ResultCode{true: fsm.Applied, false: fsm.Forgotten}[sent == 1]}}}
	})
	b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: []byte("k")}}}
	if _, err := n.Propose(t.Context(), b); !errors.Is(err, fsm.ErrUnknown) || sent != 2 {
		t.Errorf("after %d messages its answer is forgotten: %v", sent, err)
	}
	s := n.proposer.sessions.inUse()
	large := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: []byte("k"), Value: make([]byte, fsm.BatchLimit(0))}}}
	var tooLarge *fsm.TooLargeError
	if _, err := n.proposer.proposeIn(t.Context(), s, large); !errors.As(err, &tooLarge) {
		t.Errorf("one that no member could take: %v", err)
	}
	if limit := fsm.BatchLimit(0); n.proposer.allowed(limit) != nil || n.proposer.allowed(limit+1) == nil {
		t.Errorf("%d bytes: %v, and one more: %v", limit, n.proposer.allowed(limit), n.proposer.allowed(limit+1))
	}
	for ok := true; ok; {
		_, _, ok = s.begin()
	}
	if _, err := n.Propose(t.Context(), b); !errors.Is(err, ErrOverloaded) || sent != 2 {
		t.Errorf("with as many under way as the machine remembers: %v, and %d messages", err, sent)
	}
}

// Each forwarded batch gets its result, alone or in a bundle. A rejected batch was never proposed.
func TestBatchesOfOtherNodes(t *testing.T) {
	one := fsm.EncodeBatch(&fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: []byte("k")}}})
	bundle := fsm.EncodeBundle(&fsm.Bundle{Key: 1, Signature: make([]byte, 64), Batches: []RawBatch{one, one, one}})
	for name, c := range map[string]struct {
		leads bool
		room  int
		raws  []RawBatch
		want  string
	}{
		"by a leader":         {true, 10, []RawBatch{one, bundle, []byte("noise"), one}, "[1 1 1 1 4 1]"},
		"by another node":     {false, 10, []RawBatch{one, bundle}, "[2 2 2 2]"},
		"with a full queue":   {true, 0, []RawBatch{one, bundle}, "[3 3 3 3]"},
		"nothing but a noise": {true, 10, []RawBatch{[]byte("noise")}, "[4]"},
	} {
		n, _ := idle(t, func(cfg *Config) { cfg.Machine = &recordingMachine{level: fsm.LevelSigned} })
		n.proposer.orders.limit(c.room)
		if c.leads {
			leadWithoutLog(n, func(i *item) outcome { return outcome{code: ReplyDone, results: make([]fsm.Result, i.batches)} })
		}
		replies, err := handler{n}.HandlePropose(t.Context(), c.raws)
		var codes []ReplyCode
		for _, r := range replies {
			codes = append(codes, r.Code)
		}
		if got := fmt.Sprint(codes); err != nil || got != c.want {
			t.Errorf("%s they are answered by %s, want %s: %v", name, got, c.want, err)
		}
	}
}

// A sealed node sends and writes nothing, not even an empty message or entry. The test would panic on any call of its transport or log.
func TestSealedNodesSendNothing(t *testing.T) {
	n, _ := idle(t, func(cfg *Config) { cfg.Machine, cfg.Signer = trusting{&recordingMachine{}, 7}, fakeSigner{dry: true} })
	n.leadership.setPeer(Peer{ID: "n1"})
	if err := n.Change(t.Context(), Change{Kind: ChangeRemove, ID: "n2"}); !errors.Is(err, errAbstains) {
		t.Errorf("a change ends with %v", err)
	}
	for _, send := range []func([]*item){func(i []*item) { n.proposer.orderEntry(&leaderTerm{}, i) },
		func(i []*item) { n.proposer.forwardGroup(n.leadership.now(), i) }} {
		i := newItem([]byte("x"), 1)
		i.ours = true
		send([]*item{i})
		if got := <-i.answer; !errors.Is(got.err, errAbstains) {
			t.Errorf("a batch is answered by %+v", got)
		}
	}
}

// If the random source fails, there is no session id and no id for an entry's chunks, and nothing is done.
func TestNothingIsDoneWithoutRandomness(t *testing.T) {
	n, _ := idle(t, func(cfg *Config) {
		cfg.Rand, cfg.Machine = strings.NewReader(""), &recordingMachine{level: fsm.LevelPieces}
	})
	if s, err := n.proposer.sessions.get(t.Context()); s != nil || !errors.Is(err, fsm.ErrNotDone) || !errors.Is(err, io.EOF) {
		t.Errorf("a session: %v", err)
	}
	if _, code := n.proposer.propose(&leaderTerm{}, make([]byte, maxUnchunkedBytes+1)); code != ReplyNotLeader {
		t.Errorf("a large entry: code %d", code)
	}
	names := strings.NewReader("12345678")
	n.cfg.Rand = names
	n.life.end(ErrClosed)
	n.proposer.propose(&leaderTerm{}, make([]byte, maxUnchunkedBytes))
	if names.Len() != 8 {
		t.Error("an entry that stays whole has a name for its pieces")
	}
}

// due is a state machine with a fixed next lease expiry, if any.
type due struct {
	*recordingMachine
	next              fsm.LogTime
	there, unfinished bool
}

func (d due) NextExpiry() (fsm.LogTime, bool) { return d.next, d.there }
func (d due) Unfinished() bool                { return d.unfinished }

// A lease expires when it is due and not before, and its cascade continues immediately.
func TestWhenLeasesEnd(t *testing.T) {
	for i, c := range []struct {
		machine due
		want    bool
	}{{due{next: 999, there: true}, true}, {due{next: 1000, there: true}, true}, {due{next: 1001, there: true}, false},
		{due{}, false}, {due{unfinished: true}, true}} {
		c.machine.recordingMachine = &recordingMachine{}
		n, clock := idle(t, func(cfg *Config) { cfg.Machine = c.machine })
		if got := n.jobs.expiryDue(&leaderTerm{clock: clocks.NewOffice(clock, 1000, 0)}); got != c.want {
			t.Errorf("case %d: at 1000 %+v is due: %v", i+1, c.machine, got)
		}
	}
}

// A leader that fails to expire leases retries soon, but backs off on a full disk.
func TestLeasesThatCannotEnd(t *testing.T) {
	for code, want := range map[ReplyCode]int{ReplyOverloaded: 500, ReplyNoRoom: 10} {
		synctest.Test(t, func(t *testing.T) {
			n, _ := idle(t, func(cfg *Config) {
				cfg.Machine = due{recordingMachine: &recordingMachine{level: fsm.LevelSigned}, unfinished: true}
			})
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			tried := 0
			leadWithoutLog(n, func(*item) outcome {
				if tried++; tried > 1000 {
					cancel()
				}
				return outcome{code: code}
			})
			n.jobs.expireLeases(ctx, &leaderTerm{})
			if tried > want+1 || tried < want*9/10 {
				t.Errorf("answered by code %d, it tries %d times in ten seconds, want %d", code, tried, want)
			}
		})
	}
}

// A read advances cluster time when it is a second behind. After a failure, the next attempt comes a second later.
func TestWhenLogTimeIsMovedOn(t *testing.T) {
	n, clock := idle(t, nil)
	o := &leaderTerm{clock: clocks.NewOffice(clock, 1, 0)}
	for _, c := range []struct {
		passed time.Duration
		lags   bool
	}{{maxTimeLag - 2, false}, {1, true}, {1, true}} {
		clock.monotonic += c.passed
		if n.reads.timeLags(o) != c.lags {
			t.Errorf("%v behind, it lags: %v", time.Duration(o.clock.Now()), !c.lags)
		}
	}
	o.tickFailed(time.Minute)
	if o.mayTick(time.Minute+maxTimeLag-1) || !o.mayTick(time.Minute+maxTimeLag) {
		t.Error("the next attempt does not come after a second")
	}
}
