package cluster

import (
	"context"
	"io"
	"net/netip"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// Machine is the replicated state machine as the node sees it. Apply, Snapshot
// and Restore are called by one goroutine; the other methods by any.
type Machine interface {
	// Apply applies entries in order, in one write. Entries at or below the
	// applied index are skipped and get no results. It returns one slice per
	// entry with one Result per batch of it. On an error the replica halts;
	// the error names the index. The entries' Data is not kept.
	Apply(entries []fsm.LogEntry) ([][]fsm.Result, error)
	// Applied returns the index and term of the last applied entry.
	Applied() (index, term uint64)
	// Time returns the cluster time of the last applied entry.
	Time() fsm.LogTime
	// FeatureLevel returns the feature level that all members support; see package fsm.
	FeatureLevel() uint64
	// TrustedKey returns the number of the newest key that signs changes, or 0 if signatures are not required.
	TrustedKey() uint64
	// Proven verifies a signature: it reports whether message was signed with the key of that number, and that key is trusted.
	Proven(number uint64, message, signature []byte) bool
	// Flush makes all applied entries durable, so that the log can be truncated.
	Flush() error
	// Snapshot returns a stable view. It is cheap and writes nothing. Unlike Apply and Restore, it may be called by any goroutine.
	Snapshot() (fsm.Snapshot, error)
	// Restore replaces the state with the snapshot in r. It builds the new state separately and swaps only on success, so an error
	// leaves the old state intact.
	Restore(r io.Reader) error
	// StateHash returns the hash of the state at the applied index.
	StateHash() (index uint64, sum fsm.StateHash)
	// HashAt returns the state hash at index, a multiple of fsm.HashInterval, if it is still remembered.
	HashAt(index uint64) (sum fsm.StateHash, ok bool)
	// NextExpiry returns the cluster time at which the next lease expires.
	NextExpiry() (fsm.LogTime, bool)
	// Unfinished reports whether cascading deletions are pending, which later entries must continue.
	Unfinished() bool
}

// Clock is a node's local clock.
type Clock = clocks.Clock

// A Signer signs this node's proposals, so that every replica can tell them from forgeries by a member that lacks the cluster's
// keys.
type Signer interface {
	// NewestKey returns this node's newest signing key, for the state machine to trust. It fails while the node is sealed.
	NewestKey() (number uint64, public []byte, err error)
	// Sign signs message with the key of that number.
	Sign(number uint64, message []byte) ([]byte, error)
}

// A Peer is a node's id and peer address.
type Peer struct {
	ID      string
	Address string
}

// RawBatch is a batch encoded by fsm.EncodeBatch. Its bytes must not be modified.
type RawBatch = []byte

// ReplyCode is the outcome of one forwarded batch.
type ReplyCode uint8

const (
	// ReplyDone: applied; Result is the state machine's result.
	ReplyDone ReplyCode = 1
	// ReplyNotLeader: not proposed, because the receiving node is not the leader.
	ReplyNotLeader ReplyCode = 2
	// ReplyOverloaded: not proposed, because the leader's queue is full.
	ReplyOverloaded ReplyCode = 3
	// ReplyMalformed: not proposed, because the bytes are not a valid batch.
	ReplyMalformed ReplyCode = 4
	// ReplyUnknown: passed to Raft, and the outcome is unknown.
	ReplyUnknown ReplyCode = 5
	// ReplyNoRoom: not proposed, because the leader's disk is full. Releases that do not know this code retry until their deadline,
	// as with ReplyNotLeader.
	ReplyNoRoom ReplyCode = 6
)

// A Reply is the leader's response for one forwarded batch.
type Reply struct {
	Code   ReplyCode
	Result fsm.Result
}

// Status is what a node reports about itself to other nodes. A node of the first release sends only the fields up to Version.
type Status struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	ID       string
	Term     uint64
	Applied  uint64 // the state machine's applied index
	Last     uint64 // last index in the log
	Unsealed bool
	Leader   bool
	Version  string

	Level uint64      // the highest feature level that it supports; see Knows
	Time  fsm.LogTime // the current cluster time; 0: no contact with a leader since it started
	Wall  fsm.LogTime // its wall clock
	Name  string      // the operator's name for it
	Full  bool        // its disk has no space for client writes

	Arrived  uint64 // bytes received of an incoming snapshot
	Snapshot uint64 // total size of that snapshot; 0: none is incoming

	GossipKeys uint64 // the revision of the gossip keys that it accepts
	Trust      uint64 // the revision of the CAs that it trusts; see core

	Zone string // see Config

	ReadOnly bool // see Config

	Follows    bool        // it knows a leader other than itself
	Replicated fsm.LogTime // the time of the last entry that it has applied
	Promotion  Promotion   // the newest that it knows of

	Unreached string        // the space-separated ids of the members that it cannot reach; see links.go
	Uptime    time.Duration // how long it has been running

	LastTerm   uint64 // the term of the entry at Last; 0 while it knows a leader
	Recovering bool   // see Node.Recovering

	Stalled  bool          // see Node.DiskStalled
	SyncTime time.Duration // the median duration of its latest appends to the log; 0: unknown
	VoteTime time.Duration // how long it needs to store a term or a vote; 0: unknown or negligible
}

