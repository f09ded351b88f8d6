package process_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// release builds the binary of a release, or skips the test where the
// checkout has no history.
func release(t *testing.T, commit string) string {
	t.Helper()
	old, err := testprocess.BuildRelease(t.Context(), t.TempDir(), commit)
	if errors.Is(err, testprocess.ErrNoHistory) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	return old
}

// A cluster of an earlier release is upgraded node by node under load, and one node is downgraded on the way. Half-way, each
// newer feature works or is rejected, and no node fails. New features start once the last node supports them; from then on the
// old binary rejects the data without changing it, and its CLI still works. A release that has this version's feature level rejects
// nothing, and can use the data even then.
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	from := testprocess.UpgradeSources()
	if *allReleases {
		from["c3ef99d"] = 6
	}
	for commit, level := range from {
		t.Run(commit, func(t *testing.T) { rollingUpgrade(t, release(t, commit), level) })
	}
}

var allReleases = flag.Bool("all-releases", false, "TestRollingUpgrade also starts from the releases that are not in testprocess.UpgradeSources")

func rollingUpgrade(t *testing.T, old string, oldLevel uint64) {
	c := startCluster(t, testprocess.Options{Binary: old, Nodes: 3, Env: ownAWSCredentials,
		Args: []string{"--raft-snapshot-threshold", "256", "--raft-snapshot-interval", "500ms"}})
	l := startLoad(t, c)
	step := func(n *testprocess.Node, binary, what string) {
		t.Helper()
		if err := n.Terminate(); err != nil {
			t.Fatal(err)
		}
		n.Binary = binary
		revive(t, n)
		awaitWrites(t, l, l.acks.count()+50)
		for _, through := range c.Nodes {
			path := fmt.Sprintf("upgrade/%s/%s", strings.ReplaceAll(what, " ", "-"), through.Name)
			if _, err := clientOf(t, c, through).Secrets.Put(testwait.Context(t), path, client.Data{"v": client.Text(what)}, client.PutOptions{}); err != nil {
				t.Fatalf("%s: writing through %s: %v", what, through.Name, err)
			}
		}
	}
	level := func(n *testprocess.Node) uint64 {
		t.Helper()
		s, err := clientOf(t, c, n).Status(testwait.Context(t))
		if err != nil {
			t.Fatal(err)
		}
		return s.FeatureLevel
	}
	gossipKey := identityOf(t, c.Nodes[0])["gossip_key"]
	step(c.Nodes[0], binary, "first up")
	step(c.Nodes[1], binary, "second up")
	rejected := useFeatures(t, c, c.Nodes[1], oldLevel, features(t))
	useRestoreOptions(t, c, c.Nodes[1], oldLevel)
	useRekey(t, c, c.Nodes[1], oldLevel)
	step(c.Nodes[0], old, "first back")
	useFeatures(t, c, c.Nodes[1], oldLevel, nil)
	if got := level(c.Nodes[1]); got != oldLevel {
		t.Errorf("with two old nodes the feature level is %d", got)
	}
	step(c.Nodes[0], binary, "first up again")
	for _, n := range c.Nodes {
		if oldLevel == fsm.LevelFirst && identityOf(t, n)["gossip_key"] != gossipKey {
			t.Errorf("%s has another key of gossip while a node of the first release is a member", n.Name)
		}
	}
	step(c.Nodes[2], binary, "third up")
	testwait.For(t, "the feature level rises", func(context.Context) error {
		if got := level(c.Nodes[0]); got < fsm.FeatureLevel {
			return fmt.Errorf("it is %d", got)
		}
		return nil
	})
	if oldLevel == fsm.LevelFirst {
		awaitGossipKey(t, gossipKey, c.Nodes...)
	}
	awaitWrites(t, l, l.acks.count()+50)
	useFeatures(t, c, c.Nodes[0], fsm.FeatureLevel, rejected)
	useRekey(t, c, c.Nodes[0], fsm.FeatureLevel)
	oldCLI := shellOf(t, c.Nodes[0], c.RootToken)
	oldCLI.binary = old
	useOldCLI(t, oldCLI)

	if oldLevel < fsm.FeatureLevel {
		rejectsDowngrade(t, c.Nodes[2], old)
	} else {
		step(c.Nodes[2], old, "third back")
		useFeatures(t, c, c.Nodes[0], fsm.FeatureLevel, nil)
	}
	step(c.Nodes[2], binary, "third up again")

	if err := l.stop(); err != nil {
		t.Error(err)
	}
	awaitAgreement(t, c, 1)
	l.acks.verify(t, c)

	if oldLevel >= fsm.LegacyLevel { // the first release has no snapshots
		file := backUpWithOldCLI(t, c, oldCLI, oldLevel)
		if oldLevel < fsm.FeatureLevel {
			rejectsSnapshot(t, c, old, file)
		} else {
			l.acks.verify(t, restoredBy(t, old, file, c))
		}
		l.acks.verify(t, restored(t, file, c))
		restoreKeepingAccess(t, c, file)
	}
}

// rejectsDowngrade restarts a node with an old binary, which must exit.
func rejectsDowngrade(t *testing.T, n *testprocess.Node, old string) {
	if err := n.Terminate(); err != nil {
		t.Fatal(err)
	}
	n.Binary = old
	before := logOf(t, n)
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Exited():
	case <-time.After(testwait.Timeout):
		t.Error("the old release goes on with data of a level that it does not know")
	}
	t.Logf("the old release said:\n%s", logOf(t, n)[len(before):])
}

func logOf(t *testing.T, n *testprocess.Node) string {
	t.Helper()
	raw, err := os.ReadFile(n.LogFile)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}
