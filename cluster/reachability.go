package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// This file has the decisions that follow from the state of the links (links.go).

// Cuts maps a member's id to the ids of the members that it cannot reach.
type Cuts map[string][]string

// connects reports whether a and b can call each other.
func (c Cuts) connects(a, b string) bool {
	return !slices.Contains(c[a], b) && !slices.Contains(c[b], a)
}

// Connected returns a largest subset of ids in which all can call each other. Of several, it prefers the one with the earlier ids.
func (c Cuts) Connected(ids []string) []string {
	if len(ids) == 0 {
		return nil
	}
	first, rest := ids[0], ids[1:]
	neighbours := slices.DeleteFunc(slices.Clone(rest), func(id string) bool { return !c.connects(first, id) })
	with := append([]string{first}, c.Connected(neighbours)...)
	if len(neighbours) < len(rest) {
		if without := c.Connected(rest); len(without) > len(with) {
			return without
		}
	}
	return with
}

// CutsOf collects the cuts that members have reported; a nil Status is a member that did not respond. It leaves out cuts to a
// member that has just started, because the others may not have probed it since.
func (n *Node) CutsOf(all []*Status) Cuts {
	starting := func(id string) bool {
		return slices.ContainsFunc(all, func(s *Status) bool { return s != nil && s.ID == id && s.Uptime > 0 && s.Uptime < n.cfg.RPCTimeout })
	}
	c := Cuts{}
	for _, s := range all {
		if s != nil {
			c[s.ID] = slices.DeleteFunc(strings.Fields(s.Unreached), starting)
		}
	}
	return c
}

// Cuts returns this node's cut links, and those that the members it reaches have reported last. It calls no other node.
func (n *Node) Cuts() Cuts { return n.members.cuts() }

func (ms *membership) cuts() Cuts {
	c := Cuts{ms.cfg.ID: ms.links.unreached()}
	for _, p := range ms.peers() {
		if l := ms.links.of(p.ID); !l.cut() {
			c[p.ID] = l.unreached
		}
	}
	return c
}

// connectedToQuorum reports whether the voter id can call, and be called by, enough voters to form a quorum with them.
func (ms *membership) connectedToQuorum(id string) bool {
	cuts, connected := ms.cuts(), 1
	for other := range ms.raft.votersExcept(id) {
		if cuts.connects(id, other) {
			connected++
		}
	}
	return connected >= ms.quorum()
}

// yieldAfter is for how many probe intervals a leader must lack a connected quorum before it steps down. By then every report is
// newer than the first of those intervals, so a cut that has just healed deposes no leader.
const yieldAfter = 3

// preferReachable transfers leadership while no quorum is connected to this leader, until ctx ends. If no other voter has such a
// quorum either, this node stays leader, because it can still serve its own clients.
//
// The node does not win again while the fault lasts: it receives none of its successor's entries, so no voter that has them
// votes for it.
func (sw *memberManager) preferReachable(ctx context.Context) {
	for rounds := 0; ctx.Err() == nil; backoff.Sleep(ctx, sw.cfg.probeInterval()) {
		if sw.members.links.calm() || sw.members.connectedToQuorum(sw.cfg.ID) {
			rounds = 0
			continue
		}
		if rounds++; rounds < yieldAfter {
			continue
		}
		for _, m := range sw.successors(ctx) {
			if !sw.members.connectedToQuorum(m.ID) {
				continue
			}
			sw.cfg.Logger.Warn("a quorum of voters cannot reach this leader; transferring leadership; check the firewall of its peer port",
				"target", m.ID)
			err := sw.transferLeadership(ctx, m.ID)
			if err == nil || errors.Is(err, ErrTransferRunning) || ctx.Err() != nil {
				break
			}
			sw.cfg.Logger.Warn("transferring leadership to a reachable voter failed; the leader retries", "target", m.ID, "error", err)
		}
	}
}

// giveUpAfter is the number of unanswered probes above which a follower stops waiting for its leader. A leader that no quorum
// reaches has stepped down by then, so this follower is in a minority, and its clients should try another node.
const giveUpAfter = 12

var errLeaderCut = fmt.Errorf("this node hears the leader but cannot reach its peer address: %w", ErrNoLeader)

// checkLeaderLink returns errLeaderCut if requests to l are futile. Probes from before l became the leader do not count.
func (ms *membership) checkLeaderLink(l *leader) error {
	if ms.links.of(l.peer.ID).unanswered > giveUpAfter && time.Since(l.since) > giveUpAfter*ms.cfg.probeInterval() {
		return errLeaderCut
	}
	return nil
}
