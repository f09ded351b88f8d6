package process_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A budget is what one request of a lone client may cost three nodes together. The counts do not depend on the machine's speed,
// but for the wake-ups, whose budget is wide for that reason.
type budget struct {
	name       string
	do         func(context.Context) error
	writes     int64 // system calls, to files and sockets
	wakeUps    int64
	auditSyncs int // on the node that is asked
	logSyncs   int // on each node
}

const budgetRequests = 200

func TestSystemCallBudgets(t *testing.T) {
	c := startCluster(t, testprocess.Options{Nodes: 3})
	ctx := within(t, 2*testwait.Timeout)
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	cl := clientOf(t, c, leader)
	write := func(ctx context.Context, path string, fields map[string]any) error {
		_, err := cl.Paths.Write(ctx, path, fields, client.PathOptions{})
		return err
	}
	testwait.For(t, "waiting for the journals", func(ctx context.Context) error {
		errs := []error{write(ctx, "cubbyhole/tick", map[string]any{"a": "b"})}
		for _, n := range c.Nodes {
			_, err := os.Stat(filepath.Join(n.DataDir, "raft", "raft.db.journal"))
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
	if err := errors.Join(write(ctx, "sys/auth/approle", map[string]any{"type": "approle"}),
		write(ctx, "auth/approle/role/web", map[string]any{"role_id": "web", "bind_secret_id": false, "secret_id_bound_cidrs": "127.0.0.0/8"})); err != nil {
		t.Fatal(err)
	}
	for _, b := range []budget{
		{"put", func(ctx context.Context) error {
			_, err := cl.Secrets.Put(ctx, "app/db", client.Data{"password": client.Text("s3cret")}, client.PutOptions{})
			return err
		}, 20, 300, 2, 1},
		{"get", func(ctx context.Context) error {
			_, err := cl.Secrets.Get(ctx, "app/db", client.GetOptions{})
			return err
		}, 11, 150, 1, 0},
		{"login", func(ctx context.Context) error {
			return write(ctx, "auth/approle/login", map[string]any{"role_id": "web"})
		}, 20, 300, 2, 1},
	} {
		t.Run(b.name, func(t *testing.T) {
			b.checkCalls(ctx, t, c)
			b.checkSyncs(ctx, t, c, leader)
		})
	}
}

// checkCalls judges the cheapest quarter of the requests, because heartbeats and other work in the background only add.
func (b budget) checkCalls(ctx context.Context, t *testing.T, c *testprocess.Cluster) {
	var writes, wakeUps []int64
	for range budgetRequests {
		before, err := c.Costs()
		err = errors.Join(err, b.do(ctx))
		after, err2 := c.Costs()
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		var sum testprocess.Cost
		for i := range after {
			cost := after[i].Since(before[i])
			sum.Writes, sum.WakeUps = sum.Writes+cost.Writes, sum.WakeUps+cost.WakeUps
		}
		writes, wakeUps = append(writes, sum.Writes), append(wakeUps, sum.WakeUps)
	}
	slices.Sort(writes)
	slices.Sort(wakeUps)
	w, u := writes[budgetRequests/4], wakeUps[budgetRequests/4]
	t.Logf("%d writes and %d wake-ups", w, u)
	if w > b.writes || u > b.wakeUps {
		t.Errorf("the budget is %d writes and %d wake-ups", b.writes, b.wakeUps)
	}
}

// checkSyncs also requires the syncs on the leader, because a missing one breaks durability. A follower may sync two entries at
// once.
func (b budget) checkSyncs(ctx context.Context, t *testing.T, c *testprocess.Cluster, leader *testprocess.Node) {
	var ends []func() string
	for _, n := range c.Nodes {
		ends = append(ends, traceSyncs(t, n))
	}
	for range budgetRequests {
		if err := b.do(ctx); err != nil {
			t.Fatal(err)
		}
	}
	const background = budgetRequests / 2 // less than one for each request: folding, anchors, uses and cluster time
	for i, n := range c.Nodes {
		calls := ends[i]()
		for file, each := range map[string]int{"/audit.log>": b.auditSyncs, "/raft.db": b.logSyncs} {
			if n != leader && file == "/audit.log>" {
				each = 0
			}
			got, want := strings.Count(calls, file), each*budgetRequests
			t.Logf("%s: %d syncs of %s", n.Name, got, file)
			if got > want+background || n == leader && got < want {
				t.Errorf("%d requests should have %d", budgetRequests, want)
			}
		}
	}
}

// traceSyncs has strace list the syncs of a node, with the names of the files, until end is called.
func traceSyncs(t *testing.T, n *testprocess.Node) (end func() string) {
	list := filepath.Join(t.TempDir(), "syncs")
	cmd := exec.CommandContext(t.Context(), testenv.Program(t, "strace"), "-f", "-y", "-e", "trace=fsync,fdatasync", "-e",
		"signal=none", "-o", list, "-p", fmt.Sprint(n.PID()))
	said, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if line, _ := bufio.NewReader(said).ReadString('\n'); !strings.Contains(line, " attached") {
		t.Skipf("only root may watch a node: %s (%v)", line, cmd.Wait())
	}
	return func() string {
		err := cmd.Process.Signal(syscall.SIGINT)
		_ = cmd.Wait() // it ends by that signal
		calls, err2 := os.ReadFile(list)
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		return string(calls)
	}
}
