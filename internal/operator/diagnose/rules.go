package diagnose

import (
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/sites/sealedsite"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// A rule detects one problem. Rules with the same name form a check, which counts as run if its first rule had the data. Scripts
// depend on the names of checks, so never change them.
type rule struct {
	check    string
	severity Severity
	detect   detector
	next     string
}

// Next steps that several rules share.
const (
	nextReach      = "Check the address, the network and that the node runs."
	nextLostQuorum = "If they are permanently lost, see 'conclave operator recover --help'; " +
		"with a standby site, see 'conclave operator site promote --help'."
	nextUnseal = "Submit key shares with 'conclave operator unseal --all'. To check a sealed node's disk, certificates and limits, " +
		"run 'conclave operator diagnose --config FILE' on its machine."
	nextDiskSpace = "Free up space or enlarge the disk; the node needs no restart. Old audit log files are often the largest: " +
		"see audit.compress and docs/operations/disk-space.md."
	nextObstacles = "'conclave operator members' shows which voters cannot commit, and why. Restart or remove no other node until they can."
	nextSlowDisk  = "Check the storage of the data directory, such as its volume's IOPS limit: docs/operations/node-maintenance.md#slow-disks. " +
		"Do not restart the node, which would seal it; it continues by itself."
	nextRenewal  = "Its hourly renewal is failing: unseal a node, check the clocks, and look for the reason in this node's log."
	nextReplace  = "Replace the files in tls_cert_file and tls_key_file; the node reloads them automatically."
	nextFiles    = "Raise the limit with LimitNOFILE=65536 in the systemd unit, or 'ulimit -n'. Then restart the node."
	nextBackups  = "See the reason in 'conclave backup schedules', and save a snapshot now with 'conclave backup save FILE'."
	nextSecurity = "'conclave operator security' shows who is affected, and each fix."
	nextSink     = "Look for the reason in the node's log, and check the disk or the collector. To drop an additional sink, " +
		"remove it from the configuration and send SIGHUP."
)

var rules = []rule{
	{"reach", Critical, unresponsive(noneResponds), nextReach},
	{"reach", Warning, unresponsive(othersRespond), nextReach},
	{"access", Warning, rejectedRequests(true), "Use a token that may read sys/metrics, and sys/members with sudo."},
	{"access", Warning, rejectedRequests(false),
		"Fix the other findings first. If there are none, check the node's version: this command cannot read the metrics of a node of an earlier release."},

	{"members", Warning, nodes(listed, func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		return when(!n.Member.Alive && !n.Standby(), "The other members cannot reach it.")
	}),
		"Start it, or find out why it does not start with 'conclave operator diagnose --config FILE' on its machine. " +
			"If it is permanently lost, run 'conclave operator remove NODE-ID'."},
	{"members", Warning, nodes(listed, cutLinks),
		"Check the firewalls and routes in that direction: every node must be able to connect to the peer address of every other."},
	{"members", Critical, statuses(func(s *client.NodeStatus) string { return when(!s.Initialized, "It belongs to no cluster.") }),
		"Start it with --join and a token from 'conclave operator join-token'. Run 'conclave operator init' only on the first node."},
	{"members", Warning, statuses(func(s *client.NodeStatus) string {
		return when(s.Hindrance == client.HindranceRemoved, "It was removed from the cluster, and still runs.")
	}), "Stop it, and take its address out of clients, load balancers and Prometheus."},
	{"members", Critical, differ("The addresses belong to different clusters", clusterOf),
		"Pass only the nodes of one cluster in --address. Restart a node that was initialized by mistake with an empty data directory and --join."},

	{"seal", Critical, sealed(true), nextUnseal},
	{"seal", Warning, sealed(false), nextUnseal},
	{"seal", Critical, statuses(func(s *client.NodeStatus) string {
		return when(len(s.FailingUnsealProviders) > 0, "Auto-unseal fails with the provider %s.", strings.Join(s.FailingUnsealProviders, " and "))
	}), "Look for the reason in the node's log, and fix the provider; the node retries automatically. " +
		"Or submit key shares with 'conclave operator unseal --all'."},
	{"seal", Warning, metricAboveZero(metrics.UnsealFailing, "Auto-unseal methods that may fail at its next start: %.0f."),
		"Look for the reason in its log, and fix the provider before the node restarts."},

	{"leader", Critical, missingLeader, "Start a quorum of voters, and check the network between their peer addresses. " + nextLostQuorum},
	{"leader", Critical, ofCluster(func(c *nodestatus.Cluster) (string, bool) {
		return when(onlyStandbys(c), "Only standbys responded, and they know no leader: the active site is down, or cut off from them."), true
	}), "Check the active site from another network. If it is lost, see 'conclave operator site promote --help'."},
	{"leader", Warning, nodes(inCluster, func(c *nodestatus.Cluster, n nodestatus.Node) string {
		return when(n.Status.LeaderID == "" && !leaderless(c) && !c.Outdated(n) && !diskStalled(n),
			"It knows no leader, although others do, so it is partitioned from them.")
	}), "Check the network between its peer address and those of the others."},

	{"quorum", Critical, quorum(func(q Quorum) string {
		return when(q.Survives < 0 && q.allCount(), "Voters that are up: %d of %d. Quorum is lost.", q.Alive, q.Voters)
	}), "Start the voters that are down. " + nextLostQuorum},
	{"quorum", Warning, quorum(func(q Quorum) string {
		return when(q.Survives == 0 && q.Alive < q.Voters && q.allCount(), "Voters that are up: %d of %d. The next failure stops the cluster.", q.Alive, q.Voters)
	}), "Restart or replace the voters that are down, and restart no other node until then."},
	{"quorum", Warning, quorum(func(q Quorum) string {
		return when(q.Survives == 0 && q.Alive == q.Voters && q.allCount(), "The cluster has fewer than three voters, so any failure stops it.")
	}), "Add nodes until there are three: 'conclave operator join-token'."},
	{"quorum", Critical, quorum(func(q Quorum) string {
		return when(q.Survives < 0 && q.CutOff > 0 && q.CannotCommit == 0,
			"Voters that can all reach each other: %d of %d. That is no quorum.", q.committing(), q.Voters)
	}), "Repair the links that are cut, and start the voters that are down."},
	{"quorum", Warning, quorum(func(q Quorum) string {
		return when(q.Survives == 0 && q.CutOff > 0 && q.CannotCommit == 0,
			"Voters that can all reach each other: %d of %d. The next failure can stop the cluster.", q.committing(), q.Voters)
	}), "Repair the links that are cut, and restart no node until then."},
	{"quorum", Critical, quorum(func(q Quorum) string {
		return when(q.Survives < 0 && q.CannotCommit > 0, "Voters that can commit: %d of %d. That is no quorum, so writes fail.", q.committing(), q.Voters)
	}), nextObstacles},
	{"quorum", Warning, quorum(func(q Quorum) string {
		return when(q.Survives == 0 && q.CannotCommit > 0, "Voters that can commit: %d of %d. The next failure stops the cluster.", q.committing(), q.Voters)
	}), nextObstacles},
	{"quorum", Note, quorum(func(q Quorum) string {
		return when(q.Voters > 2 && q.Voters%2 == 0, "%d voters tolerate no more failures than %d would.", q.Voters, q.Voters-1)
	}), "Add one node, or remove one."},

	{"replication", Warning, members(func(m *client.Member) string {
		return when(m.Lag > 1000 && (!m.Standby || m.Lag > 50_000) && m.SnapshotSize == 0, "It is %d entries behind.", m.Lag)
	}), "Watch in 'conclave operator top' whether it catches up. If not, its disk or its network is too slow."},
	{"replication", Note, members(func(m *client.Member) string {
		return when(m.SnapshotSize > 0, "It is installing a snapshot, and has received %s of %s.", Size(float64(m.SnapshotArrived)),
			Size(float64(m.SnapshotSize)))
	}), "Wait, and restart no node meanwhile."},
	{"replication", Warning, metric(metrics.CommitDuration, func(_ float64, all metrics.Samples) string {
		commits := all.Spread(metrics.CommitDuration)
		slow, _ := commits.Quantile(.9)
		return when(commits.Count() >= 100 && slow > 250*time.Millisecond, "Since it started, one commit in ten has taken more than 250 ms.")
	}), "A commit waits for the disks of a quorum: check their fsync latency, and the network between the nodes."},

	{"sites", Critical, ofCluster(func(c *nodestatus.Cluster) (string, bool) { return nodestatus.SealedActiveSite(c.Sites()), true }),
		sealedsite.NextStep},
	{"sites", Critical, nodes(inCluster, oldEpoch),
		"Stop it. Contact with the promoted site fences it, unless its log says that it cannot verify the promotion. " +
			"Do so before 'conclave operator adopt': docs/operations/site-failover.md#fencing."},
	{"sites", Warning, statuses(func(s *client.NodeStatus) string {
		return when(s.Hindrance == client.HindranceFenced, "It is fenced, and stays sealed until it has the data of the promoted site.")
	}), "See in 'conclave operator members' whether it is receiving a snapshot. If not, check the network between the sites."},
	{"sites", Warning, standbySites(silentStandbys),
		"Start them, or repair the network between the sites. Remove those that are permanently lost with 'conclave operator remove NODE-ID'."},
	{"sites", Warning, standbySites(cutSiteLinks), "Check the firewalls and routes: the peer ports must be open between the sites in both directions."},
	{"sites", Warning, standbySites(laggingSite), "Check the network between the sites, and the disks of the standbys."},
	{"sites", Warning, ofCluster(splitVoters),
		"A switch is in progress, or was interrupted. If this lasts, run 'conclave operator site switch SITE' again."},
	{"sites", Warning, standbySites(overdueDrill), "Run 'conclave operator site drill SITE' with the addresses of its nodes."},

	{"versions", Warning, differ("The nodes run different versions", versionOf),
		"Finish the rolling upgrade. New features become available after the last node is upgraded."},
	{"clocks", Warning, clocks(2 * time.Second), "Fix its time synchronization ('timedatectl status'); the node needs no restart."},
	{"clocks", Warning, nodes(func(n nodestatus.Node) bool { return n.Status != nil && !n.Status.LocalTime.IsZero() }, clockAgainstOwn),
		"Correct whichever clock is wrong. If all nodes are sealed, do so before you unseal one: cluster time then starts from their clocks."},
	{"cluster-time", Warning, clusterTime, ""},
	{"clean-up", Note, nodes(having(metrics.CleanupWaiting), cleanupWaits),
		"Check the clocks. If they are right, clean-up continues by itself within 72 hours: docs/operations/node-clocks.md#clean-up-and-wrong-clocks."},

	{"readiness", Critical, notReady(client.HindranceCertificate, "Its certificate is expired or not yet valid, so clients reject it."), nextRenewal},
	{"readiness", Warning, notReady(client.HindranceBehind, "It does not apply committed entries in time, so it fails its health check."),
		"Watch in 'conclave operator top' whether it catches up. If not, its disk or its network is too slow."},
	{"readiness", Warning, notReady(client.HindranceNoLeader, "The leader does not respond to it, so it fails its health check."),
		"Check the network from this node to the leader's peer address."},

	{"disk", Warning, dataDisk.lowOnSpace(), nextDiskSpace},
	{"disk", Warning, auditDisk.lowOnSpace(), nextDiskSpace},
	{"disk", Critical, statuses(func(s *client.NodeStatus) string {
		return when(s.DiskNearlyFull, "A disk is nearly full, so the node rejects requests that add data. When it is full, reads fail too.")
	}), nextDiskSpace},
	{"disk", Critical, nodes(responds, func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		return when(diskStalled(n), "Its disk does not respond, so it neither commits nor serves.")
	}), nextSlowDisk},
	{"disk", Warning, members(func(m *client.Member) string {
		return when(syncsSlowly(m), "Its disk is slow: a sync of the Raft log takes %v, which delays writes and elections.",
			humanize.Duration(m.SyncTime.Round(10*time.Millisecond)))
	}), nextSlowDisk},
	{"disk-forecast", Critical, dataDisk.fills(0, day), nextDiskSpace},
	{"disk-forecast", Warning, dataDisk.fills(day, 7*day), nextDiskSpace},
	{"disk-forecast", Critical, auditDisk.fills(0, day), nextDiskSpace},
	{"disk-forecast", Warning, auditDisk.fills(day, 7*day), nextDiskSpace},
	{"disk-forecast", Warning, metric(metrics.AuditRetention, retentionDoesNotFit), "Check that audit.compress is on. Then set audit.archive, or enlarge the disk."},
	{"scrub", Warning, nodes(having(metrics.ScrubRounds), func(c *nodestatus.Cluster, n nodestatus.Node) string {
		last := max(n.Numbers.Sum(metrics.ScrubCompleted), n.Numbers.Sum(metrics.StartTime))
		since := c.Time.Sub(time.Unix(int64(last), 0))
		return when(since > 7*day, "It has not verified its data for %s, so damage would go unnoticed.", approximate(since))
	}), "Check its log, and whether its disk is too slow for the amount of data."},

	{"certificates", Critical, expires("node", "The node's certificate", expired, 2*day), nextRenewal},
	{"certificates", Warning, expires("node", "The node's certificate", 2*day, 7*day), nextRenewal},
	{"certificates", Critical, expires("api", "The certificate of api.tls_cert_file", expired, 3*day), nextReplace},
	{"certificates", Warning, expires("api", "The certificate of api.tls_cert_file", 3*day, 14*day), nextReplace},
	{"certificates", Critical, expires("http", "The certificate of http.tls_cert_file", expired, 3*day), nextReplace},
	{"certificates", Warning, expires("http", "The certificate of http.tls_cert_file", 3*day, 14*day), nextReplace},
	{"certificates", Warning, clusterWide(expires("authority", "The cluster's CA certificate", expired, 180*day)),
		"Replace it with 'conclave operator rotate-ca'."},
	{"certificates", Note, replicatedStatuses(func(_ time.Time, s *client.NodeStatus) string {
		return when(s.AuthorityChange != "", "A rotation of the cluster's CA is not finished.")
	}), "'conclave operator members' shows which nodes it waits for. Continue with 'conclave operator rotate-ca'."},

	{"backups", Warning, unlessAccepted(safeguard.Backups, replicatedStatuses(func(_ time.Time, s *client.NodeStatus) string {
		return when(s.Backups == nil, "There is no snapshot schedule. Unless something else saves snapshots, there is no backup.")
	})), "Create a schedule: see 'conclave backup schedule --help'."},
	{"backups", Warning, clusterWide(metricAboveZero(metrics.BackupsFailing, "Snapshot schedules whose last attempt failed: %.0f.")), nextBackups},
	{"backups", Warning, unlessAccepted(safeguard.Backups, replicatedStatuses(func(_ time.Time, s *client.NodeStatus) string {
		return when(s.Backups != nil && s.Backups.VerifiedAt.IsZero(), "No scheduled snapshot has been saved and verified yet.")
	})), nextBackups},
	{"backups", Warning, replicatedStatuses(func(now time.Time, s *client.NodeStatus) string {
		if s.Backups == nil || s.Backups.VerifiedAt.IsZero() {
			return ""
		}
		age := now.Sub(s.Backups.VerifiedAt)
		return when(age > 2*day, "The newest verified snapshot is %s old.", approximate(age))
	}), nextBackups},

	{"audit", Warning, metricEquals(metrics.AuditEnabled, 0, "Its audit log is disabled, so there is no record of who read what."),
		"Remove audit.disable, and restart the node."},
	{"audit", Critical, sinks(metrics.AuditSinkUp, "required", zero, "The audit log cannot be written to %s, so the node rejects requests."), nextSink},
	// Such a node also rejects the request for its metrics, which it cannot audit.
	{"audit", Critical, nodes(func(n nodestatus.Node) bool { return n.Open() && n.Numbers == nil }, func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		return when(n.Status.Hindrance == client.HindranceAudit, "The audit log cannot be written, so the node rejects requests.")
	}), nextSink},
	{"audit", Warning, sinks(metrics.AuditSinkUp, "best-effort", zero, "The audit log cannot be written to %s, where records are missing."), nextSink},
	{"audit", Warning, metricAboveZero(metrics.AuditFaults, "Its audit log was altered or damaged. Faults at the last verification: %.0f."),
		"'conclave audit status' shows the first fault. Compare the log with its copies in other sinks."},
	{"audit", Warning, metricEquals(metrics.AuditFilesFailing, 1, "Its old audit files cannot be compressed or archived."),
		"Look for the reason in the node's log, and check 'conclave backup schedules'."},
	{"audit", Note, sinks(metrics.AuditDropped, "", positive, "Audit records for %s were dropped since the node was unsealed."),
		"If that is an additional sink, recover them from the node's audit file."},

	{"rotations", Warning, clusterWide(metricAboveZero(metrics.Rotations, "Passwords whose rotation fails: %.0f.", "failing")),
		"See which, and why: 'conclave rotation status' for databases, and with --mount secret for secrets."},
	{"rotations", Warning, clusterWide(metricAboveZero(metrics.Rotators, "Rotators whose author was removed or has lost access to the secret: %.0f.", "lost")),
		"Check where they send passwords, and set them again or remove them: 'conclave rotation status --mount secret'."},
	{"outside", Warning, clusterWide(metricAboveZero(metrics.SystemsFailing, "Databases and other external systems on which revocation or rotation fails: %.0f.")),
		"The leader's log names each, with the reason."},
	{"outside", Warning, replicatedStatuses(func(_ time.Time, s *client.NodeStatus) string {
		return when(!s.CopiedAt.IsZero() && !nodestatus.Unadopted(s),
			"The cluster is a restored copy, so it neither revokes dynamic credentials nor rotates passwords.")
	}), "If it replaces the original: 'conclave operator adopt'."},
	{"outside", Warning, replicatedStatuses(func(_ time.Time, s *client.NodeStatus) string {
		return when(nodestatus.Unadopted(s),
			"The active site was promoted by force and is not adopted, so it issues no dynamic credentials, and neither rotates, revokes nor syncs.")
	}), "When the old site is stopped or fenced: 'conclave operator adopt'."},
	{"jobs", Warning, failingJobs, "The leader's log has the reason. The leader keeps retrying, so no restart is needed."},

	{securityCheck, Warning, openSafeguards(safeguard.Strict), nextSecurity},
	{securityCheck, Note, openSafeguards(safeguard.Standard), nextSecurity},
	{"controls", Warning, danglingControls, "Point it at what it should protect, or remove it."},
	{"policies", Warning, widenedPolicies,
		"Narrow the policy or add a deny. To accept it as it is, write it again: 'conclave policy read NAME | conclave policy write NAME -'."},
	{"roles", Warning, unlessAccepted(safeguard.RoleOverrides, roleOverlaps),
		"Since the upgrade, roles only add capabilities, except that they override rules for a whole mount. " +
			"Review 'conclave project role overrides', and then run it with --off."},
	{"database-tls", Warning, unverified(false), safeguard.FixDatabaseTLS},
	{"database-tls", Note, unverified(true), safeguard.FixDatabaseTLS},

	{"open-files", Warning, metric(metrics.OpenFilesLimit, func(most float64, _ metrics.Samples) string {
		return when(most < 4096, "The process may open only %.0f files, so it accepts at most %.0f connections.", most, most/2)
	}), nextFiles},
	{"open-files", Critical, nearLimit(metrics.OpenFiles, metrics.OpenFilesLimit, count, "It has %s of %s files open, and stops if its storage cannot open a file."),
		nextFiles},
	{"connections", Warning, nearLimit(metrics.Connections, metrics.ConnectionsLimit, count, "It has %s of at most %s connections."),
		"Look for a client that leaves connections open, or raise limits.max_connections."},
	{"memory", Warning, nearLimit(metrics.Memory, metrics.MemoryLimit, Size, "It uses %s of its %s memory limit."),
		"Give it more memory. If usage keeps growing, report a bug with the bundle from 'conclave operator debug'."},
	{"locked-memory", Warning, metricEquals(metrics.KeysLocked, 0, "Its keys are not in locked memory (mlock), so they may be swapped to disk."),
		"Allow locking with LimitMEMLOCK=infinity in the systemd unit, or 'ulimit -l'. Then restart the node."},
	{"swap", Warning, metric(metrics.Swap, func(swap float64, _ metrics.Samples) string {
		return when(swap > 0, "The process may be swapped to disk, including the secrets of current requests.")
	}), "Set MemorySwapMax=0 in the systemd unit, or turn swap off. Encrypted swap needs no action."},

	{"settings", Warning, metricEquals(metrics.ReloadFailed, 1, "It rejected its configuration at the last SIGHUP, and may not start with it."),
		"Run 'conclave operator diagnose --config FILE' on its machine, correct the file, and send SIGHUP again."},
	{"settings", Note, metricAboveZero(metrics.RestartNeeded, "Changed settings that need a restart: %.0f."),
		"Its log names them. Restart the nodes one at a time when convenient."},
}
