package server

import (
	"bufio"
	"bytes"
	"context"
	"io/fs"
	"maps"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/storage/vfs"
	vaulthttp "github.com/conclave-secrets/conclave/transport/http"
)

// This file has what a node can tell of itself in numbers: sys/metrics, sys/host-info.

// Gauges implements the Node of transport/http. It works without a quorum: that is
// when one looks at it.
func (n *Node) Gauges(ctx context.Context, c core.Caller) ([]vaulthttp.Gauge, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	if _, err := m.rooms.Pipeline.Permit(ctx, c, core.Act{Path: "sys/metrics", Unmetered: true, Capability: policy.CapabilityRead}); err != nil {
		return nil, err
	}
	return n.numbers(ctx, m), nil
}

// numbers are what a member knows of itself. What needs keys is missing while it is sealed.
func (n *Node) numbers(ctx context.Context, m *member) []vaulthttp.Gauge {
	all := slices.Concat(m.raftGauges(), processGauges(), n.clients.gauges(n.api.Held()), m.ledgerGauges(), m.effectGauges(), m.scrubGauges())
	if !m.gate.Sealed() {
		all = slices.Concat(all, m.rotatorGauges(ctx), m.findingGauges(ctx), m.backupGauges(ctx))
	}
	if log, ok := m.gate.Recorder().(*audit.Log); ok {
		all = append(all, auditGauges(log.Status())...)
	}
	if free, total, err := vfs.FreeSpace(m.cfg.DataDir); err == nil { // else it is not known
		all = append(all,
			vaulthttp.Gauge{Name: "disk_free_bytes", Help: "room in the file system of the data directory", Value: float64(free)},
			vaulthttp.Gauge{Name: "disk_bytes", Help: "size of that file system", Value: float64(total)})
	}
	return all
}

func label(name, value string) []vaulthttp.Label {
	return []vaulthttp.Label{{Name: name, Value: value}}
}

func buildInfo() vaulthttp.Gauge {
	return vaulthttp.Gauge{Name: "build_info", Help: "1, with the version of the binary", Labels: label("version", Version), Value: 1}
}

func sealGauge(sealed bool) vaulthttp.Gauge {
	return vaulthttp.Gauge{Name: "unsealed", Vault: "core.unsealed", Help: "whether this node has its keys: an alarm if it has not", Value: truthValue(!sealed)}
}

func (m *member) raftGauges() []vaulthttp.Gauge {
	stats := m.node.Stats()
	role := m.role(stats)
	voters, others := 0, 0
	for _, other := range m.node.Members() {
		if other.Voter {
			voters++
		} else {
			others++
		}
	}
	const members = "members of the cluster, as this node knows it"
	return []vaulthttp.Gauge{
		buildInfo(),
		sealGauge(m.gate.Sealed()),
		{Name: "leads", Vault: "core.active", Help: "whether this node leads", Value: truthValue(role == "leader")},
		{Name: "raft_term", Help: "the term that this node is in", Value: float64(stats.Term)},
		{Name: "raft_commit_index", Help: "highest index that this node knows to be committed", Value: float64(stats.Commit)},
		{Name: "raft_applied_index", Vault: "raft.fsm.last_applied", Help: "highest index that this node has applied", Value: float64(stats.Applied)},
		{Name: "raft_last_index", Help: "highest index in this node's log", Value: float64(stats.Last)},
		{Name: "raft_leader_known", Help: "whether this node knows a leader", Value: truthValue(stats.Leader.ID != "")},
		{Name: "feature_level", Help: "what all members of the cluster know", Value: float64(m.machine.FeatureLevel())},
		{Name: "clock_offset_seconds", Help: "by how much this node's wall clock is ahead of the members' median: an alarm beyond 2", Value: m.node.ClockOffset().Seconds()},
		{Name: "raft_role", Help: "1, with what this node is in the cluster", Labels: label("role", role), Value: 1},
		{Name: "raft_members", Help: members, Labels: label("kind", "voter"), Value: float64(voters)},
		{Name: "raft_members", Help: members, Labels: label("kind", "non-voter"), Value: float64(others)},
	}
}

// ledgerGauges count what lives in the ledger, as this node knows it.
func (m *member) ledgerGauges() (all []vaulthttp.Gauge) {
	if err := m.look(func(v *fsm.View) error {
		live, err := tokens.CountTokens(v)
		if err != nil {
			return err
		}
		leases, err := mounts.CountAll(v)
		all = []vaulthttp.Gauge{
			{Name: "tokens", Vault: "token.count", Help: "tokens that are kept; those of type batch are not", Value: float64(live)},
			{Name: "leases", Vault: "expire.num_leases", Help: "leases, without those of tokens", Value: float64(leases)},
		}
		return err
	}); err != nil { // it is not known
		m.logger.Warn("tokens and leases could not be counted", "error", err)
		return nil
	}
	return all
}

