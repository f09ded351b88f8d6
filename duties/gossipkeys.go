package duties

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
)

// All members encrypt their gossip with the same key. Whoever steals it from a node could eavesdrop indefinitely and forge
// messages. So the cluster rotates the key when a node that has the newest one is no longer a member, and every 30 days in any
// case. The rotation has these steps:
//
//	members send with     k1          k1         k2          k2
//	they also accept                  k2         k1
//	                         ─ add ─►    ─ use ─►   ─ drop ─►
//
// Invariant: two members that are up and can reach each other accept each other's messages. So each step waits until every member
// that responds to the leader has the keys of the previous step. It does not wait for a member that is silent for GossipPatience:
// if that member is up, it has no leader, and has fetched the keys from another member by then (package server).
//
// Example: n3 was down while k2 replaced k1. It starts with k1 and hears nobody. The leader sends it the log, where it finds that
// the record of the keys is newer than its own key, so it fetches the keys.

// GossipPatience is how many consecutive polls a member may miss before a step proceeds without it.
const GossipPatience = 120

// GossipKeys returns the gossip keys in a node's local state, and their revision. Members encrypt with the first key and accept
// all.
func GossipKeys(ctx context.Context, c upkeep.Cluster) (revision fsm.Revision, all [][]byte, err error) {
	err = c.Look(ctx, func(t *upkeep.Tx) error {
		ring, err := t.Custody.GossipRing()
		revision, all = ring.Revision, ring.All()
		return err
	})
	return revision, all, err
}

// ChangeGossipKey takes each step of a gossip key rotation when it is due and the members are ready for it.
func (d *Duties) ChangeGossipKey(ctx context.Context, members Followers, pace time.Duration) {
	d.runner().RunOne(ctx, jobs.GossipKey.At(pace), d.gossipKeyStep(members))
}

func (d *Duties) gossipKeyStep(members Followers) jobs.Step {
	var watch GossipWatch
	return jobs.Plain(func(ctx context.Context) error { return d.AdvanceGossipKey(ctx, members, &watch) })
}

// AdvanceGossipKey takes the next step if there is one and no member is behind.
func (d *Duties) AdvanceGossipKey(ctx context.Context, followers Followers, watch *GossipWatch) error {
	members := followers.Members()
	if len(members) == 0 {
		return nil
	}
	step := custody.NoStep
	var ring custody.GossipRing
	var joining []string
	err := d.cluster.Look(ctx, func(t *upkeep.Tx) (err error) {
		if t.View.FeatureLevel() < levels.GossipKeys {
			return nil // a member of an earlier release knows only the first key
		}
		if ring, err = t.Custody.GossipRing(); err != nil {
			return err
		}
		joining = ring.Joining(members, d.now())
		step = ring.Due(members, joining, d.now())
		return nil
	})
	if err != nil || step == custody.NoStep {
		return err
	}
	if step != custody.DrawNext {
		if behind := append(watch.behind(ring, members, followers.Revisions(ctx)), joining...); len(behind) > 0 {
			if watch.waited++; watch.waited%GossipPatience == 0 {
				d.logger.Warn("gossip key rotation is waiting until these nodes have the new key; check their logs, start them, "+
					"or remove those that are gone", "nodes", behind)
			}
			return nil
		}
	}
	*watch = GossipWatch{}
	if err := d.CommitGossipKey(ctx, step, ring.Revision, members, joining); err != nil {
		return err
	}
	d.logger.Info("gossip key rotation has advanced", "step", string(step))
	return nil
}

// GossipWatch counts how long members have kept the next step waiting.
type GossipWatch struct {
	waited int            // polls at which some member was not ready
	silent map[string]int // consecutive polls that each member has missed
}

// behind lists the members that the next step must wait for. revisions has the key revision of each member that responded.
func (w *GossipWatch) behind(ring custody.GossipRing, members []string, revisions map[string]fsm.Revision) (ids []string) {
	if w.silent == nil {
		w.silent = map[string]int{}
	}
	for _, id := range members {
		revision, answers := revisions[id]
		w.silent[id]++
		if answers {
			w.silent[id] = 0
		}
		if w.silent[id] < GossipPatience && revision < ring.Revision {
			ids = append(ids, id)
		}
	}
	return ids
}

// CommitGossipKey commits a step. It does nothing if the keys have changed since the step was decided.
func (d *Duties) CommitGossipKey(ctx context.Context, step custody.Step, decided fsm.Revision, members, joining []string) error {
	return d.cluster.Step(ctx, "gossip key", "sys/members/gossip-key", func(t *upkeep.Tx) error {
		ring, err := t.Custody.GossipRing()
		if err != nil || ring.Revision != decided {
			return err
		}
		if err := ring.Take(step, members, joining, t.Rand, d.now()); err != nil {
			return err
		}
		return t.PutMessage(custody.GossipKeysKey, ring.GossipKeys, nil)
	})
}