// Obstacle returns why the node cannot help to commit although it responds: "disk_stalled", "disk_full" or "recovering". It is
// empty if the node can. Only voters without an obstacle count towards a quorum and the failure tolerance.
func (s *Status) Obstacle() string {
	switch {
	case s.Stalled:
		return "disk_stalled"
	case s.Full:
		return "disk_full"
	case s.Recovering:
		return "recovering"
	}
	return ""
}

// Knows returns the highest feature level that the node supports.
func (s *Status) Knows() uint64 { return max(s.Level, levels.First) }

// HashAnswer is a node's state hash at a requested index. Known is false if the node has not reached the index, or no longer has
// that hash.
type HashAnswer struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Known bool
	Sum   fsm.StateHash
}

// RawEntry is one committed log entry, sent to a node whose own copy is corrupt.
type RawEntry struct {
	//lint:ignore U1000 read by the codec
	_struct struct{} `codec:",toarray"`

	Index      uint64
	Term       uint64
	Type       uint8 // raft.LogType
	Data       []byte
	Extensions []byte
}

// Handler serves the calls that other nodes make to this one. Its methods are called concurrently and respect the context's
// deadline.
type Handler interface {
	// HandlePropose proposes batches, or bundles of them, and returns one Reply per batch, in order. An error means that none was
	// proposed.
	HandlePropose(ctx context.Context, batches []RawBatch) ([]Reply, error)
	// HandleReadIndex confirms leadership and returns a read index. newest is what the calling member from would return from
	// HandleNewestTerm, or 0 if it does not attest.
	HandleReadIndex(ctx context.Context, from string, newest uint64) (uint64, error)
	// HandleNewestTerm returns the newest term in which this node may have voted.
	HandleNewestTerm(ctx context.Context) (uint64, error)
	// HandleStateHash returns the state hash at index.
	HandleStateHash(ctx context.Context, index uint64) (HashAnswer, error)
	// HandleFetchEntry returns the committed entry at index.
	HandleFetchEntry(ctx context.Context, index uint64) (RawEntry, error)
	// HandleStatus describes this node.
	HandleStatus(ctx context.Context) (Status, error)
	// HandleChange executes a change that the member from requests, if this node is the leader.
	HandleChange(ctx context.Context, from string, c Change) (ChangeAnswer, error)
	// HandleDeparture records that the voter from has lost the leader.
	HandleDeparture(ctx context.Context, from string, d Departure) error
	// HandleGossipKeys returns the gossip keys to the member from.
	HandleGossipKeys(ctx context.Context, from string) (GossipKeys, error)
	// HandleKeyRequest handles a request for the keys from the sealed member from. at is the source address of its connection.
	HandleKeyRequest(ctx context.Context, from string, at netip.Addr, request []byte) ([]byte, error)
	// HandleInquiry handles a query from another member; see package core/inquiry.
	HandleInquiry(ctx context.Context, question []byte) ([]byte, error)
	// HandleDeparted reports that p's process has exited: a connection to p closed, and p's host rejects a new one. Only the local
	// transport calls it, never a remote node. It does not block.
	HandleDeparted(p Peer)
}

// Caller is the client side of Handler. A call returns at the latest when its context ends. An error that matches fsm.ErrNotDone
// proves that the request never left this node; after any other error the peer may have acted on it. A call delivers its request at
// most once, so that a rejection in the response proves that nothing was done.
type Caller interface {
	Propose(ctx context.Context, to Peer, batches []RawBatch) ([]Reply, error)
	ReadIndex(ctx context.Context, to Peer, newest uint64) (uint64, error)
	NewestTerm(ctx context.Context, to Peer) (uint64, error)
	StateHash(ctx context.Context, to Peer, index uint64) (HashAnswer, error)
	FetchEntry(ctx context.Context, to Peer, index uint64) (RawEntry, error)
	// Status may return a Promotion even with ErrRemoved.
	Status(ctx context.Context, to Peer) (Status, error)
	Change(ctx context.Context, to Peer, c Change) (ChangeAnswer, error)
	Departure(ctx context.Context, to Peer, d Departure) error
	GossipKeys(ctx context.Context, to Peer) (GossipKeys, error)
	RequestKeys(ctx context.Context, to Peer, request []byte) ([]byte, error)
	Inquire(ctx context.Context, to Peer, question []byte) ([]byte, error)
}

// Transport connects a node to the others. It carries Raft's RPCs, including pre-vote, and the node-to-node calls. TimeoutNow
// must also work when addressed to the node itself. transport/peer and clustertest implement it. The node never registers Raft's
// heartbeat handler with it (see DESIGN.md, L1).
type Transport interface {
	raft.Transport
	raft.WithPreVote
	Caller
	// Serve registers the handler of incoming calls. Before that, and after Serve(nil), calls are rejected.
	Serve(h Handler)
}
