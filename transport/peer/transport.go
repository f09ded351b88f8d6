package peer

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
)

// Config configures a transport. Zero means the stated default; fields without one are required.
type Config struct {
	// Listener accepts plain connections from other nodes. The transport closes it.
	Listener net.Listener
	// Address is this node's advertised address. Zero: the listener's.
	Address string
	// Dial opens a plain connection. Zero: TCP.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// TLS holds this node's certificate, named CertificateName of its id. What
	// GetCertificate and GetClientCertificate return may change; call Reconnect
	// then. Version, protocols and verification are set here.
	TLS *tls.Config
	// Authorities returns the CAs that sign node certificates. When they change, call Reconnect, and later CloseDistrusted. Zero:
	// always TLS.RootCAs.
	Authorities func() *x509.CertPool
	// Allowed reports whether a node may connect. It is called for each connection and each call, and must not block.
	Allowed func(nodeID string) bool
	// Verified is called with the certificate of each new connection, before Allowed. It must not block. Nil: nothing is called.
	Verified func(nodeID string, certificate *x509.Certificate)
	// Homes returns a node's known addresses, without blocking. They are probed to detect a second process with the node's identity;
	// see duplicates.go. Nil: duplicates are not detected.
	Homes func(nodeID string) []string
	// Timeout bounds one Raft message, and opening a connection. A snapshot gets more, depending on its size. Zero: 2 s.
	Timeout time.Duration
	// Calls limits the concurrent calls from one peer. Zero: 64.
	Calls  int
	Logger *slog.Logger // zero: discards
	Tracer *span.Tracer // for writes forwarded by other nodes; nil: nothing is traced
}

func (c *Config) fill() error {
	if c.Listener == nil || c.TLS == nil || c.Allowed == nil {
		return errors.New("configuring peer transport: listener, TLS and Allowed are required")
	}
	if c.Authorities == nil {
		roots := c.TLS.RootCAs
		if roots == nil {
			// The system roots must never authenticate a node.
			return errors.New("configuring peer transport: Authorities or TLS.RootCAs are required")
		}
		c.Authorities = func() *x509.CertPool { return roots }
	}
	if c.Address == "" {
		c.Address = c.Listener.Addr().String()
	}
	if c.Dial == nil {
		c.Dial = (&net.Dialer{}).DialContext
	}
	if c.Timeout == 0 {
		c.Timeout = 2 * time.Second
	}
	if c.Calls == 0 {
		c.Calls = 64
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return nil
}

// Transport implements cluster.Transport. Close it after the node.
type Transport struct {
	cfg     Config
	tls     *tls.Config // Config.TLS with this process's run ID
	server  *tls.Config
	streams *streams
	raft    *raft.NetworkTransport

	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup

	dialled sync.Map // of *dialled: the outgoing connections. Not guarded by mu, because they may be closed while mu is held

	mu      sync.Mutex
	handler cluster.Handler
	open    map[net.Conn]remote      // accepted connections and their peers; zero while unknown
	callers map[cluster.Peer]*caller // one per peer and address
	runs    map[string]run           // the accepted process of each node
}

var _ cluster.Transport = (*Transport)(nil)

// New starts listening. Calls are rejected until Serve.
func New(cfg Config) (*Transport, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}
	t := &Transport{cfg: cfg, tls: newRun().shown(cfg.TLS), open: map[net.Conn]remote{}, callers: map[cluster.Peer]*caller{},
		runs: map[string]run{}}
	t.server = serverTLS(t.tls, cfg.Authorities)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.streams = &streams{transport: t, accepted: make(chan net.Conn)}
	t.raft = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: progressStreams{t.streams}, MaxPool: maxPool, MaxRPCsInFlight: 1, Timeout: cfg.Timeout,
		Logger: cluster.RaftLogger(cfg.Logger), MsgpackUseNewTimeFormat: true,
	})
	t.group.Go(t.accept)
	return t, nil
}

// Serve implements cluster.Transport.
func (t *Transport) Serve(h cluster.Handler) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handler = h
}

func (t *Transport) serving() cluster.Handler {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.handler
}

