package cluster

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// A forced promotion (promotion.go) begins a new epoch, with terms and indexes above all earlier ones. A node that learns of it is
// fenced: it discards its keys, and takes no part in its old history. The new leader then replaces its whole state with a snapshot.
//
// Invariant: Raft sees only messages of one history, and a node takes a term of a new epoch only as a non-voter. So no leader of an
// old history ever has a term with which it could overwrite the new one.
//
// Example: s1 was promoted to epoch 1 while n1, n2 and n3 were cut off. The link returns, and s1's heartbeat reaches n1, the old
// leader. n1 rejects it, fetches the signed Promotion from s1, stores it, and seals itself. At the next heartbeat it makes itself a
// non-voter, and accepts. Its log matches none of s1's, so it gets a snapshot. It is now a standby.

const (
	// A term is (epoch × branches + rank) × branchTerms + the number of elections since. The rank of the promoted member tells two
	// promotions to the same epoch apart.
	branches    = 1000
	branchTerms = 100_000_000
)

func branchOf(term uint64) uint64    { return term / branchTerms }
func epochOfTerm(term uint64) uint64 { return branchOf(term) / branches }

// A Promotion is the signed proof that key holders have forced a promotion.
type Promotion struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Term       uint64      `json:"term"` // the first of its epoch; 0: there was no promotion
	Member     string      `json:"member"`
	At         fsm.LogTime `json:"at"`
	Replicated fsm.LogTime `json:"replicated"` // writes after this time may be lost
	Key        uint64      `json:"key"`        // the number of the newest key that signed it
	Signature  string      `json:"signature"`  // by that key and those before it, in hex, separated by spaces
}

// Epoch returns the epoch that the promotion began.
func (p Promotion) Epoch() uint64 { return epochOfTerm(p.Term) }

// message returns the bytes that are signed for p.
func (p Promotion) message() []byte {
	m := []byte("conclave: a forced promotion, version 1\n")
	for _, number := range []uint64{p.Term, uint64(p.At), uint64(p.Replicated)} {
		m = binary.BigEndian.AppendUint64(m, number)
	}
	return append(m, p.Member...)
}

// signingKeys is how many keys sign a promotion. A member that has missed a key rotation does not trust the newest one yet.
const signingKeys = 4

// sign sets the signatures.
func (p *Promotion) sign(sign func(key uint64, message []byte) ([]byte, error)) error {
	var all []string
	for age := range min(signingKeys, max(p.Key, 1)) {
		signature, err := sign(p.Key-age, p.message())
		if err != nil && age == 0 {
			return err
		}
		if err != nil {
			break // a rewrap has removed the older keys
		}
		all = append(all, hex.EncodeToString(signature))
	}
	p.Signature = strings.Join(all, " ")
	return nil
}

func (p Promotion) provenBy(m Machine) bool {
	for age, text := range strings.SplitN(p.Signature, " ", signingKeys) {
		if signature, err := hex.DecodeString(text); err == nil && m.Proven(p.Key-uint64(age), p.message(), signature) {
			return true
		}
	}
	return false
}

// keyPromotion is the stable store's key for the newest Promotion.
var keyPromotion = []byte("conclave/promotion")

var (
	errEarlierEpoch = errors.New("the sender's epoch has ended: another site was promoted")
	errLaterEpoch   = errors.New("this node has not verified the promotion that began the sender's epoch")
	errRivalEpoch   = errors.New("two members were promoted to the same epoch")
)

// epochs knows which history this node belongs to, and keeps the messages of others from Raft.
type epochs struct {
	cfg       *Config
	life      *lifecycle
	disk      *disk
	raft      *raftHandle
	applyWait *applyWait

	branch   atomic.Uint64 // of the history that this node follows; written under mu
	rival    atomic.Uint64 // the last epoch in which another history was seen
	fetching atomic.Bool
	logged   uint64 // the end of the log at startup

	mu        waitLock // serializes changes of the history
	promotion atomic.Pointer[Promotion]
	unproven  uint64 // the highest term of a promotion that was logged as unverifiable

	gate  waitLock        // held while a message is checked and passed to Raft
	inbox chan<- raft.RPC // Raft's
}

// A waitLock is a mutex whose holder waits for the disk. It is a channel of capacity 1, because virtual time stands still while a
// goroutine waits for a sync.Mutex.
type waitLock chan struct{}

