package real

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// Options configures a run. Zero means the stated default.
type Options struct {
	Binary  string        // the conclave binary; required
	Dir     string        // an empty directory that the caller removes; required
	Nodes   int           // 3 or 5; default 5
	For     time.Duration // how long faults are injected; default one minute
	Seed    uint64
	Clients int           // default 6
	Pause   time.Duration // the longest pause between a client's requests; default 25 ms
	Faults  []string      // names, see FaultNames; nil: all that are possible
	// Standbys is the number of further nodes in a standby site. During a run, Nodes includes them.
	Standbys int
	// Consumers is a folder with real applications, which replace the clients.
	Consumers string
	// PlainDisks uses the machine's own disks, without disk faults.
	PlainDisks bool
	// Unattended enables unsealing by peers, and auto-unseal with a key file on every second node. Key shares are submitted only if
	// those fail.
	Unattended bool
	// Earlier is the binary of an earlier release. The nodes start with it and are upgraded during the run. By default, only faults
	// that it tolerates are injected.
	Earlier  string
	Progress func(string) // called for each fault; may be nil
}

func (o *Options) fill() {
	if o.Nodes == 0 {
		o.Nodes = 5
	}
	o.Nodes += o.Standbys
	if o.For == 0 {
		o.For = time.Minute
	}
	if o.Clients == 0 {
		o.Clients = 6
	}
	if o.Pause == 0 {
		o.Pause = 25 * time.Millisecond
	}
	if o.Progress == nil {
		o.Progress = func(string) {}
	}
}

// An Outcome is the result of a run. The caller owns it.
type Outcome struct {
	Seed       uint64
	Took       time.Duration
	Started    time.Time
	Ops        []*history.Op
	Faults     []history.Fault
	Promotions []history.Promotion
	Violations []string        // found during the run and in the nodes' files; see Judge
	Invalid    []string        // why the run is inconclusive, which is neither pass nor fail
	Notes      []string        // other observations
	Gaps       []time.Duration // the write outage around each leader kill
	NodeLogs   []string        // paths below Options.Dir
	Counts     Counts
	Disks      string // "fuse", or "" for the machine's own disks
}

// Run runs a cluster under faults. An error means that the run could not execute. Violations are in the Outcome; see Judge.
func Run(ctx context.Context, o Options) (*Outcome, error) {
	o.fill()
	r, err := begin(ctx, o)
	if err != nil {
		return nil, err
	}
	if o.Consumers != "" {
		out, err := r.playConsumers(ctx)
		return out, errors.Join(err, r.close())
	}
	out := r.play(ctx)
	return out, r.close()
}

// run is the state of a run in progress.
type run struct {
	options         Options
	fabric          *fabric.Fabric
	cluster         *testprocess.Cluster
	nemesis         *nemesis
	began           time.Time
	world           *workload.World
	canary          string               // in every value
	paced           [pacers]atomic.Int64 // writes of each pacer
	overHTTP        atomic.Int64
	lives           []atomic.Int64
	lifeSum         atomic.Int64
	operatorClients []*client.Client
	stalled         atomic.Int64  // audit failures without a disk fault
	attemptTimeout  time.Duration // timeout of one attempt
	resting         sync.RWMutex  // locked to pause the clients, which hold it for reading during a request
	// pacing is like resting, for the pacers during a promotion. The history could not tell in which epochs the SDK's retries ran.
	pacing     sync.RWMutex
	promotions []history.Promotion // owned by the nemesis

	healthChecks atomic.Int64 // those that a node answered after it had failed requests for healthLag
	freshClients atomic.Int64
	allDisksFull atomic.Bool

	rack      rack
	clocks    clocks
	database  database
	consumers *consumers // nil in the other workload

	mu     sync.Mutex
	found  []string          // guarded by mu; violations
	notes  []string          // guarded by mu
	hashes map[uint64]string // guarded by mu; state hashes by index
	copies int               // copied data directories; owned by the nemesis
}

