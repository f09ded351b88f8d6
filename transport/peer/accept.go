package peer

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
)

// accept accepts connections until the listener is closed.
func (t *Transport) accept() {
	for {
		c, err := t.cfg.Listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) || t.ctx.Err() != nil {
				return
			}
			t.cfg.Logger.Warn("accepting a peer connection failed; if this persists, raise the limit on open files", "error", err)
			backoff.Sleep(t.ctx, 50*time.Millisecond) // for example too many open files: do not spin
			continue
		}
		t.group.Go(func() { t.handshake(c) })
	}
}

// handshake identifies the peer and serves the protocol that it chose.
func (t *Transport) handshake(plain net.Conn) {
	c := tls.Server(plain, t.server)
	if !t.hold(c) {
		return
	}
	ctx, cancel := context.WithTimeout(t.ctx, t.cfg.Timeout)
	defer cancel()
	err := c.HandshakeContext(ctx)
	var id string
	if err == nil {
		id, err = t.admit(c.ConnectionState())
	}
	if err != nil {
		t.logRejection(c, err)
		if errors.Is(err, ErrNotAllowed) && c.ConnectionState().NegotiatedProtocol == protocolNode {
			t.rejectNonMember(c, id)
		}
		t.release(c)
		return
	}
	if c.ConnectionState().NegotiatedProtocol == protocolWho {
		t.release(c)
		return
	}
	who := remote{id, runOf(c.ConnectionState())}
	err = t.checkDuplicate(ctx, id, who.run, "")
	if _, ok := errors.AsType[*duplicateError](err); ok {
		t.cfg.Logger.Error("rejected a second process with the same node identity; stop it, or start it with a new, "+
			"empty data directory, and keep the old one", "node", id, "host", hostOf(c), "error", err)
		if c.ConnectionState().NegotiatedProtocol == protocolNode {
			t.serveCalls(c, id, err) // tell it why
		}
		t.release(c)
		return
	}
	if err != nil {
		t.cfg.Logger.Warn("rejected a peer that may be a second process of its node; it retries automatically; if this persists, "+
			"check that the node runs only once", "peer", id, "host", hostOf(c), "error", err)
		t.release(c)
		return
	}
	t.know(c, who)
	if c.ConnectionState().NegotiatedProtocol == protocolNode {
		t.serveCalls(c, id, nil)
		t.release(c)
		return
	}
	// Without ALPN there is no protocol; with it, TLS has rejected unknown ones.
	if c.ConnectionState().NegotiatedProtocol != protocolRaft {
		t.cfg.Logger.Warn("rejected a peer that negotiated no protocol; find out which program uses that node's certificate, "+
			"because no release connects this way",
			"peer", id)
		t.release(c)
		return
	}
	select {
	case t.streams.accepted <- &releasingConn{Conn: &inboundConn{Conn: c, stall: inboundStall * t.cfg.Timeout}, release: func() { t.release(c) }}:
	case <-t.ctx.Done():
		t.release(c)
	}
}

// logRejection warns of a peer that failed authentication. A connection that merely ends or stalls during the handshake is
// routine: nodes restart, callers cancel, and TCP health checks connect and close.
func (t *Transport) logRejection(c net.Conn, err error) {
	var network *net.OpError
	aborted := errors.As(err, &network) && network.Op != "remote error" // which is how crypto/tls reports an alert
	if aborted || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, context.Canceled) ||
		errors.Is(err, context.DeadlineExceeded) {
		t.cfg.Logger.Debug("a peer connection ended during the handshake", "host", hostOf(c), "error", err)
		return
	}
	t.cfg.Logger.Warn("rejected a peer that failed authentication; stop it if it is not a member, or else check its certificate",
		"host", hostOf(c), "error", err)
}

// hostOf returns c's remote address without the port, which differs for each connection.
func hostOf(c net.Conn) string {
	host, _, err := net.SplitHostPort(c.RemoteAddr().String())
	if err != nil {
		return c.RemoteAddr().String()
	}
	return host
}

// hold registers c to be closed with the transport.
func (t *Transport) hold(c net.Conn) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		_ = c.Close() // the transport is closing
		return false
	}
	t.open[c] = remote{}
	return true
}

// remote identifies the other end of a connection.
type remote struct {
	id  string
	run run
}

func (t *Transport) know(c net.Conn, who remote) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[c] = who
}

func (t *Transport) release(c net.Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.open, c)
	_ = c.Close() // it is finished or already broken
}

// releasingConn notifies the transport when hashicorp/raft closes a connection.
type releasingConn struct {
	net.Conn
	release func()
}

// Close implements net.Conn.
func (r *releasingConn) Close() error {
	r.release()
	return nil
}

