package process_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// save takes a snapshot through any node.
func save(t *testing.T, cl *client.Client) []byte {
	t.Helper()
	var file bytes.Buffer
	if _, err := cl.Snapshots.Save(testwait.Context(t), &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// restored begins a cluster with a snapshot of another.
func restored(t *testing.T, snapshot []byte, of *testprocess.Cluster) *testprocess.Cluster {
	t.Helper()
	return restoredBy(t, binary, snapshot, of)
}

// restoredBy is restored with another release's binary.
func restoredBy(t *testing.T, binary string, snapshot []byte, of *testprocess.Cluster) *testprocess.Cluster {
	t.Helper()
	c, err := testprocess.Restore(testwait.Context(t), testprocess.Options{Binary: binary, Dir: testenv.LogDir(t), Threshold: 2}, bytes.NewReader(snapshot), of)
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A new cluster begins with a snapshot on standard input, and shares in a file.
func TestRestoreFromStandardInputWithASharesFile(t *testing.T) {
	t.Parallel()
	lost := startCluster(t, testprocess.Options{Nodes: 1})
	mustPut(t, clientOf(t, lost), "app", "kept")
	file := string(save(t, clientOf(t, lost)))
	shares := filepath.Join(t.TempDir(), "shares")
	if err := os.WriteFile(shares, []byte(lost.Shares[0].Reveal()+"\n"+lost.Shares[1].Reveal()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	empty := startEmpty(t, binary)
	sh := shellOf(t, empty, lost.RootToken)
	restore := []string{"operator", "snapshot", "restore", "-", "--shares-file"}
	sh.input(file).run(restore[:4]...).wants(t, 1, "--shares-file")
	sh.input(file).run(append(restore, lost.Shares[0].Reveal())...).wants(t, 1, "cannot read --shares-file", "!"+lost.Shares[0].Reveal())
	sh.input("no snapshot").run(append(restore, shares)...).wants(t, 1, "standard input has no snapshot")
	sh.input(file).run(append(restore, shares)...).wants(t, 0, "The node is unsealed")
	sh.run("kv", "get", "app", "--field", "v").wants(t, 0, "kept")
}

// startEmpty starts a node that belongs to no cluster, and waits until it responds.
func startEmpty(t *testing.T, binary string) *testprocess.Node {
	t.Helper()
	c, err := testprocess.Empty(testprocess.Options{Binary: binary, Dir: testenv.LogDir(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	n := c.Nodes[0]
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the node responds", func(ctx context.Context) error {
		cl, err := n.Client()
		if err != nil {
			return err
		}
		_, err = cl.Status(ctx)
		return errors.Join(err, cl.Close())
	})
	return n
}

// All nodes are lost, and the cluster is restored from a snapshot and its shares, with its secrets and tokens, and can grow
// again.
func TestClusterBeginsWithASnapshot(t *testing.T) {
	t.Parallel()
	lost := startCluster(t, testprocess.Options{Nodes: 1})
	cl := clientOf(t, lost)
	for i := range 20 {
		if _, err := cl.Secrets.Put(testwait.Context(t), fmt.Sprintf("app/%d", i), client.Data{"v": client.Text(fmt.Sprint(i))},
			client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	file := save(t, cl)
	if err := lost.Stop(); err != nil {
		t.Fatal(err)
	}

	c := restored(t, file, lost)
	for range 2 {
		n, err := c.AddNode()
		if err == nil {
			err = c.Join(testwait.Context(t), n)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AwaitVoters(testwait.Context(t), 3); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		for i := range 20 {
			got, err := clientOf(t, c, n).Secrets.Get(testwait.Context(t), fmt.Sprintf("app/%d", i), client.GetOptions{})
			if err != nil || string(got.Data["v"].Reveal()) != fmt.Sprint(i) {
				t.Fatalf("%s, secret %d: %v", n.Name, i, err)
			}
		}
	}
	// They come back like others.
	for _, n := range c.Nodes {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	revive(t, c.Nodes...)
	if err := c.AwaitVoters(testwait.Context(t), 3); err != nil {
		t.Fatal(err)
	}
}

// A snapshot that cannot be decrypted or is incomplete leaves the node unchanged, so the next attempt succeeds.
func TestBadSnapshotsChangeNothing(t *testing.T) {
	t.Parallel()
	original := startCluster(t, testprocess.Options{Nodes: 1})
	file := save(t, clientOf(t, original))
	c, err := testprocess.Empty(testprocess.Options{Binary: binary, Dir: testenv.LogDir(t), Threshold: 2})
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	var empty *client.Client
	testwait.For(t, "the node answers", func(ctx context.Context) error {
		if empty, err = c.Nodes[0].Client(); err != nil {
			return err
		}
		_, err := empty.Status(ctx)
		return err
	})
	altered := bytes.Clone(file)
	altered[len(altered)/2] ^= 1
	foreign := startCluster(t, testprocess.Options{Nodes: 1}).Shares
	for _, bad := range []struct {
		name, want string
		file       []byte
		shares     []client.Share
	}{
		{"cut off", "is incomplete", file[:len(file)*2/3], original.Shares},
		{"altered", "is damaged", altered, original.Shares},
		{"no snapshot", "is not valid", []byte("hello"), original.Shares},
		{"no shares", "needs 2 unseal key shares, and 0 were given", file, nil},
		{"too few shares", "needs 2 unseal key shares, and 1 were given", file, original.Shares[:1]},
		{"one share twice", "needs 2 unseal key shares, and 1 were given", file, []client.Share{original.Shares[0], original.Shares[0]}},
		{"foreign shares", "belongs to another cluster", file, foreign},
	} {
		_, err := empty.Snapshots.Restore(testwait.Context(t), bytes.NewReader(bad.file), bad.shares)
		if !errors.Is(err, client.ErrInvalid) && !errors.Is(err, client.ErrShare) || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("%s: got %v, want %q", bad.name, err, bad.want)
		}
	}
	if _, err := empty.Snapshots.Restore(testwait.Context(t), bytes.NewReader(file), original.Shares); err != nil {
		t.Errorf("the next attempt: %v", err)
	}
}

// A restored copy runs beside the original, with the same database. The original's users survive the expiry of their leases in
// the copy, until the copy is adopted.
func TestCopyHarmsNoOriginal(t *testing.T) {
	underEach(t, func(t *testing.T, start func(*testing.T) *outside) {
		o := start(t)
		original := startCluster(t, testprocess.Options{Nodes: 1})
		cl := clientOf(t, original)
		write := func(cl *client.Client, path string, fields map[string]any) error {
			_, err := cl.Paths.Write(testwait.Context(t), path, fields, client.PathOptions{})
			return err
		}
		o.config["allowed_roles"] = "*"
		if err := errors.Join(write(cl, "sys/mounts/database", map[string]any{"type": "database"}), write(cl, "database/config/it", o.config),
			write(cl, "database/roles/app",
				map[string]any{"db_name": "it", "creation_statements": o.creation, "default_ttl": "1s", "max_ttl": "1h"})); err != nil {
			t.Fatal(err)
		}
		answer, err := cl.Paths.Read(testwait.Context(t), "database/creds/app", client.PathOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var user staticCredential
		if err := answer.Decode(&user); err != nil {
			t.Fatal(err)
		}
		file := save(t, cl)
		if _, err := cl.Leases.Renew(testwait.Context(t), answer.LeaseID, time.Hour, client.WriteOptions{}); err != nil {
			t.Fatal(err)
		}

		c := restored(t, file, original)
		copied := clientOf(t, c)
		testwait.For(t, "the lease waits in the copy to be undone", func(ctx context.Context) error {
			l, err := copied.Leases.Lookup(ctx, answer.LeaseID, client.Linearizable())
			if err != nil || l.State != "revoking" {
				return fmt.Errorf("%+v: %w", l, err)
			}
			return nil
		})
		for what, err := range map[string]error{
			"a new user":     second(copied.Paths.Read(testwait.Context(t), "database/creds/app", client.PathOptions{})),
			"a new password": write(copied, "database/rotate-root/it", nil),
		} {
			if err == nil || !strings.Contains(err.Error(), "this cluster is a copy") {
				t.Errorf("%s: %v", what, err)
			}
		}
		if err := o.login(testwait.Context(t), user.Username, user.Password); err != nil {
			t.Fatalf("the original's user: %v", err)
		}

		if was, err := copied.Snapshots.Adopt(testwait.Context(t)); err != nil || !was {
			t.Fatalf("adopted %v: %v", was, err)
		}
		testwait.For(t, "the copy takes care of what it names", func(ctx context.Context) error {
			if err := o.login(ctx, user.Username, user.Password); err == nil || !o.refused(err) {
				return fmt.Errorf("the user logs in: %v", err)
			}
			return nil
		})
	})
}

// A running cluster is restored to its snapshot, through any node. External state is not rolled back: a revoked token stays
// revoked, a suspended name stays suspended, and a database user that was issued since works until its lease expires.
func TestClusterGoesBack(t *testing.T) {
	underEach(t, func(t *testing.T, start func(*testing.T) *outside) {
		o := start(t)
		c := startCluster(t, testprocess.Options{Nodes: 3})
		cl := clientOf(t, c)
		write := func(path string, fields map[string]any) *client.Answer {
			t.Helper()
			answer, err := cl.Paths.Write(testwait.Context(t), path, fields, client.PathOptions{})
			if err != nil {
				t.Fatalf("%s: %v", path, err)
			}
			return answer
		}
		put := func(path, value string) {
			t.Helper()
			if _, err := cl.Secrets.Put(testwait.Context(t), path, client.Data{"v": client.Text(value)}, client.PutOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		o.config["allowed_roles"] = "*"
		write("sys/mounts/database", map[string]any{"type": "database"})
		write("database/config/it", o.config)
		write("database/roles/app", map[string]any{"db_name": "it", "creation_statements": o.creation, "default_ttl": "1h", "max_ttl": "1h"})
		revoked := write("auth/token/create", map[string]any{"policies": []string{"root"}}).Auth.Token
		put("kept", "before")
		put("deleted", "before")
		file := save(t, cl)

		write("auth/token/revoke", map[string]any{"token": revoked.Reveal()})
		write("sys/identity/off/leaver", nil)
		put("kept", "after")
		put("new", "after")
		if err := second(cl.Secrets.DeleteMetadata(testwait.Context(t), "deleted", client.WriteOptions{})); err != nil {
			t.Fatal(err)
		}
		answer, err := cl.Paths.Read(testwait.Context(t), "database/creds/app", client.PathOptions{})
		if err != nil {
			t.Fatal(err)
		}
		var user staticCredential
		if err := answer.Decode(&user); err != nil {
			t.Fatal(err)
		}
		leader, err := c.Leader(testwait.Context(t))
		if err != nil {
			t.Fatal(err)
		}
		through := c.Nodes[slices.IndexFunc(c.Nodes, func(n *testprocess.Node) bool { return n != leader })]
		if _, err := clientOf(t, c, through).Snapshots.Restore(testwait.Context(t), bytes.NewReader(file), nil); err != nil {
			t.Fatal(err)
		}

		for _, n := range c.Nodes {
			one := clientOf(t, c, n)
			for path, want := range map[string]string{"kept": "before", "deleted": "before", "new": ""} {
				got, err := one.Secrets.Get(testwait.Context(t), path, client.GetOptions{})
				if want == "" && !errors.Is(err, client.ErrNotFound) || want != "" && (err != nil || string(got.Data["v"].Reveal()) != want) {
					t.Errorf("%s: %s: %v", n.Name, path, err)
				}
			}
		}
		if _, err := cl.Paths.Write(testwait.Context(t), "auth/token/lookup", map[string]any{"token": revoked.Reveal()}, client.PathOptions{}); err == nil {
			t.Error("a revoked token is back")
		}
		if off, err := cl.Paths.List(testwait.Context(t), "sys/identity/off", client.PathOptions{}); err != nil ||
			!strings.Contains(string(off.Data.Reveal()), `"leaver"`) {
			t.Errorf("somebody who has left may log in again: %v", err)
		}
		if err := o.login(testwait.Context(t), user.Username, user.Password); err != nil {
			t.Errorf("a user that was handed out since the snapshot: %v", err)
		}
		if err := second(cl.Leases.Revoke(testwait.Context(t), answer.LeaseID, client.WriteOptions{})); err != nil {
			t.Error(err)
		}
		testwait.For(t, "the user is dropped", func(ctx context.Context) error {
			if err := o.login(ctx, user.Username, user.Password); err == nil || !o.refused(err) {
				return fmt.Errorf("it logs in: %v", err)
			}
			return nil
		})
		put("kept", "and on")
	})
}

func second[T any](_ T, err error) error { return err }
