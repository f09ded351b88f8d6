package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// hashicorp/raft votes by stricter rules than Raft has (Ongaro's dissertation, 4.1 and 4.2.2). During a membership change, they can
// leave a running majority without any node that can be elected. This file avoids that; jepsen/spin has a model of it.

var (
	errNoVoter = errors.New("this node is not a voter, and starts no election")
	errVoting  = errors.New("this node is taking part in another election")
)

// withKnownCandidate lets Raft vote for a candidate that became a voter in entries which this node lacks (L22). Raft rejects a
// candidate whose id is not a voter in its own configuration, and uses the id for nothing else: it records votes by address. So the
// request gets a voter's id. A candidate without a newer log cannot know a newer configuration, and stays rejected.
func (lib *raftHandle) withKnownCandidate(rpc raft.RPC) raft.RPC {
	switch m := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		known := *m
		known.ID, rpc.Command = lib.candidateID(m.ID, logPosition{m.LastLogTerm, m.LastLogIndex}), &known
	case *raft.RequestPreVoteRequest:
		known := *m
		known.ID, rpc.Command = lib.candidateID(m.ID, logPosition{m.LastLogTerm, m.LastLogIndex}), &known
	}
	return rpc
}

func (lib *raftHandle) candidateID(id []byte, end logPosition) []byte {
	voters := lib.votersExcept("")
	term, index := lib.logEnd()
	if voters[string(id)] || len(voters) == 0 || end.compare(logPosition{term, index}) <= 0 {
		return id
	}
	return []byte(slices.Sorted(maps.Keys(voters))[0])
}

// checkTimeoutNow rejects a TimeoutNow that arrives after this node has lost its vote. Raft would make it a candidate (L24).
func (lib *raftHandle) checkTimeoutNow(rpc raft.RPC) error {
	if _, is := rpc.Command.(*raft.TimeoutNowRequest); is && lib.State() == raft.Follower && !lib.votersExcept("")[lib.cfg.ID] {
		return errNoVoter
	}
	return nil
}

// checkPreVote rejects a pre-vote while this node stores a term or a vote. Raft would grant it after the write, and on slow disks
// its sender would then split the election that is under way (L28).
func (d *disk) checkPreVote(rpc raft.RPC) error {
	if _, is := rpc.Command.(*raft.RequestPreVoteRequest); is && d.voting() {
		return errVoting
	}
	return nil
}

// awaitDemotion holds back a message until a configuration in it that takes the receiver's vote is committed (L23). With that entry
// the receiver would not stand for election, nor vote for the nodes that lack it, which may still need its vote. The commit does not
// need the receiver, unless a later configuration has given it a vote. Then the earlier one is committed, though a new leader does not
// know that yet. Within its own term it does, and Raft may send an entry just before it becomes the latest configuration.
func (w *trackedTransport) awaitDemotion(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	for _, e := range req.Entries {
		if e.Type != raft.LogConfiguration || e.Index <= req.LeaderCommitIndex || hasVote(raft.DecodeConfiguration(e.Data), id) {
			continue
		}
		if e.Term < req.Term && w.voters("")[string(id)] {
			continue
		}
		if err := w.awaitCommit(logPosition{req.Term, e.Index}); err != nil {
			return err
		}
	}
	return nil
}

func hasVote(c raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(c.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}

// awaitCommit waits until this node has committed an index as the leader of a term.
func (lib *raftHandle) awaitCommit(at logPosition) error {
	for lib.isLeader() && lib.CurrentTerm() == at.term {
		if lib.CommitIndex() >= at.index && lib.CurrentTerm() == at.term {
			return nil
		}
		if backoff.Sleep(lib.life.ctx, retryPause) != nil {
			return context.Cause(lib.life.ctx)
		}
	}
	return errDeposed
}
