package server

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A node that is restarted opens itself with the key in its file, and with no other. One that somebody has sealed on purpose
// stays sealed until custodians open it.
func TestNodesOpenThemselves(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	key := filepath.Join(t.TempDir(), "unseal.key")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(key, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("\ufeff" + strings.Repeat("Zq3vR8nT", 5) + "Zq0=\r\n") // as an editor on Windows leaves it
	n := startNode(t, Config{Unseal: UnsealConfig{KeyFile: key}})
	made, err := n.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	unseal := func() {
		t.Helper()
		if r, err := n.Unseal(ctx, core.Caller{}, &conclavev1.UnsealRequest{Share: made.Shares[0]}); err != nil || r.Sealed {
			t.Fatalf("unsealing: %v, %v", r, err)
		}
	}
	// The node looks each second, and at once here.
	look := func(sealed bool, copies int) {
		t.Helper()
		_, m := n.current()
		m.opener.look(ctx, m)
		there, err := filepath.Glob(filepath.Join(n.cfg.DataDir, copyFile))
		if err != nil || m.gate.Sealed() != sealed || len(there) != copies {
			t.Errorf("sealed: %v, want %v; copies: %v, want %d; %v", m.gate.Sealed(), sealed, there, copies, err)
		}
	}
	restart := func(file string) {
		t.Helper()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		cfg := restarted(n)
		cfg.Unseal.KeyFile = file
		n = startNode(t, cfg)
	}
	look(true, 0)
	unseal()
	look(false, 1)
	restart(key)
	look(false, 1)

	root := callerOf(made.RootToken)
	for { // until it leads
		if err = n.Seal(ctx, root); err == nil || ctx.Err() != nil {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	look(true, 0)
	restart(key)
	look(true, 0)
	unseal()
	look(false, 1)

	write(strings.Repeat("0a", 32))
	restart(key)
	look(true, 1)
	if _, m := n.current(); !strings.Contains(m.opener.told, "another key") {
		t.Errorf("with another key, its log says %q", m.opener.told)
	}
	restart("")
	look(true, 0) // a copy that nobody uses is none that anybody can steal
}