// effectGauges tell how it stands with effects on outside systems: those that wait,
// as this node knows it; what was undone, by this node while it led.
func (m *member) effectGauges() []vaulthttp.Gauge {
	counts := m.undoer.Counts()
	all := []vaulthttp.Gauge{
		{Name: "effects_undone_total", Help: "effects of ended leases that this node has undone on outside systems", Counter: true, Value: float64(counts.Undone)},
		{Name: "effects_queued", Help: "requests that wait until an outside system has time for them", Value: float64(m.rooms.Pipeline.Queued())},
		{Name: "effects_failed_total", Help: "attempts to undo one that failed", Counter: true, Value: float64(counts.Failed)},
		{Name: "effects_systems_failing", Help: "outside systems on which nothing can be undone at the moment: an alarm", Value: float64(counts.Failing)},
	}
	var waiting uint64
	if err := m.look(func(v *fsm.View) (err error) {
		waiting, err = mounts.CountWaiting(v, nil)
		return err
	}); err == nil { // else it is not known
		all = append(all, vaulthttp.Gauge{Name: "effects_waiting", Help: "effects of ended leases that wait to be undone", Value: float64(waiting)})
	}
	return all
}

// rotatorGauges tell how many rotators go on without their authors.
func (m *member) rotatorGauges(ctx context.Context) []vaulthttp.Gauge {
	n, err := m.rooms.Pipeline.CountAuthors(ctx)
	if err != nil { // it is not known
		m.logger.Warn("the authors of rotators could not be looked at", "error", err)
		return nil
	}
	var all []vaulthttp.Gauge
	for _, s := range []struct {
		state string
		count int
	}{{"stands", n.Standing}, {"lost", n.Lost}, {"unknown", n.Unknown}} {
		all = append(all, vaulthttp.Gauge{Name: "rotators", Help: "rotators of secrets, by what is known of their authors; lost, who is gone or has lost the right to the secret: an alarm",
			Labels: []vaulthttp.Label{{Name: "author", Value: s.state}}, Value: float64(s.count)})
	}
	return all
}

// findingGauges tell how many leaked secrets wait to be cured, if an engine looks after findings.
func (m *member) findingGauges(ctx context.Context) (all []vaulthttp.Gauge) {
	sum, err := m.rooms.Pipeline.Exposure(ctx)
	if err != nil { // it is not known
		m.logger.Warn("the findings of scanners could not be counted", "error", err)
		return nil
	}
	for _, word := range slices.Sorted(maps.Keys(sum.Risks)) {
		all = append(all, vaulthttp.Gauge{Name: "findings", Help: "leaked secrets that scanners have found and nobody has cured or accepted, by their risk",
			Labels: []vaulthttp.Label{{Name: "risk", Value: word}}, Value: float64(sum.Risks[word])})
	}
	if !sum.Oldest.IsZero() {
		all = append(all, vaulthttp.Gauge{Name: "findings_oldest_seconds", Help: "time since the oldest of these became known; missing if there are none", Value: m.now().Sub(sum.Oldest).Seconds()})
	}
	return all
}

// backupGauges tell how it stands with the snapshots that schedules make.
func (m *member) backupGauges(ctx context.Context) (all []vaulthttp.Gauge) {
	if err := m.look(func(v *fsm.View) error {
		_, proven, err := upkeep.ScheduledBackups(v)
		if !proven.IsZero() {
			all = append(all, vaulthttp.Gauge{Name: "backup_age_seconds", Help: "time since a scheduled snapshot was last read back and found good; missing if none ever was", Value: m.now().Sub(proven).Seconds()})
		}
		return err
	}); err != nil { // it is not known
		m.logger.Warn("the age of the last scheduled snapshot could not be read", "error", err)
	}
	schedules, err := m.backups.Schedules.All(ctx)
	if err != nil { // sealed nodes do not know it
		return all
	}
	failing := 0
	for _, s := range schedules {
		if s.Runs.GetFailures() > 0 {
			failing++
		}
	}
	return append(all,
		vaulthttp.Gauge{Name: "backup_schedules", Help: "schedules of snapshots", Value: float64(len(schedules))},
		vaulthttp.Gauge{Name: "backup_schedules_failing", Help: "those whose last attempt has failed: an alarm", Value: float64(failing)})
}

func truthValue(v bool) float64 {
	if v {
		return 1
	}
	return 0
}

func auditGauges(sinks []audit.Status) []vaulthttp.Gauge {
	var all []vaulthttp.Gauge
	for _, s := range sinks {
		add := func(name, help string, counter bool, value float64) {
			all = append(all, vaulthttp.Gauge{Name: "audit_" + name, Help: help, Counter: counter, Value: value,
				Labels: []vaulthttp.Label{{Name: "sink", Value: s.Name}, {Name: "strictness", Value: s.Strictness}}})
		}
		add("sink_up", "whether the sink takes records", false, truthValue(s.State == audit.StateOK))
		add("records_total", "records that the sink has got", true, float64(s.Records))
		add("bytes_total", "their bytes", true, float64(s.Bytes))
		add("failures_total", "groups of records that failed or were late", true, float64(s.Failures))
		all[len(all)-1].Vault = "audit.log_request_failure"
		add("dropped_total", "records that the sink does not have", true, float64(s.Dropped))
		add("waiting_bytes", "bytes on their way to the sink", false, float64(s.Waiting))
	}
	return all
}

