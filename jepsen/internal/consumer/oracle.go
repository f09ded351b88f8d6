// Package consumer runs real applications against a cluster, and judges what they hold.
//
// The claim: while an application can reach a serving node, it has each change within Bound. Otherwise it reports that its value may be
// stale. Its value is never older than before, except by a restore, and the database accepts its credentials.
package consumer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Bound is the guarantee of the README.
const Bound = 10 * time.Second

// A version is a value that the secret has had. A restore makes an earlier value a new version.
type version struct {
	value        string
	acknowledged time.Time // zero: its write is in progress
}

// A holding is what one application has of one secret or credential.
type holding struct {
	value    string
	version  int       // the earliest that it can be
	stale    time.Time // since when the application reports that; zero: it does not
	resumed  time.Time // when it reported that its watch works again
	refused  time.Time // since when the database rejects the application
	database bool
	reported bool // the current violation is known

	changes, warnings int
	longest           time.Duration // the longest wait for a change while a node was serving
}

// An Oracle compares what applications hold with what was written. It is safe for concurrent use.
type Oracle struct {
	report func(format string, args ...any)

	mu       sync.Mutex
	versions []version
	holdings map[string]*holding
	serving  map[int]time.Time // by node: since when it has served each probe from the applications' host
	failures map[string]int    // calls, by application
	nodes    map[string]string // the ID of the node that an application uses, if it reports that
}

// NewOracle returns an oracle that passes violations to report.
func NewOracle(report func(format string, args ...any)) *Oracle {
	return &Oracle{report: report, holdings: map[string]*holding{}, serving: map[int]time.Time{},
		failures: map[string]int{}, nodes: map[string]string{}}
}

// Change records a write or restore, which do performs. Changes must not overlap.
func (o *Oracle) Change(value string, do func() error) error {
	o.mu.Lock()
	o.versions = append(o.versions, version{value: value})
	o.mu.Unlock()
	if err := do(); err != nil {
		return err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.versions[len(o.versions)-1].acknowledged = time.Now()
	return nil
}

// Probed records whether a node has served a write and a read.
func (o *Oracle) Probed(node int, served bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.serving[node] = cmp.Or(o.serving[node], time.Now())
	if !served {
		delete(o.serving, node)
	}
}

// Observe handles a line of an application's output.
func (o *Oracle) Observe(name, line string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	h := cmp.Or(o.holdings[name], &holding{})
	o.holdings[name] = h
	switch kind, value, _ := strings.Cut(line, " "); {
	case kind == "failed":
		o.failures[name]++
	case kind == "node":
		o.nodes[name] = value
	case kind == "user" && value != h.value:
		h.value, h.database = value, true
		h.changes++
	case kind == "value" && value != h.value:
		later := slices.IndexFunc(o.versions[h.version:], func(v version) bool { return v.value == value })
		if later < 0 {
			o.report("%s went from the value %s to %s, which is older or was never written", name, h.value, value)
		}
		h.value, h.version = value, h.version+max(later, 0)
		h.changes++
	case strings.Contains(line, "may be stale") && h.stale.IsZero():
		h.stale = time.Now()
		h.warnings++
	case kind == "current":
		h.stale = time.Time{}
	case strings.Contains(line, "watching") && strings.Contains(line, "works again"):
		h.stale, h.resumed = time.Time{}, time.Now()
	}
}

// LogIn tries each application's credentials. try returns an error if the database does not respond.
func (o *Oracle) LogIn(try func(user, password string) (accepted bool, err error)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, h := range slices.Collect(maps.Values(o.holdings)) {
		if !h.database {
			continue
		}
		user, password, _ := strings.Cut(h.value, " ")
		o.mu.Unlock()
		accepted, err := try(user, password)
		o.mu.Lock()
		h.refused = cmp.Or(h.refused, time.Now())
		if accepted || err != nil {
			h.refused = time.Time{}
		}
	}
}

// outdated returns since when a holding is wrong, or zero.
func (o *Oracle) outdated(h *holding) (since time.Time) {
	if h.database || h.value == "" {
		return h.refused
	}
	for _, v := range slices.Backward(o.versions) {
		if v.value == h.value {
			break
		}
		since = cmp.Or(v.acknowledged, since)
	}
	return since
}

// handOver is how long after its watch works again an agent or a run may take to pass the value to its application.
const handOver = time.Second

// Check reports the applications that violate the claim now.
func (o *Oracle) Check() {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	var served time.Duration
	for _, since := range o.serving {
		served = max(served, now.Sub(since))
	}
	for name, h := range o.holdings {
		late, problem := now.Sub(cmp.Or(o.outdated(h), now)), ""
		h.longest = max(h.longest, min(late, served))
		switch {
		case min(late, served) > Bound:
			problem = "has an outdated value, although it can reach a serving node"
		case late > Bound && h.stale.IsZero() && now.Sub(h.resumed) > handOver:
			problem = "has an outdated value, and does not report that"
		case min(now.Sub(cmp.Or(h.stale, now)), served) > 2*Bound:
			problem = "keeps reporting a stale value, although it can reach a serving node"
		}
		if problem != "" && !h.reported {
			o.report("at %s, %s %s", now.Format(time.TimeOnly), name, problem)
		}
		h.reported = problem != ""
	}
}

// Calls returns how many calls of each application have failed so far, and the IDs of the nodes that they use.
func (o *Oracle) Calls() (failures map[string]int, nodes map[string]string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.failures), maps.Clone(o.nodes)
}

// Changes returns how many values an application has had.
func (o *Oracle) Changes(name string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return cmp.Or(o.holdings[name], &holding{}).changes
}

// Summary describes each application's run.
func (o *Oracle) Summary() (lines []string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(o.holdings)) {
		h := o.holdings[name]
		lines = append(lines, fmt.Sprintf("%s had %d values, was at most %v late while a node served, warned %d times, and failed %d calls",
			name, h.changes, h.longest.Round(100*time.Millisecond), h.warnings, o.failures[name]))
	}
	return lines
}
