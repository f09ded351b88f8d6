// Package clustertest runs whole clusters in one process, on virtual time. It has a seeded message network (Network), a small
// state machine (Ledger), and a builder that runs nodes on both (Cluster). It is made for testing/synctest bubbles, uses no
// sockets or files, and contains no assertions. Start reading at Cluster.
package clustertest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
)

// Errors that a simulated network gives a caller.
var (
	// ErrLost means that the message or its response was lost, and the caller timed out.
	ErrLost = errors.New("simulated network: no answer in time")
	// ErrRefused means that nothing listens at the address. The request was not handled.
	ErrRefused = fmt.Errorf("simulated network: connection refused: %w", fsm.ErrNotDone)
)

// Network carries messages between simulated nodes. Every random choice comes from the seed. A request or response that was sent
// before its link was cut still arrives, which produces late acknowledgements. It is safe for concurrent use.
type Network struct {
	mu        sync.Mutex
	rng       *rand.Rand
	endpoints map[string]*endpoint
	cut       map[[2]string]bool
	blocked   map[[2]string]bool // the first cannot call the second
	delay     func(from, to string, reply bool) time.Duration
	drop      func(from, to string, message any) bool
	lines     map[[2]string]*line
	linked    map[[2]string]bool // the first has called the second, and so has a connection to it
	handshake int                // round trips that a new Raft connection takes
	duplicate float64
	admits    func(at, peer string) bool
	open      map[[2]*endpoint]bool // the Raft connections, by their caller and their target
	late      func(from, to string, message any) (by time.Duration, twice bool)
	timeout   time.Duration
}

// NewNetwork returns a network whose messages take 300 to 700 µs and whose calls
// time out after 2 s.
func NewNetwork(seed uint64) *Network {
	n := &Network{
		rng:       rand.New(rand.NewPCG(seed, seed^0x9e3779b97f4a7c15)),
		endpoints: map[string]*endpoint{}, cut: map[[2]string]bool{}, blocked: map[[2]string]bool{},
		lines: map[[2]string]*line{}, linked: map[[2]string]bool{}, open: map[[2]*endpoint]bool{}, timeout: 2 * time.Second,
	}
	n.delay = func(string, string, bool) time.Duration { return 300*time.Microsecond + n.jitter(400*time.Microsecond) }
	return n
}

// jitter returns a random duration below d. Call it only from a delay function.
func (n *Network) jitter(d time.Duration) time.Duration { return time.Duration(n.rng.Int64N(int64(d))) }

// Jitter returns a random duration below d, from the network's seed.
func (n *Network) Jitter(d time.Duration) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.jitter(d)
}

// Transport creates an endpoint at address, replacing any existing one.
func (n *Network) Transport(address string) cluster.Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	if old := n.endpoints[address]; old != nil {
		old.die()
	}
	maps.DeleteFunc(n.linked, func(l [2]string, _ bool) bool { return l[0] == address || l[1] == address })
	e := &endpoint{network: n, address: address, inbox: make(chan raft.RPC, 64), dead: make(chan struct{}), idle: map[string]int{}}
	n.endpoints[address] = e
	return e
}

// Kill makes the endpoint at address behave like a killed process: new calls are rejected, and pending ones get no response. Nodes
// that are connected to it and can still reach its host see their connections close.
func (n *Network) Kill(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e := n.endpoints[address]
	if e == nil || e.isDead() {
		return
	}
	e.die()
	for _, name := range slices.Sorted(maps.Keys(n.endpoints)) {
		if other := n.endpoints[name]; !other.isDead() && n.linked[[2]string{name, address}] {
			takes := n.delay(address, name, true)
			if !n.cut[[2]string{address, name}] {
				time.AfterFunc(takes, func() { other.seeEnd(e) })
			}
		}
	}
}

// Vanish makes the endpoint at address behave like a host that lost power: nothing responds, and no connection is closed.
func (n *Network) Vanish(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e := n.endpoints[address]; e != nil {
		e.silent.Store(true)
		e.die()
	}
}

// CutOneWay drops everything sent from one address to another.
func (n *Network) CutOneWay(from, to string) { n.set(from, to, true) }

// Block drops the calls from one address to another, as a firewall in front of the receiver's port does. Calls in the other
// direction, and their responses, still arrive. Heal undoes it.
func (n *Network) Block(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.blocked[[2]string{from, to}] = true
}

// Cut drops everything between a and b.
func (n *Network) Cut(a, b string) {
	n.set(a, b, true)
	n.set(b, a, true)
}

