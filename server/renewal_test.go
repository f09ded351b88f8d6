package server

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/transport/peer"
)

const day = 24 * time.Hour

// testCluster is an initialised cluster of nodes in this process.
type testCluster struct {
	t     *testing.T
	ctx   context.Context
	first *Node
	made  *conclavev1.InitResponse
}

func foundCluster(t *testing.T) *testCluster {
	t.Helper()
	return foundClusterWith(t, Config{})
}

func foundClusterWith(t *testing.T, cfg Config) *testCluster {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	t.Cleanup(cancel)
	f := &testCluster{t: t, ctx: ctx, first: startNode(t, cfg)}
	made, err := f.first.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	f.made = made
	f.unseal(f.first)
	return f
}

var errNotYet = errors.New("not yet")

func (f *testCluster) unseal(n *Node) {
	f.t.Helper()
	testwait.For(f.t, "unsealing", func(context.Context) error {
		r, err := n.Unseal(f.ctx, core.Caller{}, &conclavev1.UnsealRequest{Share: f.made.Shares[0]})
		if err == nil && r.Sealed {
			err = errNotYet
		}
		return err
	})
}

func (f *testCluster) join() *Node {
	f.t.Helper()
	return f.joinWith(Config{})
}

func (f *testCluster) joinWith(cfg Config) *Node {
	f.t.Helper()
	cfg.Join = JoinConfig{Addresses: []string{f.first.APIAddress()}}
	testwait.For(f.t, "making a join token", func(context.Context) (err error) { // on a busy machine the leader may have changed
		cfg.Join.Token, err = f.joinToken()
		return err
	})
	return startNode(f.t, cfg)
}

// joinToken creates a join token, which is a write.
func (f *testCluster) joinToken() (JoinToken, error) {
	rooms, err := f.first.Rooms()
	if err != nil {
		return "", err
	}
	made, err := core.Send[*conclavev1.CreateJoinTokenResponse](f.ctx, rooms.Pipeline, callerOf(f.made.RootToken), &conclavev1.CreateJoinTokenRequest{})
	if err != nil {
		return "", err
	}
	return JoinToken(made.Token), nil
}

// aged restarts a node with a certificate of the given age. The signer must be unsealed.
func (f *testCluster) aged(n, signer *Node, age time.Duration) *Node {
	f.t.Helper()
	rooms, err := signer.Rooms()
	if err != nil {
		f.t.Fatal(err)
	}
	then := core.NewAdmission(rooms.Pipeline, func() time.Time { return time.Now().Add(-age) })
	old, _, err := then.Renew(n.creds.Current().Leaf)
	if err != nil {
		f.t.Fatal(err)
	}
	cfg := restarted(n)
	if err := n.Close(); err != nil {
		f.t.Fatal(err)
	}
	id, err := loadIdentity(cfg.DataDir)
	if err != nil {
		f.t.Fatal(err)
	}
	id.CertificatePEM = old
	if err := id.save(cfg.DataDir); err != nil {
		f.t.Fatal(err)
	}
	return startNode(f.t, cfg)
}

// shown returns the certificate that a node presents at an address, verified against the cluster's CA unless roots is given.
func (f *testCluster) shown(address, name string, roots []byte, also func(*tls.Config)) (*x509.Certificate, error) {
	f.t.Helper()
	if roots == nil {
		roots = f.made.CaPem
	}
	cfg := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: name}
	if !cfg.RootCAs.AppendCertsFromPEM(roots) {
		f.t.Fatal("no authority")
	}
	if also != nil {
		also(cfg)
	}
	d := tls.Dialer{Config: cfg}
	c, err := d.DialContext(f.ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return c.(*tls.Conn).ConnectionState().PeerCertificates[0], nil
}

func young(c *x509.Certificate) error {
	if now := time.Now(); c.NotBefore.After(now) || c.NotBefore.Before(now.Add(-day-time.Hour)) {
		return errNotYet
	}
	return nil
}

// A sealed node whose certificate is two thirds through its lifetime gets a new one from an unsealed member. It presents it to
// clients and peers without a restart, and keeps it after one.
func TestSealedNodeRenews(t *testing.T) {
	t.Parallel()
	for name, age := range map[string]time.Duration{"in time": 8 * day, "expired": 100 * day, "not yet valid": -365 * day} {
		t.Run(name, func(t *testing.T) { sealedNodeRenews(t, age) })
	}
}

func sealedNodeRenews(t *testing.T, age time.Duration) {
	f := foundCluster(t)
	second := f.aged(f.join(), f.first, age)
	before, _ := second.identityAndMember()
	testwait.For(t, "the certificate is renewed", func(context.Context) error { return young(second.creds.Current().Leaf) })
	if !second.member.gate.Sealed() {
		t.Error("it was not sealed")
	}
	leaf := second.creds.Current().Leaf
	if old, err := certs.Parse(before.CertificatePEM); err != nil || !leaf.PublicKey.(*ecdsa.PublicKey).Equal(old.PublicKey) {
		t.Errorf("it has another key, or: %v", err)
	}
	asFirst := func(c *tls.Config) {
		c.NextProtos = []string{"conclave-node/1"}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return f.first.creds.Current(), nil }
	}
	for _, see := range []struct {
		what, address, name string
		also                func(*tls.Config)
	}{
		{"clients", second.APIAddress(), "localhost", nil},
		{"peers", second.listeners.peer.Addr().String(), peer.CertificateName(second.id.NodeID), asFirst},
	} {
		got, err := f.shown(see.address, see.name, nil, see.also)
		if err != nil || !got.Equal(leaf) {
			t.Errorf("%s: %v, or they are shown another certificate", see.what, err)
		}
	}
	testwait.For(t, "both are alive", func(context.Context) error {
		members, err := f.first.Members(f.ctx, callerOf(f.made.RootToken))
		if err == nil && (len(members.Members) != 2 || !members.Members[0].Alive || !members.Members[1].Alive) {
			err = fmt.Errorf("members: %v", members)
		}
		return err
	})
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	again := startNode(t, restarted(second))
	if !again.creds.Current().Leaf.Equal(leaf) {
		t.Error("after a restart it shows another certificate")
	}
}

