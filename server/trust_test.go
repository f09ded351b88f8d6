package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// trusting waits until every node's ca.pem has count CAs, and returns it.
func (f *testCluster) trusting(count int, nodes ...*Node) (ca []byte) {
	f.t.Helper()
	testwait.For(f.t, fmt.Sprintf("%d authorities", count), func(context.Context) error {
		for _, n := range nodes {
			text, err := os.ReadFile(filepath.Join(n.cfg.DataDir, authorityPEM))
			if err != nil {
				return err
			}
			if has := bytes.Count(text, []byte("BEGIN CERTIFICATE")); has != count {
				return fmt.Errorf("%s trusts %d", n.id.NodeID, has)
			}
			if ca == nil || len(ca) != len(text) {
				ca = text
			}
			if !bytes.Equal(ca, text) {
				ca = nil
				return fmt.Errorf("%s trusts others", n.id.NodeID)
			}
		}
		return nil
	})
	return ca
}

func (f *testCluster) rotateAuthority(finish bool) {
	f.t.Helper()
	testwait.For(f.t, "all know that the CA may be rotated", func(context.Context) error {
		rooms, err := f.first.Rooms()
		if err == nil {
			_, err = core.Send[*conclavev1.RotateAuthorityResponse](f.ctx, rooms.Pipeline, callerOf(f.made.RootToken),
				&conclavev1.RotateAuthorityRequest{Finish: finish})
		}
		return err
	})
}

// asMember calls a node as a member would, with the given certificate, in both possible ways. The first returns cluster.ErrTwin
// if the certificate is accepted, because the real member is running.
func (f *testCluster) asMember(shows *tls.Certificate, n *Node, ca []byte) (byPeer, byAPI error) {
	f.t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport, err := peer.New(peer.Config{Listener: listener, Allowed: func(string) bool { return true },
		TLS: &tls.Config{RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shows, nil }}})
	if err != nil {
		f.t.Fatal(err)
	}
	_, byPeer = transport.Status(f.ctx, cluster.Peer{ID: n.id.NodeID, Address: n.listeners.peer.Addr().String()})
	if err := transport.Close(); err != nil {
		f.t.Error(err)
	}
	cfg := n.creds.ForNode(n.id.NodeID)
	cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return shows, nil }
	_, byAPI = requestRenewalAt(f.ctx, n.APIAddress(), cfg)
	return byPeer, byAPI
}

// The CA is rotated while all nodes run. A sealed node trusts the new CA too, and the others wait until it is unsealed.
// Afterwards the old CA's certificates are rejected, and were never exchanged for new ones.
func TestAuthorityIsReplaced(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	sealed := f.join()
	old := f.first.creds.Current()
	f.rotateAuthority(false)
	both := f.trusting(2, f.first, sealed)
	if !bytes.HasPrefix(both, f.made.CaPem) {
		t.Error("the old authority does not sign any more")
	}
	f.rotateAuthority(true)
	testwait.For(t, "the first shows another certificate", func(context.Context) error {
		if f.first.creds.Current().Leaf.Equal(old.Leaf) {
			return errNotYet
		}
		return nil
	})
	if byPeer, byAPI := f.asMember(old, f.first, both); !errors.Is(byPeer, cluster.ErrTwin) ||
		errorDetail(byAPI).GetReason() != conclavev1.Reason_REASON_DENIED {
		t.Errorf("an old certificate, while one member has no other: %v; asking for a new one with it: %v, want a refusal", byPeer, byAPI)
	}
	testwait.For(t, "it waits for the sealed one alone", func(context.Context) error {
		answer, err := f.first.Members(f.ctx, callerOf(f.made.RootToken))
		for _, m := range answer.GetMembers() {
			if m.AuthorityBehind != (m.Id == sealed.id.NodeID) {
				err = errNotYet
			}
		}
		return err
	})
	f.trusting(2, f.first, sealed)

	f.unseal(sealed)
	alone := f.trusting(1, f.first, sealed)
	if bytes.Contains(both[:len(f.made.CaPem)], alone) || !bytes.Contains(both, alone) {
		t.Error("the authority that is left is not the new one")
	}
	if byPeer, byAPI := f.asMember(old, f.first, alone); byPeer == nil || errors.Is(byPeer, cluster.ErrTwin) || byAPI == nil {
		t.Errorf("the old certificate lets somebody in: %v, %v", byPeer, byAPI)
	}
	if byPeer, byAPI := f.asMember(f.first.creds.Current(), f.first, alone); !errors.Is(byPeer, cluster.ErrTwin) || byAPI != nil {
		t.Errorf("the new certificate: %v, %v", byPeer, byAPI)
	}
	testwait.For(t, "the change is over", func(context.Context) error {
		s, err := f.first.Status(f.ctx)
		if err == nil && s.AuthorityChange != 0 {
			err = errNotYet
		}
		return err
	})

	// Across a restart, even without the renewed certificate.
	cfg := restarted(sealed)
	if err := sealed.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(cfg.DataDir, certs.RenewedFile)); err != nil {
		t.Fatal(err)
	}
	again := startNode(t, cfg)
	f.unseal(again)
	testwait.For(t, "it serves", func(context.Context) error {
		_, err := again.Members(f.ctx, callerOf(f.made.RootToken))
		return err
	})
	third := f.join()
	f.trusting(1, f.first, again, third)
}
