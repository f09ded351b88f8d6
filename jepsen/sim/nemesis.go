package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/jepsen/history"
)

// nemesis injects the faults. One goroutine handles the network and clocks and another the processes, so that the two overlap.
// All its choices follow from the seed.
type nemesis struct {
	sim     *testcluster.Sim
	options Options
	began   time.Time
	late    bool                 // guarded by network; messages may be late
	skewed  *testcluster.Replica // guarded by network; the node whose clock is wrong
	busy    []atomic.Int64       // requests in flight, by node

	mu       sync.Mutex
	active   int           // guarded by mu; active faults
	ended    time.Duration // guarded by mu; when the last one ended
	done     map[string]int
	inFlight int // partitions that isolated a node with requests in flight
	failed   []error
	proof    int64           // guarded by mu; effects of the active process fault
	effects  map[string]int  // guarded by mu; effects of the faults that can have none
	faults   []history.Fault // guarded by mu

	promotions []history.Promotion  // owned by the goroutine of the process faults
	emptied    *testcluster.Replica // likewise; the node that has not recovered its data yet

	network chan struct{} // capacity 1: a lock held during a network fault
}

func newNemesis(s *testcluster.Sim, o Options) *nemesis {
	return &nemesis{sim: s, options: o, began: time.Now(), busy: make([]atomic.Int64, len(s.Replicas)), done: map[string]int{}, effects: map[string]int{},
		network: make(chan struct{}, 1)}
}

// aftermath is how long the cluster may need to recover after a fault: an election, and RPC timeouts.
const aftermath = 1200 * time.Millisecond // times the stretch

// track counts a request in flight at a node. Call the result when it ends.
func (n *nemesis) track(node int) func() {
	n.busy[node].Add(1)
	return func() { n.busy[node].Add(-1) }
}

// disturbedSince reports whether a fault was active at any time since t.
func (n *nemesis) disturbedSince(t time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.active > 0 || n.ended > 0 && t < n.ended+n.options.slow(aftermath)
}

func (n *nemesis) counts() map[string]int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return maps.Clone(n.done)
}

// fault is one kind of injected fault.
type fault struct {
	name string
	do   func(n *nemesis, rng *rand.Rand, hold func())
}

// prove records effects of the active process fault.
func (n *nemesis) prove(times int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.proof += times
}

// count records an event for the statistics.
func (n *nemesis) count(what string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.effects[what]++
}

// cuts lists the faults whose evidence is failed RPCs.
var cuts = []string{"leader cut off", "node cut off", "halves", "one-way cut", "lost messages", "leader killed",
	"leader without power", "node killed", "blackout", "sites cut apart"}

// canMiss maps the faults that can have no effect to the name of their effect.
var canMiss = map[string]string{
	"failing disk": "halts for a failing disk", "full disk": "halts for a full disk",
	"hanging disk": "stalled disks", "all disks hang": "stalled disks",
	"new member": "new voters", "member without a vote": "votes taken away", "keys rotated": "new data keys",
	"sealed member gone rogue": "orders of sealed members without effect",
	"site switched":            "switches", "site destroyed": "promotions", "site isolated": "promotions",
	"site lost during a switch": "promotions", "member replaced": "replacements", "wiped disk": "wiped disks", "old disk image": "restored images",
	"change tried once": "outcomes checked", "read replica": "read replicas that served", "voter without space": "failure tolerances checked",
	"first node reverted": "second histories", "site reverted": "second histories",
	"quorum needs a returning voter": "quorums with a returning voter",
}

var networkFaults = []fault{
	{"leader cut off", func(n *nemesis, rng *rand.Rand, hold func()) { n.isolate(n.leaderOr(rng), hold) }},
	{"node cut off", func(n *nemesis, rng *rand.Rand, hold func()) { n.isolate(rng.IntN(len(n.sim.Nodes())), hold) }},
	{"halves", (*nemesis).halves},
	{"one-way cut", (*nemesis).oneWay},
	{leaderUnreachable, (*nemesis).blockLeader},
	{"slow messages", (*nemesis).slow},
	{"lost messages", (*nemesis).lossy},
	{"slow line", (*nemesis).slowLine},
	{"repeated messages", func(n *nemesis, _ *rand.Rand, hold func()) {
		n.sim.Network.SetDuplicates(0.5)
		hold()
		n.sim.Network.SetDuplicates(0)
	}},
	{"wrong clock", (*nemesis).skew},
}

