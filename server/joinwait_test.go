package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A node that is waiting to join creates no cluster, by init or from a snapshot, while there is a sign of one. TestHelmPage in
// internal/e2e/process covers joining.
func TestWaitingNodeFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	other := startNode(t, Config{})
	file := filepath.Join(t.TempDir(), "token")
	waiting := startNode(t, Config{Join: JoinConfig{Addresses: []string{other.APIAddress()}, TokenFile: file, Wait: true}})
	refuses := func(because string) {
		t.Helper()
		_, byInit := waiting.Init(t.Context(), &conclavev1.InitRequest{Shares: 1, Threshold: 1})
		_, byRestore := waiting.bootstrapFromSnapshot(t.Context(), core.Caller{}, nil, false, strings.NewReader(""))
		for _, err := range []error{byInit, byRestore} {
			if err == nil || !strings.Contains(err.Error(), because) {
				t.Errorf("got %v, want a refusal because %s", err, because)
			}
		}
	}
	if err := os.WriteFile(file, []byte("not even a good one"), 0o600); err != nil {
		t.Fatal(err)
	}
	refuses("a join token is present")
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := waiting.cfg.Join.checkMayBootstrap(t.Context()); err != nil {
		t.Errorf("among empty nodes: %v", err)
	}
	if _, err := other.Init(t.Context(), &conclavev1.InitRequest{Shares: 1, Threshold: 1}); err != nil {
		t.Fatal(err)
	}
	refuses("belongs to a cluster")
}
