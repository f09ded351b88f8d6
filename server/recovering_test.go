package server

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// eraseStores leaves a stopped node with only its identity.
func eraseStores(t *testing.T, dataDir string) {
	t.Helper()
	for _, store := range []string{raftDir, stateDir, snapshotDir} {
		if err := os.RemoveAll(filepath.Join(dataDir, store)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(dataDir, raftDir), 0o700); err != nil {
		t.Fatal(err)
	}
}

// keepFirstEntry leaves a stopped node as if it had lost its data, and had received only the first log entry again.
func keepFirstEntry(t *testing.T, dataDir string) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	logDir := filepath.Join(dataDir, raftDir)
	log, err := raftlog.Open(logDir, raftlog.Options{})
	must(err)
	var first raft.Log
	last, err := log.LastIndex()
	must(errors.Join(err, log.GetLog(1, &first), log.Close()))
	eraseStores(t, dataDir)
	log, err = raftlog.Open(logDir, raftlog.Options{})
	must(err)
	must(log.SetUint64([]byte("CurrentTerm"), first.Term))
	must(errors.Join(log.SetUint64([]byte("ConclavePromised"), last), log.StoreLog(&first), log.Close()))
}

// A node whose log ends where it was the only member accepts the later members, and catches up from them. It then rejects
// other nodes again.
func TestRecoveringFirstNodeFollowsALaterMember(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	nodes := []*Node{f.first, f.join(), f.join()}
	testwait.For(t, "all nodes know three voters", func(context.Context) error {
		for _, n := range nodes {
			members := n.member.node.Members()
			if len(members) < 3 || !members[1].Voter || !members[2].Voter || len(n.member.identity.otherNodes()) < 2 {
				return errNotYet
			}
		}
		return nil
	})
	for _, n := range nodes {
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	keepFirstEntry(t, f.first.cfg.DataDir)

	first := startNode(t, restarted(f.first)).member
	for _, n := range nodes[1:] {
		if !first.admission.allowed(n.id.NodeID) {
			t.Fatal("the recovering node rejects a member that joined after its log ends")
		}
		startNode(t, restarted(n))
	}
	testwait.For(t, "the first node has recovered", func(context.Context) error {
		if first.node.Recovering() || len(first.node.Members()) != 3 {
			return errNotYet
		}
		return nil
	})
	if first.admission.allowed("unknown") {
		t.Error("the recovered node accepts a node that is no member")
	}
}

func TestRecoverRejectsANodeWithoutData(t *testing.T) {
	t.Parallel()
	node := foundCluster(t).first
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	eraseStores(t, node.cfg.DataDir)
	for _, dry := range []bool{true, false} {
		_, err := Recover(node.cfg.DataDir, dry, slog.New(slog.DiscardHandler))
		if err == nil || !strings.Contains(err.Error(), "has none of the cluster's data") {
			t.Errorf("dry run %v: got %v, want an error that says that the data is missing", dry, err)
		}
	}
	eraseStores(t, node.cfg.DataDir)
	if err := os.Remove(filepath.Join(node.cfg.DataDir, raftDir)); err != nil {
		t.Fatal(err)
	}
	_, err := Recover(node.cfg.DataDir, true, slog.New(slog.DiscardHandler))
	refusedWith(t, err, "has none of the cluster's data")
}

// changeLog stops a node, and calls change with its log.
func changeLog(t *testing.T, n *Node, change func(*raftlog.Store) error) {
	t.Helper()
	closed := n.Close()
	log, err := raftlog.Open(filepath.Join(n.cfg.DataDir, raftDir), raftlog.Options{})
	if err == nil {
		err = errors.Join(closed, change(log), log.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestDryRunOfRecoverRejectsARemovedNode(t *testing.T) {
	t.Parallel()
	node := foundCluster(t).first
	changeLog(t, node, func(log *raftlog.Store) error {
		var entry raft.Log
		last, err := log.LastIndex()
		err = errors.Join(err, log.GetLog(last, &entry))
		others := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "other", Address: "127.0.0.1:1"}}})
		return errors.Join(err, log.StoreLog(&raft.Log{Index: last + 1, Term: entry.Term, Type: raft.LogConfiguration, Data: others}))
	})
	_, err := Recover(node.cfg.DataDir, true, slog.New(slog.DiscardHandler))
	refusedWith(t, err, "was removed")
}

func TestCheckDataReportsAnOldDiskImage(t *testing.T) {
	t.Parallel()
	node := foundCluster(t).first
	changeLog(t, node, func(log *raftlog.Store) error { return log.SetUint64([]byte("conclave/rolled-back"), 100) })
	refusedWith(t, errors.Join(CheckData(t.Context(), node.cfg).Critical...), "restore of a disk image")
}

// A recovery that was interrupted after it had changed the state must be repeated. Both a start and a check of the files say so.
func TestInterruptedRecoveryMustBeRepeated(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	cfg, logger := restarted(f.first), slog.New(slog.DiscardHandler)
	interruptRecovery(t, cfg.DataDir, logger)

	const advice = "'conclave operator recover' did not finish"
	_, err := Start(t.Context(), cfg, logger)
	refusedWith(t, err, advice)
	refusedWith(t, errors.Join(CheckData(t.Context(), cfg).Critical...), advice)

	if _, err := Recover(cfg.DataDir, false, logger); err != nil {
		t.Fatal(err)
	}
	f.first = startNode(t, cfg)
	f.unseal(f.first)
	f.join() // needs the root token, and a write
}

// interruptRecovery runs a recovery that fails after it has changed the state.
func interruptRecovery(t *testing.T, path string, logger *slog.Logger) {
	t.Helper()
	dir := &dataDir{path: path, logger: logger}
	id, err := dir.open()
	if err != nil {
		t.Fatal(err)
	}
	defer dir.lock.Close()
	defer dir.disk.Close()
	snapshots, err := snapshot.New(filepath.Join(path, snapshotDir), vfs.Default, snapshotRetain)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := dir.recoverWith(readOnlySnapshots{snapshots}, id.NodeID, false); !errors.Is(err, fs.ErrPermission) {
		t.Fatalf("the recovery was not interrupted: %v", err)
	}
}

func TestOnlyNodeCannotBeRemoved(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	refusedWith(t, f.first.member.changes.remove(f.ctx, f.first.member.id.NodeID), "the only node")
}

// readOnlySnapshots interrupts a recovery at its last step.
type readOnlySnapshots struct{ raft.SnapshotStore }

func (readOnlySnapshots) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (raft.SnapshotSink, error) {
	return nil, fs.ErrPermission
}
