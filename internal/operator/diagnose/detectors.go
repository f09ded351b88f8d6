package diagnose

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/client"
	voting "github.com/conclave-secrets/conclave/internal/consensus/quorum"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// This file has the building blocks of the rules in rules.go.

// A detector examines the cluster's status. checked is false if the data that it needs is missing.
type detector func(*nodestatus.Cluster) (all []found, checked bool)

type found struct {
	node    string // empty for the whole cluster
	problem string
	next    string // empty for the rule's default
}

// when formats a problem if the condition holds, and otherwise returns "".
func when(there bool, format string, args ...any) string {
	if !there {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// nodes examines each node for which has is true.
func nodes(has func(nodestatus.Node) bool, problem func(*nodestatus.Cluster, nodestatus.Node) string) detector {
	return func(c *nodestatus.Cluster) (all []found, checked bool) {
		for _, n := range c.Nodes {
			if !has(n) {
				continue
			}
			checked = true
			if p := problem(c, n); p != "" {
				all = append(all, found{node: n.Name, problem: p})
			}
		}
		return all, checked
	}
}

// statuses examines each node's unauthenticated status.
func statuses(problem func(*client.NodeStatus) string) detector {
	return nodes(func(n nodestatus.Node) bool { return n.Status != nil }, func(_ *nodestatus.Cluster, n nodestatus.Node) string { return problem(n.Status) })
}

// notReady finds unsealed nodes that are not ready for the given reason. The check "leader" covers nodes that know no leader.
func notReady(hindrance, problem string) detector {
	return nodes(func(n nodestatus.Node) bool { return n.Status != nil && !n.Status.Sealed }, func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		missing := n.Standby() && n.Member != nil && !n.Member.Alive
		return when(n.Status.Hindrance == hindrance && n.Status.LeaderID != "" && !missing, "%s", problem)
	})
}

// replicatedStatuses is statuses for fields from the replicated state, which only members have.
func replicatedStatuses(problem func(now time.Time, s *client.NodeStatus) string) detector {
	return clusterWide(nodes(inCluster, func(c *nodestatus.Cluster, n nodestatus.Node) string { return problem(c.Time, n.Status) }))
}

// current returns the cluster without the nodes that do not follow the active site.
func current(c *nodestatus.Cluster) *nodestatus.Cluster {
	rest := *c
	rest.Nodes = slices.DeleteFunc(slices.Clone(c.Nodes), c.Outdated)
	return &rest
}

func inCluster(n nodestatus.Node) bool {
	return n.Status != nil && n.Status.Initialized && !n.Removed()
}

func listed(n nodestatus.Node) bool { return n.Member != nil }

// members examines each entry of the member list.
func members(problem func(*client.Member) string) detector {
	return nodes(listed, func(_ *nodestatus.Cluster, n nodestatus.Node) string { return problem(n.Member) })
}

// metric examines each node that has a metric, and passes its value and the node's other metrics to problem.
func metric(m *metrics.Metric, problem func(v float64, all metrics.Samples) string, labels ...string) detector {
	return nodes(having(m, labels...), func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		return problem(n.Numbers.Sum(m, labels...), n.Numbers)
	})
}

func having(m *metrics.Metric, labels ...string) func(nodestatus.Node) bool {
	return func(n nodestatus.Node) bool { return len(n.Numbers.Of(m, labels...)) > 0 }
}

// metricAboveZero finds a metric above 0. The format has one verb, for the value.
func metricAboveZero(m *metrics.Metric, format string, labels ...string) detector {
	return metric(m, func(v float64, _ metrics.Samples) string { return when(v > 0, format, v) }, labels...)
}

// metricEquals finds a metric that equals value.
func metricEquals(m *metrics.Metric, value float64, problem string) detector {
	return metric(m, func(v float64, _ metrics.Samples) string { return when(v == value, "%s", problem) })
}

