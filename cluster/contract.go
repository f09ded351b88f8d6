package cluster

import (
	"context"
	"io"
	"net/netip"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/fsm"
)

// Machine is the replicated state machine as the node sees it. Apply, Snapshot
// and Restore are called by one goroutine; the other methods by any.
type Machine interface {
	// Apply applies entries in order, in one write. Entries at or below the
	// applied index are skipped and get no results. It returns one slice per
	// entry with one Result per batch of it. On an error the replica halts;
	// the error names the index. The entries' Data is not kept.
	Apply(entries []fsm.LogEntry) ([][]fsm.Result, error)
	// Applied tells the index and term of the last entry that the contents include.
	Applied() (index, term uint64)
	// Time is the highest log time applied.
	Time() fsm.LogTime
	// FeatureLevel is what all members of the cluster understand; see package fsm.
	FeatureLevel() uint64
	// TrustedKey is the number of the newest key that changes are signed with; 0: the
	// machine asks for no signatures.
	TrustedKey() uint64
	// Proven tells whether message was signed with the key of that number, and whether the
	// machine trusts that key.
	Proven(number uint64, message, signature []byte) bool
	// Flush makes what was applied so far durable: the log may forget it then.
	Flush() error
	// Snapshot returns a stable view; it is cheap and does not write. Unlike the other
	// two it may be called by any goroutine.
	Snapshot() (fsm.Snapshot, error)
	// Restore replaces the contents by what r holds. It builds aside and swaps
	// only when r ended without error: after an error the old contents stand.
	Restore(r io.Reader) error
	// StateHash digests the contents at the applied index.
	StateHash() (index uint64, sum fsm.StateHash)
	// HashAt is the digest at index, a multiple of fsm.HashInterval, when the
	// machine still remembers it.
	HashAt(index uint64) (sum fsm.StateHash, ok bool)
	// NextExpiry is the log time at which the next lease expires.
	NextExpiry() (fsm.LogTime, bool)
	// Unfinished tells that cascades are left which a later entry must go on with.
	Unfinished() bool
}

// Clock is the node's time.
type Clock = clocks.Clock

// A Signer signs what this node has decided on, so that every replica can tell it from what
// a member without the cluster's keys makes up.
type Signer interface {
	// NewestKey is the newest key that this node has, to be trusted by the machine. It fails
	// while the node is sealed.
	NewestKey() (number uint64, public []byte, err error)
	// Sign signs message with the key of that number.
	Sign(number uint64, message []byte) ([]byte, error)
}

// A Peer is a node's identity and where it listens for other nodes.
type Peer struct {
	ID      string
	Address string
}

// RawBatch is a batch as fsm.EncodeBatch wrote it. Nobody changes its bytes.
type RawBatch = []byte

// ReplyCode tells what became of one forwarded batch.
type ReplyCode uint8

const (
	// ReplyDone: Result is the machine's answer.
	ReplyDone ReplyCode = 1
	// ReplyNotLeader: not proposed, because the asked node does not lead.
	ReplyNotLeader ReplyCode = 2
	// ReplyOverloaded: not proposed, because the leader's queue is full.
	ReplyOverloaded ReplyCode = 3
	// ReplyMalformed: not proposed, because the bytes are no batch.
	ReplyMalformed ReplyCode = 4
	// ReplyUnknown: handed to Raft, and nobody knows what became of it.
	ReplyUnknown ReplyCode = 5
	// ReplyNoRoom: not proposed, because the leader's disk is full. Nodes that do not
	// know it try again until their time is over, as with ReplyNotLeader.
	ReplyNoRoom ReplyCode = 6
)

// A Reply answers one forwarded batch.
type Reply struct {
	Code   ReplyCode
	Result fsm.Result
}

// Status is what a node tells another about itself. A node of the first release tells
// the fields up to Version, and the others are zero.
type Status struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	ID       string
	Term     uint64
	Applied  uint64 // the machine's applied index
	Last     uint64 // last index in the log
	Unsealed bool
	Leader   bool
	Version  string

	Level uint64      // the highest feature level that it knows; see Knows
	Time  fsm.LogTime // the present log time; 0: it has not heard a leader since it started
	Wall  fsm.LogTime // its wall clock
	Name  string      // what operators call it
	Full  bool        // its disk has no room for what callers write

	Arrived  uint64 // the bytes that are there of a snapshot that it is being sent
	Snapshot uint64 // all bytes of it; 0: it is sent none

	GossipKeys uint64 // the revision of those that it accepts
	Trust      uint64 // the revision of the authorities that it follows; see core

	Zone string // see Config

	ReadOnly bool // see Config
}

