package process_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A member's data directory that is told to join another cluster fails loudly, and an empty node beside a cluster does not
// initialize a second one.
func TestTwoClustersAreKeptApart(t *testing.T) {
	t.Parallel()
	one, other := startCluster(t, testprocess.Options{Nodes: 1}), startCluster(t, testprocess.Options{Nodes: 1})
	token, err := clientOf(t, one).Operator.CreateJoinToken(testwait.Context(t), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, c := range []*testprocess.Cluster{one, other} {
		s, err := statusOf(testwait.Context(t), c, c.Nodes[0])
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, s.ClusterID)
	}
	n := other.Nodes[0]
	if err := n.Terminate(); err != nil {
		t.Fatal(err)
	}
	n.Args = []string{"--join", one.Nodes[0].API, "--join-token", token.Token.Reveal()}
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Exited():
	case <-time.After(testwait.Timeout):
		t.Error("a member of one cluster ignores the token of another")
	}
	for _, id := range ids {
		if said := logOf(t, n); !strings.Contains(said, id) {
			t.Errorf("cluster %s is not named in\n%s", id, said)
		}
	}

	empty, err := testprocess.Empty(testprocess.Options{Binary: binary, Dir: testenv.LogDir(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := empty.Stop(); err != nil {
			t.Error(err)
		}
	})
	first := empty.Nodes[0]
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	outside := shellOf(t, first, client.Token{})
	testwait.For(t, "the empty node answers", func(context.Context) error {
		if got := outside.run("status"); got.err != "" {
			return errors.New(got.err)
		}
		return nil
	})
	outside.run("operator", "init", "--address", first.API, "--address", one.Nodes[0].API).wants(t, 5, ids[0], "--join")
	outside.run("operator", "init").wants(t, 0)
}