// nearLimit finds a metric above 80% of its limit. The format has a verb for each of the two.
func nearLimit(m, limit *metrics.Metric, formatValue func(float64) string, format string) detector {
	return nodes(func(n nodestatus.Node) bool { return having(m)(n) && having(limit)(n) }, func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		v, most := n.Numbers.Sum(m), n.Numbers.Sum(limit)
		return when(v > most*0.8, format, formatValue(v), formatValue(most))
	})
}

func count(v float64) string { return fmt.Sprintf("%.0f", v) }

// clusterWide turns a finding that every node would report into one for the cluster.
func clusterWide(l detector) detector {
	return func(c *nodestatus.Cluster) ([]found, bool) {
		all, checked := l(current(c))
		if len(all) > 0 {
			all = []found{{problem: all[0].problem}}
		}
		return all, checked
	}
}

func ofCluster(problem func(*nodestatus.Cluster) (text string, checked bool)) detector {
	return func(c *nodestatus.Cluster) (all []found, checked bool) {
		text, checked := problem(c)
		if text != "" {
			all = []found{{problem: text}}
		}
		return all, checked
	}
}

func anyNode(c *nodestatus.Cluster, fits func(nodestatus.Node) bool) bool {
	return slices.ContainsFunc(c.Nodes, fits)
}

// failed returns a finding for a failed request, with the error's hint.
func failed(node, what string, err error) found {
	if e := client.AsError(err); e != nil {
		return found{node, what + ": " + e.Message, e.Hint}
	}
	return found{node, what + ": " + err.Error(), ""}
}

// unresponsive finds the addresses that do not respond and for which fits is true.
func unresponsive(fits func(*nodestatus.Cluster, nodestatus.Node) bool) detector {
	return func(c *nodestatus.Cluster) (all []found, checked bool) {
		for _, n := range c.Nodes {
			if n.Silent != nil && fits(c, n) {
				all = append(all, failed(n.Name, "No response", n.Silent))
			}
		}
		return all, anyNode(c, func(n nodestatus.Node) bool { return n.Address != "" })
	}
}

func noneResponds(c *nodestatus.Cluster, _ nodestatus.Node) bool { return c.Unanswered() != nil }

// othersRespond excludes an address that may belong to a member that is down, which has its own finding.
func othersRespond(c *nodestatus.Cluster, n nodestatus.Node) bool {
	if n.Member != nil {
		return n.Member.Alive
	}
	return !noneResponds(c, n) && !anyNode(c, func(o nodestatus.Node) bool { return o.Member != nil && !o.Member.Alive && o.Address == "" })
}

// rejectedRequests finds requests that unsealed nodes rejected: either those denied to the token, or the others.
func rejectedRequests(denied bool) detector {
	return func(c *nodestatus.Cluster) (all []found, checked bool) {
		tell := func(node, what string, err error) {
			if err != nil && denied == errors.Is(err, client.ErrDenied) {
				f := failed(node, what, err)
				all = append(all, found{node: f.node, problem: f.problem})
			}
		}
		tell("", "The members could not be listed, so some may be missing here", c.Unlisted)
		for _, n := range current(c).Nodes {
			tell(n.Name, "The metrics could not be read, so disk, certificates and limits were not checked", n.Untold)
		}
		return all, anyNode(c, nodestatus.Node.Open)
	}
}

// sealed finds sealed nodes, either when all running nodes are sealed or when some are not. That needs the status of more than
// one node.
func sealed(all bool) detector {
	return nodes(func(n nodestatus.Node) bool { return inCluster(n) || n.Sealed() }, func(c *nodestatus.Cluster, n nodestatus.Node) string {
		serves := c.Single || anyNode(c, func(o nodestatus.Node) bool { return o.Open() || o.Member != nil && o.Member.Alive && !o.Member.Sealed })
		if n.Standby() || n.Fenced() {
			return ""
		}
		if all {
			return when(n.Sealed() && !serves, "Every node that responded is sealed, so no client is served.")
		}
		return when(n.Sealed() && serves, "It is sealed: it votes and replicates, but serves no client.")
	})
}

