package cluster

import (
	"strconv"
	"time"

	"github.com/hashicorp/raft"
)

// raftHandle wraps hashicorp/raft with the queries that the node needs. The other components get it before Raft is started.
type raftHandle struct {
	cfg       *Config
	life      *lifecycle
	receiving *snapshotTracker

	*raft.Raft               // set by Start
	started    chan struct{} // closed when Raft is running
}

// isLeader reports whether Raft is in the leader state, even if the term's first entry is not applied yet.
func (lib *raftHandle) isLeader() bool {
	select {
	case <-lib.started:
		return lib.State() == raft.Leader
	case <-lib.life.ctx.Done():
		return false
	}
}

// replicatesTo reports whether this node is the leader in term and id is a member.
func (lib *raftHandle) replicatesTo(id raft.ServerID, term uint64) bool {
	if !lib.isLeader() || lib.CurrentTerm() != term {
		return false
	}
	for _, s := range lib.GetConfiguration().Configuration().Servers {
		if s.ID == id {
			return true
		}
	}
	return false
}

// awaitsVotes reports whether this node is a candidate in term, and its election timeout has not passed after that much time.
func (lib *raftHandle) awaitsVotes(term uint64, after time.Duration) bool {
	select {
	case <-lib.started:
		return lib.State() == raft.Candidate && lib.CurrentTerm() == term && after < lib.ReloadableConfig().ElectionTimeout
	default:
		return false
	}
}

// otherVoters returns the voters other than this node, the quorum size, and whether this node is a voter.
func (lib *raftHandle) otherVoters() (others []raft.Server, need int, votes bool) {
	servers := lib.GetConfiguration().Configuration().Servers
	voters := 0
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		voters++
		if string(s.ID) == lib.cfg.ID {
			votes = true
		} else {
			others = append(others, s)
		}
	}
	return others, voters/2 + 1, votes
}

// votersExcept returns the set of voters without leader.
func (lib *raftHandle) votersExcept(leader string) map[string]bool {
	voters := map[string]bool{}
	for _, s := range lib.GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != leader {
			voters[string(s.ID)] = true
		}
	}
	return voters
}

// logEnd returns the term and index of this node's last entry, as elections compare them.
func (lib *raftHandle) logEnd() (term, index uint64) {
	s := lib.Stats()
	number := func(name string) uint64 {
		v, _ := strconv.ParseUint(s[name], 10, 64) // Raft always puts numbers there
		return v
	}
	term, index = number("last_log_term"), number("last_log_index")
	if i := number("last_snapshot_index"); i > index {
		return number("last_snapshot_term"), i
	}
	return term, index
}
