package process_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Key holders rekey with the CLI, each at another node, while the leader changes and clients write. Then each node restarts, and
// unseals only with the new shares. Data from before and after is intact.
func TestRekeyThreeNodes(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	cl := clientOf(t, c)
	mustPut(t, cl, "before", "v")
	old := c.Shares
	show := func(node int, shares ...client.Share) said {
		var lines strings.Builder
		for _, s := range shares {
			fmt.Fprintln(&lines, s.Reveal())
		}
		return shellOf(t, c.Nodes[node], client.Token{}).input(lines.String()).run("operator", "rekey", "--format", "json")
	}
	testwait.For(t, "all nodes can follow a rekey", func(context.Context) error {
		if got := show(0, old[0]); got.code != 0 {
			return errors.New(got.err)
		}
		return nil
	})
	stop, writers := writeOn(t, c)
	shellOf(t, c.Nodes[0], c.RootToken).run("operator", "transfer").wants(t, 0)
	var made struct {
		Shares    []string
		Verifying bool
	}
	got := show(1, old[2])
	if err := json.Unmarshal([]byte(got.out), &made); err != nil || len(made.Shares) != 3 || !made.Verifying {
		t.Fatalf("%d new shares: %v, exit code %d, %s", len(made.Shares), err, got.code, got.err)
	}
	c.Shares = nil
	for _, share := range made.Shares {
		c.Shares = append(c.Shares, client.NewShare(share))
	}
	other := shellOf(t, c.Nodes[0], client.Token{}).input(c.Shares[0].Reveal())
	other.run("operator", "rekey", "--shares", "7").wants(t, 5, "started this operation with different settings", "2 of 3")
	show(2, c.Shares[1]).wants(t, 0, `"complete": false`)
	shellOf(t, c.Nodes[0], client.Token{}).input(old[1].Reveal()).run("operator", "rekey").wants(t, 1, "not one of the new key shares")
	show(0, c.Shares[2]).wants(t, 0, `"complete": true`)
	shellOf(t, c.Nodes[1], c.RootToken).run("operator", "rotate").wants(t, 0, "new data key")
	// one from the rekey, one from the rotation
	shellOf(t, c.Nodes[1], client.Token{}).run("status").wants(t, 0, "2 unseal (generation 2)", "data key       3, since")
	mustPut(t, cl, "after", "v")
	stop()
	writers.Wait()

	for _, n := range c.Nodes {
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the old shares are refused by their cause", func(ctx context.Context) error {
			own := clientOf(t, c, n)
			_, err := own.Operator.Unseal(ctx, old[0])
			if err == nil || client.AsError(err).Reason != client.ReasonShareWrongGeneration {
				return fmt.Errorf("got %v", err)
			}
			return nil
		})
		if err := n.Unseal(testwait.Context(t)); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		own := clientOf(t, c, n)
		wantValue(t, own, "before", "v")
		wantValue(t, own, "after", "v")
	}
}

// rekey replaces the cluster's shares with commands, and returns the output of the last one.
func rekey(t *testing.T, c *testprocess.Cluster, at *testprocess.Node) said {
	t.Helper()
	quorum := func() shell {
		return shellOf(t, at, client.Token{}).input(c.Shares[0].Reveal() + "\n" + c.Shares[1].Reveal())
	}
	var made struct{ Shares []string }
	got := quorum().run("operator", "rekey", "--format", "json")
	if err := json.Unmarshal([]byte(got.out), &made); err != nil || len(made.Shares) != len(c.Shares) {
		t.Fatalf("%d new shares: %v, exit code %d, %s", len(made.Shares), err, got.code, got.err)
	}
	for i, share := range made.Shares {
		c.Shares[i] = client.NewShare(share)
	}
	return quorum().run("operator", "rekey")
}