var processFaults = []fault{
	{"leader killed", func(n *nemesis, rng *rand.Rand, hold func()) { n.kill(n.leaderOr(rng), testcluster.Killed, rng, hold) }},
	{"leader without power", func(n *nemesis, rng *rand.Rand, hold func()) {
		n.kill(n.leaderOr(rng), testcluster.PowerCut, rng, hold)
	}},
	{"node killed", func(n *nemesis, rng *rand.Rand, hold func()) {
		n.kill(rng.IntN(len(n.sim.Nodes())), testcluster.Killed, rng, hold)
	}},
	{"blackout", (*nemesis).blackout},
	{"leadership handed over", (*nemesis).transfer},
	{"node sealed", (*nemesis).seal},
	{"snapshot", (*nemesis).snapshot},
	{"slow disk", (*nemesis).slowDisk},
	{"rotten log", (*nemesis).rot},
}

// FaultNames returns the names of all faults.
func FaultNames() []string {
	return namesOf(networkFaults, delayFaults, processFaults, diskFaults, memberFaults, replacementFaults, siteFaults, storageFaults,
		operatorFaults, historyFaults, catchUpFaults)
}

func namesOf(groups ...[]fault) (names []string) {
	for _, f := range slices.Concat(groups...) {
		names = append(names, f.name)
	}
	return names
}

func (n *nemesis) disturbNetwork(ctx context.Context) {
	n.disturb(ctx, slices.Concat(networkFaults, delayFaults), 1, func(f fault, rng *rand.Rand, hold func()) {
		n.network <- struct{}{}
		defer func() { <-n.network }()
		n.inject(f, rng, hold)
	})
}

func (n *nemesis) disturbProcesses(ctx context.Context) {
	faults := slices.Concat(processFaults, diskFaults, memberFaults, slices.Repeat(replacementFaults, 3), storageFaults,
		operatorFaults, historyFaults, catchUpFaults)
	if n.options.Standbys > 0 {
		faults = append(faults, slices.Repeat(siteFaults, 3)...)
	}
	n.disturb(ctx, faults, 2, func(f fault, rng *rand.Rand, hold func()) { n.inject(f, rng, n.withLiveness(f, rng, hold)) })
}

// disturb injects one fault after another, with pauses, until ctx is done.
func (n *nemesis) disturb(ctx context.Context, faults []fault, use uint64, inject func(f fault, rng *rand.Rand, hold func())) {
	rng := newRand(n.options.Seed, use)
	faults = slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !slices.Contains(n.options.Faults, f.name) })
	if len(faults) == 0 {
		return
	}
	most := 1500 * time.Millisecond
	if n.options.Seed%4 == 3 { // a quarter of the seeds has almost no pauses
		most = 200 * time.Millisecond
	}
	for {
		pause(ctx, n.options.leisurely(100*time.Millisecond+time.Duration(rng.Int64N(int64(most)))))
		if ctx.Err() != nil {
			return
		}
		inject(faults[rng.IntN(len(faults))], rng, func() {
			pause(ctx, n.options.slow(200*time.Millisecond+time.Duration(rng.Int64N(int64(900*time.Millisecond)))))
		})
	}
}

// inject runs one fault, and records it.
func (n *nemesis) inject(f fault, rng *rand.Rand, hold func()) {
	n.trace("a fault begins", "fault", f.name)
	began, failed := n.begin(f.name)
	f.do(n, rng, hold)
	n.end(f.name, began, failed)
	n.trace("a fault ends", "fault", f.name)
}

// trace writes to the nodes' log.
func (n *nemesis) trace(message string, args ...any) {
	if n.options.Logger != nil {
		n.options.Logger.With("part", "nemesis", "at", time.Since(n.began)).Info(message, args...)
	}
}

func (n *nemesis) begin(name string) (at time.Duration, failed int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.active++
	n.done[name]++
	return time.Since(n.began), n.sim.FailedCalls()
}

