package peer_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// echo answers calls with their input. It answers no ReadIndex while silent is open.
type echo struct {
	departed chan cluster.Peer
	calls    atomic.Int64
	silent   chan struct{}
}

func (e *echo) HandlePropose(_ context.Context, b []cluster.RawBatch) ([]cluster.Reply, error) {
	e.calls.Add(1)
	out := make([]cluster.Reply, len(b))
	for i := range b {
		out[i] = cluster.Reply{Code: cluster.ReplyDone, Result: fsm.Result{Code: fsm.Conflict, Index: uint64(len(b[i])), Time: 7, Guard: i}}
	}
	return out, nil
}

func (e *echo) HandleNewestTerm(context.Context) (uint64, error) { return 7, nil }

func (e *echo) HandleReadIndex(context.Context, string, uint64) (uint64, error) {
	if e.silent != nil {
		<-e.silent // not the context: a response at the deadline would race with it
	}
	return 42, nil
}

func (e *echo) HandleStateHash(_ context.Context, i uint64) (cluster.HashAnswer, error) {
	return cluster.HashAnswer{Known: true, Sum: fsm.StateHash{byte(i)}}, nil
}

func (e *echo) HandleFetchEntry(_ context.Context, i uint64) (cluster.RawEntry, error) {
	if i == 404 {
		return cluster.RawEntry{}, cluster.ErrEntryUnknown
	}
	return cluster.RawEntry{Index: i, Term: 2, Type: 0, Data: bytes.Repeat([]byte{1}, int(i))}, nil
}

func (e *echo) HandleKeyRequest(_ context.Context, from string, at netip.Addr, request []byte) ([]byte, error) {
	return fmt.Appendf(nil, "%s at %s: %s", from, at, request), nil
}

func (e *echo) HandleInquiry(_ context.Context, question []byte) ([]byte, error) {
	return question, nil
}

func (e *echo) HandleGossipKeys(_ context.Context, from string) (cluster.GossipKeys, error) {
	return cluster.GossipKeys{Revision: 1 << 40, Keys: [][]byte{[]byte(from), []byte("second")}}, nil
}

func (e *echo) HandleDeparture(context.Context, string, cluster.Departure) error { return nil }

// HandleDeparted never waits: a peer that a test's cleanup closes first departs, too, and Close waits for this call.
func (e *echo) HandleDeparted(p cluster.Peer) {
	select {
	case e.departed <- p:
	default:
	}
}

func (e *echo) HandleChange(context.Context, string, cluster.Change) (cluster.ChangeAnswer, error) {
	return cluster.ChangeAnswer{}, cluster.ErrNotLeader
}

func (e *echo) HandleStatus(context.Context) (cluster.Status, error) {
	return cluster.Status{}, cluster.ErrNotLeader
}

// Every call round-trips its request and response.
func TestCallsRoundTrip(t *testing.T) {
	ca := newAuthority(t)
	a := open(t, peer.Config{TLS: ca.config(t, "a")})
	b := open(t, peer.Config{TLS: ca.config(t, "b")})
	b.Serve(&echo{})
	to := cluster.Peer{ID: "b", Address: string(b.LocalAddr())}
	ctx := testwait.Context(t)

	replies, err := a.Propose(ctx, to, []cluster.RawBatch{[]byte("one"), bytes.Repeat([]byte{9}, 1<<20)})
	if err != nil || len(replies) != 2 || replies[1].Result.Index != 1<<20 || replies[1].Result.Guard != 1 || replies[0].Result.Time != 7 {
		t.Errorf("propose: %+v, %v", replies, err)
	}
	if i, err := a.ReadIndex(ctx, to, 0); i != 42 || err != nil {
		t.Errorf("read index: %d, %v", i, err)
	}
	if term, err := a.NewestTerm(ctx, to); term != 7 || err != nil {
		t.Errorf("newest term: %d, %v", term, err)
	}
	if h, err := a.StateHash(ctx, to, 5); !h.Known || h.Sum[0] != 5 || err != nil {
		t.Errorf("state hash: %+v, %v", h, err)
	}
	if e, err := a.FetchEntry(ctx, to, 300<<10); len(e.Data) != 300<<10 || err != nil {
		t.Errorf("fetch entry: %d bytes, %v", len(e.Data), err)
	}
	if _, err := a.FetchEntry(ctx, to, 404); !errors.Is(err, cluster.ErrEntryUnknown) {
		t.Errorf("fetch of an unknown entry: %v", err)
	}
	if k, err := a.GossipKeys(ctx, to); err != nil || k.Revision != 1<<40 || len(k.Keys) != 2 || string(k.Keys[0]) != "a" || string(k.Keys[1]) != "second" {
		t.Errorf("gossip keys: %+v, %v", k, err)
	}
	if got, err := a.RequestKeys(ctx, to, []byte("please")); err != nil || string(got) != "a at 127.0.0.1: please" {
		t.Errorf("a request for the keys: %q, %v", got, err)
	}
	if got, err := a.Inquire(ctx, to, []byte("well?")); err != nil || string(got) != "well?" {
		t.Errorf("an inquiry: %q, %v", got, err)
	}
	if _, err := a.Status(ctx, to); !errors.Is(err, cluster.ErrNotLeader) || !errors.Is(err, fsm.ErrNotDone) {
		t.Errorf("status: %v, want the sentinel that the handler returned", err)
	}
}

