package sim

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/jepsen/bubble"
	"github.com/conclave-secrets/conclave/jepsen/check"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// A record is the data of a run after its bubble has ended.
type record struct {
	counts Counts
	ops    []*history.Op
	times  []int64  // by index
	found  []string // violations found during the run
	faults []history.Fault

	promotions []history.Promotion
}

// A Result is a run and its violations. It can be encoded as JSON.
type Result struct {
	Run         *history.Run // its Violated has the violations that package check cannot find
	Counts      Counts
	Fingerprint string // of everything that the clients saw; see README.md on replays
}

// Violations returns all violations. It runs the linearizability search.
func (r *Result) Violations() []string {
	found, search := check.Run(r.Run)
	return slices.Concat(r.Run.Violated, found, search.Found)
}

// Run simulates one seed on the virtual time of in. Violations are in the Result; an error means that the run could not execute.
// Only one may run in a process at a time.
func Run(in bubble.Runner, o Options) (*Result, error) {
	if err := o.fill(); err != nil {
		return nil, fmt.Errorf("simulating seed %d: %w", o.Seed, err)
	}
	var rec *record
	in(o.Seed, func() { rec = simulate(o) })
	if rec == nil {
		return nil, fmt.Errorf("simulating seed %d: the bubble ended before the run", o.Seed)
	}
	out := &Result{Run: rec.history(o), Counts: rec.counts, Fingerprint: rec.fingerprint()}
	// Store only the violations that package check cannot find again in the history.
	out.Run.Violated = rec.found
	bounds := func(o *history.Op) (least, most time.Time, applied bool) {
		t, ok := out.Run.TimeAt(o.Index)
		return t, t, ok
	}
	for _, ops := range check.Epochs(workload.WithoutCrossedLists(rec.ops, rec.promotions), rec.promotions) {
		out.Run.Violated = append(out.Run.Violated, workload.Judge(ops, bounds)...)
	}
	return out, nil
}

// simulate runs one seed. Call it inside a bubble, and check the result outside, because the search takes real time.
func simulate(o Options) *record {
	rec := &record{counts: Counts{Seeds: 1, SiteSeeds: min(o.Standbys, 1)}}
	s, err := testcluster.New(testcluster.Options{
		Seed: o.Seed, Nodes: o.Nodes, Standbys: o.Standbys, Grown: o.mix.grown, Admission: true,
		OldCertificates: o.mix.oldCertificates, Moving: o.mix.moving,
		SnapshotThreshold: o.mix.snapshotThreshold, SnapshotInterval: o.slow(400 * time.Millisecond),
		Stretch: o.Stretch, Seams: o.seams, Logger: o.Logger,
	})
	if err != nil {
		rec.found = append(rec.found, err.Error())
		return rec
	}
	s.Witness.Canary(canary)
	r := &run{options: o, sim: s, began: time.Now(), nemesis: newNemesis(s, o)}
	r.world = workload.NewWorld(o.workloadOptions(), watch{r})
	r.play()
	if err := s.Close(); err != nil {
		r.report("closing: %v", err)
	}
	<-time.After(o.slow(10 * time.Second)) // let the mutants' goroutines finish
	r.close(rec)
	return rec
}

// run is the state of a simulation in progress.
type run struct {
	options Options
	sim     *testcluster.Sim
	began   time.Time
	world   *workload.World
	nemesis *nemesis

	mu    sync.Mutex
	found []string // guarded by mu
}

func (r *run) report(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.found = append(r.found, fmt.Sprintf(format, args...))
}

func (r *run) now() time.Duration { return time.Since(r.began) }

// play runs the clients and faults, heals the cluster, and checks the final state.
func (r *run) play() {
	ctx, stop := context.WithTimeout(context.Background(), r.options.Duration)
	defer stop()
	var faults, clients sync.WaitGroup
	faults.Go(func() { r.nemesis.disturbNetwork(ctx) })
	faults.Go(func() { r.nemesis.disturbProcesses(ctx) })
	for i := range r.options.Clients {
		clients.Go(func() { r.newClient(i, 700*time.Millisecond).Work(ctx) })
	}
	clients.Wait()
	faults.Wait()
	if r.options.mix.liveness {
		r.nemesis.checkLiveness(newRand(r.options.Seed, 4))
	}
	if err := r.nemesis.heal(); err != nil {
		r.report("restoring the cluster: %v", err)
		return
	}
	if r.awaitAllVoters() == nil {
		r.report("the healed cluster has a node that does not serve, or no leader whose site has all votes; %s", r.nemesis.describeNodes())
		return
	}
	r.checkStandbysStay()
	r.checkMajorityServes()
	r.finalReads()
	quiet, cancel := context.WithTimeout(context.Background(), r.options.slow(time.Minute))
	defer cancel()
	if err := r.sim.Converge(quiet); err != nil {
		r.report("%v", err)
	}
}

// finalReads finally reads everything through every node.
func (r *run) finalReads() {
	for i := range r.sim.Nodes() {
		r.newClient(r.options.Clients+i, 30*time.Second).LookBack(i, nil, func() bool { return true })
	}
}

func (r *run) close(rec *record) {
	w := r.sim.Witness
	times := func(in uint64) (all []int64) {
		for _, t := range w.Times(in) {
			all = append(all, int64(t))
		}
		return all
	}
	rec.ops, rec.times, rec.promotions = r.world.Book.Ops(), times(0), r.nemesis.promotions
	for i, p := range rec.promotions {
		rec.promotions[i].Times = times(p.Epoch)
	}
	rec.found = append(r.found, r.sim.Violations()...)
	for _, err := range r.sim.Halts() {
		rec.found = append(rec.found, err.Error())
	}
	c := &rec.counts
	c.tally(rec.ops)
	c.Faults, c.Bit = r.nemesis.counts(), r.nemesis.effects
	c.PartitionsInFlight = r.nemesis.inFlight
	c.LeaderChanges = w.Terms() - 1
	c.Installs, c.Conflicts, c.Entries, c.Compared = w.Installs(), w.Conflicts(), w.Entries(), w.Compared()
	c.Repairs = r.sim.Repairs()
	for _, replica := range r.sim.All() {
		c.Records += replica.Trail.Records()
	}
	rec.faults = r.nemesis.faults
	c.Virtual = r.now()
}

func (rec *record) history(o Options) *history.Run {
	return &history.Run{Ops: rec.ops, Faults: rec.faults, Times: rec.times,
		Kind: "sim", Seed: o.Seed, Nodes: o.Nodes + o.Standbys, Clients: o.Clients, Length: o.Duration, Promotions: rec.promotions}
}

// fingerprint hashes everything that the clients saw. It is equal for runs of one seed and binary, as far as seeds repeat (see
// README.md).
func (rec *record) fingerprint() string {
	h := sha256.New()
	for _, o := range rec.ops {
		fmt.Fprintln(h, o)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// newRand returns the random source for one purpose of the seed.
func newRand(seed uint64, use uint64) *rand.Rand {
	return rand.New(rand.NewPCG(seed, use*0x9e3779b97f4a7c15+1))
}
