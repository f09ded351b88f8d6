package server

import (
	"context"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func TestSetAside(t *testing.T) {
	t.Parallel()
	n := foundCluster(t).first
	dir, quiet := n.cfg.DataDir, slog.New(slog.DiscardHandler)
	for wrong, want := range map[string]string{dir: "in use", t.TempDir(): "never used"} {
		if _, err := SetAside(wrong, true, quiet); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want %q", err, want)
		}
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	for i, kept := range [][]string{{"aside-*/raft", "aside-*/state", identityFile, "audit/audit.log"}, {"aside-*/" + identityFile, "audit/aside-*/audit.log"}} {
		if _, err := SetAside(dir, i == 1, quiet); err != nil {
			t.Fatal(err)
		}
		if folder, err := SetAside(dir, i == 1, quiet); folder != "" || err != nil {
			t.Errorf("the second time, it reports the folder %q: %v", folder, err)
		}
		for _, pattern := range kept {
			if found, err := filepath.Glob(filepath.Join(dir, pattern)); len(found) != 1 {
				t.Errorf("%s matches %v: %v", pattern, found, err)
			}
		}
	}
	if id, m := startNode(t, restarted(n)).identityAndMember(); m != nil || id.NodeID == n.id.NodeID {
		t.Error("the node is not empty")
	}
}

func TestARemovedNodeCanJoinAgain(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	old := f.removed(Config{})
	for _, again := range []bool{false, true} {
		_ = old.Close() // it repeats the error of Wait
		cfg := restarted(old)
		cfg.Join.AfterRemoval = again
		old = startNode(t, cfg)
		if err := old.Wait(); err == nil || strings.Contains(err.Error(), "is moved aside") != again {
			t.Fatalf("with join.after_removal = %v: %v", again, err)
		}
	}
	_ = old.Close()
	if n := f.joinWith(Config{DataDir: old.cfg.DataDir}); n.id.NodeID == old.id.NodeID {
		t.Error("it has its old id")
	}
}

func TestSearchesReportTheLogsOfRemovedNodes(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	n := f.join()
	f.unseal(n)
	testwait.For(t, "an anchor", func(ctx context.Context) error { return n.member.anchorer.now(ctx, anchorTimeout) })
	check := func(since time.Time, incomplete bool) {
		t.Helper()
		for _, path := range []string{"sys/audit/search", "sys/audit/records"} {
			query := client.PathOptions{Parameters: map[string][]string{"since": {since.Format(time.RFC3339)}}}
			var fields map[string]any
			err := got(f.client(f.first, f.made.RootToken).Paths.Read(f.ctx, path, query))(t).Decode(&fields)
			if err != nil || (fields["begins_at"] != nil) != incomplete {
				t.Errorf("%s begins at %v: %v", path, fields["begins_at"], err)
			}
		}
	}
	check(time.Now().Add(-time.Hour), false)
	testwait.For(t, "removing a node", func(ctx context.Context) error {
		return f.first.RemoveMember(ctx, callerOf(f.made.RootToken), n.id.NodeID)
	})
	check(time.Now().Add(-time.Hour), true)
	check(time.Now().Add(time.Hour), false)
}
