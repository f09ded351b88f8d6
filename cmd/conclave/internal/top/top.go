// Package top renders the frames of "conclave operator top": each node's activity between two polls.
package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/operator/diagnose"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// A Frame is the cluster at one time.
type Frame struct {
	Time     time.Time          `json:"time"`
	Quorum   *diagnose.Quorum   `json:"quorum,omitempty"`
	Nodes    []Row              `json:"nodes"`
	Findings []diagnose.Finding `json:"findings"`

	Epoch uint64 `json:"epoch,omitempty"`
	// StandbyLag is the lag of each standby site.
	StandbyLag map[string]float64 `json:"standby_lag_seconds,omitempty"`
}

// A Row is one node. Unknown values are nil, never 0.
type Row struct {
	Node    string `json:"node"`
	Address string `json:"address,omitempty"`
	Role    string `json:"role,omitempty"`
	// State is serving, sealed, down, unreachable (from this client), removed, uninitialized, or the reason why the node is not
	// ready, such as no_leader.
	State   string   `json:"state"`
	Version string   `json:"version,omitempty"`
	Lag     *float64 `json:"lag"`

	// Rates since the previous frame:
	Requests  *float64 `json:"requests_per_second"`
	Errors    *float64 `json:"errors_per_second"` // server errors only
	Denied    *float64 `json:"denied_per_second"`
	P50       *float64 `json:"p50_seconds"`
	P99       *float64 `json:"p99_seconds"`
	CommitP99 *float64 `json:"commit_p99_seconds"`

	Leases      *float64 `json:"leases"`
	Tokens      *float64 `json:"tokens"`
	Connections *float64 `json:"connections"`
	DiskFree    *float64 `json:"disk_free_bytes"`
}

// Between builds a frame from two polls. before is nil for the first frame, which has no rates.
func Between(before, now *nodestatus.Cluster) Frame {
	report := diagnose.Examine(now)
	f := Frame{Time: now.Time.UTC(), Quorum: report.Quorum, Nodes: []Row{}, Findings: report.Findings, Epoch: now.Epoch(), StandbyLag: map[string]float64{}}
	for _, site := range now.Sites() {
		if !site.Active {
			f.StandbyLag[site.Name] = site.Lag.Seconds()
		}
	}
	for _, n := range now.Nodes {
		if now.Listed && n.Member == nil && n.Status == nil {
			continue // skip unresponsive addresses; every member has its own row
		}
		r := rowOf(n)
		if n.Fenced() || n.Status != nil && n.Status.Epoch < f.Epoch {
			r.Lag = nil // its indexes belong to another history
		}
		if earlier := sameProcess(before, n); earlier != nil {
			r.rates(*earlier, n)
		}
		f.Nodes = append(f.Nodes, r)
	}
	return f
}

// Sites describes the standby sites and the epoch. It is empty if there is neither.
func (f Frame) Sites() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(f.StandbyLag)) {
		parts = append(parts, fmt.Sprintf("standby site %s: lag %s", name, duration(f.StandbyLag[name])))
	}
	if f.Epoch > 0 {
		parts = append(parts, fmt.Sprint("epoch ", f.Epoch))
	}
	return strings.Join(parts, "; ")
}

func rowOf(n nodestatus.Node) Row {
	value := func(m *metrics.Metric) *float64 { return known(n.Numbers.Value(m)) }
	r := Row{Node: n.Name, Address: n.Address, State: stateOf(n),
		Leases: value(metrics.Leases), Tokens: value(metrics.Tokens), Connections: value(metrics.Connections), DiskFree: value(metrics.DiskFree)}
	if n.Member != nil {
		r.Version, r.Lag = n.Member.Version, known(float64(n.Member.Lag), n.Member.Alive)
	}
	if n.Status != nil {
		r.Version = n.Status.Version
		if n.Status.Initialized && !n.Removed() {
			r.Role = n.Status.Role
		}
	}
	if n.Standby() && !n.Removed() {
		r.Role = "standby"
	}
	return r
}

func stateOf(n nodestatus.Node) string {
	switch {
	case n.Sealed() && !n.Fenced():
		return "sealed"
	case n.Status == nil && n.Member != nil && !n.Member.Alive:
		return "down"
	case n.Status == nil:
		return "unreachable"
	case !n.Status.Initialized:
		return "uninitialized"
	case n.Status.Hindrance == client.HindranceAudit:
		return "audit_failing"
	case n.Status.Hindrance != "":
		return n.Status.Hindrance
	}
	return "serving"
}

