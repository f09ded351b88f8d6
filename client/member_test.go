package client_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"math/big"
	"net"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A certifiedNode presents a certificate that says until when it is a member.
type certifiedNode struct {
	*fakeNode
	t  *testing.T
	by tls.Certificate // the CA

	mu     sync.Mutex
	shown  *tls.Certificate
	sealed bool
	kept   conclavev1.Hindrance // what keeps it from serving
	greets int                  // connections
	tokens int                  // status requests that carried a token
}

func newCertified(t *testing.T, by tls.Certificate, until time.Time) *certifiedNode {
	t.Helper()
	n := &certifiedNode{t: t, by: by}
	n.certify(attestation.URL(until))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n.fakeNode = &fakeNode{address: listener.Addr().String(), index: 10}
	n.server = grpc.NewServer(
		grpc.Creds(credentials.NewTLS(&tls.Config{MinVersion: tls.VersionTLS13, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.greets++
			return n.shown, nil
		}})))
	conclavev1.RegisterSecretsServer(n.server, n.fakeNode)
	conclavev1.RegisterStatusServer(n.server, certifiedStatus{n: n})
	done := make(chan error, 1)
	go func() { done <- n.server.Serve(listener) }()
	t.Cleanup(func() {
		n.server.Stop()
		if err := <-done; err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			t.Errorf("serving: %v", err)
		}
	})
	return n
}

// certify gives the node another certificate, as its cluster does every hour.
func (n *certifiedNode) certify(statement *url.URL) {
	n.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		n.t.Fatal(err)
	}
	authority, err := x509.ParseCertificate(n.by.Certificate[0])
	if err != nil {
		n.t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(2), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, URIs: []*url.URL{statement}}
	der, err := x509.CreateCertificate(rand.Reader, template, authority, key.Public(), n.by.PrivateKey)
	if err != nil {
		n.t.Fatal(err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.shown = &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

func (n *certifiedNode) seal(sealed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sealed = sealed
}

type certifiedStatus struct {
	conclavev1.UnimplementedStatusServer
	n *certifiedNode
}

func (s certifiedStatus) Get(ctx context.Context, _ *conclavev1.GetStatusRequest) (*conclavev1.GetStatusResponse, error) {
	s.n.mu.Lock()
	defer s.n.mu.Unlock()
	if md, _ := metadata.FromIncomingContext(ctx); len(md.Get("authorization")) > 0 {
		s.n.tokens++
	}
	return &conclavev1.GetStatusResponse{Initialized: true, Sealed: s.n.sealed, Hindrance: s.n.kept}, nil
}

// newMembers returns a client for nodes that are members for a day.
func newMembers(t *testing.T, count int) (*client.Client, *stoppedClock, []*certifiedNode) {
	t.Helper()
	clock := &stoppedClock{now: time.Unix(1e9, 0)}
	caPEM, by := authority(t)
	cfg := client.Config{CAPEM: caPEM, Token: client.NewToken("root-token"), Clock: clock, Jitter: func() float64 { return 0.5 }, RetryFor: -1}
	var nodes []*certifiedNode
	for range count {
		n := newCertified(t, by, clock.now.Add(24*time.Hour))
		nodes, cfg.Addresses = append(nodes, n), append(cfg.Addresses, n.address)
	}
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("closing client: %v", err)
		}
	})
	return c, clock, nodes
}

// A status says what keeps a node from serving, if anything.
func TestHindrances(t *testing.T) {
	c, _, nodes := newMembers(t, 1)
	for kept, want := range map[conclavev1.Hindrance]string{conclavev1.Hindrance_HINDRANCE_UNSPECIFIED: "",
		conclavev1.Hindrance_HINDRANCE_NO_LEADER: client.HindranceNoLeader,
		conclavev1.Hindrance_HINDRANCE_REMOVED:   client.HindranceRemoved, conclavev1.Hindrance_HINDRANCE_AUDIT: client.HindranceAudit} {
		nodes[0].kept = kept
		if got, err := c.Status(t.Context()); err != nil || got.Hindrance != want || !got.Initialized || got.Sealed || got.Backups != nil {
			t.Errorf("%v: %+v, %v", kept, got, err)
		}
	}
}

func (c *stoppedClock) pass(d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = c.now.Add(d)
}