func (n *nemesis) end(name string, began time.Duration, failed int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.active--
	n.ended = time.Since(n.began)
	proof := history.Proof{What: "carried out", Count: 1}
	if slices.Contains(cuts, name) {
		proof = history.Proof{What: "calls between nodes without an answer", Count: n.sim.FailedCalls() - failed}
	}
	if what, ok := canMiss[name]; ok {
		proof = history.Proof{What: what, Count: n.proof}
		n.effects[what] += int(n.proof)
		n.proof = 0
	}
	n.faults = append(n.faults, history.Fault{Name: name, Began: began, Ended: n.ended, Proofs: []history.Proof{proof}})
}

func (n *nemesis) fail(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failed = append(n.failed, err)
}

// leaderOr returns the leader's index, or a random node's if there is no leader.
func (n *nemesis) leaderOr(rng *rand.Rand) int {
	other := rng.IntN(len(n.sim.Nodes()))
	if i := slices.Index(n.sim.Nodes(), n.sim.Leader()); i >= 0 {
		return i
	}
	return other
}

func (n *nemesis) isolate(node int, hold func()) { n.partition([]int{node}, hold) }

func (n *nemesis) halves(rng *rand.Rand, hold func()) {
	n.partition(rng.Perm(len(n.sim.Nodes()))[:len(n.sim.Nodes())/2], hold)
}

// strike briefly waits for a request in flight at one of the nodes, because a fault between requests finds few bugs. It reports
// whether there is one.
func (n *nemesis) strike(nodes []int) bool {
	for range 1000 {
		for _, i := range nodes {
			if n.busy[i].Load() > 0 {
				return true
			}
		}
		pause(context.Background(), 100*time.Microsecond)
	}
	return false
}

// partition cuts the nodes of one side off from all others.
func (n *nemesis) partition(side []int, hold func()) {
	busy := n.strike(side)
	for i, a := range n.sim.Nodes() {
		if !slices.Contains(side, i) {
			continue
		}
		for j, b := range n.sim.Nodes() {
			if !slices.Contains(side, j) {
				n.sim.Network.Cut(a.ID, b.ID)
			}
		}
	}
	if busy {
		n.mu.Lock()
		n.inFlight++
		n.mu.Unlock()
	}
	hold()
	n.sim.Network.Heal()
}

func (n *nemesis) oneWay(rng *rand.Rand, hold func()) {
	if len(n.sim.Nodes()) == 1 {
		return
	}
	from := n.leaderOr(rng)
	to := (from + 1 + rng.IntN(len(n.sim.Nodes())-1)) % len(n.sim.Nodes())
	if rng.IntN(2) == 0 {
		from, to = to, from
	}
	n.sim.Network.CutOneWay(n.sim.Nodes()[from].ID, n.sim.Nodes()[to].ID)
	hold()
	n.sim.Network.Heal()
}

// slow delays one node's messages, or all messages, each by a random time up to 250 ms.
func (n *nemesis) slow(rng *rand.Rand, hold func()) {
	victim, everybody := n.sim.Nodes()[n.leaderOr(rng)].ID, rng.IntN(3) == 0
	n.sim.Links.Slow(victim, everybody, n.options.slow(5*time.Millisecond+time.Duration(rng.Int64N(int64(250*time.Millisecond)))))
	hold()
	n.sim.Links.Quick()
}

func (n *nemesis) lossy(rng *rand.Rand, hold func()) {
	n.sim.Links.Lose(0.02 + 0.25*rng.Float64())
	hold()
	n.sim.Links.Lose(0)
}

// skew sets one node's wall clock up to 60 days ahead or an hour behind, until the next skew. Cluster time must not follow.
func (n *nemesis) skew(rng *rand.Rand, _ func()) {
	if len(n.sim.Nodes()) == 1 {
		return // a single node has no other clock to compare
	}
	wrong := time.Duration(rng.Int64N(int64(2*time.Hour))) - time.Hour
	if rng.IntN(2) == 0 {
		wrong = time.Duration(rng.Int64N(int64(60 * 24 * time.Hour)))
	}
	r := n.sim.Nodes()[n.leaderOr(rng)]
	if n.skewed != nil && n.skewed != r {
		n.skewed.Clock.Skew(0)
		<-time.After(n.options.slow(aftermath)) // otherwise one comparison could see both clocks wrong
	}
	n.skewed = r
	r.Clock.Skew(wrong)
}

