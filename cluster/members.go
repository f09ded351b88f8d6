package cluster

import (
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/consensus/quorum"
)

// Member is one node of the cluster as this node sees it.
type Member struct {
	Peer
	Voter  bool
	Leader bool
	// Known means that Lag and Contact are valid: only on the leader, once the member has accepted a message in this term.
	Known   bool
	Lag     uint64        // number of entries by which its log trails the leader's commit index
	Contact time.Duration // time since it last accepted a message
	// Obstacle is Status.Obstacle as of this node's last probe of the member.
	Obstacle string

	slack   time.Duration // see links.slack
	backlog uint64        // Lag without the entries that are still on their way to a distant member
}

// committedConfig holds the newest committed Raft configuration and its index. Raft does not expose them, and membership changes
// need them as a precondition.
type committedConfig struct {
	logger  *slog.Logger
	removed func() // called without mu held when a member is removed

	mu            sync.Mutex
	index         uint64
	configuration raft.Configuration
	members       map[raft.ServerID]raft.ServerSuffrage
}

// update records a committed configuration and logs what has changed, so that every member's log shows who joined and left.
func (r *committedConfig) update(c raft.Configuration, index uint64) {
	if r.store(c, index) {
		r.removed()
	}
}

// store records c, and reports whether a member was removed.
func (r *committedConfig) store(c raft.Configuration, index uint64) (gone bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index <= r.index {
		return false
	}
	next := map[raft.ServerID]raft.ServerSuffrage{}
	for _, s := range c.Servers {
		next[s.ID] = s.Suffrage
		if was, there := r.members[s.ID]; r.members != nil && (!there || was != s.Suffrage) {
			r.logger.Info("membership", "index", index, "member", s.ID, "now", strings.ToLower(s.Suffrage.String()))
		}
	}
	for id := range r.members {
		if _, there := next[id]; !there {
			r.logger.Info("membership", "index", index, "member", id, "now", "removed")
			gone = true
		}
	}
	r.index, r.configuration, r.members = index, c, next
	return gone
}

// latest returns the newest committed membership and its index.
func (r *committedConfig) latest() (raft.Configuration, uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.configuration.Clone(), r.index
}

func (r *committedConfig) at() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.index
}

// has reports whether id is in the newest committed configuration.
func (r *committedConfig) has(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, there := r.members[raft.ServerID(id)]
	return there
}

// membership reports the members and their replication progress. It changes nothing, and calls no other node.
type membership struct {
	cfg        *Config
	raft       *raftHandle
	transport  *trackedTransport
	leadership *leadership
	links      *links

	eligibility *eligibility

	fittedVoteTime atomic.Int64 // voteTime as of the last round of probes, for the path of a write
}

// Members lists the members. The newest change in it may not be committed yet.
func (n *Node) Members() []Member {
	return n.members.all()
}

func (ms *membership) all() []Member {
	_, leaderID := ms.raft.LeaderWithID()
	term := ms.leadership.now().term
	commit := ms.raft.CommitIndex()
	var all []Member
	for _, s := range ms.raft.GetConfiguration().Configuration().Servers {
		m := Member{
			Peer:  Peer{string(s.ID), string(ms.transport.at(s.ID, s.Address))},
			Voter: s.Suffrage == raft.Voter, Leader: s.ID == leaderID, slack: ms.links.slack(string(s.ID)),
			Obstacle: ms.obstacleOf(string(s.ID)),
		}
		if term != nil {
			if m.ID == ms.cfg.ID {
				m.Known = true
			} else if matched, ago, ok := ms.transport.progress(s.ID, term.number); ok {
				m.Known, m.Contact = true, ago
				m.Lag = commit - min(matched, commit)
				// The newest accepted message is up to two round trips old, which can be more than the largest slack.
				m.backlog = ms.transport.backlog(s.ID, m.Lag, ms.cfg.HeartbeatTimeout+m.slack)
			}
		}
		all = append(all, m)
	}
	return all
}

func (ms *membership) obstacleOf(id string) string {
	if id == ms.cfg.ID {
		return ms.eligibility.obstacle()
	}
	return ms.links.of(id).obstacle
}

// HomeOf returns a member's address in the Raft configuration.
func (n *Node) HomeOf(id string) (address string, ok bool) {
	return n.members.addressOf(id)
}

func (ms *membership) addressOf(id string) (address string, ok bool) {
	for _, s := range ms.raft.GetConfiguration().Configuration().Servers {
		if s.ID == raft.ServerID(id) {
			return plainAddress(s.Address), true
		}
	}
	return "", false
}

// NameOf returns the node name that a member last reported. It is empty if the member has none, or has not responded since this
// node started.
func (n *Node) NameOf(id string) string {
	name, _ := n.poller.names.Load(id)
	text, _ := name.(string)
	return text
}

// peers returns the other members.
func (ms *membership) peers() []Peer {
	var others []Peer
	for _, m := range ms.all() {
		if m.ID != ms.cfg.ID {
			others = append(others, m.Peer)
		}
	}
	return others
}

func (ms *membership) member(id string) (Member, bool) {
	for _, m := range ms.all() {
		if m.ID == id {
			return m, true
		}
	}
	return Member{}, false
}

// live reports whether a member is responding to the leader.
func (ms *membership) live(m Member) bool {
	return m.ID == ms.cfg.ID || m.Known && m.Contact <= ms.cfg.HeartbeatTimeout+m.slack
}

// canCommit reports whether a member would count towards a quorum: it responds to the leader, and can store entries. Every decision
// that takes a vote away or gives one counts members by this rule.
func (ms *membership) canCommit(m Member) bool {
	return quorum.Node{Responds: ms.live(m), Obstacle: m.Obstacle}.CanCommit()
}

// FailureTolerance returns how many more voters may fail, or a negative number if the quorum is lost. responds says which other
// members are up.
func (n *Node) FailureTolerance(responds func(Member) bool) int {
	voters := 0
	var committing []string
	for _, m := range n.members.all() {
		if !m.Voter {
			continue
		}
		voters++
		if (quorum.Node{Responds: m.ID == n.cfg.ID || responds(m), Obstacle: m.Obstacle}).CanCommit() {
			committing = append(committing, m.ID)
		}
	}
	return quorum.Tolerance(voters, len(n.Cuts().Connected(committing)))
}

// fit reports whether a member can commit, and is caught up.
func (ms *membership) fit(m Member) bool {
	return ms.canCommit(m) && ms.caughtUp(m)
}

// caughtUp reports whether a member is live, and near enough to the end of the log to vote or lead.
func (ms *membership) caughtUp(m Member) bool {
	lag := m.Lag
	if m.slack > 0 {
		lag = m.backlog
	}
	return ms.live(m) && lag <= ms.cfg.PromoteLag
}