// A rekey succeeds without a node that is down, and says what that node will need.
func TestRekeyWarnsOfANodeThatIsDown(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	down := c.Nodes[2]
	id := identityOf(t, down)["node_id"]
	if err := down.Terminate(); err != nil {
		t.Fatal(err)
	}
	mustPut(t, clientOf(t, c, c.Nodes[0]), "before", "v")
	got := rekey(t, c, c.Nodes[0])
	got.wants(t, 0, "The new shares are now active", fmt.Sprint(id), "it will restart sealed", "'conclave operator unseal' on that node with the new shares")
	if warnings := strings.Count(got.out, "Warning: "); warnings != 1 {
		t.Errorf("%d warnings, want 1:\n%s", warnings, got.out)
	}
	mustPut(t, clientOf(t, c, c.Nodes[0]), "after", "v")
	if err := down.Start(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the new shares unseal the node", down.Unseal) // once it has replicated the rekey
	wantValue(t, clientOf(t, c, down), "after", "v")
}

// writeOn has a client write to each node until it is stopped. No write may fail.
func writeOn(t *testing.T, c *testprocess.Cluster) (stop func(), writers *sync.WaitGroup) {
	ctx, stop := context.WithCancel(t.Context())
	writers = &sync.WaitGroup{}
	for i, n := range c.Nodes {
		cl := clientOf(t, c, n)
		writers.Go(func() {
			for written := 0; ; written++ {
				_, err := cl.Secrets.Put(context.WithoutCancel(ctx), fmt.Sprintf("busy/%d", i),
					client.Data{"v": client.Text(fmt.Sprint(written))}, client.PutOptions{})
				if err != nil {
					t.Errorf("node %d, after %d writes: %v", i, written, err)
					return
				}
				if ctx.Err() != nil {
					return
				}
			}
		})
	}
	t.Cleanup(func() { stop(); writers.Wait() })
	return stop, writers
}

// Key holders generate a root token without having a token. The audit log has each step, but neither a share nor the token.
func TestRootTokenByCommands(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1})
	sh := shellOf(t, c.Nodes[0], client.Token{})
	sh.run("operator", "generate-root", "--status").wants(t, 0, "Nothing is in progress")
	sh.run("operator", "generate-root", "--decode", c.Shares[0].Reveal()).wants(t, 1, "does not accept a key share as an argument", "!"+c.Shares[0].Reveal())
	sh.run("operator", "generate-root").wants(t, 1, "no key share was given")
	first := sh.input(c.Shares[0].Reveal()).run("operator", "generate-root")
	first.wants(t, 0, "shown 1 of 2 shares (1)", "The next key holder runs: conclave operator generate-root")
	sh.run("operator", "generate-root", "--cancel").wants(t, 3, "only a key holder can cancel")
	sh.input(c.Shares[0].Reveal()).run("operator", "generate-root").wants(t, 0, "share 1 was given already")
	last := sh.input(c.Shares[2].Reveal()).run("operator", "generate-root")
	last.wants(t, 0, "Encoded root token:")
	sh.input(after(t, last.out, "Encoded root token:")+"\nwrong\n").run("operator", "generate-root", "--decode").wants(t, 1, "the one-time password does not match it")
	read := sh.input(after(t, last.out, "Encoded root token:")+"\n"+after(t, first.out, "One-time password:")+"\n").run("operator", "generate-root", "--decode")
	read.wants(t, 0, "Root token:")
	token := after(t, read.out, "Root token:")
	shellOf(t, c.Nodes[0], client.NewToken(token)).run("token", "lookup").wants(t, 0, "root")

	// One person with all shares needs one command.
	alone := sh.input(c.Shares[1].Reveal()+"\n"+c.Shares[2].Reveal()).run("operator", "generate-root")
	alone.wants(t, 0, "Root token:")
	log := strings.Join(recordsOf(t, c.Nodes[0]), "\n")
	if steps := strings.Count(log, `"path":"sys/generate-root/attempt"`); steps < 6 {
		t.Errorf("the audit log has %d steps", steps)
	}
	for _, secret := range []string{c.Shares[0].Reveal(), c.Shares[1].Reveal(), token, after(t, first.out, "One-time password:"),
		after(t, alone.out, "Root token:")} {
		if strings.Contains(log, secret) {
			t.Error("the audit log shows a secret")
		}
	}
}

// after is what a line says after its label.
func after(t *testing.T, text, label string) string {
	t.Helper()
	_, rest, found := strings.Cut(text, label)
	value, _, _ := strings.Cut(strings.TrimLeft(rest, " "), "\n")
	if !found || value == "" {
		t.Fatalf("no %q", label)
	}
	return value
}