// kill kills a node and restarts it, sealed at first.
func (n *nemesis) kill(node int, how testcluster.Death, rng *rand.Rand, hold func()) {
	r := n.sim.Nodes()[node]
	n.strike([]int{node})
	r.Kill(how)
	hold()
	if rng.IntN(2) == 0 {
		hold() // stay down long enough to need a snapshot
	}
	n.revive(r, hold)
}

func (n *nemesis) revive(r *testcluster.Replica, hold func()) {
	if err := r.Start(); err != nil {
		n.fail(err)
		return
	}
	hold()
	n.unseal(r)
}

func (n *nemesis) unseal(r *testcluster.Replica) {
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(2*time.Second))
	defer cancel()
	err := r.Unseal(ctx)
	if err == nil || errors.Is(err, context.DeadlineExceeded) { // the final recovery retries
		return
	}
	if p := r.Process(); p != nil && errors.Is(p.Node.Halted(), cluster.ErrRemoved) && n.sim.Witness.Lacks(r.ID, n.commitIndex()) {
		return // it has learned of its removal while it started
	}
	n.fail(err)
}

// blackout cuts the power of every node at one moment.
func (n *nemesis) blackout(_ *rand.Rand, hold func()) {
	for _, r := range n.sim.Nodes() {
		n.sim.Network.Vanish(r.ID)
	}
	for _, r := range n.sim.Nodes() {
		r.Kill(testcluster.PowerCut)
	}
	hold()
	for _, r := range n.sim.Nodes() {
		if err := r.Start(); err != nil {
			n.fail(err)
			return
		}
	}
	for _, r := range n.sim.Nodes() {
		n.unseal(r)
	}
}

// transfer has the leader step down gracefully, which may fail.
func (n *nemesis) transfer(rng *rand.Rand, _ func()) {
	p := n.sim.Nodes()[n.leaderOr(rng)].Process()
	if p == nil { // it failed to restart, which the final recovery reports
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(3*time.Second))
	defer cancel()
	if err := p.Node.StepDown(ctx); err != nil {
		return // no leader or no successor, which faults can cause
	}
}

func (n *nemesis) seal(rng *rand.Rand, hold func()) {
	r := n.sim.Nodes()[n.leaderOr(rng)]
	if err := r.Seal(); err != nil {
		n.fail(err)
		return
	}
	hold()
	n.unseal(r)
}

func (n *nemesis) snapshot(rng *rand.Rand, _ func()) {
	p := n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))].Process()
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(10*time.Second))
	defer cancel()
	if err := p.Node.Snapshot(ctx); err != nil {
		n.fail(fmt.Errorf("taking a snapshot: %w", err))
	}
}

// slowDisk slows one node's log writes, sometimes so much that it must stop sending heartbeats as the leader.
func (n *nemesis) slowDisk(rng *rand.Rand, hold func()) {
	r := n.sim.Nodes()[n.leaderOr(rng)]
	most := 300 * time.Millisecond
	if rng.IntN(3) == 0 {
		most = 3 * time.Second
	}
	r.SlowDisk(n.options.slow(time.Millisecond + time.Duration(rng.Int64N(int64(most)))))
	hold()
	r.SlowDisk(0)
}

// rot flips a bit in an applied log entry of a node and restarts it. No network fault is active meanwhile, because the other nodes
// might compact the entry before it can be fetched.
func (n *nemesis) rot(rng *rand.Rand, hold func()) {
	n.network <- struct{}{}
	defer func() { <-n.network }()
	r := n.sim.Nodes()[rng.IntN(len(n.sim.Nodes()))]
	r.Kill(testcluster.Killed)
	r.Rot(rng.Uint64N(8))
	n.revive(r, hold)
}

// heal heals all faults, and restarts and unseals every node.
func (n *nemesis) heal() error {
	n.sim.Network.Heal()
	n.sim.Links.Lose(0)
	n.sim.Network.SetDuplicates(0)
	n.sim.Links.Quick()
	n.quickLines()
	n.endLateness()
	ctx, cancel := context.WithTimeout(context.Background(), n.options.slow(time.Minute))
	defer cancel()
	errs := n.failed
	for _, r := range n.sim.Nodes() {
		if r.Process() == nil {
			errs = append(errs, fmt.Errorf("%s is down", r.ID))
			continue
		}
		errs = append(errs, r.Unseal(ctx))
	}
	return errors.Join(errs...)
}
