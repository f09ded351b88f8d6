package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Methods of "conclave-node/1". Numbers are never reused.
const (
	methodPropose    = 1
	methodReadIndex  = 2
	methodStateHash  = 3
	methodFetchEntry = 4
	methodStatus     = 5
	methodChange     = 6
	methodDeparture  = 7
	methodGossipKeys = 8
	methodNewestTerm = 9
	methodKeyRequest = 10

	methodProposeTraced = 11
	methodInquiry       = 12
)

// Response statuses.
const (
	statusOK           = 0
	statusFailed       = 1 // it may have been executed
	statusNotLeader    = 2
	statusEntryUnknown = 3
	statusRejected     = 4 // it was not executed
	statusDuplicate    = 5 // not executed: another process has the caller's identity
	statusRemoved      = 6 // not executed: the caller is not a member
)

var (
	errRejected = fmt.Errorf("peer rejects calls: %w", fsm.ErrNotDone)
	errMethod   = fmt.Errorf("method not known: %w", fsm.ErrNotDone)
	errRequest  = fmt.Errorf("request cannot be read: %w", fsm.ErrNotDone)
	errGone     = errors.New("connection to peer ended")
)

func statusOf(err error) byte {
	var twin *duplicateError
	switch {
	case err == nil:
		return statusOK
	case errors.Is(err, cluster.ErrNotLeader):
		return statusNotLeader
	case errors.Is(err, cluster.ErrEntryUnknown):
		return statusEntryUnknown
	case errors.As(err, &twin):
		return statusDuplicate
	case errors.Is(err, ErrNotAllowed):
		return statusRemoved
	case errors.Is(err, fsm.ErrNotDone):
		return statusRejected
	}
	return statusFailed
}

// remoteError converts a response's status back into an error.
func remoteError(id string, f frame) error {
	text := string(f.body[:min(len(f.body), 512)])
	switch f.kind {
	case statusNotLeader:
		return fmt.Errorf("node %s: %w", id, cluster.ErrNotLeader)
	case statusEntryUnknown:
		return fmt.Errorf("node %s: %w", id, cluster.ErrEntryUnknown)
	case statusDuplicate:
		return fmt.Errorf("node %s: %s: %w: %w", id, text, cluster.ErrTwin, fsm.ErrNotDone)
	case statusRemoved:
		return parseRejection(id, f.body)
	case statusRejected:
		return fmt.Errorf("node %s: %s: %w", id, text, fsm.ErrNotDone)
	}
	return fmt.Errorf("node %s: %s", id, text)
}

// frameWriter sends complete frames, one at a time.
type frameWriter struct {
	conn    net.Conn
	timeout time.Duration
	mu      sync.Mutex
	buffer  []byte
}

// keepBuffer is the largest buffer that a writer keeps for reuse.
const keepBuffer = 64 << 10

func (w *frameWriter) write(f frame) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	p, err := appendFrame(w.buffer[:0], f)
	if err != nil {
		return fmt.Errorf("%w: %w", fsm.ErrNotDone, err)
	}
	if cap(p) <= keepBuffer {
		w.buffer = p
	}
	_, err = writeWithProgress(w.conn, p, w.timeout)
	return err
}

// caller is the client side of the calls to one peer. All calls share one connection, which is opened on demand and reopened
// after it breaks.
type caller struct {
	transport *Transport
	peer      cluster.Peer
	turn      chan struct{} // capacity 1: held by the goroutine that connects

	mu      sync.Mutex
	link    *link
	retired bool
}

func (t *Transport) callerOf(p cluster.Peer) *caller {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.callers[p]
	if c == nil {
		c = &caller{transport: t, peer: p, turn: make(chan struct{}, 1)}
		t.callers[p] = c
	}
	return c
}

func (c *caller) current() *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.link != nil && (c.link.ended() || c.link.drainIfSilent()) {
		c.link = nil
	}
	return c.link
}

// connect returns a live link. An error proves that nothing was sent.
func (c *caller) connect(ctx context.Context) (*link, error) {
	if l := c.current(); l != nil {
		return l, nil
	}
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return nil, fmt.Errorf("connecting to node %s: %w: %w", c.peer.ID, fsm.ErrNotDone, context.Cause(ctx))
	}
	if l := c.current(); l != nil {
		return l, nil
	}
	conn, err := c.transport.dial(ctx, c.peer, protocolNode)
	if err != nil {
		return nil, err
	}
	l := newLink(conn, c.transport.cfg.Timeout)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.retired || c.transport.ctx.Err() != nil {
		l.end()
		return nil, errRejected
	}
	c.link = l
	go func() {
		l.read()
		if !c.abandoned() {
			c.transport.begin(c.redial)
		}
	}()
	return l, nil
}