// sameProcess finds a node in the previous poll. It returns nil if the node has restarted, which resets its counters.
func sameProcess(before *nodestatus.Cluster, n nodestatus.Node) *nodestatus.Node {
	if before == nil || n.Numbers == nil {
		return nil
	}
	for _, o := range before.Nodes {
		if o.Numbers != nil && o.Status.NodeID == n.Status.NodeID && o.Numbers.Sum(metrics.StartTime) == n.Numbers.Sum(metrics.StartTime) {
			return &o
		}
	}
	return nil
}

func (r *Row) rates(before, now nodestatus.Node) {
	rate := func(m *metrics.Metric, labels ...string) float64 {
		return (now.Numbers.Sum(m, labels...) - before.Numbers.Sum(m, labels...)) / now.Counted.Sub(before.Counted).Seconds()
	}
	quantile := func(m *metrics.Metric, q float64) *float64 {
		d, ok := now.Numbers.Spread(m).Since(before.Numbers.Spread(m)).Quantile(q)
		return known(d.Seconds(), ok)
	}
	turnedAway := rate(metrics.Overloaded)
	r.Requests, r.Errors, r.Denied = new(rate(metrics.Requests)+turnedAway), new(rate(metrics.Requests, "failed")+turnedAway),
		new(rate(metrics.Requests, "denied"))
	r.P50, r.P99, r.CommitP99 = quantile(metrics.RequestDuration, .5), quantile(metrics.RequestDuration, .99), quantile(metrics.CommitDuration, .99)
}

func known(v float64, ok bool) *float64 {
	if !ok {
		return nil
	}
	return &v
}

// columns are in order of importance, because a narrow terminal drops the last ones.
var columns = []struct {
	head string
	cell func(Row) string
}{
	{"NODE", func(r Row) string { return r.Node }},
	{"ROLE", func(r Row) string { return r.Role }},
	{"STATE", func(r Row) string { return r.State }},
	{"LAG", func(r Row) string { return formatCell(r.Lag, whole) }},
	{"REQ/S", func(r Row) string { return formatCell(r.Requests, rate) }},
	{"ERR/S", func(r Row) string { return formatCell(r.Errors, rate) }},
	{"P50", func(r Row) string { return formatCell(r.P50, duration) }},
	{"P99", func(r Row) string { return formatCell(r.P99, duration) }},
	{"LEASES", func(r Row) string { return formatCell(r.Leases, whole) }},
	{"DISK FREE", func(r Row) string { return formatCell(r.DiskFree, diagnose.Size) }},
	{"COMMIT P99", func(r Row) string { return formatCell(r.CommitP99, duration) }},
	{"DENIED/S", func(r Row) string { return formatCell(r.Denied, rate) }},
	{"TOKENS", func(r Row) string { return formatCell(r.Tokens, whole) }},
	{"CONNS", func(r Row) string { return formatCell(r.Connections, whole) }},
	{"VERSION", func(r Row) string { return r.Version }},
}

// Table returns the header and one row per node, without escaping. It omits the columns that do not fit into width, with two
// spaces between columns. A width of 0 is unlimited.
func (f Frame) Table(width int) [][]any {
	table, used := make([][]any, 1+len(f.Nodes)), 0
	for _, c := range columns {
		cells, widest := []string{c.head}, len(c.head)
		for _, r := range f.Nodes {
			cell := cmp.Or(c.cell(r), "-")
			cells, widest = append(cells, cell), max(widest, utf8.RuneCountInString(cell))
		}
		if width > 0 && used > 0 && used+widest >= width {
			break
		}
		used += widest + 2
		for i, cell := range cells {
			table[i] = append(table[i], cell)
		}
	}
	return table
}

func formatCell(v *float64, as func(float64) string) string {
	if v == nil {
		return ""
	}
	return as(*v)
}

func whole(v float64) string { return fmt.Sprintf("%.0f", v) }

func rate(v float64) string {
	if v > 0 && v < 9.95 {
		return fmt.Sprintf("%.1f", v)
	}
	return whole(v)
}

func duration(seconds float64) string {
	if seconds >= 1 {
		return rate(seconds) + "s"
	}
	return rate(seconds*1000) + "ms"
}

// xterm control sequences. With line wrap off, the terminal truncates long lines itself.
const (
	Enter = "\x1b[?1049h\x1b[?25l\x1b[?7l" // alternate screen, hide cursor, no line wrap
	Leave = "\x1b[?7h\x1b[?25h\x1b[?1049l"
)

// Screen overwrites the terminal's content without clearing it first, which would flicker.
func Screen(text string, width, height int) string {
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	lines = sliceops.First(lines, max(height, 1))
	for i, line := range lines {
		if letters := []rune(line); len(letters) >= width { // erase-to-end-of-line in the last column would remove its character
			lines[i] = string(letters[:max(width-1, 0)])
		}
	}
	return "\x1b[H" + strings.Join(lines, "\x1b[K\r\n") + "\x1b[J"
}
