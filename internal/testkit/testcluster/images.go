package testcluster

import (
	"errors"
	"math"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
)

// An Image is a copy of a node's disk.
type Image struct {
	disk *disk
	Last uint64 // the end of its log
	Term uint64
}

// Image copies the disk of a stopped node.
func (r *Replica) Image() (Image, error) {
	image := Image{disk: r.disk.after(100, r.sim.crash(0))}
	err := r.offline(func(_ *fsm.Machine, log *raftlog.Store, _ *snapshot.Store) error {
		last, lastErr := log.LastIndex()
		term, termErr := log.GetUint64([]byte("CurrentTerm"))
		image.Last, image.Term = max(last, r.covered), term
		return errors.Join(lastErr, termErr)
	})
	return image, err
}

// FirstImage returns the first node, and a copy of its disk from before any other had joined. ok is false if it was never alone,
// or the others have old certificates, which it would reject.
func (s *Sim) FirstImage() (_ *Replica, _ Image, ok bool) {
	if s.alone == nil {
		return nil, Image{}, false
	}
	return s.replica(s.founders[0].ID), Image{disk: s.alone.disk.after(100, s.crash(0))}, true
}

// Restore replaces the disk of a stopped node. Its last responses must have arrived.
func (r *Replica) Restore(image Image) {
	r.disk = image.disk
	r.sim.acks.forget(r.ID)
}

// Wipe leaves a stopped node with only its identity.
func (r *Replica) Wipe() { r.Restore(Image{disk: newDisk()}) }

// TryImage runs a stopped node from an image on which it must halt, until wait returns, and then gives it its disk back. The
// Witness ignores what the node itself applies meanwhile, but not what it makes the others apply.
func (r *Replica) TryImage(image Image, wait func(*Process)) error {
	own, forked := r.disk, r.forked.Swap(math.MaxUint64)
	r.Restore(image)
	err := r.Start()
	if err == nil {
		r.Process().doomed.Store(true)
		wait(r.Process())
		r.Kill(Killed)
	}
	r.Restore(Image{disk: own})
	r.forked.Store(forked)
	return err
}

// TriesImage reports whether TryImage runs. Clients must not use the node then: until it reaches another, it cannot know that its
// data is old.
func (r *Replica) TriesImage() bool { return r.forked.Load() == math.MaxUint64 }

// LimitCatchUp lets the node receive entries only up to index, as if the later ones did not fit into the same message, and the
// next message were still on its way. 0 ends that.
func (r *Replica) LimitCatchUp(index uint64) { r.limit.Store(index) }

// limitedTransport implements LimitCatchUp.
type limitedTransport struct {
	cluster.Transport
	sim *Sim
}

func (t limitedTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	limit := t.sim.replica(string(id)).limit.Load()
	if limit <= req.PrevLogEntry || req.PrevLogEntry+uint64(len(req.Entries)) <= limit {
		return t.Transport.AppendEntries(id, to, req, resp)
	}
	short := *req
	short.Entries, short.LeaderCommitIndex = req.Entries[:limit-req.PrevLogEntry], min(limit, req.LeaderCommitIndex)
	if err := t.Transport.AppendEntries(id, to, &short, resp); err != nil || !resp.Success {
		return err
	}
	return clustertest.ErrLost // the leader would take the response for that of all entries
}