// abandoned reports whether this node no longer needs a connection to the peer.
func (c *caller) abandoned() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.retired
}

// redialDelays are the delays between attempts to reconnect to a peer. A killed process's sockets close one at a time, and the
// listener may be the last.
var redialDelays = []time.Duration{time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond, 10 * time.Millisecond,
	20 * time.Millisecond, 40 * time.Millisecond}

// redial probes a peer whose connection broke. If its host rejects the connection, the process has exited. Otherwise the
// connection is restored, or normal timeouts apply.
func (c *caller) redial() {
	for _, d := range redialDelays {
		_, err := c.connect(c.transport.ctx)
		switch {
		case err == nil || errors.Is(err, errRejected):
			return
		case errors.Is(err, syscall.ECONNREFUSED):
			if h := c.transport.serving(); h != nil {
				h.HandleDeparted(c.peer)
			}
			return
		}
		backoff.Sleep(c.transport.ctx, d)
	}
}

// retire closes the connection now; drain closes it after its last call.
func (c *caller) retire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retired = true
	if c.link != nil {
		c.link.end()
	}
}

func (c *caller) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retired = true
	if c.link != nil {
		c.link.drain()
	}
}

// link is one connection and its pending calls.
type link struct {
	w    *frameWriter
	done chan struct{}
	once sync.Once

	mu       sync.Mutex
	next     uint64
	waiting  map[uint64]chan frame
	draining bool
	owed     time.Time // when the first request since the last response was written; zero: there is none
}

func newLink(c net.Conn, timeout time.Duration) *link {
	return &link{w: &frameWriter{conn: c, timeout: timeout}, done: make(chan struct{}), waiting: map[uint64]chan frame{}}
}

func (l *link) end() {
	l.once.Do(func() {
		close(l.done)
		_ = l.w.conn.Close() // done notifies the waiting calls
	})
}

func (l *link) ended() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

func (l *link) drain() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.draining = true
	if len(l.waiting) == 0 {
		l.end()
	}
}

// drainIfSilent gives up a connection on which nothing has come back for twice the timeout, and reports whether it did. After a
// partition, TCP may wait two minutes before it retransmits, while a new connection works at once. Pending calls may still finish.
func (l *link) drainIfSilent() bool {
	l.mu.Lock()
	silent := !l.owed.IsZero() && time.Since(l.owed) > 2*l.w.timeout
	l.mu.Unlock()
	if silent {
		go l.drain() // closing writes an alert, which blocks while the send buffer is full
	}
	return silent
}

// sent records that a request was written, unless its response has already arrived.
func (l *link) sent(request uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.owed.IsZero() && l.waiting[request] != nil {
		l.owed = time.Now()
	}
}

// read delivers responses to the pending calls until the connection closes.
func (l *link) read() {
	defer l.end()
	r := bufio.NewReaderSize(l.w.conn, 64<<10)
	for {
		f, err := readFrame(r)
		if err != nil {
			return // done notifies the waiting calls
		}
		l.mu.Lock()
		w := l.waiting[f.request]
		delete(l.waiting, f.request)
		l.owed = time.Time{}
		l.mu.Unlock()
		if w != nil {
			w <- f
		}
	}
}

func (l *link) begin() (uint64, chan frame) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.next++
	w := make(chan frame, 1)
	l.waiting[l.next] = w
	return l.next, w
}

func (l *link) forget(request uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.waiting, request)
	if l.draining && len(l.waiting) == 0 {
		l.end()
	}
}

// do sends one request and waits for its response.
func (l *link) do(ctx context.Context, kind byte, body []byte, wait time.Duration) (frame, error) {
	request, answer := l.begin()
	defer l.forget(request)
	millis := uint32(max(1, min(wait.Milliseconds(), 1<<31)))
	if err := l.w.write(frame{request: request, kind: kind, millis: millis, body: body}); err != nil {
		if !errors.Is(err, fsm.ErrNotDone) { // a partial frame may have been sent, so the connection is unusable
			l.end()
		}
		return frame{}, err
	}
	l.sent(request)
	select {
	case f := <-answer:
		return f, nil
	case <-l.done:
		return frame{}, errGone
	case <-ctx.Done():
		return frame{}, context.Cause(ctx)
	}
}