func leaderless(c *nodestatus.Cluster) bool {
	return !anyNode(c, func(n nodestatus.Node) bool { return inCluster(n) && n.Status.LeaderID != "" })
}

// missingLeader finds a cluster without a leader. If a voter's disk can be the cause, the next step is to check that.
func missingLeader(c *nodestatus.Cluster) (all []found, checked bool) {
	// A stalled node still names the leader that it knew before.
	if !anyNode(c, func(n nodestatus.Node) bool { return inCluster(n) && !diskStalled(n) }) {
		return nil, false
	}
	if !leaderless(c) || onlyStandbys(c) {
		return nil, true
	}
	f := found{problem: "No node knows a leader, so writes fail, and so do reads without local consistency."}
	if c.Single {
		f.problem = "This node knows no leader, so its writes fail, and so do reads without local consistency."
	}
	if anyNode(c, func(n nodestatus.Node) bool {
		return diskStalled(n) || n.Member != nil && n.Member.Voter && syncsSlowly(n.Member)
	}) {
		f.next = "Fix the slow disks first, and start any voter that is down. The voters then elect a leader by themselves."
	}
	return []found{f}, true
}

func responds(n nodestatus.Node) bool { return n.Status != nil || n.Member != nil && n.Member.Alive }

// diskStalled uses the member list too, because a sealed node reports no hindrance.
func diskStalled(n nodestatus.Node) bool {
	return n.Status != nil && n.Status.Hindrance == client.HindranceDiskStalled || n.Member != nil && n.Member.Obstacle == client.HindranceDiskStalled
}

// slowSync is the sync time from which a disk counts as slow, as in the alert ConclaveDiskSlow.
const slowSync = 100 * time.Millisecond

func syncsSlowly(m *client.Member) bool { return m.SyncTime >= slowSync }

// cutLinks names the running members that n cannot call. A member that is down has its own finding.
func cutLinks(c *nodestatus.Cluster, n nodestatus.Node) string {
	var targets []string
	for _, o := range c.Nodes {
		if n.Standby() || o.Standby() {
			continue
		}
		if o.Member != nil && (o.Member.Alive || inCluster(o)) && slices.Contains(strings.Fields(n.Member.CannotReach), o.Member.ID) {
			targets = append(targets, fmt.Sprintf("%s at %s", o.Name, o.Member.PeerAddress))
		}
	}
	return when(len(targets) > 0, "A link is cut: it cannot reach the running member %s.", strings.Join(targets, " or "))
}

// quorumOf uses the member list or, if that is unknown, the leader's status.
func quorumOf(c *nodestatus.Cluster) *Quorum {
	q := &Quorum{}
	for _, n := range c.Nodes {
		if n.Member != nil && n.Member.Voter {
			q.Voters++
			if n.Member.Alive {
				q.Alive++
			}
			switch {
			case !n.Member.Alive || n.Member.CanCommit():
			case n.Member.CutOff:
				q.CutOff++
			default:
				q.CannotCommit++
			}
		}
		if tolerance, known := n.Numbers.Value(metrics.FailureTolerance); known && !c.Listed && !c.Outdated(n) &&
			(q.Voters == 0 || n.Numbers.Sum(metrics.Leads) == 1) {
			q.Voters = int(n.Numbers.Sum(metrics.Members, "voter"))
			q.Alive = int(tolerance) - voting.Tolerance(q.Voters, 0)
		}
	}
	if q.Voters == 0 {
		return nil
	}
	q.Survives = voting.Tolerance(q.Voters, q.committing())
	return q
}

func quorum(problem func(Quorum) string) detector {
	return ofCluster(func(c *nodestatus.Cluster) (string, bool) {
		if q := quorumOf(c); q != nil {
			return problem(*q), true
		}
		return "", false
	})
}

