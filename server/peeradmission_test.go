package server

import (
	"context"
	"crypto/x509"
	"errors"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/server/certs"
)

func awaitVoterCount(t *testing.T, n *Node, want int) {
	t.Helper()
	testwait.For(t, "the node knows all voters", func(context.Context) error {
		if len(slices.DeleteFunc(n.member.node.Members(), func(m cluster.Member) bool { return !m.Voter })) != want {
			return errNotYet
		}
		return nil
	})
}

// A node misses a replacement, and returns when no member that it knows is left. Only the new member's certificate can admit it.
func TestReturningNodeAdmitsALaterMember(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	absent, replaced := f.join(), f.join()
	awaitVoterCount(t, absent, 3)
	if err := absent.Close(); err != nil {
		t.Fatal(err)
	}
	newcomer := f.join()
	awaitVoterCount(t, newcomer, 4)
	testwait.For(t, "the old node is removed", func(ctx context.Context) error {
		if !isMember(f.first.member.node, replaced.id.NodeID) {
			return nil
		}
		return f.first.RemoveMember(ctx, callerOf(f.made.RootToken), replaced.id.NodeID)
	})
	awaitVoterCount(t, newcomer, 3)
	if err := errors.Join(replaced.Close(), f.first.Close()); err != nil {
		t.Fatal(err)
	}
	returned := startNode(t, restarted(absent)).member
	testwait.For(t, "the two remaining voters serve", func(ctx context.Context) error { return catchUp(ctx, returned.node) })
	if returned.admission.allowed(replaced.id.NodeID) {
		t.Error("the removed node is admitted")
	}
}

func TestRenewalsKeepTheJoinIndex(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	before := f.status(f.first).AppliedIndex
	old, err := x509.ParseCertificate(f.join().creds.Current().Certificate[0])
	if err != nil || attestation.Joined(old) <= before {
		t.Fatalf("the certificate has no join index above %d: %v", before, err)
	}
	admission := f.first.member.services.Admission
	renewed, _, renewErr := admission.Renew(old)
	own, ownErr := admission.Certify(old)
	for _, text := range [][]byte{renewed, own} {
		if c, err := certs.Parse(text); err != nil || attestation.Joined(c) != attestation.Joined(old) {
			t.Errorf("a renewal has changed the join index: %v", errors.Join(renewErr, ownErr, err))
		}
	}
}
