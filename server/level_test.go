package server

import (
	"testing"

	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A new cluster has its full feature level, and requires signatures, before it is first unsealed.
func TestNewClusterHasItsFullLevel(t *testing.T) {
	n := startNode(t, Config{})
	if _, err := n.Init(t.Context(), &conclavev1.InitRequest{Shares: 1, Threshold: 1}); err != nil {
		t.Fatal(err)
	}
	_, m := n.identityAndMember()
	if level, key := m.machine.FeatureLevel(), m.machine.TrustedKey(); level != fsm.FeatureLevel || key == 0 {
		t.Errorf("got level %d and signing key %d, want level %d and a key", level, key, fsm.FeatureLevel)
	}
}