func (l waitLock) Lock()   { l <- struct{}{} }
func (l waitLock) Unlock() { <-l }

// load reads the history from the stable store.
func (e *epochs) load() error {
	term, err := e.cfg.Stable.GetUint64(currentTermKey)
	if err != nil && !errors.Is(err, raftlog.ErrKeyNotFound) {
		return fmt.Errorf("reading the term: %w", err)
	}
	var p Promotion
	raw, err := e.cfg.Stable.Get(keyPromotion)
	if err == nil {
		err = json.Unmarshal(raw, &p)
	}
	if err != nil && err.Error() != raftlog.ErrKeyNotFound.Error() { // as hashicorp/raft compares it
		return fmt.Errorf("reading the last promotion: %w", err)
	}
	e.promotion.Store(&p)
	e.branch.Store(branchOf(max(term, p.Term)))
	e.logged, err = e.cfg.Log.LastIndex()
	return err
}

// position returns an index of the history that this node's data is from, or 0 if it has none. After a crash, all its data may be in
// its log.
func (e *epochs) position() uint64 { return cmp.Or(e.applyWait.at(), e.logged) }

func (e *epochs) current() uint64 { return e.branch.Load() / branches }

// contested reports whether another member was promoted to the current epoch too. Then two histories use the same indexes.
func (e *epochs) contested() bool { return e.current() > 0 && e.rival.Load() == e.current() }

// fenced reports whether this node's state is from an epoch that has ended.
func (e *epochs) fenced() bool {
	current := e.current()
	if current == 0 {
		return false
	}
	index := e.position()
	return index > 0 && epoch.Of(index) < current
}

// Fenced reports whether this node has learned of a forced promotion, and does not have the new epoch's state yet.
func (n *Node) Fenced() bool { return n.epochs.fenced() }

// LastPromotion returns the newest forced promotion that this node knows of, or the zero value.
func (n *Node) LastPromotion() Promotion {
	if p := n.epochs.promotion.Load(); p != nil {
		return *p
	}
	return Promotion{}
}

// learn handles the promotion that another member reports.
func (e *epochs) learn(p Promotion) {
	if p.Term == 0 || e.cfg.Fenced == nil || e.position() == 0 {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case p.Epoch() < e.current(), p.Term == e.promotion.Load().Term:
	case e.cfg.Machine.TrustedKey() != 0 && !p.provenBy(e.cfg.Machine):
		if p.Epoch() > e.current() && p.Term > e.unproven {
			e.unproven = p.Term
			e.cfg.Logger.Error("a member reports a forced promotion that this node cannot verify; if its site was promoted, stop this node, "+
				"and join it again with an empty data directory", "promoted", p.Member, "epoch", p.Epoch())
		}
	case p.Epoch() == e.current() && branchOf(p.Term) != e.branch.Load():
		if e.rival.Swap(p.Epoch()) != p.Epoch() {
			e.cfg.Logger.Error("two members were promoted to the same epoch, and both accept writes; "+
				"run 'conclave operator site promote' again in the site whose data you keep", "other", p.Member, "epoch", p.Epoch())
		}
	default:
		e.enter(p)
	}
}

// enter follows the history that p began. The caller holds mu.
func (e *epochs) enter(p Promotion) {
	raw, err := json.Marshal(p)
	if err != nil {
		panic(fmt.Sprintf("cluster: internal error: encoding a promotion: %v", err))
	}
	// The write is not on this goroutine, which a failure would end while it holds locks.
	written := make(chan struct{})
	go func() {
		defer close(written)
		e.disk.write("recording a promotion", func() error { return e.cfg.Stable.Set(keyPromotion, raw) })
	}()
	<-written
	e.promotion.Store(&p)
	e.branch.Store(branchOf(p.Term))
	if e.fenced() {
		e.cfg.Logger.Warn("a promotion was forced: this node seals itself, and continues with the state of the promoted member; "+
			"unseal it when it has caught up", "promoted", p.Member, "epoch", p.Epoch(), "writes lost after", p.Replicated.Time())
		e.cfg.Fenced()
	}
}

// pass hands rpc to Raft if it belongs to this node's history, and otherwise rejects it. The rejection is an error, because a
// response would have this node's term, which the sender would take.
func (e *epochs) pass(rpc raft.RPC, watch func(raft.RPC) raft.RPC) {
	e.gate.Lock()
	defer e.gate.Unlock()
	if err := e.admit(rpc); err != nil {
		rpc.Respond(nil, err)
		return
	}
	select {
	case e.inbox <- watch(rpc):
	case <-e.life.stop:
	}
}

