package real

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

// A fault is one kind of injected fault.
type fault struct {
	name  string
	kind  kind
	least int // minimum number of nodes
	do    func(b *injection) error
}

// kind determines which faults may be active together.
type kind int

const (
	network   kind = iota // with any fault that is not solitary
	process               // with a network fault
	alone                 // needs a healthy cluster
	clock                 // like process, and needs a binary whose clock can be set
	allClocks             // like alone, and needs such a binary
	disks                 // like process, and needs faultfs
	damage                // like alone, and needs faultfs
	outside               // a database fault, which combines with all others
)

// faults lists all faults.
var faults = slices.Concat(networkFaults, processFaults, rotateFaults, clockFaults, diskFaults, rotFaults, memberFaults,
	identityFaults, releaseFaults, healthFaults, logFaults, operatorFaults, databaseFaults, siteFaults, consumerFaults)

// FaultNames returns the names for Options.Faults.
func FaultNames() (names []string) {
	for _, f := range faults {
		names = append(names, f.name)
	}
	return names
}

// nemesis injects faults one or two at a time, and database faults in parallel. Its choices follow from the seed, but which node
// is the leader does not.
type nemesis struct {
	run     *run
	rng     *rand.Rand
	offered []fault
	outside []fault // of the database

	mu      sync.Mutex
	active  int           // guarded by mu; rounds not yet healed
	ended   time.Duration // guarded by mu; when the last one was healed
	done    []history.Fault
	leaders []history.Fault // the leader kills among done
}

// newNemesis rejects unknown fault names.
func newNemesis(r *run) (*nemesis, error) {
	for _, name := range r.options.Faults {
		if !slices.Contains(FaultNames(), name) {
			return nil, fmt.Errorf("no fault is called %q; there are: %s", name, strings.Join(FaultNames(), ", "))
		}
	}
	return &nemesis{run: r, rng: newRand(r.options.Seed, 1)}, nil
}

// choose selects the faults that are possible with this cluster and binary.
func (n *nemesis) choose() error {
	var not []string
	for _, f := range faults {
		wanted := n.run.options.Faults
		switch {
		case wanted == nil && !n.run.suits(f):
		case wanted != nil && !slices.Contains(wanted, f.name):
		case f.among(consumerFaults) && n.run.options.Consumers == "":
			if wanted != nil {
				not = append(not, f.name+" needs --consumers")
			}
		case f.among(siteFaults) && n.run.options.Standbys == 0:
			not = append(not, f.name+" needs --standbys")
		case f.name == replacedWhileDown && n.run.options.Standbys > 0:
			not = append(not, f.name+" needs a cluster without --standbys")
		case f.among(siteFaults), f.among(consumerFaults) && wanted == nil:
			n.offered = append(n.offered, f, f, f) // or the many other faults would make them rare
		case f.least > n.run.options.Nodes:
			not = append(not, fmt.Sprintf("%s needs %d nodes", f.name, f.least))
		case (f.kind == clock || f.kind == allClocks) && !n.run.clocks.obeyed():
			not = append(not, fmt.Sprintf("%s needs a binary built with -tags %s", f.name, BuildTag))
		case (f.kind == disks || f.kind == damage) && n.run.rack.unbreakable != nil:
			not = append(not, fmt.Sprintf("%s needs FUSE: %v", f.name, n.run.rack.unbreakable))
		case f.kind == outside && n.run.database.missing != nil:
			not = append(not, fmt.Sprintf("%s needs a database: %v", f.name, n.run.database.missing))
		case f.kind == outside:
			n.outside = append(n.outside, f)
		default:
			n.offered = append(n.offered, f)
		}
	}
	if not != nil && n.run.options.Faults != nil || n.offered == nil && n.outside == nil {
		return fmt.Errorf("faults that are not possible here: %s", strings.Join(not, "; "))
	}
	for _, s := range not {
		n.run.note("left out: %s", s)
		n.run.options.Progress("*** LEFT OUT: " + s + " ***")
	}
	return nil
}

// newRand returns the random source for one purpose of the seed.
func newRand(seed uint64, use uint64) *rand.Rand {
	return rand.New(rand.NewPCG(seed, use*0x9e3779b97f4a7c15+1))
}

// work injects the faults in repeatedly shuffled order until ctx is done. After each it heals the cluster and pauses.
func (n *nemesis) work(ctx context.Context) {
	var database sync.WaitGroup
	database.Go(func() { n.workOutside(ctx) })
	defer database.Wait()
	if n.offered == nil {
		return
	}
	var coming []fault
	for serial := uint64(0); ; serial++ {
		pause(ctx, 700*time.Millisecond+time.Duration(n.rng.Int64N(int64(time.Second))))
		if ctx.Err() != nil {
			return
		}
		if len(coming) == 0 {
			coming = slices.Clone(n.offered)
			n.rng.Shuffle(len(coming), func(i, j int) { coming[i], coming[j] = coming[j], coming[i] })
		}
		together := coming[:1]
		if len(coming) > 1 && compatible(coming[0], coming[1]) && n.rng.IntN(2) == 0 {
			together = coming[:2]
		}
		coming = coming[len(together):]
		n.round(ctx, together, serial)
	}
}

// solitary reports whether a fault must not overlap another.
func (f fault) solitary() bool { return f.kind == alone || f.kind == damage || f.kind == allClocks }

func compatible(a, b fault) bool {
	return a.name != b.name && !a.solitary() && !b.solitary() && (a.kind == network || b.kind == network)
}