// Knows is the highest feature level that the node knows.
func (s *Status) Knows() uint64 { return max(s.Level, fsm.LevelFirst) }

// HashAnswer is a node's state hash at an asked index. Known is false when the
// node has not reached the index or has forgotten it.
type HashAnswer struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Known bool
	Sum   fsm.StateHash
}

// RawEntry is one committed log entry, for a node whose own copy has rotted.
type RawEntry struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Index      uint64
	Term       uint64
	Type       uint8 // raft.LogType
	Data       []byte
	Extensions []byte
}

// Handler answers the calls that other nodes make to this one. Its methods are
// called concurrently and keep to the context's deadline.
type Handler interface {
	// HandlePropose orders batches, or bundles of them, and answers each batch in turn. An
	// error means that none was ordered.
	HandlePropose(ctx context.Context, batches []RawBatch) ([]Reply, error)
	// HandleReadIndex confirms leadership and returns the index to read at. newest is what the
	// member from would answer to HandleNewestTerm; 0: it does not say.
	HandleReadIndex(ctx context.Context, from string, newest uint64) (uint64, error)
	// HandleNewestTerm returns the newest term in which this node may have voted.
	HandleNewestTerm(ctx context.Context) (uint64, error)
	// HandleStateHash returns the state hash at index.
	HandleStateHash(ctx context.Context, index uint64) (HashAnswer, error)
	// HandleFetchEntry returns the committed entry at index.
	HandleFetchEntry(ctx context.Context, index uint64) (RawEntry, error)
	// HandleStatus describes this node.
	HandleStatus(ctx context.Context) (Status, error)
	// HandleChange carries out a change that the member from asks for, if this node leads.
	HandleChange(ctx context.Context, from string, c Change) (ChangeAnswer, error)
	// HandleDeparture takes note that the voter from has seen the leader gone.
	HandleDeparture(ctx context.Context, from string, d Departure) error
	// HandleGossipKeys hands the keys of gossip to the member from.
	HandleGossipKeys(ctx context.Context, from string) (GossipKeys, error)
	// HandleKeyRequest answers the sealed member from, which asks for the keys. at is where its connection comes from.
	HandleKeyRequest(ctx context.Context, from string, at netip.Addr, request []byte) ([]byte, error)
	// HandleInquiry answers a question of another member; see package core/inquiry.
	HandleInquiry(ctx context.Context, question []byte) ([]byte, error)
	// HandleDeparted is called by the transport of this node, and by nobody over
	// the wire, when a connection to p has ended and p's host refuses another one:
	// its process has ended. It returns at once.
	HandleDeparted(p Peer)
}

// Caller makes the calls that a Handler answers. A call returns when the
// context ends at the latest. An error that is fsm.ErrNotDone proves that the
// request never left this node; after any other error the peer may have acted.
type Caller interface {
	Propose(ctx context.Context, to Peer, batches []RawBatch) ([]Reply, error)
	ReadIndex(ctx context.Context, to Peer, newest uint64) (uint64, error)
	NewestTerm(ctx context.Context, to Peer) (uint64, error)
	StateHash(ctx context.Context, to Peer, index uint64) (HashAnswer, error)
	FetchEntry(ctx context.Context, to Peer, index uint64) (RawEntry, error)
	Status(ctx context.Context, to Peer) (Status, error)
	Change(ctx context.Context, to Peer, c Change) (ChangeAnswer, error)
	Departure(ctx context.Context, to Peer, d Departure) error
	GossipKeys(ctx context.Context, to Peer) (GossipKeys, error)
	RequestKeys(ctx context.Context, to Peer, request []byte) ([]byte, error)
	Inquire(ctx context.Context, to Peer, question []byte) ([]byte, error)
}

// Transport joins a node to the others: Raft's own messages with pre-vote, and
// the node-to-node calls. TimeoutNow reaches the node itself, too. transport/peer and clustertest implement it. The node
// never registers Raft's heartbeat handler with it (see DESIGN.md, L1).
type Transport interface {
	raft.Transport
	raft.WithPreVote
	Caller
	// Serve registers the handler of incoming calls; before it, and after
	// Serve(nil), calls are refused.
	Serve(h Handler)
}