// Restore undoes Cut.
func (n *Network) Restore(a, b string) {
	n.set(a, b, false)
	n.set(b, a, false)
}

// Isolate cuts address off from every other endpoint.
func (n *Network) Isolate(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for other := range n.endpoints {
		if other != address {
			n.cut[[2]string{address, other}] = true
			n.cut[[2]string{other, address}] = true
		}
	}
}

// Heal restores every link.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cut)
	clear(n.blocked)
}

// A line is a link with limited bandwidth, which carries one message at a time.
type line struct {
	rate int
	free time.Time // when it will have carried all queued messages
}

// SetRate limits the bandwidth from one address to another, in bytes per second; 0 means unlimited. All messages share it, so
// small ones queue behind large ones.
func (n *Network) SetRate(from, to string, rate int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if rate == 0 {
		delete(n.lines, [2]string{from, to})
		return
	}
	n.lines[[2]string{from, to}] = &line{rate: rate}
}

// carries returns how long a message of size bytes takes on its link. The caller holds mu.
func (n *Network) carries(from, to string, size int) time.Duration {
	l := n.lines[[2]string{from, to}]
	if l == nil {
		return 0
	}
	now := time.Now()
	if l.free.Before(now) {
		l.free = now
	}
	l.free = l.free.Add(l.takes(size))
	return l.free.Sub(now)
}

func (l *line) takes(size int) time.Duration {
	return time.Duration(float64(size) / float64(l.rate) * float64(time.Second))
}

// sizeOf estimates the encoded size of a message.
func sizeOf(message any) int {
	size := 100
	switch m := message.(type) {
	case *raft.AppendEntriesRequest:
		for _, l := range m.Entries {
			size += 20 + len(l.Data) + len(l.Extensions)
		}
	case *raft.InstallSnapshotRequest:
		size += int(m.Size)
	case []cluster.RawBatch:
		for _, b := range m {
			size += len(b)
		}
	}
	return size
}

// SetDelay sets how long a message takes. f is called under the network's lock:
// it may use the rand that it is given, and must not call the network.
func (n *Network) SetDelay(f func(rng *rand.Rand, from, to string, reply bool) time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.delay = func(from, to string, reply bool) time.Duration { return f(n.rng, from, to, reply) }
}

// SetDrop drops the requests for which f returns true. message is a Raft request, a []cluster.RawBatch, or nil for other calls. f
// is called under the network's lock.
func (n *Network) SetDrop(f func(from, to string, message any) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.drop = f
}

// SetLoss drops requests with probability p.
func (n *Network) SetLoss(p float64) {
	n.SetDrop(func(string, string, any) bool { return n.rng.Float64() < p })
}

// SetDuplicates delivers a Propose call twice with probability p.
func (n *Network) SetDuplicates(p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.duplicate = p
}

// SetHandshake makes a Raft message wait for that many round trips if its sender has no idle connection to the receiver. Like
// hashicorp/raft's transport, a connection carries one message at a time, and is discarded after a failure.
func (n *Network) SetHandshake(rounds int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.handshake = rounds
}

// connect takes one of e's idle connections to an address, or else returns how long a new one takes.
func (n *Network) connect(e *endpoint, to string) (takes time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if e.idle[to] > 0 {
		e.idle[to]--
		return 0
	}
	for range n.handshake {
		takes += n.delay(e.address, to, false) + n.delay(to, e.address, true)
	}
	return takes
}

// release makes a connection idle.
func (n *Network) release(e *endpoint, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	e.idle[to]++
}

// SetTimeout sets the timeout of Raft's RPCs.
func (n *Network) SetTimeout(d time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.timeout = d
}

func (n *Network) link(from, to string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.linked[[2]string{from, to}] = true
}

func (n *Network) set(from, to string, v bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.cut[[2]string{from, to}] = v
}

// way decides whether a message is delivered, how long it takes, and which endpoint receives it.
func (n *Network) way(from, to string, message any, reply bool) (takes time.Duration, target *endpoint, lost bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	lost = n.cut[[2]string{from, to}] || !reply && (n.blocked[[2]string{from, to}] || n.drop != nil && n.drop(from, to, message))
	takes = n.delay(from, to, reply)
	if !reply && !lost {
		takes += n.carries(from, to, sizeOf(message))
	}
	return takes, n.endpoints[to], lost
}

func (n *Network) bound() time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.timeout
}

