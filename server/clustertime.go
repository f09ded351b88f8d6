package server

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file has a node's cluster time and wall time (cluster/wallclock.go), and the routes that compare and align them.

const (
	clockPath        = "sys/clock"
	advanceClockPath = "sys/clock/advance"
	advanceTopic     = "advance log time"
	// maxCounted limits how many leases are counted when the node reports how many an advance of the clock would expire.
	maxCounted = 1_000_000
)

// A memberClock tells the cluster's time, on which its members agree, instead of this machine's own.
type memberClock struct{ node *lateRef[cluster.Node] }

// now returns the cluster time, which drives all expiry and scheduling. It returns wall time until the node knows the cluster
// time.
func (c *memberClock) now() time.Time {
	if n := c.node.get(); n != nil {
		if t := n.Now(); t > 0 {
			return t.Time()
		}
	}
	return c.wallTime()
}

// wallTime returns the median of the members' wall clocks. It is used to date certificates and to validate externally signed
// credentials.
func (c *memberClock) wallTime() time.Time {
	if n := c.node.get(); n != nil {
		return n.WallTime()
	}
	return localTime()
}

// timeAndSkew returns the cluster time, and how far the members' clocks are apart. The guard against deleting data after a clock jump
// (package cleanup) uses them.
func (c *memberClock) timeAndSkew() (clusterTime time.Time, skew time.Duration, ok bool) {
	n := c.node.get()
	if n == nil {
		return time.Time{}, 0, false
	}
	now := n.Now()
	skew, quorum := n.ClockSkew()
	return now.Time(), skew, quorum && now != 0
}

// localTime returns this node's own wall clock, for use when it has no cluster.
func localTime() time.Time { return systemClock().Wall() }

// clockStatus is the response of sys/clock.
type clockStatus struct {
	ClusterTime time.Time `json:"cluster_time"`
	WallTime    time.Time `json:"wall_time"`
	Offset      float64   `json:"offset_seconds"` // how far cluster time is ahead
	Slewing     bool      `json:"slewing"`
	Expiring    int       `json:"expiring_leases"` // leases that advancing would expire
}

func readClock(_ context.Context, n *Node, _ core.Request) (any, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	offset, slewing, ok := m.node.LogTimeOffset()
	if !ok {
		return nil, reject(conclavev1.Reason_REASON_NO_LEADER, "this node has not compared clocks with a quorum of members yet",
			"try again in a few seconds; if this persists, run 'conclave operator diagnose'")
	}
	wall := m.clock.wallTime()
	s := clockStatus{ClusterTime: wall.Add(offset), WallTime: wall, Offset: offset.Round(time.Millisecond).Seconds(), Slewing: slewing}
	if offset >= -cluster.ClockTolerance {
		return s, nil
	}
	err = readApplied(m.machine, func(v *fsm.View) error {
		leases, err := v.Expiring(fsm.LogTime(wall.UnixNano()))
		if err != nil {
			return err
		}
		for s.Expiring < maxCounted && leases.Next() {
			s.Expiring++
		}
		return leases.Close()
	})
	return s, err
}

// advanceClock asks the leader to move cluster time forward to wall time.
func (n *Node) advanceClock(ctx context.Context, c core.Caller) (*core.Reply, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	act := core.Act{Path: advanceClockPath, Capability: policy.CapabilityUpdate, Sudo: true}
	id, err := m.services.Pipeline.Perform(ctx, c, act, "", func() error { return m.advancer.requestAdvance(ctx) })
	if err != nil {
		return nil, err
	}
	return &core.Reply{RequestID: id}, nil
}

// A clusterTimeAdvancer moves cluster time forward to wall time.
type clusterTimeAdvancer struct {
	nodeID  string
	node    *cluster.Node
	machine *fsm.Machine
	clock   *memberClock
	queries *inquiry.Desk
	logger  *slog.Logger
}

func (a *clusterTimeAdvancer) requestAdvance(ctx context.Context) error {
	if a.machine.FeatureLevel() < levels.AdvanceTime {
		return reject(conclavev1.Reason_REASON_UNSAFE, "a node of an earlier release cannot advance cluster time: upgrade all nodes first",
			"'conclave operator members' shows the feature level of each")
	}
	if err := a.advanceAtLeader(ctx); err != nil {
		return &core.Error{Reason: conclavev1.Reason_REASON_NO_LEADER, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
			Message: "the leader did not confirm the new cluster time: " + err.Error(),
			Hint:    "check in 'conclave operator members' that the leader is unsealed, and try again; that is safe"}
	}
	return nil
}

func (a *clusterTimeAdvancer) advanceAtLeader(ctx context.Context) error {
	leader := a.node.Stats().Leader.ID
	if leader == a.nodeID {
		_, err := a.advance(ctx, struct{}{})
		return err
	}
	queries := *a.queries
	queries.Others = func() []string { return []string{leader} }
	if err := inquiry.Ask[struct{}](ctx, &queries, advanceTopic, struct{}{})[0].Err; err != nil {
		return fmt.Errorf("asking node %s: %w", leader, err)
	}
	_, err := a.node.ReadIndex(ctx) // so that this node shows the new time
	return err
}

// advance runs at the leader. The caller was authorized by the node that received the request.
func (a *clusterTimeAdvancer) advance(ctx context.Context, _ struct{}) (struct{}, error) {
	before := a.clock.now()
	err := a.node.AdvanceLogTime(ctx)
	if err == nil {
		a.logger.Info("cluster time was advanced to the wall clocks", "from", before, "to", a.clock.now())
	}
	return struct{}{}, err
}
