package cluster

import "github.com/hashicorp/raft"

// raftConfig is the library's configuration for c. Pre-vote stays on. Apply's
// channel stays unbuffered (BatchApplyCh off): one entry is in flight at a time,
// so a buffer gains nothing, and without it a refused Apply proves that the
// entry was never proposed.
func (c *Config) raftConfig(notify chan<- bool) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(c.ID)
	rc.HeartbeatTimeout = c.HeartbeatTimeout
	rc.ElectionTimeout = c.HeartbeatTimeout
	rc.LeaderLeaseTimeout = c.LeaderLease
	rc.CommitTimeout = c.CommitTimeout
	rc.MaxAppendEntries = 1024
	rc.SnapshotThreshold = c.SnapshotThreshold
	rc.SnapshotInterval = c.SnapshotInterval
	rc.TrailingLogs = 1 // entries.Log.DeleteRange keeps more
	rc.ShutdownOnRemove = false
	rc.NotifyCh = notify
	rc.Logger = RaftLogger(c.Logger)
	rc.NoLegacyTelemetry = true
	return rc
}
