package top

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// A frame shows the changes between two surveys, and invents nothing for nodes that did not report or have restarted.
func TestFrame(t *testing.T) {
	var took metrics.Histogram
	at := func(second int64, restarted, ok, failed float64) *nodestatus.Cluster {
		serving := func(name string, started float64) nodestatus.Node {
			return nodestatus.Node{Name: name, Counted: time.Unix(second, 0), Member: &client.Member{Alive: true, Lag: 2},
				Status: &client.NodeStatus{NodeID: name, Initialized: true, Role: "follower", Version: "1"},
				Numbers: metrics.Samples{metrics.StartTime.Is(started), metrics.Requests.Is(ok, "ok"), metrics.Requests.Is(failed, "failed"),
					metrics.RequestDuration.Shows(&took), metrics.Leases.Is(7), metrics.DiskFree.Is(3 << 30)}}
		}
		return &nodestatus.Cluster{Listed: true, Nodes: []nodestatus.Node{serving("steady", 1), serving("restarted", restarted),
			{Name: "sealed", Member: &client.Member{Alive: true}, Status: &client.NodeStatus{Initialized: true, Sealed: true, Role: "follower", Version: "1"}},
			{Name: "removed", Status: &client.NodeStatus{Initialized: true, Sealed: true, Role: "leader", Hindrance: client.HindranceRemoved, Version: "1"}},
			{Name: "down", Member: &client.Member{}},
			{Name: "nobody:8210", Silent: errors.New("refused")}}}
	}
	took.Observe(time.Hour)
	before := at(100, 1, 1000, 50)
	took.Observe(7 * time.Millisecond)
	var got strings.Builder
	frame := Between(before, at(102, 101, 1199, 51))
	if heads := fmt.Sprint(frame.Table(34)[0]); heads != "[NODE ROLE STATE LAG]" {
		t.Errorf("a narrow terminal has %s", heads)
	}
	for _, cells := range frame.Table(0) {
		fmt.Fprintln(&got, cells...)
	}
	const want = `NODE ROLE STATE LAG REQ/S ERR/S P50 P99 LEASES DISK FREE COMMIT P99 DENIED/S TOKENS CONNS VERSION
steady follower serving 2 100 0.5 7.5ms 10ms 7 3.0 GiB - 0 - - 1
restarted follower serving 2 - - - - 7 3.0 GiB - - - - 1
sealed follower sealed 0 - - - - - - - - - - 1
removed - removed - - - - - - - - - - - 1
down - down - - - - - - - - - - - -
`
	if got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

func TestScreen(t *testing.T) {
	if got, want := Screen("größer\nb\nc\n", 5, 2), "\x1b[Hgröß\x1b[K\r\nb\x1b[J"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A standby has its own role, and a node of an earlier epoch has no lag in entries.
func TestSites(t *testing.T) {
	node := func(name string, s client.NodeStatus, standby bool) nodestatus.Node {
		s.Initialized, s.LeaderID, s.Sites = true, "a", []client.Site{{Name: "dr", Active: true}, {Name: "main", Lag: 2 * time.Second}}
		return nodestatus.Node{Name: name, Status: &s, Member: &client.Member{Alive: true, Standby: standby}}
	}
	frame := Between(nil, &nodestatus.Cluster{Listed: true, Nodes: []nodestatus.Node{node("a", client.NodeStatus{Role: "leader", Epoch: 1}, false),
		node("b", client.NodeStatus{Sealed: true, Epoch: 1}, true),
		node("c", client.NodeStatus{Sealed: true, Epoch: 1, Hindrance: client.HindranceFenced}, true)}})
	const want = "standby site main: lag 2.0s; epoch 1 [[a leader serving 0] [b standby sealed 0] [c standby fenced -]]"
	if got := fmt.Sprint(frame.Sites(), " ", frame.Table(30)[1:]); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
