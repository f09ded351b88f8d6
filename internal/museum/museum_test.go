package museum_test

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

// patience bounds one visit. It is long, because the machine may be slow.
const patience = 3 * time.Minute

// What any release wrote opens in this one, whole; it is written to, gets a snapshot, and
// opens again. The release's own snapshot begins a new cluster with the same answers.
func TestPiecesOpen(t *testing.T) {
	binary, err := testprocess.Build(context.Background(), t.TempDir(), "-tags", "faultclock,"+testprocess.Tags)
	if err != nil {
		t.Fatal(err)
	}
	pieces, err := os.ReadDir("pieces")
	if err != nil || len(pieces) == 0 {
		t.Fatalf("the museum is empty: %v", err)
	}
	for _, piece := range pieces {
		t.Run(piece.Name(), func(t *testing.T) {
			dir := filepath.Join("pieces", piece.Name())
			contents := read(t, dir)
			t.Run("nodes", func(t *testing.T) { visit(t, binary, dir, contents) })
			if _, err := os.Stat(filepath.Join(dir, "snapshot")); err == nil {
				t.Run("snapshot", func(t *testing.T) { restore(t, binary, dir, contents) })
			}
		})
	}
}

func read(t *testing.T, piece string) (contents museum.Contents) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(piece, "contents.json"))
	if err == nil {
		err = json.Unmarshal(raw, &contents)
	}
	if err != nil {
		t.Fatal(err)
	}
	return contents
}

// sharesOf are the shares that open a piece.
func sharesOf(contents museum.Contents) (shares []client.Share) {
	for _, s := range contents.Shares {
		shares = append(shares, client.NewShare(s))
	}
	return shares
}

// clocks sets the clock of each node back to when the piece was put away, because some of what
// is in it ends within a month.
func clocks(t *testing.T, contents museum.Contents) func(node int) []string {
	dir, offset := t.TempDir(), time.Until(contents.At).Nanoseconds()
	return func(node int) []string {
		file := filepath.Join(dir, fmt.Sprint(node))
		if err := os.WriteFile(file, fmt.Appendf(nil, "%d 0\n", offset), 0o600); err != nil {
			t.Fatal(err)
		}
		return []string{"CONCLAVE_FAULT_CLOCK=" + file} // see server/clock_fault.go
	}
}

// A thenClock is that of clients on the day when a piece was put away. By today's clock, the nodes' certificates have expired.
type thenClock struct{ at time.Time }

var began = time.Now()

func (c thenClock) Now() time.Time { return c.at.Add(time.Since(began)) }

func (thenClock) Wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// restore begins a cluster of one node with a piece's snapshot.
func restore(t *testing.T, binary, piece string, contents museum.Contents) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	file, err := os.Open(filepath.Join(piece, "snapshot"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }() // it was only read
	of := &testprocess.Cluster{Shares: sharesOf(contents), RootToken: client.NewToken(contents.Tokens["root"])}
	c, err := testprocess.Restore(ctx, testprocess.Options{Binary: binary, Dir: t.TempDir(), Threshold: 2, Env: clocks(t, contents), Clock: thenClock{contents.At}}, file, of)
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	contents.Exhibits = slices.DeleteFunc(slices.Clone(contents.Exhibits), func(e museum.Exhibit) bool {
		return e.Node != "" || e.Path == "sys/key-status" // a new cluster has a new data key
	})
	ask(t, ctx, c, contents)
	askOnce(t, ctx, c, contents)
}

func visit(t *testing.T, binary, piece string, contents museum.Contents) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	dir := t.TempDir()
	if err := unpack(filepath.Join(piece, "nodes.tar.gz"), dir); err != nil {
		t.Fatal(err)
	}
	c, err := testprocess.Reopen(testprocess.Options{Binary: binary, Dir: dir, Nodes: museum.Nodes, Host: museum.Host, Env: clocks(t, contents), Clock: thenClock{contents.At},
		Args: []string{"--raft-snapshot-threshold", "8", "--raft-snapshot-interval", "200ms"}}, sharesOf(contents), 2, client.NewToken(contents.Tokens["root"]))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	start(t, ctx, c)
	ask(t, ctx, c, contents)
	had := snapshots(t, c)
	write(t, ctx, c)
	for fmt.Sprint(snapshots(t, c)) == fmt.Sprint(had) {
		select {
		case <-time.After(50 * time.Millisecond):
			write(t, ctx, c)
		case <-ctx.Done():
			t.Fatalf("no node took a snapshot; they have %v", had)
		}
	}
	for _, n := range c.Nodes {
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
		verifyAudit(t, binary, n)
	}
	start(t, ctx, c)
	ask(t, ctx, c, contents)
	askOnce(t, ctx, c, contents)
}