func (e *epochs) admit(rpc raft.RPC) error {
	term, from, ok := senderOf(rpc)
	switch {
	case !ok && e.fenced():
		return errEarlierEpoch
	case !ok:
		return nil
	case branchOf(term) == e.branch.Load() && e.fenced():
		return e.giveUpVote()
	case branchOf(term) == e.branch.Load():
		return nil
	case epochOfTerm(term) < e.current():
		return errEarlierEpoch
	case epochOfTerm(term) == e.current():
		return errRivalEpoch
	case e.position() == 0: // it has no history of its own
		e.mu.Lock()
		defer e.mu.Unlock()
		e.branch.Store(max(e.branch.Load(), branchOf(term)))
		return nil
	}
	e.fetchPromotion(Peer{string(from.ID), string(e.cfg.Transport.DecodePeer(from.Addr))})
	return errLaterEpoch
}

// senderOf returns the term and the sender of rpc. TimeoutNow has no term.
func senderOf(rpc raft.RPC) (term uint64, from raft.RPCHeader, ok bool) {
	switch m := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		return m.Term, m.RPCHeader, true
	case *raft.InstallSnapshotRequest:
		return m.Term, m.RPCHeader, true
	case *raft.RequestVoteRequest:
		return m.Term, m.RPCHeader, true
	case *raft.RequestPreVoteRequest:
		return m.Term, m.RPCHeader, true
	}
	return 0, from, false
}

// fetchPromotion asks a member of a later epoch for its proof, in the background.
func (e *epochs) fetchPromotion(from Peer) {
	if e.fetching.Swap(true) {
		return
	}
	e.life.spawn(func() {
		defer e.fetching.Store(false)
		for _, s := range askMembers(e.life.ctx, e.cfg, slices.Compact([]Member{{Peer: e.cfg.reach(from)}, {Peer: from}})) { // it may have moved
			e.learn(s.Promotion)
		}
	})
}

// giveUpVote makes a fenced node a non-voter in its own log. Otherwise a sole voter would elect itself in the new epoch's term, which
// takes no message that could be withheld. The entry is never committed. The caller holds gate.
func (e *epochs) giveUpVote() error {
	if _, _, votes := e.raft.otherVoters(); !votes {
		return nil
	}
	term := e.raft.CurrentTerm() + 1
	if err := e.send(e.life.ctx, &raft.AppendEntriesRequest{RPCHeader: ownHeader, Term: term}); err != nil { // a leader steps down
		return err
	}
	lastTerm, last := e.raft.logEnd()
	entry := &raft.Log{Index: last + 1, Term: term, Type: raft.LogConfiguration, Data: e.membersWithVoter("")}
	return e.send(e.life.ctx, &raft.AppendEntriesRequest{RPCHeader: ownHeader, Term: term, PrevLogEntry: last, PrevLogTerm: lastTerm, Entries: []*raft.Log{entry}})
}

// membersWithVoter encodes a configuration of the current members in which only id votes.
func (e *epochs) membersWithVoter(id string) []byte {
	c := e.raft.GetConfiguration().Configuration()
	c = c.Clone()
	for i, s := range c.Servers {
		c.Servers[i].Suffrage = raft.Nonvoter
		if string(s.ID) == id {
			c.Servers[i].Suffrage = raft.Voter
		}
	}
	return raft.EncodeConfiguration(c)
}

// ownHeader is the header of the messages that a node sends to its own Raft. It names no leader.
var ownHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}

// send gives Raft a message as if a leader had sent it, and fails unless Raft accepts it. The caller holds gate.
func (e *epochs) send(ctx context.Context, message raft.WithRPCHeader) error {
	response := make(chan raft.RPCResponse, 1)
	select {
	case e.inbox <- raft.RPC{Command: message, Reader: bytes.NewReader(nil), RespChan: response}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case r := <-response:
		appended, _ := r.Response.(*raft.AppendEntriesResponse)
		installed, _ := r.Response.(*raft.InstallSnapshotResponse)
		if r.Error == nil && (appended != nil && !appended.Success || installed != nil && !installed.Success) {
			return errors.New("this node's term or log changed meanwhile")
		}
		return r.Error
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