// differ finds nodes that disagree on a value. It skips nodes whose value is empty.
func differ(problem string, of func(nodestatus.Node) string) detector {
	return ofCluster(func(c *nodestatus.Cluster) (string, bool) {
		names := map[string][]string{}
		for _, n := range c.Nodes {
			if value := of(n); value != "" {
				names[value] = append(names[value], n.Name)
			}
		}
		var groups []string
		for _, value := range slices.Sorted(maps.Keys(names)) {
			groups = append(groups, value+" on "+strings.Join(names[value], ", "))
		}
		return when(len(groups) > 1, "%s: %s.", problem, strings.Join(groups, "; ")), len(groups) > 0
	})
}

func versionOf(n nodestatus.Node) string {
	switch {
	case inCluster(n):
		return n.Status.Version
	case n.Member != nil:
		return n.Member.Version
	}
	return ""
}

func clusterOf(n nodestatus.Node) string {
	if !inCluster(n) {
		return ""
	}
	return n.Status.ClusterID
}

// clocks finds a clock that differs from the median. The member list has the offsets of sealed nodes too.
func clocks(most time.Duration) detector {
	return nodes(func(n nodestatus.Node) bool {
		return n.Member != nil && n.Member.Alive || having(metrics.ClockOffset)(n)
	}, func(_ *nodestatus.Cluster, n nodestatus.Node) string {
		offset := seconds(n.Numbers.Sum(metrics.ClockOffset))
		if n.Member != nil {
			offset = n.Member.ClockOffset
		}
		return when(offset.Abs() > most, "The clock is %v %s those of the other members. Its audit records use this clock.",
			humanize.Duration(offset.Abs().Round(time.Second)), aheadOrBehind(offset))
	})
}

// clockAgainstOwn finds a clock that differs from this machine's. If all members are wrong alike, nothing else shows it.
func clockAgainstOwn(c *nodestatus.Cluster, n nodestatus.Node) string {
	offset := n.Status.LocalTime.Sub(c.Time)
	return when(offset.Abs() > 2*time.Minute, "The clock is %s %s that of this machine.", approximate(offset.Abs().Round(time.Minute)), aheadOrBehind(offset))
}

func aheadOrBehind(offset time.Duration) string {
	if offset < 0 {
		return "behind"
	}
	return "ahead of"
}

// clusterTime finds cluster time that differs from the members' wall clocks by more than a restart can explain.
func clusterTime(c *nodestatus.Cluster) (all []found, checked bool) {
	for _, n := range current(c).Nodes {
		value, known := n.Numbers.Value(metrics.ClusterTimeOffset)
		checked = checked || known
		if offset := seconds(value); offset.Abs() > 30*time.Second {
			next := "Check the wall clocks. 'conclave operator clock' shows when cluster time will be in sync."
			if offset < 0 {
				next = "Check the wall clocks, and run 'conclave operator clock --advance'."
			} else if offset > 7*day {
				next = "Check the wall clocks. If they are right, a lead of more than 7 days needs a new cluster: " +
					"fill it with 'conclave setup migrate', or from a snapshot older than the jump. See docs/operations/node-clocks.md#clock-skew."
			}
			return []found{{next: next,
				problem: fmt.Sprintf("Cluster time is %v %s the members' wall clocks, which shifts timestamps, schedules and fixed expiry dates.",
					humanize.Duration(offset.Abs().Round(time.Second)), aheadOrBehind(offset))}}, true
		}
	}
	return nil, checked
}

// cleanupWaits finds a node that deletes no old data, because it doubts the clocks. Other checks report a missing quorum.
func cleanupWaits(_ *nodestatus.Cluster, n nodestatus.Node) string {
	const waits = "Clean-up of old audit files, certificates and keys waits, because "
	if n.Numbers.Sum(metrics.CleanupWaiting, "skew") > 0 {
		return waits + "the members' clocks differ by more than a minute."
	}
	return when(n.Numbers.Sum(metrics.CleanupWaiting, "jump") > 0, waits+"the clock has jumped, or the node was stopped.")
}