// start starts and unseals all nodes.
func start(t *testing.T, ctx context.Context, c *testprocess.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		if err := n.Unseal(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.AwaitVoters(ctx, museum.Nodes); err != nil {
		t.Fatal(err)
	}
}

// ask puts every question to every node that knows the answer, but for those that can be
// asked once.
func ask(t *testing.T, ctx context.Context, c *testprocess.Cluster, contents museum.Contents) {
	t.Helper()
	for _, n := range c.Nodes {
		for _, e := range contents.Exhibits {
			if !e.Once && (e.Node == "" || e.Node == n.Name) {
				compare(t, ctx, n, e, contents)
			}
		}
	}
}

// askOnce puts the questions whose answers are used up by them, and sees that they are.
func askOnce(t *testing.T, ctx context.Context, c *testprocess.Cluster, contents museum.Contents) {
	t.Helper()
	for _, e := range contents.Exhibits {
		if !e.Once {
			continue
		}
		compare(t, ctx, c.Nodes[0], e, contents)
		if _, refused := answer(t, ctx, c.Nodes[0], e, contents); refused == "" {
			t.Errorf("%s was answered twice", e.Path)
		}
	}
}

// compare demands today the answer of then.
func compare(t *testing.T, ctx context.Context, n *testprocess.Node, e museum.Exhibit, contents museum.Contents) {
	t.Helper()
	got, refused := answer(t, ctx, n, e, contents)
	if err := e.Check(got, refused); err != nil {
		t.Errorf("%s: %v", n.Name, err)
	}
}

func answer(t *testing.T, ctx context.Context, n *testprocess.Node, e museum.Exhibit, contents museum.Contents) (json.RawMessage, string) {
	t.Helper()
	cl, err := n.ClientWith(client.Config{Token: client.NewToken(contents.Tokens[e.As])})
	if err != nil {
		t.Fatal(err)
	}
	got, refused, err := e.Ask(ctx, cl)
	if err = errors.Join(err, cl.Close()); err != nil {
		t.Fatalf("%s: %s as %s: %v", n.Name, e.Path, e.As, err)
	}
	return got, refused
}

// write writes through every node, to a secret that the earlier release made.
func write(t *testing.T, ctx context.Context, c *testprocess.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		cl, err := n.Client()
		if err != nil {
			t.Fatal(err)
		}
		_, err = cl.Secrets.Put(ctx, "many/00", client.Data{"by": client.Text(n.Name)}, client.PutOptions{})
		if err = errors.Join(err, cl.Close()); err != nil {
			t.Fatalf("%s: %v", n.Name, err)
		}
	}
}

// snapshots are the names of all snapshots there are.
func snapshots(t *testing.T, c *testprocess.Cluster) (names []string) {
	t.Helper()
	for _, n := range c.Nodes {
		entries, err := os.ReadDir(filepath.Join(n.DataDir, "snapshots"))
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			names = append(names, n.Name+"/"+e.Name())
		}
	}
	return names
}

// verifyAudit has the command line look at the audit log, which goes on where the earlier
// release ended it.
func verifyAudit(t *testing.T, binary string, n *testprocess.Node) {
	t.Helper()
	out, err := exec.Command(binary, "audit", "verify", filepath.Join(n.DataDir, "audit", "audit.log")).CombinedOutput()
	if err != nil {
		t.Errorf("the audit log of %s: %v\n%s", n.Name, err, out)
	}
}

// unpack unpacks a tar.gz below dir.
func unpack(path, dir string) (err error) {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	packed, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	in := tar.NewReader(packed)
	for {
		header, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if !filepath.IsLocal(header.Name) {
			return fmt.Errorf("%s leads out of the directory", header.Name)
		}
		to := filepath.Join(dir, header.Name)
		if header.Typeflag == tar.TypeDir {
			err = os.MkdirAll(to, 0o700)
		} else {
			err = unpackFile(in, to, header.FileInfo().Mode())
		}
		if err != nil {
			return err
		}
	}
}

func unpackFile(in io.Reader, to string, mode os.FileMode) error {
	f, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, in)
	return errors.Join(err, f.Close())
}