// Close closes every connection and waits for the transport's goroutines. Calls in progress fail.
func (t *Transport) Close() error {
	t.cancel()
	err := t.raft.Close() // closes the streams, and with them the listener
	t.raft.CloseStreams() // the pooled connections, which Close leaves open
	t.mu.Lock()
	for c := range t.open {
		_ = c.Close() // it is abandoned; its reader reports nothing
	}
	for _, c := range t.callers {
		c.retire()
	}
	t.mu.Unlock()
	t.group.Wait()
	return err
}

// begin runs f on a goroutine that Close waits for, or not at all after Close.
func (t *Transport) begin(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() == nil {
		t.group.Go(f)
	}
}

// Reconnect replaces all connections, after a change of this node's certificate or of the CAs. Calls in progress finish on the
// old connections; a Raft message in progress may fail, and Raft resends it.
func (t *Transport) Reconnect() {
	t.mu.Lock()
	for p, c := range t.callers {
		c.drain()
		delete(t.callers, p)
	}
	t.mu.Unlock()
	t.raft.CloseStreams()
}

// CloseDistrusted closes the connections to nodes whose CA is no longer trusted. Call it some time after Reconnect on all nodes,
// so that nodes with a new certificate lose no call.
func (t *Transport) CloseDistrusted() {
	vouched := genuine(t.cfg.Authorities, "", x509.ExtKeyUsageAny)
	t.mu.Lock()
	defer t.mu.Unlock()
	for c, who := range t.open {
		if accepted, ok := c.(*tls.Conn); ok && who.id != "" && vouched(accepted.ConnectionState()) != nil {
			_ = c.Close() // its reader ends; there is nothing to report
		}
	}
	t.dialled.Range(func(each, _ any) bool {
		if c := each.(*dialled); vouched(c.ConnectionState()) != nil {
			_ = c.Close() // its user gets an error
		}
		return true
	})
}

// dialled is an outgoing connection to another node.
type dialled struct {
	*tls.Conn
	transport *Transport
}

// Close implements net.Conn.
func (c *dialled) Close() error {
	c.transport.dialled.Delete(c)
	return c.Conn.Close()
}

// CloseRemoved closes the connections of peers that Allowed no longer accepts. Call it after a membership change.
func (t *Transport) CloseRemoved() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for c, who := range t.open {
		if who.id != "" && !t.cfg.Allowed(who.id) {
			_ = c.Close() // its reader ends; there is nothing to report
		}
	}
	for p, c := range t.callers {
		if !t.cfg.Allowed(p.ID) {
			c.retire()
			delete(t.callers, p)
		}
	}
}

// dial opens a connection to p for protocol and verifies p's identity. The error is fsm.ErrNotDone: nothing was sent.
func (t *Transport) dial(ctx context.Context, p cluster.Peer, protocol string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.cfg.Timeout)
	defer cancel()
	plain, err := t.cfg.Dial(ctx, "tcp", p.Address)
	if err != nil {
		return nil, fmt.Errorf("connecting to node %s: %w: %w", p.ID, fsm.ErrNotDone, err)
	}
	c := tls.Client(plain, clientTLS(t.tls, t.cfg.Authorities, p.ID, protocol))
	err = c.HandshakeContext(ctx)
	if err == nil {
		var id string
		if id, err = t.admit(c.ConnectionState()); err == nil && id != p.ID {
			err = fmt.Errorf("node %s is at its address: %w", id, ErrNotAllowed)
		}
	}
	if err == nil && c.ConnectionState().NegotiatedProtocol != protocol {
		err = errors.New("the other end does not speak " + protocol)
	}
	if err == nil {
		err = t.checkDuplicate(ctx, p.ID, runOf(c.ConnectionState()), p.Address)
	}
	if err != nil {
		return nil, fmt.Errorf("connecting to node %s: %w: %w", p.ID, fsm.ErrNotDone, errors.Join(err, plain.Close()))
	}
	out := &dialled{c, t}
	t.dialled.Store(out, nil)
	return out, nil
}

// addressed encodes the target's id in its address, because hashicorp/raft's connection pool knows only addresses, and dial must
// verify that exact node.
func addressed(id raft.ServerID, a raft.ServerAddress) raft.ServerAddress {
	return raft.ServerAddress(id) + "@" + a
}