// rpcTimeout returns the timeout of a Raft RPC. For a snapshot it includes the transfer time on its link.
func (n *Network) rpcTimeout(from, to string, message any) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.lines[[2]string{from, to}]
	if _, snapshot := message.(*raft.InstallSnapshotRequest); !snapshot || l == nil {
		return n.timeout
	}
	return n.timeout + max(0, time.Until(l.free)) + l.takes(sizeOf(message))
}

func (n *Network) again() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.duplicate > 0 && n.rng.Float64() < n.duplicate
}

// endpoint is one node's transport.
type endpoint struct {
	network *Network
	address string
	inbox   chan raft.RPC
	dead    chan struct{}
	silent  atomic.Bool // dead, and its host does not even refuse connections
	once    sync.Once
	idle    map[string]int // guarded by network.mu; idle Raft connections, by address

	mu      sync.Mutex
	handler cluster.Handler
}

var _ cluster.Transport = (*endpoint)(nil)

func (e *endpoint) die() { e.once.Do(func() { close(e.dead) }) }

func (e *endpoint) isDead() bool {
	select {
	case <-e.dead:
		return true
	default:
		return false
	}
}

// seeEnd notifies this node that the process of gone has exited, unless another process now listens at that address.
func (e *endpoint) seeEnd(gone *endpoint) {
	if _, now, lost := e.network.way(e.address, gone.address, nil, true); lost || now != gone || e.isDead() {
		return
	}
	if h := e.serving(); h != nil {
		h.HandleDeparted(cluster.Peer{ID: gone.address, Address: gone.address})
	}
}

func (e *endpoint) serving() cluster.Handler {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.handler
}

// vanish blocks like a call whose response never arrives.
func (e *endpoint) vanish(ctx context.Context) error {
	select {
	case <-ctx.Done():
	case <-e.dead:
	}
	return ErrLost
}

func (e *endpoint) sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
	case <-e.dead:
	}
	return false
}

// raftCall carries one Raft RPC.
func (e *endpoint) raftCall(to raft.ServerAddress, message any, body []byte) (any, error) {
	ctx, cancel := context.WithTimeout(context.Background(), e.network.rpcTimeout(e.address, string(to), message))
	defer cancel()
	if takes := e.network.connect(e, string(to)); takes > 0 && !e.sleep(ctx, takes) {
		return nil, ErrLost
	}
	response, err := exchange(ctx, e, string(to), message, func(ctx context.Context, target *endpoint) (any, error) {
		got := make(chan raft.RPCResponse, 1)
		select {
		case target.inbox <- raft.RPC{Command: message, Reader: bytes.NewReader(body), RespChan: got}:
		case <-target.dead:
			return nil, ErrRefused
		case <-ctx.Done():
			return nil, ErrLost
		}
		select {
		case answer := <-got:
			return answer.Response, answer.Error
		case <-target.dead:
		case <-ctx.Done():
		}
		return nil, ErrLost
	})
	if err == nil {
		e.network.release(e, string(to))
	}
	return response, err
}

func (e *endpoint) Consumer() <-chan raft.RPC                               { return e.inbox }
func (e *endpoint) LocalAddr() raft.ServerAddress                           { return raft.ServerAddress(e.address) }
func (e *endpoint) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }
func (e *endpoint) DecodePeer(b []byte) raft.ServerAddress                  { return raft.ServerAddress(b) }
func (e *endpoint) SetHeartbeatHandler(func(raft.RPC))                      {}

func (e *endpoint) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (e *endpoint) AppendEntries(_ raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	c := *req
	c.Entries = make([]*raft.Log, len(req.Entries)) // copy, as a real network would
	for i, l := range req.Entries {
		own := *l
		own.Data = bytes.Clone(l.Data)
		c.Entries[i] = &own
	}
	r, err := e.raftCall(to, &c, nil)
	if err == nil {
		*resp = *r.(*raft.AppendEntriesResponse)
	}
	return err
}

func (e *endpoint) RequestVote(_ raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	r, err := e.raftCall(to, req, nil)
	if err == nil {
		*resp = *r.(*raft.RequestVoteResponse)
	}
	return err
}

func (e *endpoint) RequestPreVote(_ raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	r, err := e.raftCall(to, req, nil)
	if err == nil {
		*resp = *r.(*raft.RequestPreVoteResponse)
	}
	return err
}

func (e *endpoint) TimeoutNow(_ raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	r, err := e.raftCall(to, req, nil)
	if err == nil {
		*resp = *r.(*raft.TimeoutNowResponse)
	}
	return err
}

