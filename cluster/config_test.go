package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/fsm"
)

// A node rejects contradictory timeouts and limits, and accepts boundary values.
func TestConfigurations(t *testing.T) {
	whole := func() Config {
		c := Config{ID: "n1", Machine: struct{ Machine }{}, Log: raft.NewInmemStore(), Stable: raft.NewInmemStore(), Snapshots: raft.NewInmemSnapshotStore(),
			Transport: struct{ Transport }{}}
		c.fill()
		return c
	}
	for name, c := range map[string]struct {
		fits, exceeds func(*Config)
		words         string
	}{
		"a name":         {func(*Config) {}, func(c *Config) { c.ID = "" }, "id is empty"},
		"a machine":      {func(*Config) {}, func(c *Config) { c.Machine = nil }, "are required"},
		"a log":          {func(*Config) {}, func(c *Config) { c.Log = nil }, "are required"},
		"a stable store": {func(*Config) {}, func(c *Config) { c.Stable = nil }, "are required"},
		"snapshots":      {func(*Config) {}, func(c *Config) { c.Snapshots = nil }, "are required"},
		"a transport":    {func(*Config) {}, func(c *Config) { c.Transport = nil }, "are required"},
		"the leader lease": {func(c *Config) { c.LeaderLease = c.HeartbeatTimeout }, func(c *Config) { c.LeaderLease = c.HeartbeatTimeout + 1 },
			"exceeds the heartbeat"},
		"dead members":      {func(c *Config) { c.DeadAfter = time.Hour }, func(c *Config) { c.DeadAfter = -1 }, "members dead"},
		"voters that stay":  {func(c *Config) { c.MinQuorum = 1 }, func(c *Config) { c.MinQuorum = -1 }, "at least -1 voters"},
		"the queue's bound": {func(c *Config) { c.QueueBatches = sessionWindow }, func(c *Config) { c.QueueBatches = sessionWindow + 1 }, "the session window"},
	} {
		good, bad := whole(), whole()
		c.fits(&good)
		if err := good.validate(); err != nil {
			t.Errorf("%s: what fits is refused: %v", name, err)
		}
		c.exceeds(&bad)
		if err := bad.validate(); err == nil || !strings.Contains(err.Error(), c.words) {
			t.Errorf("%s: got %v, want %q", name, err, c.words)
		}
	}
}

// An unset field gets its documented default, and a set one is kept.
func TestDefaults(t *testing.T) {
	want := Config{
		FeatureLevel: fsm.FeatureLevel, HeartbeatTimeout: 400 * time.Millisecond, LeaderLease: 400 * time.Millisecond,
		CommitTimeout: 50 * time.Millisecond, RPCTimeout: 2 * time.Second,
		SnapshotThreshold: 8192, SnapshotInterval: 30 * time.Second, SnapshotRetain: 3, DiskSlow: 2 * time.Second,
		QueueBatches: 4096, QueueBytes: 64 << 20, PromoteLag: 256, PromoteStable: 10 * time.Second, MinQuorum: 3,
		DutyInterval: time.Second, HashInterval: 5 * time.Second,
	}
	numbers := func(c Config) string {
		return fmt.Sprint(c.FeatureLevel, c.HeartbeatTimeout, c.LeaderLease, c.CommitTimeout, c.RPCTimeout, c.SnapshotThreshold,
			c.SnapshotInterval, c.SnapshotRetain,
			c.DiskSlow, c.DiskDead, c.QueueBatches, c.QueueBytes, c.PromoteLag, c.PromoteStable, c.MinQuorum, c.DutyInterval,
			c.HashInterval, c.DeadAfter, c.NoPromotion)
	}
	var c Config
	c.fill()
	if numbers(c) != numbers(want) || !c.Unsealed() || c.Trust() != 0 {
		t.Errorf("the defaults are\n%s, want\n%s", numbers(c), numbers(want))
	}
	if at, ok := c.Addresses("n1"); at != "" || ok {
		t.Errorf("without Addresses, n1 is at %q", at)
	}
	own := Config{
		FeatureLevel: 1, HeartbeatTimeout: 2, LeaderLease: 3, CommitTimeout: 4, RPCTimeout: 5, SnapshotThreshold: 6,
		SnapshotInterval: 7, SnapshotRetain: 8, DiskSlow: 9, DiskDead: 10,
		QueueBatches: 11, QueueBytes: 12, PromoteLag: 13, PromoteStable: 14, MinQuorum: 15, DutyInterval: 16, HashInterval: -1,
		DeadAfter: 18, NoPromotion: true,
	}
	c = own
	c.fill()
	if numbers(c) != numbers(own) {
		t.Errorf("what is configured becomes\n%s, want\n%s", numbers(c), numbers(own))
	}
	c = Config{HeartbeatTimeout: time.Second}
	c.fill()
	if c.LeaderLease != time.Second {
		t.Errorf("with a heartbeat timeout of a second, the lease is %v", c.LeaderLease)
	}
}

// here is a transport that only knows its address.
type here struct{ Transport }

func (here) LocalAddr() raft.ServerAddress { return "here" }

// A bootstrapping node is the only member, unless others are named. It always uses pre-vote, regardless of Raft's default.
func TestFirstMembers(t *testing.T) {
	for want, voters := range map[string][]Peer{"[{Voter n0 here}]": nil, "[{Voter a b} {Voter c d}]": {{"a", "b"}, {"c", "d"}}} {
		n, _ := idle(t, func(c *Config) { c.Transport, c.Voters = here{}, voters })
		if got := fmt.Sprint(n.firstMembers().Servers); got != want {
			t.Errorf("the first members are %s, want %s", got, want)
		}
		if n.cfg.raftConfig(nil).PreVoteDisabled {
			t.Error("a node that comes back deposes the leader")
		}
	}
	if n, err := Start(t.Context(), Config{}); n != nil || err == nil {
		t.Error("a node without an id and stores is started")
	}
}