// serveCalls serves the calls on c until it closes. It stops reading while Config.Calls are in progress, which applies
// backpressure to the peer. If refusal is not nil, every call fails with it.
func (t *Transport) serveCalls(c net.Conn, id string, refusal error) {
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	slots := make(chan struct{}, t.cfg.Calls)
	w := &frameWriter{conn: c, timeout: t.cfg.Timeout}
	r := bufio.NewReaderSize(c, 64<<10)
	for {
		f, err := readFrame(r)
		if err != nil {
			t.cfg.Logger.Debug("a peer's call connection closed", "peer", id, "error", err)
			return
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		t.group.Go(func() {
			defer func() { <-slots }()
			t.serveCall(ctx, w, id, f, refusal)
		})
	}
}

// smallCallBytes is larger than any request without a payload.
const smallCallBytes = 1 << 10

// rejectNonMember answers a non-member's small calls with an error, so that a removed node learns of its removal. If the caller
// has meanwhile become a known member, this node serves the call, and the caller must reconnect.
func (t *Transport) rejectNonMember(c net.Conn, id string) {
	least := &io.LimitedReader{R: c}
	r, w := bufio.NewReaderSize(least, smallCallBytes), &frameWriter{conn: c, timeout: t.cfg.Timeout}
	for known := false; !known; {
		least.N = smallCallBytes
		f, err := readFrame(r)
		if err != nil {
			return // the call is too large, or the peer is gone
		}
		known = t.cfg.Allowed(id)
		t.serveCall(t.ctx, w, id, f, nil)
	}
}

func (t *Transport) serveCall(ctx context.Context, w *frameWriter, id string, f frame, refusal error) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(f.millis)*time.Millisecond)
	defer cancel()
	h := t.serving()
	var body []byte
	err := cmp.Or(refusal, errRejected)
	switch {
	case refusal != nil || h == nil:
	case !t.cfg.Allowed(id):
		err = rejectionBy(ctx, h, id)
	default:
		body, err = dispatch(ctx, h, t.cfg.Tracer, id, w.conn, f)
	}
	answer := frame{request: f.request, kind: statusOf(err), body: body}
	if err != nil {
		answer.body = []byte(err.Error())
	}
	if err := w.write(answer); err != nil {
		t.cfg.Logger.Debug("responding to a peer failed", "peer", id, "error", err)
	}
}

// dispatch passes request f, which the member from sent over c, to h, and returns the encoded response.
func dispatch(ctx context.Context, h cluster.Handler, tracer *span.Tracer, from string, c net.Conn, f frame) ([]byte, error) {
	switch f.kind {
	case methodPropose:
		return handleWith(f.body, func(b []cluster.RawBatch) ([]cluster.Reply, error) { return h.HandlePropose(ctx, b) })
	case methodProposeTraced:
		return handleWith(f.body, func(b []cluster.RawBatch) ([]cluster.Reply, error) { return proposeTraced(ctx, h, tracer, b) })
	case methodReadIndex:
		return handleWith(f.body, func(newest uint64) (uint64, error) { return h.HandleReadIndex(ctx, from, newest) })
	case methodNewestTerm:
		return handleWith(f.body, func(uint64) (uint64, error) { return h.HandleNewestTerm(ctx) })
	case methodStateHash:
		return handleWith(f.body, func(i uint64) (cluster.HashAnswer, error) { return h.HandleStateHash(ctx, i) })
	case methodFetchEntry:
		return handleWith(f.body, func(i uint64) (cluster.RawEntry, error) { return h.HandleFetchEntry(ctx, i) })
	case methodStatus:
		return handleWith(f.body, func(callerVersion uint64) (any, error) {
			s, err := h.HandleStatus(ctx)
			if callerVersion < readsLater {
				return firstStatus{ID: s.ID, Term: s.Term, Applied: s.Applied, Last: s.Last, Unsealed: s.Unsealed, Leader: s.Leader, Version: s.Version}, err
			}
			return s, err
		})
	case methodChange:
		return handleWith(f.body, func(c cluster.Change) (cluster.ChangeAnswer, error) { return h.HandleChange(ctx, from, c) })
	case methodDeparture:
		return handleWith(f.body, func(d cluster.Departure) (uint64, error) { return 0, h.HandleDeparture(ctx, from, d) })
	case methodGossipKeys:
		return handleWith(f.body, func(uint64) (cluster.GossipKeys, error) { return h.HandleGossipKeys(ctx, from) })
	case methodInquiry:
		return handleWith(f.body, func(question []byte) ([]byte, error) { return h.HandleInquiry(ctx, question) })
	case methodKeyRequest:
		at, _ := netip.ParseAddr(hostOf(c)) // a connection without an IP address matches no address list
		return handleWith(f.body, func(request []byte) ([]byte, error) { return h.HandleKeyRequest(ctx, from, at, request) })
	}
	return nil, errMethod
}

func handleWith[Q, A any](body []byte, do func(Q) (A, error)) ([]byte, error) {
	var q Q
	if err := decode(body, &q); err != nil {
		return nil, errors.Join(errRequest, err)
	}
	a, err := do(q)
	if err != nil {
		return nil, err
	}
	return encode(a)
}