func (e *endpoint) InstallSnapshot(_ raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	image, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	r, err := e.raftCall(to, req, image)
	if err == nil {
		*resp = *r.(*raft.InstallSnapshotResponse)
	}
	return err
}

// Serve implements cluster.Transport.
func (e *endpoint) Serve(h cluster.Handler) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.handler = h
}

// call carries one node-to-node call.
func call[T any](ctx context.Context, e *endpoint, to cluster.Peer, message any, do func(context.Context, cluster.Handler) (T, error)) (T, error) {
	return exchange(ctx, e, to.Address, message, func(ctx context.Context, target *endpoint) (none T, _ error) {
		h := target.serving()
		if h == nil {
			return none, ErrRefused
		}
		e.network.link(e.address, target.address)
		return do(ctx, h)
	})
}

// Propose implements cluster.Caller; with SetDuplicates it may arrive twice.
func (e *endpoint) Propose(ctx context.Context, to cluster.Peer, batches []cluster.RawBatch) ([]cluster.Reply, error) {
	send := func(ctx context.Context) ([]cluster.Reply, error) {
		return call(ctx, e, to, batches, func(ctx context.Context, h cluster.Handler) ([]cluster.Reply, error) {
			return h.HandlePropose(ctx, batches)
		})
	}
	if !e.network.again() {
		return send(ctx)
	}
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), e.network.bound())
		defer cancel()
		_, _ = send(ctx) // the response to the duplicate is discarded
	}()
	// The rejection of one copy proves nothing about the other. The real transport sends only one.
	replies, err := send(ctx)
	if errors.Is(err, fsm.ErrNotDone) {
		return nil, ErrLost
	}
	for i := range replies {
		if replies[i].Code != cluster.ReplyDone {
			replies[i].Code = cluster.ReplyUnknown
		}
	}
	return replies, err
}

// ReadIndex implements cluster.Caller.
func (e *endpoint) ReadIndex(ctx context.Context, to cluster.Peer, newest uint64) (uint64, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (uint64, error) {
		return h.HandleReadIndex(ctx, e.address, newest)
	})
}

// NewestTerm implements cluster.Caller.
func (e *endpoint) NewestTerm(ctx context.Context, to cluster.Peer) (uint64, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (uint64, error) { return h.HandleNewestTerm(ctx) })
}

// StateHash implements cluster.Caller.
func (e *endpoint) StateHash(ctx context.Context, to cluster.Peer, index uint64) (cluster.HashAnswer, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (cluster.HashAnswer, error) {
		return h.HandleStateHash(ctx, index)
	})
}

// FetchEntry implements cluster.Caller.
func (e *endpoint) FetchEntry(ctx context.Context, to cluster.Peer, index uint64) (cluster.RawEntry, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (cluster.RawEntry, error) {
		return h.HandleFetchEntry(ctx, index)
	})
}

// Status implements cluster.Caller.
func (e *endpoint) Status(ctx context.Context, to cluster.Peer) (cluster.Status, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (cluster.Status, error) { return h.HandleStatus(ctx) })
}

// Change implements cluster.Caller.
func (e *endpoint) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (cluster.ChangeAnswer, error) {
		return h.HandleChange(ctx, e.address, c)
	})
}

// GossipKeys implements cluster.Caller.
func (e *endpoint) GossipKeys(ctx context.Context, to cluster.Peer) (cluster.GossipKeys, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (cluster.GossipKeys, error) {
		return h.HandleGossipKeys(ctx, e.address)
	})
}

// RequestKeys implements cluster.Caller. Simulated nodes have no IP address.
func (e *endpoint) RequestKeys(ctx context.Context, to cluster.Peer, request []byte) ([]byte, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) ([]byte, error) {
		return h.HandleKeyRequest(ctx, e.address, netip.Addr{}, request)
	})
}

// Inquire implements cluster.Caller.
func (e *endpoint) Inquire(ctx context.Context, to cluster.Peer, question []byte) ([]byte, error) {
	return call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) ([]byte, error) { return h.HandleInquiry(ctx, question) })
}

// Departure implements cluster.Caller.
func (e *endpoint) Departure(ctx context.Context, to cluster.Peer, d cluster.Departure) error {
	_, err := call(ctx, e, to, nil, func(ctx context.Context, h cluster.Handler) (struct{}, error) {
		return struct{}{}, h.HandleDeparture(ctx, e.address, d)
	})
	return err
}