// A removed node gets no new certificate. A day later the client sends it no token and no authenticated request, on an existing
// or a new connection. Its status is fetched without a token, so that operators can still see it.
func TestFormerMembersGetNoToken(t *testing.T) {
	c, clock, nodes := newMembers(t, 1)
	n := nodes[0]
	read := func(c *client.Client) error {
		_, err := c.Secrets.Get(t.Context(), "x", client.GetOptions{})
		return err
	}
	clock.pass(24*time.Hour - time.Second)
	if err := read(c); err != nil {
		t.Fatalf("a member: %v", err)
	}
	_, before := n.counts()
	clock.pass(time.Second)
	bare, err := c.WithToken(client.Token{})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		for _, c := range []*client.Client{c, bare} {
			var told *client.Error
			if err := read(c); !errors.Is(err, client.ErrUnavailable) || !errors.As(err, &told) || told.Outcome != client.OutcomeNotDone {
				t.Errorf("a node that was removed: %v", err)
			}
		}
		clock.pass(time.Minute)
	}
	if _, asked := n.counts(); asked != before {
		t.Errorf("it got %d requests", asked-before)
	}
	if s, err := c.Status(t.Context()); err != nil || s.Sealed || n.tokens != 0 {
		t.Errorf("its status: %+v %v, with %d tokens", s, err, n.tokens)
	}

	n.seal(true)
	if err := read(c); !errors.Is(err, client.ErrSealed) || !strings.HasPrefix(client.AsError(err).Hint, "unseal it") {
		t.Errorf("a node that says that it is sealed: %v", err)
	}
	if _, err := c.Secrets.Put(t.Context(), "x", fields, client.PutOptions{NoIdempotencyKey: true}); !errors.Is(err,
		client.ErrSealed) {
		t.Errorf("a write without a key to a node that says that it is sealed: %v", err)
	}
	n.seal(false)
	n.certify(attestation.URL(clock.Now().Add(24 * time.Hour)))
	clock.pass(time.Second)
	if err := read(c); err != nil {
		t.Errorf("a member that was away, with a new certificate: %v", err)
	}
	n.certify(&url.URL{Scheme: "conclave", Host: "member", Path: "/soon"})
	clock.pass(25 * time.Hour)
	if err := read(c); !errors.Is(err, client.ErrUnavailable) {
		t.Errorf("a certificate that says something else: %v", err)
	}
	n.certify(attestation.URL(clock.Now().Add(24 * time.Hour)))
	clock.pass(time.Second)
	if err := read(c); err != nil {
		t.Errorf("a good certificate after that: %v", err)
	}
}

// A member that drops a call is not reported as sealed, whatever its status is a moment later.
func TestMembersThatBreakOff(t *testing.T) {
	c, _, nodes := newMembers(t, 1)
	nodes[0].answerAlways(bare(codes.Unavailable))
	nodes[0].seal(true)
	if _, err := c.Secrets.Get(t.Context(), "x", client.GetOptions{}); !errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrSealed) {
		t.Errorf("got %v", err)
	}
}

// One connection to a member is used while its certificate proves membership. Then a new connection gets a newer certificate, and
// calls in flight on the old one continue. If there is no newer one, the client reconnects at most once a second.
func TestConnectionsToMembers(t *testing.T) {
	c, clock, nodes := newMembers(t, 1)
	n := nodes[0]
	read := func(member bool, connections int) {
		t.Helper()
		_, err := c.Secrets.Get(t.Context(), "x", client.GetOptions{})
		n.mu.Lock()
		defer n.mu.Unlock()
		if (err == nil) != member || n.greets != connections {
			t.Errorf("at %v: %v, over connection %d, want %d", clock.Now().Sub(time.Unix(1e9, 0)), err, n.greets, connections)
		}
	}
	read(true, 1)
	n.certify(attestation.URL(clock.Now().Add(48 * time.Hour)))
	clock.pass(24*time.Hour - 1)
	read(true, 1)

	arrived, goOn, done := make(chan struct{}), make(chan struct{}), make(chan error)
	n.fakeNode.mu.Lock()
	n.script = []reply{func(context.Context) error { close(arrived); <-goOn; return nil }}
	n.fakeNode.mu.Unlock()
	go func() {
		_, err := c.Secrets.Put(t.Context(), "x", fields, client.PutOptions{NoIdempotencyKey: true})
		done <- err
	}()
	<-arrived
	clock.pass(1)
	read(true, 2)
	close(goOn)
	if err := <-done; err != nil {
		t.Errorf("the call under way: %v", err)
	}
	clock.pass(24*time.Hour - 1)
	read(true, 2)
	clock.pass(1)
	read(false, 3)
	read(false, 3)
	clock.pass(time.Second - 1)
	read(false, 3)
	clock.pass(1)
	read(false, 4)
}

// While one node cannot prove that it is a member, the others serve.
func TestMembersServeBesideAFormerOne(t *testing.T) {
	c, clock, nodes := newMembers(t, 2)
	nodes[1].certify(attestation.URL(clock.Now().Add(72 * time.Hour)))
	clock.pass(48 * time.Hour)
	for range 3 {
		if _, err := c.Secrets.Get(t.Context(), "x", client.GetOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	_, former := nodes[0].counts()
	if _, member := nodes[1].counts(); former != 0 || member != 3 {
		t.Errorf("the former member got %d requests, the other %d", former, member)
	}
}
