package museum_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

// timeout bounds the test of one cluster. It is shorter than the lifetime of any record in a fixture.
const timeout = 3 * time.Minute

// A cluster runs on a fixture's data, with all clocks set to the time at which the fixture was made.
type cluster struct {
	*testprocess.Cluster
	t        *testing.T
	ctx      context.Context
	contents *museum.Contents
	options  testprocess.Options
	provider *museum.Provider // nil for fixtures without Steps
	restored bool             // from the snapshot, so it lacks what belongs to the original nodes
}

func newCluster(t *testing.T, binary, fixture string) *cluster {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	contents := readContents(t, fixture)
	dir, offset := t.TempDir(), time.Until(contents.At)
	clockFile := filepath.Join(dir, "clock") // see server/clock_fault.go
	must(t, os.WriteFile(clockFile, fmt.Appendf(nil, "%d 0\n", offset), 0o600))
	c := &cluster{t: t, ctx: ctx, contents: contents,
		Cluster: &testprocess.Cluster{RootToken: client.NewToken(contents.Tokens["root"])},
		options: testprocess.Options{Binary: binary, Dir: dir, Threshold: 2, Clock: offsetClock(offset),
			Env: func(node int) []string {
				env := []string{"CONCLAVE_FAULT_CLOCK=" + clockFile}
				if node == museum.Nodes { // see join
					env = append(env, "CONCLAVE_JOIN_TOKEN="+contents.Values["join token"])
				}
				return env
			}}}
	for _, share := range contents.Shares {
		c.Shares = append(c.Shares, client.NewShare(share))
	}
	if contents.Steps != nil {
		var err error
		c.provider, err = museum.StartProvider(contents.Key)
		must(t, err)
		t.Cleanup(c.provider.Close)
	}
	t.Cleanup(func() {
		if c.Cluster != nil {
			must(t, c.Stop())
		}
	})
	return c
}

// reopen starts the nodes on the fixture's data directories.
func reopen(t *testing.T, binary, fixture string) *cluster {
	probe, err := net.Listen("tcp", net.JoinHostPort(museum.Host(0), "0"))
	if errors.Is(err, syscall.EADDRNOTAVAIL) { // macOS has only 127.0.0.1 by default
		t.Skipf("needs the loopback addresses %s to %s", museum.Host(0), museum.Host(museum.Nodes))
	}
	must(t, err)
	must(t, probe.Close())
	c := newCluster(t, binary, fixture)
	must(t, unpack(filepath.Join(fixture, "nodes.tar.gz"), c.options.Dir))
	if c.contents.Steps != nil {
		_, err := os.Stat(filepath.Join(c.options.Dir, "node1", "raft", "raft.db.journal"))
		must(t, err)
	}
	c.options.Nodes, c.options.Host = museum.Nodes, museum.Host
	c.options.Args = []string{"--raft-snapshot-threshold", "8", "--raft-snapshot-interval", "200ms"}
	c.Cluster, err = testprocess.Reopen(c.options, c.Shares, c.options.Threshold, c.RootToken)
	must(t, err)
	c.start()
	return c
}

// restore starts one node from the fixture's snapshot.
func restore(t *testing.T, binary, fixture string) *cluster {
	c := newCluster(t, binary, fixture)
	snapshot, err := os.ReadFile(filepath.Join(fixture, "snapshot"))
	must(t, err)
	c.Cluster, err = testprocess.Restore(c.ctx, c.options, bytes.NewReader(snapshot), c.Cluster)
	must(t, err)
	c.restored = true
	return c
}

// adopt allows a restored cluster to contact webhooks and databases.
func adopt(s *museum.Session) {
	s.Do("root", func(ctx context.Context, root *client.Client) error {
		_, err := root.Snapshots.Adopt(ctx)
		return err
	})
}

// start starts and unseals all nodes.
func (c *cluster) start() {
	for _, n := range c.Nodes {
		must(c.t, n.Start())
	}
	for _, n := range c.Nodes {
		must(c.t, n.Unseal(c.ctx))
	}
	must(c.t, c.AwaitVoters(c.ctx, museum.Nodes))
}

// join adds a node with the join token that the release issued.
func (c *cluster) join() {
	n, err := c.AddNode()
	must(c.t, err)
	n.Args = []string{"--join", c.Nodes[0].API}
	must(c.t, n.Start())
	must(c.t, n.Unseal(c.ctx))
	c.with(n, func(s *museum.Session) { s.Read("root", "old/plain") })
}

// with runs each function in a session of its own with a node, and reports its error.
func (c *cluster) with(n *testprocess.Node, functions ...func(*museum.Session)) {
	c.t.Helper()
	for _, f := range functions {
		s := museum.NewSession(c.ctx, c.contents, c.Cluster, n, c.options.Clock)
		f(s)
		if err := s.Close(); err != nil {
			c.t.Errorf("%s: %v", n.Name, err)
		}
	}
}

// An offsetClock is the clients' clock. By the machine's, the nodes' certificates may have expired.
type offsetClock time.Duration

func (c offsetClock) Now() time.Time { return time.Now().Add(time.Duration(c)) }

func (offsetClock) Wait(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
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
