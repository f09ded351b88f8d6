package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Raft's messages travel on connections that the leader opens, but a follower's reads and writes travel on one that the follower
// opens. A firewall can cut either kind alone, and Raft notices only the first. So members probe their links with status calls,
// and each status lists the members that its sender cannot reach.
//
// Example: a firewall drops what arrives at the peer port of the leader n1. n2 and n3 still get its heartbeats, but their probes
// of n1 fail. n1's own probes succeed, and their responses tell it so. It transfers leadership to n2 (reachability.go).
//
// A node of an earlier release answers probes, but lists nothing, so its links count as working.

const (
	// cutAfter is the number of consecutive unanswered probes above which a link is cut. Counting probes instead of time keeps a
	// process that was paused from finding all its links cut.
	cutAfter = 4
	// recheckTimeout is how long a request waits for a non-voter whose link is cut. That is enough for a nearby node that has just
	// come back; the next probe finds a distant one.
	recheckTimeout = 100 * time.Millisecond
	// A member is distant from a round trip of distantRTT on. Its timeouts grow by slackRounds round trips, up to maxSlack: a call on
	// a new connection takes three, with TCP and TLS.
	distantRTT  = 10 * time.Millisecond
	slackRounds = 4
	maxSlack    = 800 * time.Millisecond
)

var errLinkCut = errors.New("it has not responded to this node's recent probes; run 'conclave operator diagnose'")

// A link is what this node knows about its calls to one member.
type link struct {
	unanswered int           // probes sent since the last response
	rtt        time.Duration // follows a shorter round trip at once, and a longer one slowly

	// These are from the last response.
	unreached []string
	obstacle  string
	voteTime  time.Duration
}

func (l link) cut() bool { return l.unanswered > cutAfter }

// links holds the state of this node's links. The zero value knows of no cut and no distant member.
type links struct {
	mu sync.Mutex
	to map[string]link // by member id
}

func (ls *links) of(id string) link {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.to[id]
}

// probing counts one more probe for each of members, and forgets all other links.
func (ls *links) probing(members []Member) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	next := make(map[string]link, len(members))
	for _, m := range members {
		l := ls.to[m.ID]
		l.unanswered++
		next[m.ID] = l
	}
	ls.to = next
}

// answered records the response to a probe of id.
func (ls *links) answered(id string, s Status, took time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l, probed := ls.to[id]; probed {
		ls.to[id] = link{
			rtt:       min(took, l.rtt+(took-l.rtt)/4),
			unreached: strings.Fields(s.Unreached),
			obstacle:  s.Obstacle(),
			voteTime:  s.VoteTime,
		}
	}
}

// slack returns how much longer than on a local network an exchange with id may take.
func (ls *links) slack(id string) time.Duration {
	if rtt := ls.of(id).rtt; rtt >= distantRTT {
		return min(slackRounds*rtt, maxSlack)
	}
	return 0
}

// unreached returns the sorted ids of the members to which this node's link is cut.
func (ls *links) unreached() (ids []string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for id, l := range ls.to {
		if l.cut() {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// calm reports whether every probe has its response, and none of those lists a cut.
func (ls *links) calm() bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.to {
		if l.unanswered > 0 || len(l.unreached) > 0 {
			return false
		}
	}
	return true
}

// probeInterval is the time between two probes of a link that is in doubt.
func (c *Config) probeInterval() time.Duration { return c.RPCTimeout / (cutAfter + 1) }

// The prober probes this node's links.
type prober struct {
	cfg         *Config
	life        *lifecycle
	raft        *raftHandle
	links       *links
	members     *membership
	eligibility *eligibility
}

// run probes every link that has a voter at either end, until the node stops. A probe does not wait for the previous one, so one
// lost message cuts no link.
func (pb *prober) run() {
	for {
		backoff.Sleep(pb.life.ctx, pb.cfg.probeInterval())
		if rest := pb.cfg.HeartbeatTimeout - pb.cfg.probeInterval(); rest > 0 && pb.links.calm() {
			backoff.Sleep(pb.life.ctx, rest)
		}
		if pb.life.ctx.Err() != nil {
			return
		}
		pb.fitTimeouts()
		_, _, votes := pb.raft.otherVoters()
		members := slices.DeleteFunc(pb.members.all(), func(m Member) bool { return m.ID == pb.cfg.ID || !votes && !m.Voter })
		pb.links.probing(members)
		for _, m := range members {
			pb.life.spawn(func() { _ = pb.probe(pb.life.ctx, m.Peer, pb.cfg.RPCTimeout) }) // a failed probe stays counted
		}
	}
}

func (pb *prober) probe(ctx context.Context, p Peer, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	s, err := pb.cfg.Transport.Status(ctx, p)
	if err == nil {
		pb.links.answered(p.ID, s, time.Since(began))
	}
	return err
}

// recheck returns an error soon if m is a non-voter that is still cut off, so that the caller does not wait for it.
func (pb *prober) recheck(ctx context.Context, m Member) error {
	if m.Voter || !pb.links.of(m.ID).cut() {
		return nil
	}
	if err := pb.probe(ctx, m.Peer, recheckTimeout); err != nil {
		return fmt.Errorf("calling %s: %w: %w", m.ID, errLinkCut, err)
	}
	return nil
}

// voterSlack returns the largest slack among the voters that this node reaches.
func (ms *membership) voterSlack() (slack time.Duration) {
	for id := range ms.raft.votersExcept(ms.cfg.ID) {
		if !ms.links.of(id).cut() {
			slack = max(slack, ms.links.slack(id))
		}
	}
	return slack
}

// voteTime returns how long the slowest of this node and the voters that it reaches needs to store a term or a vote. A write that
// takes longer than Config.DiskSlow is a stall, so no report counts for more.
func (ms *membership) voteTime() time.Duration {
	slowest := ms.eligibility.disk.speed.voteTime()
	for id := range ms.raft.votersExcept(ms.cfg.ID) {
		if l := ms.links.of(id); !l.cut() {
			slowest = max(slowest, l.voteTime)
		}
	}
	return min(slowest, ms.cfg.DiskSlow)
}

// StatusOf requests the status of a member, which may be this node. It does not wait for a non-voter that is cut off.
func (n *Node) StatusOf(ctx context.Context, m Member) (Status, error) {
	if m.ID == n.cfg.ID {
		return n.Status(), nil
	}
	return n.prober.status(ctx, m)
}

func (pb *prober) status(ctx context.Context, m Member) (Status, error) {
	if err := pb.recheck(ctx, m); err != nil {
		return Status{}, err
	}
	return pb.cfg.Transport.Status(ctx, m.Peer)
}