// A peer that cannot authenticate as an allowed node of this cluster gets no call through, and knows that nothing was done.
func TestStrangersAreRefused(t *testing.T) {
	ca, other := newAuthority(t), newAuthority(t)
	served := &echo{}
	server := open(t, peer.Config{TLS: ca.config(t, "b"), Allowed: func(id string) bool { return id == "a" || id == "b" }})
	server.Serve(served)
	to := cluster.Peer{ID: "b", Address: string(server.LocalAddr())}

	foreign := other.config(t, "a")
	foreign.RootCAs = ca.pool() // it trusts us; we do not trust it
	nameless := &tls.Config{RootCAs: ca.pool(), Certificates: []tls.Certificate{ca.issue(t, "a.example.org")}}
	double := &tls.Config{RootCAs: ca.pool(), Certificates: []tls.Certificate{ca.issue(t, peer.CertificateName("a"), peer.CertificateName("c"))}}
	for name, config := range map[string]*tls.Config{
		"certificate of another authority": foreign,
		"no certificate":                   {RootCAs: ca.pool()},
		"removed node":                     ca.config(t, "removed"),
		"certificate without a node":       nameless,
		"certificate for two nodes":        double,
		"it does not trust our authority":  other.config(t, "a"),
	} {
		client := open(t, peer.Config{TLS: config})
		if _, err := client.ReadIndex(testwait.Context(t), to, 0); err == nil {
			t.Errorf("%s: the call got through", name)
		}
	}
	if n := served.calls.Load(); n != 0 {
		t.Errorf("%d calls of strangers were handled", n)
	}
	client := open(t, peer.Config{TLS: ca.config(t, "a")})
	if _, err := client.ReadIndex(testwait.Context(t), cluster.Peer{ID: "c", Address: to.Address}, 0); !errors.Is(err, fsm.ErrNotDone) {
		t.Errorf("calling node c where b listens: %v, want not done", err)
	}
	if _, err := client.ReadIndex(testwait.Context(t), to, 0); err != nil {
		t.Errorf("the allowed node: %v", err)
	}
}

// A frame that declares more than the limit closes its connection without being read.
func TestOversizedFrameIsRefused(t *testing.T) {
	ca := newAuthority(t)
	server := open(t, peer.Config{TLS: ca.config(t, "b")})
	server.Serve(&echo{})
	config := ca.config(t, "a")
	config.ServerName, config.NextProtos = peer.CertificateName("b"), []string{"conclave-node/1"}
	c, err := tls.Dial("tcp", string(server.LocalAddr()), config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	head := binary.BigEndian.AppendUint32(nil, 24<<20+1)
	if _, err := c.Write(append(head, make([]byte, 64)...)); err != nil {
		t.Fatal(err)
	}
	if err := c.SetReadDeadline(time.Now().Add(testwait.Timeout)); err != nil {
		t.Fatal(err)
	}
	if n, err := c.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) {
		t.Errorf("after an oversized frame: %d bytes, %v; want the end", n, err)
	}
	client := open(t, peer.Config{TLS: ca.config(t, "a")})
	_, err = client.Propose(testwait.Context(t), cluster.Peer{ID: "b", Address: string(server.LocalAddr())}, []cluster.RawBatch{make([]byte, 25<<20)})
	if !errors.Is(err, fsm.ErrNotDone) {
		t.Errorf("sending an oversized batch: %v, want not done", err)
	}
}