// streams presents the connections with protocolRaft to hashicorp/raft.
type streams struct {
	transport *Transport
	accepted  chan net.Conn
}

// Accept implements net.Listener.
func (s *streams) Accept() (net.Conn, error) {
	select {
	case c := <-s.accepted:
		return c, nil
	case <-s.transport.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (s *streams) Close() error { return s.transport.cfg.Listener.Close() }

// Addr implements net.Listener. It returns the advertised address.
func (s *streams) Addr() net.Addr { return address(s.transport.cfg.Address) }

// Dial implements raft.StreamLayer for an address made by addressed.
func (s *streams) Dial(target raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if target == itself {
		return s.loop()
	}
	id, at, ok := strings.Cut(string(target), "@")
	if !ok {
		return nil, fmt.Errorf("connecting to %q: no node id in it", target)
	}
	ctx := s.transport.ctx
	if timeout > 0 {
		bounded, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		ctx = bounded
	}
	return s.transport.dial(ctx, cluster.Peer{ID: id, Address: at}, protocolRaft)
}

// itself is this node's own address in Raft's connection pool. It is only for TimeoutNow: a vote that a node requests from itself
// must never count as another node's.
const itself raft.ServerAddress = "itself"

// loop returns an in-memory connection from this node to itself, without TLS.
func (s *streams) loop() (net.Conn, error) {
	near, far := net.Pipe()
	t := s.transport
	if !t.hold(far) {
		return nil, errors.Join(net.ErrClosed, near.Close())
	}
	select {
	case s.accepted <- &releasingConn{Conn: far, release: func() { t.release(far) }}:
		return near, nil
	case <-t.ctx.Done():
		t.release(far)
		return nil, errors.Join(net.ErrClosed, near.Close())
	}
}

type address string

func (address) Network() string  { return "tcp" }
func (a address) String() string { return string(a) }

// Consumer implements raft.Transport.
func (t *Transport) Consumer() <-chan raft.RPC { return t.raft.Consumer() }

// LocalAddr implements raft.Transport.
func (t *Transport) LocalAddr() raft.ServerAddress { return raft.ServerAddress(t.cfg.Address) }

// EncodePeer implements raft.Transport.
func (t *Transport) EncodePeer(_ raft.ServerID, a raft.ServerAddress) []byte { return []byte(a) }

// DecodePeer implements raft.Transport.
func (t *Transport) DecodePeer(p []byte) raft.ServerAddress { return raft.ServerAddress(p) }

// SetHeartbeatHandler does nothing: the fast path races Raft's main loop
// (cluster/DESIGN.md, L1).
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {}

// AppendEntriesPipeline is deliberately unsupported (cluster/DESIGN.md, L7).
func (t *Transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// maxPool is how many idle connections to one node hashicorp/raft keeps.
const maxPool = 8

// send retries a Raft message that fails on a stale pooled connection to the peer's previous process. hashicorp/raft detects
// those only by using them, and a vote lost that way would cost an election. The receiver may get such a message twice.
func send(message func() error) error {
	err := message()
	for range maxPool {
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			break
		}
		err = message()
	}
	return err
}

// AppendEntries implements raft.Transport.
func (t *Transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	return send(func() error { return t.raft.AppendEntries(id, addressed(id, to), req, resp) })
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return send(func() error { return t.raft.RequestVote(id, addressed(id, to), req, resp) })
}

// RequestPreVote implements raft.WithPreVote.
func (t *Transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return send(func() error { return t.raft.RequestPreVote(id, addressed(id, to), req, resp) })
}

// InstallSnapshot implements raft.Transport.
func (t *Transport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	return t.raft.InstallSnapshot(id, addressed(id, to), req, resp, data)
}

// TimeoutNow implements raft.Transport. A message to this node itself bypasses the network.
func (t *Transport) TimeoutNow(id raft.ServerID, to raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	if to == t.LocalAddr() {
		return t.raft.TimeoutNow(id, itself, req, resp)
	}
	return send(func() error { return t.raft.TimeoutNow(id, addressed(id, to), req, resp) })
}