// callWait is how long a call without a deadline may take.
const callWait = 30 * time.Second

// call makes one call to p.
func call[Q, A any](ctx context.Context, t *Transport, p cluster.Peer, method byte, q Q) (A, error) {
	var a A
	wait := callWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = time.Until(deadline)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	body, err := encode(q)
	if err != nil {
		return a, fmt.Errorf("%w: %w", fsm.ErrNotDone, err)
	}
	l, err := t.callerOf(p).connect(ctx)
	if err != nil {
		return a, err
	}
	f, err := l.do(ctx, method, body, wait)
	if err != nil {
		return a, fmt.Errorf("calling node %s: %w", p.ID, err)
	}
	if f.kind != statusOK {
		return a, remoteError(p.ID, f)
	}
	return a, decode(f.body, &a)
}

// Propose implements cluster.Caller.
func (t *Transport) Propose(ctx context.Context, to cluster.Peer, batches []cluster.RawBatch) ([]cluster.Reply, error) {
	return propose(ctx, batches, func(method byte, request []cluster.RawBatch) ([]cluster.Reply, error) {
		return call[[]cluster.RawBatch, []cluster.Reply](ctx, t, to, method, request)
	})
}

// ReadIndex implements cluster.Caller.
func (t *Transport) ReadIndex(ctx context.Context, to cluster.Peer, newest uint64) (uint64, error) {
	return call[uint64, uint64](ctx, t, to, methodReadIndex, newest)
}

// NewestTerm implements cluster.Caller.
func (t *Transport) NewestTerm(ctx context.Context, to cluster.Peer) (uint64, error) {
	return call[uint64, uint64](ctx, t, to, methodNewestTerm, 0)
}

// StateHash implements cluster.Caller.
func (t *Transport) StateHash(ctx context.Context, to cluster.Peer, index uint64) (cluster.HashAnswer, error) {
	return call[uint64, cluster.HashAnswer](ctx, t, to, methodStateHash, index)
}

// FetchEntry implements cluster.Caller.
func (t *Transport) FetchEntry(ctx context.Context, to cluster.Peer, index uint64) (cluster.RawEntry, error) {
	return call[uint64, cluster.RawEntry](ctx, t, to, methodFetchEntry, index)
}

// Status implements cluster.Caller.
func (t *Transport) Status(ctx context.Context, to cluster.Peer) (cluster.Status, error) {
	s, err := call[uint64, cluster.Status](ctx, t, to, methodStatus, readsLater)
	if rejection := new(rejectionError); errors.As(err, &rejection) {
		s.Promotion = rejection.promotion
	}
	return s, err
}

// Change implements cluster.Caller.
func (t *Transport) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	if c.Mandate.Key == 0 { // the leader may run the first release
		return call[firstChange, cluster.ChangeAnswer](ctx, t, to, methodChange, firstChange{Kind: c.Kind, ID: c.ID, Address: c.Address})
	}
	return call[cluster.Change, cluster.ChangeAnswer](ctx, t, to, methodChange, c)
}

// Departure implements cluster.Caller.
func (t *Transport) Departure(ctx context.Context, to cluster.Peer, d cluster.Departure) error {
	_, err := call[cluster.Departure, uint64](ctx, t, to, methodDeparture, d)
	return err
}

// GossipKeys implements cluster.Caller.
func (t *Transport) GossipKeys(ctx context.Context, to cluster.Peer) (cluster.GossipKeys, error) {
	return call[uint64, cluster.GossipKeys](ctx, t, to, methodGossipKeys, 0)
}

// Inquire implements cluster.Caller.
func (t *Transport) Inquire(ctx context.Context, to cluster.Peer, question []byte) ([]byte, error) {
	return call[[]byte, []byte](ctx, t, to, methodInquiry, question)
}

// RequestKeys implements cluster.Caller.
func (t *Transport) RequestKeys(ctx context.Context, to cluster.Peer, request []byte) ([]byte, error) {
	return call[[]byte, []byte](ctx, t, to, methodKeyRequest, request)
}