// begin creates the network and the cluster.
func begin(ctx context.Context, o Options) (r *run, err error) {
	if o.Binary == "" || o.Dir == "" || o.Standbys < 0 || o.Nodes-o.Standbys < 3 {
		return nil, errors.New("running real processes: a binary, a directory and three nodes or more are needed")
	}
	r = &run{options: o, lives: make([]atomic.Int64, o.Nodes), hashes: map[uint64]string{}, attemptTimeout: 1500 * time.Millisecond}
	r.clocks.dir, r.database.run = o.Dir, r
	if r.nemesis, err = newNemesis(r); err != nil {
		return nil, err
	}
	// After the nodes' hosts come those of the clients, the operator and the database. Network faults do not affect the last two.
	r.fabric, err = fabric.New(fabric.Options{Hosts: o.Nodes + 3, Seed: o.Seed, Ports: classesOfPorts()})
	if err != nil {
		return nil, fmt.Errorf("running real processes: %w", err)
	}
	if err := errors.Join(r.rack.mount(o), r.database.start(), r.writeUnsealKey()); err != nil {
		return nil, errors.Join(fmt.Errorf("running real processes: %w", err), r.close())
	}
	starting, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	r.cluster, err = testprocess.Start(starting, testprocess.Options{
		Binary: cmp.Or(o.Earlier, o.Binary), Dir: o.Dir, Nodes: o.Nodes - o.Standbys,
		Args:     []string{"--raft-snapshot-threshold", strconv.Itoa(snapshotEvery), "--raft-snapshot-interval", "500ms"},
		NodeArgs: func(n *testprocess.Node) []string { return append(r.unsealArgs(n), r.siteArgs(n.Name)...) },
		DataDir:  r.rack.dataDir,
		Host:     func(node int) string { return r.fabric.Hosts[node].Address.String() },
		Spawn:    r.spawn,
		Env:      func(node int) []string { return []string{clockVariable + "=" + r.clocks.file(node)} },
		Dial:     r.dialFrom(r.operatorHost()),
	})
	if err == nil {
		err = r.addStandbys(starting)
	}
	if err == nil {
		err = r.prepare(starting)
	}
	if err != nil {
		return nil, errors.Join(err, r.close())
	}
	return r, nil
}

func (r *run) clientHost() int   { return r.options.Nodes }
func (r *run) operatorHost() int { return r.options.Nodes + 1 }
func (r *run) databaseHost() int { return r.options.Nodes + 2 }

// spawn starts a node's process on its host, and gives it a unique number.
func (r *run) spawn(node int, cmd *exec.Cmd) error {
	err := r.fabric.Hosts[node].Start(cmd)
	r.lives[node].Store(r.lifeSum.Add(1))
	return err
}

func (r *run) report(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found = append(r.found, fmt.Sprintf(format, args...))
}

func (r *run) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *run) now() time.Duration { return time.Since(r.began) }

// play runs the clients and faults, heals the cluster, and checks the result.
func (r *run) play(ctx context.Context) *Outcome {
	r.began = time.Now()
	out := &Outcome{Seed: r.options.Seed, Started: r.began}
	if r.rack.unbreakable == nil {
		out.Disks = "fuse"
	}
	working, stop := context.WithTimeout(ctx, r.options.For)
	defer stop()
	var clients sync.WaitGroup
	for i := range r.options.Clients {
		clients.Go(func() { r.newWorker(i).work(working) })
	}
	for i := range pacers {
		clients.Go(func() { r.newPacer(i).work(working) })
	}
	for node := range r.options.Nodes {
		clients.Go(func() { r.monitorHealth(working, node) })
	}
	clients.Go(func() { r.database.rotateAtTimes(working) })
	r.nemesis.work(working)
	stop()
	clients.Wait()
	clients.Go(func() { r.database.rotateLast(ctx) }) // the grace period ends during what follows
	r.finalReads(ctx)
	r.converge(ctx)
	clients.Wait()
	r.checkProcesses(ctx)
	clients.Go(func() { r.database.checkPasswords(ctx) })
	r.database.checkUsers(ctx)
	clients.Wait()
	r.endYearAhead(ctx)
	r.leave(ctx)
	r.sum(ctx, out)
	return out
}

// leave stops the processes gracefully and checks their files.
func (r *run) leave(ctx context.Context) {
	for i, n := range r.cluster.Nodes {
		r.checkAlive(i)
		if err := n.Terminate(); err != nil {
			r.report("ending: %v", err)
		}
	}
	if err := r.rack.close(); err != nil {
		r.report("ending: %v", err)
	}
	r.checkFiles(ctx)
	r.checkCoverage(ctx)
	r.checkGrants(ctx)
}

func (r *run) logs() (paths []string) {
	for i := range r.options.Nodes {
		paths = append(paths, filepath.Join(r.options.Dir, fmt.Sprintf("node%d.log", i+1)))
	}
	return paths
}

func (r *run) close() error {
	var errs []error
	for _, c := range r.operatorClients {
		errs = append(errs, c.Close())
	}
	if r.cluster != nil {
		errs = append(errs, r.cluster.Stop())
	}
	if r.database.server != nil {
		errs = append(errs, r.database.server.Stop())
	}
	errs = append(errs, r.rack.close())
	return errors.Join(append(errs, r.fabric.Close())...)
}