// started is when this process began, as near as it can tell.
var started = time.Now()

func processGauges() []vaulthttp.Gauge {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/total:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/objects:objects"}}
	metrics.Read(samples)
	value := func(i int) float64 {
		if samples[i].Value.Kind() != metrics.KindUint64 {
			return 0
		}
		return float64(samples[i].Value.Uint64())
	}
	return []vaulthttp.Gauge{
		{Name: "goroutines", Vault: "runtime.num_goroutines", Help: "goroutines of the process", Value: float64(runtime.NumGoroutine())},
		{Name: "heap_bytes", Vault: "runtime.alloc_bytes", Help: "memory of the objects on the heap", Value: value(0)},
		{Name: "memory_bytes", Vault: "runtime.sys_bytes", Help: "memory that the Go runtime has mapped", Value: value(1)},
		{Name: "gc_cycles_total", Vault: "runtime.total_gc_runs", Help: "collections of garbage since the start", Counter: true, Value: value(2)},
		{Name: "heap_objects", Vault: "runtime.heap_objects", Help: "objects on the heap", Value: value(3)},
		{Name: "start_time_seconds", Help: "when the process started, in seconds since 1970", Value: float64(started.Unix())},
	}
}

// Host implements the Node of transport/http.
func (n *Node) Host(ctx context.Context, c core.Caller) (*vaulthttp.Host, string, error) {
	m, err := n.membership()
	if err != nil {
		return nil, "", err
	}
	id, err := m.rooms.Pipeline.Permit(ctx, c, core.Act{Path: "sys/host-info", Unmetered: true, Capability: policy.CapabilityRead})
	if err != nil {
		return nil, "", err
	}
	host := readHost(os.DirFS("/proc"))
	host.Timestamp = time.Now().UTC()
	if host.Machine.Hostname == "" {
		host.Machine.Hostname, _ = os.Hostname() // it stays empty where the system does not say
	}
	return host, id, nil
}

// readHost takes what the kernel tells from its files (proc(5)). What is not there,
// as on other systems, stays empty.
func readHost(proc fs.FS) *vaulthttp.Host {
	line := func(name string) string {
		text, _ := fs.ReadFile(proc, name)
		first, _, _ := strings.Cut(string(text), "\n")
		return first
	}
	host := &vaulthttp.Host{CPU: readCPUs(proc), Memory: readMemory(proc), Machine: vaulthttp.Machine{OS: runtime.GOOS, Arch: runtime.GOARCH,
		Hostname: line("sys/kernel/hostname"), Kernel: line("sys/kernel/osrelease")}}
	uptime, _, _ := strings.Cut(line("uptime"), " ")
	if seconds, err := strconv.ParseFloat(uptime, 64); err == nil {
		host.Machine.Uptime = uint64(seconds)
	}
	return host
}

// pairs walks over "name: value" lines.
func pairs(proc fs.FS, file string, each func(name, value string)) {
	text, err := fs.ReadFile(proc, file)
	if err != nil {
		return
	}
	for s := bufio.NewScanner(bytes.NewReader(text)); s.Scan(); {
		name, value, _ := strings.Cut(s.Text(), ":")
		each(strings.TrimSpace(name), strings.TrimSpace(value))
	}
}

func readCPUs(proc fs.FS) []vaulthttp.CPU {
	cpus := []vaulthttp.CPU{}
	pairs(proc, "cpuinfo", func(name, value string) {
		if name == "processor" {
			if n, err := strconv.Atoi(value); err == nil {
				cpus = append(cpus, vaulthttp.CPU{Number: n})
			}
		}
		if len(cpus) == 0 {
			return
		}
		last := &cpus[len(cpus)-1]
		switch name {
		case "model name":
			last.Model = value
		case "cpu MHz":
			if mhz, err := strconv.ParseFloat(value, 64); err == nil {
				last.MHz = mhz
			}
		}
	})
	return cpus
}

func readMemory(proc fs.FS) (m vaulthttp.Memory) {
	into := map[string]*uint64{"MemTotal": &m.Total, "MemAvailable": &m.Available, "MemFree": &m.Free}
	pairs(proc, "meminfo", func(name, value string) {
		number, isKiB := strings.CutSuffix(value, " kB")
		if to := into[name]; to != nil && isKiB {
			if kib, err := strconv.ParseUint(number, 10, 64); err == nil {
				*to = kib << 10
			}
		}
	})
	return m
}