// An unsealed node signs its own certificate. One that was down past its certificate's expiry can still be reached, through its
// ca.pem, to be unsealed.
func TestUnsealedNodeRenews(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name    string
		age     time.Duration
		expired bool
	}{{"in time", 8 * day, false}, {"expired", 100 * day, true}} {
		t.Run(test.name, func(t *testing.T) {
			f := foundCluster(t)
			n := f.aged(f.first, f.first, test.age)
			trusted, err := os.ReadFile(n.cfg.CAPath())
			if err != nil {
				t.Fatal(err)
			}
			if bytes.Equal(trusted, f.made.CaPem) == test.expired {
				t.Errorf("ca.pem is the authority: %v", !test.expired)
			}
			if _, err := f.shown(n.APIAddress(), "localhost", trusted, nil); err != nil {
				t.Errorf("clients that trust ca.pem: %v", err)
			}
			f.unseal(n)
			testwait.For(t, "the certificate is renewed", func(context.Context) error { return young(n.creds.Current().Leaf) })
			got, err := f.shown(n.APIAddress(), "localhost", nil, nil)
			if err != nil || young(got) != nil {
				t.Errorf("clients that trust the authority: %v, or an old certificate", err)
			}
			testwait.For(t, "ca.pem has the CA", func(context.Context) error {
				trusted, err := os.ReadFile(n.cfg.CAPath())
				if err == nil && !bytes.Equal(trusted, f.made.CaPem) {
					err = errNotYet
				}
				return err
			})
		})
	}
}

// Only a proven member gets a certificate.
func TestRenewalIsForMembers(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	rooms, err := f.first.Rooms()
	if err != nil {
		t.Fatal(err)
	}
	id, m := f.first.identityAndMember()
	key, err := id.key()
	if err != nil {
		t.Fatal(err)
	}
	ask := func(c *tls.Certificate) ([]byte, error) {
		cfg := f.first.creds.ForNode(id.NodeID)
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c, nil }
		return requestRenewalAt(f.ctx, f.first.APIAddress(), cfg)
	}
	if text, err := ask(f.first.creds.Current()); err != nil || len(text) == 0 {
		t.Errorf("a member is refused: %v", err)
	}
	if text, err := ask(&tls.Certificate{}); err == nil || len(text) > 0 || errorDetail(err).GetReason() != conclavev1.Reason_REASON_JOIN_TOKEN_INVALID {
		t.Errorf("without a certificate: got %v, want that a token is missing", err)
	}
	stranger, err := certs.New(certs.Identity{NodeID: id.NodeID, Key: key}, nil, time.Now()) // the right name and key, but self-signed
	if err != nil {
		t.Fatal(err)
	}
	if text, err := ask(stranger.Current()); err == nil || len(text) > 0 {
		t.Errorf("a certificate that no authority signed: got %v", err)
	}
	then := core.NewAdmission(rooms.Pipeline, func() time.Time { return time.Now().Add(-100 * day) })
	text, _, err := then.Renew(f.first.creds.Current().Leaf)
	if err != nil {
		t.Fatal(err)
	}
	expired, err := certs.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	if text, err := ask(&tls.Certificate{Certificate: [][]byte{expired.Raw}, PrivateKey: key}); err != nil || len(text) == 0 {
		t.Errorf("a member that was away for long is refused: %v", err)
	}

	second := f.join()
	removed := second.creds.Current()
	if text, err := ask(removed); err != nil || len(text) == 0 {
		t.Errorf("the second member is refused: %v", err)
	}
	testwait.For(t, "it is removed", func(context.Context) error {
		return f.first.RemoveMember(f.ctx, callerOf(f.made.RootToken), second.id.NodeID)
	})
	testwait.For(t, "the first knows", func(context.Context) error {
		if isMember(m.node, second.id.NodeID) {
			return errNotYet
		}
		return nil
	})
	if text, err := ask(removed); err == nil || len(text) > 0 || errorDetail(err).GetReason() != conclavev1.Reason_REASON_DENIED {
		t.Errorf("a removed member: got %v, want a refusal", err)
	}
}

// A corrupt or foreign certificate.pem does not stop a node from using its own certificate.
func TestRenewedCertificateOfAnother(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	other := foundCluster(t)
	dir := f.first.cfg.DataDir
	leaf := f.first.creds.Current().Leaf
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	for what, text := range map[string][]byte{
		"garbage": []byte("x"), "empty": nil, "of another cluster": certs.Encode(other.first.creds.Current().Leaf.Raw),
		"the authority": f.made.CaPem,
	} {
		id, err := loadIdentity(dir)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, certs.RenewedFile), text, 0o600); err != nil {
			t.Fatal(err)
		}
		own := bytes.Clone(id.CertificatePEM)
		if err := id.takeRenewed(dir); err == nil || !bytes.Equal(id.CertificatePEM, own) {
			t.Errorf("%s: it was taken, or nobody was told: %v", what, err)
		}
	}
	again := startNode(t, Config{DataDir: dir})
	if !again.creds.Current().Leaf.Equal(leaf) {
		t.Error("the node has another certificate")
	}
}

// lockedLog is a log buffer that is safe for concurrent use.
type lockedLog struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
