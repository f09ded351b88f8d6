package server

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

// A restarted node auto-unseals only with the key in its file. A deliberately sealed one stays sealed until key holders unseal
// it.
func TestNodesOpenThemselves(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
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
	// look waits for the expected state. If answered is not nil, it must accept the provider's result.
	look := func(sealed bool, copies int, answered func(error) bool) {
		t.Helper()
		_, m := n.identityAndMember()
		testwait.For(t, "the state of auto-unseal", func(context.Context) error {
			m.unsealing.tryAutoUnseal(ctx)
			there, err := filepath.Glob(filepath.Join(n.cfg.DataDir, copyFile+"*"))
			known := m.keys.byProviders.Statuses()
			if err == nil && m.gate.Sealed() == sealed && len(there) == copies && (answered == nil || !known[0].Checked.IsZero() && answered(known[0].Err)) {
				return nil
			}
			return fmt.Errorf("sealed: %v, want %v; copies: %v, want %d; %v; %+v", m.gate.Sealed(), sealed, there, copies, err, known)
		})
	}
	well := func(err error) bool { return err == nil }
	restart := func(file string) {
		t.Helper()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		cfg := restarted(n)
		cfg.Unseal.KeyFile = file
		n = startNode(t, cfg)
	}
	look(true, 0, well)
	unseal()
	look(false, 1, well)
	restart(key)
	look(false, 1, well)

	autotest.Must(t, os.WriteFile(filepath.Join(n.cfg.DataDir, copyFile+unfinished), nil, 0o600)) // as a crash leaves it
	root := callerOf(made.RootToken)
	for { // until it leads
		if err = n.Seal(ctx, root); err == nil || ctx.Err() != nil {
			break
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	look(true, 0, well)
	restart(key)
	look(true, 0, well)
	unseal()
	look(false, 1, well)

	stranded := func() bool {
		notes, err := checkUnseal(ctx, n.cfg)
		autotest.Must(t, err)
		return strings.Contains(strings.Join(notes, " "), "will not auto-unseal")
	}
	if stranded() {
		t.Error("a check says that the node will not auto-unseal with its own key")
	}
	write(strings.Repeat("0a", 32))
	if !stranded() {
		t.Error("a check does not say that the node will not auto-unseal with another key")
	}
	restart(key)
	look(true, 1, func(err error) bool {
		return err != nil && strings.Contains(err.Error(), "its key is not the one that encrypted")
	})
	restart("")
	look(true, 0, nil) // an unused copy is removed, so that it cannot be stolen
}

// A node reports a failing provider before it is initialised or joins, and notices the repair.
func TestEmptyNodeChecksItsProviders(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key := filepath.Join(dir, "unseal.key")
	autotest.Must(t, os.WriteFile(key, []byte("no key"), 0o600))
	log, err := os.Create(filepath.Join(dir, "node.log"))
	autotest.Must(t, err)
	t.Cleanup(func() { autotest.Must(t, log.Close()) })
	cfg := Config{DataDir: filepath.Join(dir, "data"), Unseal: UnsealConfig{KeyFile: key}}
	n := startLogged(t, cfg, slog.New(slog.NewTextHandler(log, nil)))
	awaitFailing := func(want ...string) {
		t.Helper()
		testwait.For(t, "the failing providers", func(ctx context.Context) error {
			s, err := n.Status(ctx)
			if err == nil && !slices.Equal(s.FailingUnsealProviders, want) {
				return fmt.Errorf("got %q, want %q", s.FailingUnsealProviders, want)
			}
			return err
		})
	}
	awaitFailing("key_file")
	for _, warning := range []string{"it must hold 32 random bytes", "is on the same disk as the data directory"} {
		testwait.Contains(t, "the log", warning, func() string {
			text, err := os.ReadFile(log.Name())
			autotest.Must(t, err)
			return string(text)
		})
	}
	autotest.Must(t, os.WriteFile(key, []byte(strings.Repeat("Zq3vR8nT", 4)), 0o600))
	awaitFailing()
}

// A node can stop while its provider hangs, and closes the connection.
func TestAHangingProviderDoesNotHoldUpAStop(t *testing.T) {
	t.Parallel()
	called := make(chan struct{}, 1)
	provider := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body) // or the server does not notice the disconnect
		select {
		case called <- struct{}{}:
		default:
		}
		<-r.Context().Done()
	}))
	defer provider.Close() // waits for the handlers
	n := startNode(t, Config{Unseal: UnsealConfig{Providers: map[string]string{
		"transit.address": provider.URL, "transit.key": "k", "transit.token_file": autotest.File(t, "token")}}})
	made, err := n.Init(t.Context(), &conclavev1.InitRequest{Shares: 1, Threshold: 1})
	autotest.Must(t, err)
	<-called
	if r, err := n.Unseal(t.Context(), core.Caller{}, &conclavev1.UnsealRequest{Share: made.Shares[0]}); err != nil || r.Sealed {
		t.Errorf("unsealing: %v, %v", r, err)
	}
	<-called
	autotest.Must(t, n.Close())
}

// A check tests each provider, and names those that work and those that do not.
func TestCheckTriesProviders(t *testing.T) {
	t.Parallel()
	cfg := anywhere(t)
	cfg.Unseal.Set("key_file", autotest.KeyFile(t))
	cfg.Unseal.Set("second.key_file", autotest.File(t, "no key"))
	cfg.Unseal.Set("tpm.device", filepath.Join(t.TempDir(), "tpm"))
	notes, err := Check(cfg)
	autotest.Refused(t, err, "unseal.second.key_file does not work", "32 random bytes", "unseal.tpm does not work", "no such device")
	if len(notes) != 1 || notes[0] != "unseal.key_file has wrapped and unwrapped a key." {
		t.Errorf("notes: %q", notes)
	}
}

func TestNodeRemovedWhileDownDeletesItsCopyAtStart(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	unseal := UnsealConfig{KeyFile: autotest.KeyFile(t)}
	down := f.joinWith(Config{Unseal: unseal})
	f.unseal(down)
	f.unseal(f.join())
	testwait.For(t, "all three vote, so that two are a quorum", func(context.Context) error {
		if slices.ContainsFunc(f.first.member.node.Members(), func(m cluster.Member) bool { return !m.Voter }) {
			return errNotYet
		}
		return nil
	})
	stored := filepath.Join(down.cfg.DataDir, copyFile)
	testwait.For(t, "it has a copy of the root key", func(context.Context) error {
		_, err := os.Stat(stored)
		return err
	})
	autotest.Must(t, down.Close())
	testwait.For(t, "the leader has heard from the third node, and accepts the removal", func(ctx context.Context) error {
		return f.first.RemoveMember(ctx, callerOf(f.made.RootToken), down.id.NodeID)
	})

	cfg := restarted(down)
	cfg.Unseal = unseal
	again := startNode(t, cfg)
	refusedWith(t, again.Wait(), "was removed")
	_ = again.Close() // it repeats the error of Wait
	if _, err := os.Stat(stored); !os.IsNotExist(err) {
		t.Errorf("the copy is still there: %v", err)
	}
}