// A removed peer loses its connection; a new certificate is used from Reconnect on.
func TestRemovalAndNewCertificate(t *testing.T) {
	ca := newAuthority(t)
	var removed atomic.Bool
	server := open(t, peer.Config{TLS: ca.config(t, "b"), Allowed: func(id string) bool { return !removed.Load() }})
	server.Serve(&echo{})
	to := cluster.Peer{ID: "b", Address: string(server.LocalAddr())}

	var present atomic.Pointer[tls.Certificate]
	first := ca.issue(t, peer.CertificateName("a"))
	present.Store(&first)
	var asked atomic.Int64
	config := &tls.Config{RootCAs: ca.pool(), GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asked.Add(1)
		return present.Load(), nil
	}}
	client := open(t, peer.Config{TLS: config})
	call := func() error {
		_, err := client.ReadIndex(testwait.Context(t), to, 0)
		return err
	}
	if err := errors.Join(call(), call()); err != nil || asked.Load() != 1 {
		t.Fatalf("two calls: %v over %d connections, want one", err, asked.Load())
	}
	second := ca.issue(t, peer.CertificateName("a"))
	present.Store(&second)
	client.Reconnect()
	if err := call(); err != nil || asked.Load() != 2 {
		t.Errorf("after Reconnect: %v, %d connections", err, asked.Load())
	}
	removed.Store(true)
	if err := call(); !errors.Is(err, fsm.ErrNotDone) {
		t.Errorf("call of a removed peer on its old connection: %v, want not done", err)
	}
	server.CloseRemoved()
	_ = call() // its connection may be closing
	for range 3 {
		if err := call(); !errors.Is(err, cluster.ErrRemoved) {
			t.Errorf("a removed peer that calls again: %v, want that it hears so", err)
		}
	}
	large := []cluster.RawBatch{make([]byte, 1<<20)}
	if _, err := client.Propose(testwait.Context(t), to, large); err == nil || errors.Is(err, cluster.ErrRemoved) {
		t.Errorf("a removed peer that sends a lot: %v, want that nobody reads it", err)
	}
}

// Nodes may trust several CAs. When one is no longer trusted, its certificates are rejected and their connections closed, while
// other connections stay open. This holds at both ends.
func TestAuthoritiesChange(t *testing.T) {
	old, next := newAuthority(t), newAuthority(t)
	both := old.pool()
	both.AddCert(next.cert)
	var trusted atomic.Pointer[x509.CertPool]
	trusted.Store(both)
	node := func(ca *authority, id string) *tls.Config {
		return &tls.Config{Certificates: []tls.Certificate{ca.issue(t, peer.CertificateName(id))}}
	}
	changing := open(t, peer.Config{TLS: node(next, "b"), Authorities: trusted.Load})
	changing.Serve(&echo{})
	always := func() *x509.CertPool { return both }
	stale, present := open(t, peer.Config{TLS: node(old, "a"), Authorities: always}), open(t, peer.Config{TLS: node(next, "c"), Authorities: always})
	stale.Serve(&echo{})
	call := func(from, to *peer.Transport, id string) error {
		_, err := from.ReadIndex(testwait.Context(t), cluster.Peer{ID: id, Address: string(to.LocalAddr())}, 0)
		return err
	}
	if err := errors.Join(call(stale, changing, "b"), call(present, changing, "b"), call(changing, stale, "a")); err != nil {
		t.Fatalf("both are trusted: %v", err)
	}
	trusted.Store(next.pool())
	changing.CloseDistrusted()
	for range 3 { // the first may hit a connection that is closing
		_ = call(stale, changing, "b")
		_ = call(changing, stale, "a")
	}
	if call(stale, changing, "b") == nil || call(changing, stale, "a") == nil {
		t.Error("the old authority's certificate is still taken")
	}
	if err := call(present, changing, "b"); err != nil {
		t.Errorf("the new authority's certificate: %v", err)
	}
}

// A call ends with its context even if the peer never responds.
func TestCallKeepsItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := newAuthority(t)
		a, b := open(t, peer.Config{TLS: ca.config(t, "a")}), open(t, peer.Config{TLS: ca.config(t, "b")})
		h := &echo{silent: make(chan struct{})}
		defer close(h.silent)
		b.Serve(h)
		ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
		defer cancel()
		_, err := a.ReadIndex(ctx, cluster.Peer{ID: "b", Address: string(b.LocalAddr())}, 0)
		if !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, fsm.ErrNotDone) {
			t.Errorf("got %v, want deadline exceeded with an unknown outcome", err)
		}
	})
}