// A disk is one of a node's file systems, by its metrics.
type disk struct {
	holds              string
	size, free, growth *metrics.Metric
}

var (
	dataDisk  = disk{"data directory", metrics.Disk, metrics.DiskFree, metrics.DiskGrowth}
	auditDisk = disk{"audit log", metrics.AuditDisk, metrics.AuditDiskFree, metrics.AuditDiskGrowth}
)

// lowOnSpace finds a disk with less than 10% free space.
func (d disk) lowOnSpace() detector {
	return metric(d.free, func(free float64, all metrics.Samples) string {
		return when(free < all.Sum(d.size)/10, "The disk of the %s has %s of %s left.", d.holds, Size(free), Size(all.Sum(d.size)))
	})
}

// fills finds a disk that is projected to fill up between the durations from and before.
func (d disk) fills(from, before time.Duration) detector {
	return metric(d.growth, func(growth float64, all metrics.Samples) string {
		if growth <= 0 {
			return ""
		}
		left := seconds(all.Sum(d.free) / growth)
		return when(from <= left && left < before, "The disk of the %s will be full in %s at the current growth of %s an hour.",
			d.holds, approximate(left), Size(growth*3600))
	})
}

func retentionDoesNotFit(needed float64, all metrics.Samples) string {
	free := all.Sum(metrics.DiskFree)
	if all.Sum(metrics.AuditDisk) > 0 {
		free = all.Sum(metrics.AuditDiskFree)
	}
	return when(needed > free, "The audit log's retention period will not fit: it needs another %s, and %s are free.", Size(needed), Size(free))
}

// expired is the lower bound for expires that includes all expired certificates.
const expired = -1 << 63

// expires finds a certificate that expires between the durations from and before.
func expires(which, called string, from, before time.Duration) detector {
	return nodes(having(metrics.Certificates, which), func(c *nodestatus.Cluster, n nodestatus.Node) string {
		end := time.Unix(int64(n.Numbers.Sum(metrics.Certificates, which)), 0)
		left := end.Sub(c.Time)
		text := "%s expires in %s, at %s."
		if left < 0 {
			text = "%s expired %s ago, at %s."
		}
		return when(from <= left && left < before, text, called, approximate(left.Abs()), end.UTC().Format("2006-01-02 15:04Z"))
	})
}

// sinks finds the audit sinks of one strictness whose metric is wrong. The format has a verb for their names.
func sinks(m *metrics.Metric, strictness string, wrong func(float64) bool, format string) detector {
	return metric(m, func(_ float64, all metrics.Samples) string {
		var names []string
		for _, s := range all.Of(m) {
			if wrong(s.Value) && s.Labels["strictness"] == cmp.Or(strictness, s.Labels["strictness"]) {
				names = append(names, s.Labels["sink"])
			}
		}
		return when(len(names) > 0, format, strings.Join(names, ", "))
	})
}

// failingJobs finds the background jobs that have been failing for more than a minute.
func failingJobs(c *nodestatus.Cluster) (all []found, checked bool) {
	for _, n := range c.Nodes {
		for _, s := range n.Numbers.Of(metrics.JobFailing) {
			checked = true
			if s.Value <= 60 {
				continue
			}
			name, last := s.Labels["name"], "It has not succeeded on this leader."
			if at, ok := n.Numbers.Value(metrics.JobSucceeded, name); ok {
				last = fmt.Sprintf("Its last success was at %s UTC.", time.Unix(int64(at), 0).UTC().Format(time.DateTime))
			}
			failing := approximate(time.Duration(s.Value) * time.Second)
			all = append(all, found{problem: fmt.Sprintf("The background job %s has been failing for %s. %s", name, failing, last)})
		}
	}
	return all, checked
}

func zero(v float64) bool     { return v == 0 }
func positive(v float64) bool { return v > 0 }