// round injects faults together. It completes and heals them even after ctx is done.
func (n *nemesis) round(ctx context.Context, together []fault, serial uint64) {
	n.change(1)
	var hands sync.WaitGroup
	for i, f := range together {
		b := n.newInjection(ctx, f, 1000+2*serial+uint64(i))
		b.only = len(together) == 1
		hands.Go(b.inject)
	}
	hands.Wait()
	n.run.healNetwork()
	n.run.rack.heal()
	healing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	n.run.heal(healing)
	pause(healing, 300*time.Millisecond) // requests that started during the fault may still be pending
	n.run.rack.noteHealed(n.run.now())
	n.change(-1)
}

func (n *nemesis) change(by int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.active += by
	n.ended = n.run.now()
}

// disturbed reports whether a fault was active at any time since t.
func (n *nemesis) disturbed(t time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.active > 0 || n.ended > 0 && t < n.ended
}

// A injection is one injection of a fault.
type injection struct {
	*nemesis
	fault
	ctx      context.Context
	rng      *rand.Rand
	nodes    []int
	proofs   []history.Proof
	isLeader bool // it killed a leader
	only     bool // no other fault of a node or the network is active

	// Helpers for network and disk faults.
	net  netInjection
	disk diskInjection
	rot  rotInjection
}

// newInjection prepares an injection. use selects its random stream.
func (n *nemesis) newInjection(ctx context.Context, f fault, use uint64) *injection {
	b := &injection{nemesis: n, fault: f, ctx: ctx, rng: newRand(n.run.options.Seed, use)}
	b.net, b.disk, b.rot = netInjection{injection: b, run: n.run}, diskInjection{b, n.run}, rotInjection{b, n.run}
	return b
}

// inject injects the fault and records it.
func (b *injection) inject() {
	began := b.run.now()
	b.run.world.Rouse()
	err := b.do(b)
	b.net.liftAll()
	if err != nil {
		b.run.report("the fault %q could not be done: %v", b.name, err)
	}
	x := history.Fault{Name: b.name, Nodes: b.nodes, Began: began, Ended: b.run.now(), Proofs: b.proofs}
	b.run.options.Progress(x.String())
	if b.ctx.Err() != nil && !x.Bit() {
		b.run.note("the clients stopped before %q had a visible effect", b.name)
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.done = append(b.done, x)
	if b.isLeader {
		b.leaders = append(b.leaders, x)
	}
}

// hold waits while the fault is active. In a long run, some faults last until a failing node must have failed its health check.
func (b *injection) hold() {
	if b.run.options.For >= 5*time.Minute && b.rng.IntN(5) == 0 {
		b.holdPastHealthLag()
		return
	}
	b.holdFor(time.Second, 3*time.Second)
}

func (b *injection) holdPastHealthLag() { b.holdFor(healthLag+2*time.Second, healthLag+4*time.Second) }

func (b *injection) holdFor(least, most time.Duration) {
	pause(context.WithoutCancel(b.ctx), least+time.Duration(b.rng.Int64N(int64(most-least))))
}

// prove records evidence of the fault's effect.
func (b *injection) prove(what string, count int64) {
	for i := range b.proofs {
		if b.proofs[i].What == what {
			b.proofs[i].Count += count
			return
		}
	}
	b.proofs = append(b.proofs, history.Proof{What: what, Count: count})
}

// anyNode returns a random node.
func (b *injection) anyNode() int { return b.rng.IntN(b.run.options.Nodes) }

// leaderNow is the leader, or any node when there is none.
func (b *injection) leaderNow() int {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 3*time.Second)
	defer cancel()
	if node := b.run.awaitLeader(ctx); node >= 0 {
		return node
	}
	return b.anyNode()
}

func (b *injection) upTo(d time.Duration) time.Duration { return time.Duration(b.rng.Int64N(int64(d))) }

// others are the nodes that are not in side.
func (b *injection) others(side []int) (rest []int) {
	in := map[int]bool{}
	for _, i := range side {
		in[i] = true
	}
	for i := range b.run.options.Nodes {
		if !in[i] {
			rest = append(rest, i)
		}
	}
	return rest
}

// leaderOrAny returns the leader half of the time, because only its disk can stall the cluster.
func (b *injection) leaderOrAny() int {
	if b.rng.IntN(2) == 0 {
		return b.leaderNow()
	}
	return b.anyNode()
}

// everyNode returns all nodes in random order.
func (b *injection) everyNode() []int { return b.rng.Perm(b.run.options.Nodes) }

// heal restarts and unseals every node, and waits for a leader.
func (r *run) heal(ctx context.Context) {
	var errs []error
	for i, n := range r.cluster.Nodes {
		r.checkAlive(i)
		if n.PID() == 0 {
			errs = append(errs, n.Start())
		}
	}
	var hands sync.WaitGroup
	failed := make([]error, len(r.cluster.Nodes))
	for i, n := range r.cluster.Nodes {
		hands.Go(func() { failed[i] = n.Unseal(ctx) })
	}
	hands.Wait()
	if err := errors.Join(append(errs, failed...)...); err != nil {
		r.report("the cluster does not recover: %v", err)
		return
	}
	if r.awaitLeader(ctx) < 0 {
		r.report("the cluster has no leader although nothing is wrong any more")
	}
	if r.options.Standbys > 0 {
		if err := r.awaitVoters(ctx); err != nil {
			r.report("one site must have all votes: %v", err)
		}
	}
	r.checkFreshClients(ctx, fmt.Sprint("at ", r.now().Round(time.Second), ", after the faults have healed"))
	r.compareStates(ctx)
}

// checkAlive reports a process that exited by itself.
func (r *run) checkAlive(node int) {
	n := r.node(node)
	if n.PID() == 0 {
		return
	}
	select {
	case <-n.Exited():
		r.report("the process of %s ended by itself; see %s", n.Name, n.LogFile)
		if err := n.Kill(); err != nil { // only marks the node as down
			r.report("%v", err)
		}
	default:
	}
}
