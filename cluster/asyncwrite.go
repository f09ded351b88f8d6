package cluster

import (
	"context"
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// hashicorp/raft makes the leader write an entry before sending it, so a commit waits for two disk writes in a row. Here the
// leader's write returns at once and continues asynchronously, in parallel with the followers' writes (Ongaro's thesis, 10.2.1).
//
// Raft counts the leader's copy as soon as the write returns. That alone cannot commit the entry: a follower's acknowledgement is
// needed too, and trackedTransport holds it back until the leader's copy is durable. So every committed entry is still on the
// leader's disk.
//
// Every other write waits for the asynchronous one. That also covers losing leadership: a node writes the new term before it
// responds to another leader or candidate, so by then every entry that it claims to have is durable.

// asyncWrite is a log write that runs in the background.
type asyncWrite struct {
	first, last uint64
	done        chan struct{} // closed when it is durable, or the disk has failed
}

var errNotDurable = errors.New("the leader's own log write failed")

// sharesCommit reports whether logs are the leader's own commands and cannot commit without another voter's acknowledgement.
// Raft's main loop calls it, so role and membership cannot change during the call.
func (lib *raftHandle) sharesCommit(logs []*raft.Log) bool {
	select {
	case <-lib.started:
	default:
		return false
	}
	if len(logs) == 0 || lib.State() != raft.Leader || slices.ContainsFunc(logs, func(l *raft.Log) bool { return l.Type != raft.LogCommand }) {
		return false
	}
	_, need, _ := lib.otherVoters()
	return need > 1
}

// waitAsync waits for the asynchronous write, if there is one.
func (d *disk) waitAsync() {
	if a := d.async.Load(); a != nil {
		<-a.done
	}
}

// durable waits until this node's disk has the entries up to index.
func (d *disk) durable(ctx context.Context, index uint64) error {
	if a := d.async.Load(); a != nil && a.first <= index {
		select {
		case <-a.done:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if d.failed.Load() {
		return errNotDurable
	}
	return nil
}

// storeAsync starts writing logs in the background, unless the node has stopped.
func (l *watchedLog) storeAsync(logs []*raft.Log) (begun bool) {
	l.disk.waitAsync()
	a := &asyncWrite{logs[0].Index, logs[len(logs)-1].Index, make(chan struct{})}
	end := func() {
		l.disk.async.CompareAndSwap(a, nil)
		close(a.done)
	}
	l.disk.async.Store(a)
	begun = l.lib.life.spawn(func() {
		defer end() // also when the write fails, which ends the goroutine
		l.disk.watch(appendWrite, appending, func() error { return l.LogStore.StoreLogs(logs) })
	})
	if !begun {
		end()
	}
	return begun
}

// LastIndex includes entries that are still being written asynchronously, as Raft expects.
func (l *watchedLog) LastIndex() (uint64, error) {
	if a := l.disk.async.Load(); a != nil {
		return a.last, nil
	}
	return l.LogStore.LastIndex()
}
