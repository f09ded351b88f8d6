package server

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// ownTail is how many entries corruptTail appends: more than the others write while
// the node is stopped, so that none of them has the last one.
const ownTail = 50

const neverCommitted = "never committed"

// corruptTail appends entries that no other node has to the log of a stopped leader, as if it had died before it could send them. It
// corrupts the last one on disk, and returns its index. No other node may write in that leader's term afterwards: Raft would take these
// entries for that node's, and never apply the real ones.
func corruptTail(t *testing.T, dataDir string) uint64 {
	t.Helper()
	dir := filepath.Join(dataDir, raftDir)
	log, err := raftlog.Open(dir, raftlog.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	last, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	var e raft.Log
	if err := log.GetLog(last, &e); err != nil {
		t.Fatal(err)
	}
	var tail []*raft.Log
	for range ownTail {
		last++
		tail = append(tail, &raft.Log{Index: last, Term: e.Term, Type: raft.LogNoop, Data: []byte(neverCommitted)})
	}
	if err := errors.Join(log.StoreLogs(tail), log.Close()); err != nil {
		t.Fatal(err)
	}
	db, err := bbolt.Open(filepath.Join(dir, raftlog.FileName), 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	key := binary.BigEndian.AppendUint64(nil, last)
	err = db.Update(func(tx *bbolt.Tx) error {
		b := tx.Bucket([]byte("logs"))
		stored := append([]byte(nil), b.Get(key)...)
		stored[len(stored)/2] ^= 1
		return b.Put(key, stored)
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	return last
}

// L11: a node whose last entry is corrupt, and on no other node, still starts. It abstains from elections until its log is as
// long again, and then recovers fully, without an operator.
func TestRottenTailIsGivenUp(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second, third := f.join(), f.join()
	f.unseal(second)
	testwait.For(t, "all three vote", func(context.Context) error {
		for _, m := range f.first.member.node.Members() {
			if !m.Voter {
				return errNotYet
			}
		}
		return nil
	})
	// The leader stops last, so it has nobody to transfer its leadership to. From here on it is the third node.
	nodes := []*Node{f.first, second, third}
	testwait.For(t, "one leads", func(context.Context) error {
		i := slices.IndexFunc(nodes, func(n *Node) bool { return n.member.node.IsLeader() })
		if i < 0 {
			return errNotYet
		}
		nodes[i], nodes[2] = nodes[2], nodes[i]
		return nil
	})
	if err := errors.Join(nodes[0].Close(), nodes[1].Close(), nodes[2].Close()); err != nil {
		t.Fatal(err)
	}
	index := corruptTail(t, nodes[2].cfg.DataDir)
	f.first, second, third = startNode(t, restarted(nodes[0])), startNode(t, restarted(nodes[1])), nodes[2]
	f.unseal(f.first)
	third = startNode(t, restarted(third))
	if note, err := third.member.log.GetUint64([]byte("ConclavePromised")); err != nil || note != index {
		t.Errorf("it notes that it had promised up to %d, %v; want %d", note, err, index)
	}
	testwait.For(t, "it has as much log again", func(context.Context) error {
		if _, err := f.joinToken(); err != nil {
			return err
		}
		if applied, _ := third.member.machine.Applied(); applied < index {
			return errNotYet
		}
		return nil
	})
	testwait.For(t, "the note is gone", func(context.Context) error {
		note, err := third.member.log.GetUint64([]byte("ConclavePromised"))
		if err == nil && note != 0 {
			err = errNotYet
		}
		return err
	})
	var kept raft.Log
	if err := third.member.log.GetLog(index-1, &kept); err != nil || string(kept.Data) == neverCommitted {
		t.Errorf("it has not replaced the intact part of its tail: %v", err)
	}
	at, sum := third.member.machine.StateHash()
	if other, known := second.member.machine.HashAt(at); known && other != sum {
		t.Errorf("its state differs at entry %d", at)
	}
}

// L11: the only voter does not drop an entry that no other node can have, and says what to do.
func TestRottenTailOfTheOnlyVoter(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	corruptTail(t, f.first.cfg.DataDir)
	cfg := Config{DataDir: f.first.cfg.DataDir}
	for _, l := range []*ListenConfig{&cfg.API.ListenConfig, &cfg.Peer, &cfg.Gossip} {
		l.Address = "127.0.0.1:0"
	}
	cfg.HTTP.Address = "127.0.0.1:0"
	n, err := Start(f.ctx, cfg, slog.New(slog.DiscardHandler))
	if err == nil {
		t.Fatal(errors.Join(errors.New("it started"), n.Close()))
	}
	var dir *DataDirError
	if !errors.As(err, &dir) || !strings.Contains(dir.Hint, "backup") || !strings.Contains(dir.Problem, "only voter") {
		t.Errorf("got %v", err)
	}
}

// A removed node that returns exits, saying what happened and what to do.
func TestRemovedNodeSaysSo(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	second := f.join()
	testwait.For(t, "it votes", func(context.Context) error {
		for _, m := range f.first.member.node.Members() {
			if !m.Voter {
				return errNotYet
			}
		}
		return nil
	})
	id := second.id.NodeID
	if err := f.first.RemoveMember(f.ctx, callerOf(f.made.RootToken), id); err != nil {
		t.Fatal(err)
	}
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	again := startNode(t, restarted(second))
	ended := make(chan error, 1)
	go func() { ended <- again.Wait() }()
	select {
	case err := <-ended:
		var wrong *DataDirError
		if !errors.As(err, &wrong) || !strings.Contains(wrong.Problem, "removed") || !strings.Contains(wrong.Hint, "join-token") {
			t.Errorf("it ended with %v", err)
		}
	case <-time.After(testwait.Timeout):
		t.Error("it still runs, and says nothing")
	}
}
