package server

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testleak"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func startNode(t *testing.T, cfg Config) *Node {
	t.Helper()
	log, err := os.Create(filepath.Join(testenv.LogDir(t), "node.log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	})
	return startLogged(t, cfg, slog.New(slog.NewTextHandler(log, nil)))
}

func startLogged(t *testing.T, cfg Config, logger *slog.Logger) *Node {
	t.Helper()
	if cfg.DataDir == "" {
		cfg.DataDir = filepath.Join(t.TempDir(), "data")
	}
	for _, l := range []*ListenConfig{&cfg.API.ListenConfig, &cfg.Peer, &cfg.Gossip} {
		if l.Address == "" {
			l.Address = testport.One(t) // which is still free when it restarts
		}
	}
	carried := map[string]engine.Backend{"system": sys.Backend{}, "kv": kv.Backend{}}
	maps.Copy(carried, cfg.Catalog.Engines)
	cfg.Catalog.Engines = carried
	cfg.HTTP.Address = testport.One(t)
	cfg.Raft.PromoteAfter = 100 * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	testleak.Track(t, cfg.DataDir)
	n, err := Start(ctx, cfg, logger)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// restarted returns the configuration for restarting a closed node at the same peer address. With a new address, hashicorp/raft
// 1.7.3 reads the peer without its lock (replication.go, updateLastAppended), which the race detector reports. It reads only the
// id, which does not change.
func restarted(n *Node) Config {
	return Config{DataDir: n.cfg.DataDir, Peer: ListenConfig{Address: n.listeners.peer.Addr().String()}}
}

// A node is initialised and unsealed, another joins it by token and catches up, and a restarted one keeps its identity. Under the
// race detector this checks the order in which the components open.
func TestFoundJoinRestart(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	first := startNode(t, Config{})
	made, err := first.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1}); err == nil {
		t.Error("a member was initialised again")
	}
	unseal := func(n *Node) {
		t.Helper()
		testwait.For(t, "unsealing", func(ctx context.Context) error { // it may have yet to receive the seal configuration
			r, err := n.Unseal(ctx, core.Caller{}, &conclavev1.UnsealRequest{Share: made.Shares[0]})
			if err == nil && r.Sealed {
				return errors.New("it is still sealed")
			}
			return err
		})
	}
	unseal(first)
	rooms, err := first.Rooms()
	if err != nil {
		t.Fatal(err)
	}
	token, err := core.Send[*conclavev1.CreateJoinTokenResponse](ctx, rooms.Pipeline, callerOf(made.RootToken), &conclavev1.CreateJoinTokenRequest{})
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "data")
	join := JoinConfig{Addresses: []string{first.APIAddress()}, Token: JoinToken(token.Token)}
	second := startNode(t, Config{DataDir: dir, Join: join})
	unseal(second)
	members, err := second.Members(ctx, callerOf(made.RootToken))
	if err != nil || len(members.Members) != 2 {
		t.Errorf("members: %v %v, want two", members, err)
	}
	id := second.id.NodeID
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	again := startNode(t, restarted(second))
	if again.id.NodeID != id || !again.id.member() {
		t.Errorf("restarted as %s, member %v; it was %s", again.id.NodeID, again.id.member(), id)
	}
	for _, d := range []string{first.cfg.DataDir, dir} {
		info, err := os.Stat(filepath.Join(d, identityFile))
		if err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("identity file: %v %v, want mode 0600", info, err)
		}
	}
}

func callerOf(token string) core.Caller { return core.Caller{Token: redact.New([]byte(token))} }