func BenchmarkReadIndexCall(b *testing.B) {
	ca := newAuthority(b)
	x, y := open(b, peer.Config{TLS: ca.config(b, "x")}), open(b, peer.Config{TLS: ca.config(b, "y")})
	y.Serve(&echo{})
	to := cluster.Peer{ID: "y", Address: string(y.LocalAddr())}
	for b.Loop() {
		if _, err := x.ReadIndex(context.Background(), to, 0); err != nil {
			b.Fatal(err)
		}
	}
}

func BenchmarkProposeGroup(b *testing.B) {
	ca := newAuthority(b)
	x, y := open(b, peer.Config{TLS: ca.config(b, "x")}), open(b, peer.Config{TLS: ca.config(b, "y")})
	y.Serve(&echo{})
	to := cluster.Peer{ID: "y", Address: string(y.LocalAddr())}
	group := make([]cluster.RawBatch, 256)
	for i := range group {
		group[i] = fmt.Appendf(nil, "%0400d", i)
	}
	for b.Loop() {
		if _, err := x.Propose(context.Background(), to, group); err != nil {
			b.Fatal(err)
		}
	}
}

// A peer's exit is detected without a call. One that only closed its connections and still listens is not considered gone.
func TestEndedPeersAreNoticed(t *testing.T) {
	ca := newAuthority(t)
	var admitted atomic.Bool
	admitted.Store(true)
	var dials atomic.Int64
	tried := make(chan struct{}, 100)
	h := &echo{departed: make(chan cluster.Peer, 1)}
	a := open(t, peer.Config{TLS: ca.config(t, "a"), Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		dials.Add(1)
		tried <- struct{}{}
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}})
	a.Serve(h)
	b := open(t, peer.Config{TLS: ca.config(t, "b"), Allowed: func(string) bool { return admitted.Load() }})
	b.Serve(&echo{})
	to := cluster.Peer{ID: "b", Address: string(b.LocalAddr())}
	ctx := testwait.Context(t)
	ask := func() {
		t.Helper()
		if _, err := a.ReadIndex(ctx, to, 0); err != nil {
			t.Fatal(err)
		}
	}
	ask()
	admitted.Store(false)
	b.CloseRemoved()
	for range 2 { // the first call, and the redial
		select {
		case <-tried:
		case <-ctx.Done():
			t.Fatal("it was not looked for")
		}
	}
	select {
	case p := <-h.departed:
		t.Fatalf("%v was taken for gone, and listens", p)
	default:
	}
	admitted.Store(true)
	ask()
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	select {
	case p := <-h.departed:
		if p != to {
			t.Errorf("gone is %v, want %v", p, to)
		}
	case <-ctx.Done():
		t.Error("its end was not noticed")
	}
}

// A node can send TimeoutNow to itself, and nothing else.
func TestTimeoutNowReachesTheNodeItself(t *testing.T) {
	ca := newAuthority(t)
	a := open(t, peer.Config{TLS: ca.config(t, "a")})
	go func() {
		rpc := <-a.Consumer()
		if _, ok := rpc.Command.(*raft.TimeoutNowRequest); !ok {
			t.Errorf("it got a %T", rpc.Command)
		}
		rpc.Respond(&raft.TimeoutNowResponse{}, nil)
	}()
	if err := a.TimeoutNow("a", a.LocalAddr(), &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{}); err != nil {
		t.Error(err)
	}
	// At its own address under another node's name, which is not there.
	err := a.RequestVote("b", a.LocalAddr(), &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{})
	if err == nil {
		t.Error("a node voted for itself in another's name")
	}
}

// A Raft message reaches a restarted node, although hashicorp/raft pools connections to its previous process.
func TestRestartedPeerHearsTheFirstMessage(t *testing.T) {
	ca := newAuthority(t)
	a := open(t, peer.Config{TLS: ca.config(t, "a")})
	vote := func(b *peer.Transport) error {
		go func() {
			rpc := <-b.Consumer()
			rpc.Respond(&raft.RequestVoteResponse{Granted: true}, nil)
		}()
		var answer raft.RequestVoteResponse
		err := a.RequestVote("b", b.LocalAddr(), &raft.RequestVoteRequest{}, &answer)
		if err == nil && !answer.Granted {
			err = errors.New("another answer")
		}
		return err
	}
	b := open(t, peer.Config{TLS: ca.config(t, "b")})
	if err := vote(b); err != nil {
		t.Fatal(err)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	again, err := net.Listen("tcp", string(b.LocalAddr()))
	if err != nil {
		t.Fatal(err)
	}
	if err := vote(open(t, peer.Config{TLS: ca.config(t, "b"), Listener: again})); err != nil {
		t.Error(err)
	}
}
