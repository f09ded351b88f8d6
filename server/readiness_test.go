package server

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// hindered waits until a node reports why it is not ready.
func (f *testCluster) hindered(n *Node, want conclavev1.Hindrance) {
	f.t.Helper()
	testwait.For(f.t, want.String(), func(context.Context) error {
		s, err := n.Status(f.ctx)
		if err == nil && s.Hindrance != want {
			err = errNotYet
		}
		return err
	})
}

// A removed node, and one without a quorum, report that they are not ready although they are unsealed.
func TestHindrances(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second, third := f.join(), f.join()
	f.unseal(second)
	f.unseal(third)
	f.hindered(second, conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)
	testwait.For(t, "the third node is removed", func(context.Context) error {
		return f.first.RemoveMember(f.ctx, callerOf(f.made.RootToken), third.id.NodeID)
	})
	_, m := third.identityAndMember()
	testwait.For(t, "the third node hears that it was removed", func(context.Context) error {
		if err := m.node.Halted(); err != nil {
			t.Fatalf("it halts, and keeps its unseal material: %v", err)
		}
		if !m.node.Dismissed() {
			return errNotYet
		}
		return nil
	})
	if got := m.readiness.notReadyReason(); got != conclavev1.Hindrance_HINDRANCE_REMOVED {
		t.Errorf("it does not say so at once, but %v", got)
	}
	testwait.For(t, "the removed node gives up its keys", func(context.Context) error {
		if _, m := third.identityAndMember(); !m.gate.Sealed() {
			return errNotYet
		}
		return nil
	})
	var refusal *core.Error
	if _, err := third.Unseal(f.ctx, core.Caller{}, &conclavev1.UnsealRequest{Share: f.made.Shares[0]}); !errors.As(err, &refusal) ||
		refusal.Reason != conclavev1.Reason_REASON_UNSAFE {
		t.Errorf("unsealing a removed node: %v", err)
	}
	f.hindered(third, conclavev1.Hindrance_HINDRANCE_REMOVED)
	f.hindered(second, conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)
	awaitAllVoters(t, f.first)
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	f.hindered(f.first, conclavev1.Hindrance_HINDRANCE_NO_LEADER)
}

// A node whose audit log fails reports that, and detects its recovery without any request.
func TestHinderedByTheAuditLog(t *testing.T) {
	t.Parallel()
	address := filepath.Join(t.TempDir(), "collector")
	f := foundClusterWith(t,
		Config{Audit: AuditConfig{Sinks: []AuditSinkConfig{{Name: "collector", Type: "socket", Address: "unix://" + address, Strictness: strictRequired}}}})
	if _, err := f.first.Members(f.ctx, callerOf(f.made.RootToken)); err == nil {
		t.Fatal("a request was answered without the record that is required")
	}
	f.hindered(f.first, conclavev1.Hindrance_HINDRANCE_AUDIT)
	l, err := net.Listen("unix", address)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, m := f.first.identityAndMember()
	m.anchorer.repairAudit(f.ctx)
	f.hindered(f.first, conclavev1.Hindrance_HINDRANCE_UNSPECIFIED)
}
