package testcluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Options says what is simulated. Zero means the stated default.
type Options struct {
	Seed  uint64
	Nodes int // all of them voters; default 3
	// Standbys is the number of further nodes in StandbySite, across a WAN. Default: none.
	Standbys int
	// Grown starts the first node alone and adds the others, as operators do. Default: all voters are in the first configuration.
	Grown bool
	// Admission makes nodes reject non-members, and reports a member that takes itself for removed. Default: off.
	Admission bool
	// OldCertificates gives the nodes that New adds a certificate without a join index, as releases before 0.6.0 did. Default: off.
	OldCertificates bool
	// Moving lets every node join at the same address, and then move to its own. Default: off.
	Moving bool

	// SnapshotThreshold and SnapshotInterval are those of cluster.Config.
	// Default 8192 entries, looked at every 30 s.
	SnapshotThreshold uint64
	SnapshotInterval  time.Duration
	// RPCTimeout bounds one call between nodes. Default 500 ms.
	RPCTimeout time.Duration

	// Stretch multiplies the Raft timers and the waits that depend on them. Default 1.
	Stretch int
	// Mount adds to what the nodes can mount. Default: nothing; see catalog.
	Mount func(core.Catalog)
	// Lead runs while a node is the leader; see cluster.Config.
	Lead func(context.Context, *Process)
	// Knows returns the highest feature level that a node supports at startup. Default: that of this version.
	Knows func(node string) uint64
	// Peers enables unsealing by peers, once key holders allow it. Default: off.
	Peers bool
	// Seams injects bugs. Default: none.
	Seams Seams
	// Logger receives all nodes' logs. Default: discard.
	Logger *slog.Logger
}

func (o *Options) fill() {
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	if o.Stretch == 0 {
		o.Stretch = 1
	}
	if o.RPCTimeout == 0 {
		o.RPCTimeout = o.slow(500 * time.Millisecond)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

func (o *Options) slow(d time.Duration) time.Duration { return d * time.Duration(o.Stretch) }

// Sim is a simulated cluster. It must be made, used and closed within one
// synctest bubble.
type Sim struct {
	Network  *clustertest.Network
	Links    *Links     // network latency and loss
	Replicas []*Replica // use Nodes if Replace may run concurrently
	Witness  *Witness

	options   Options
	initial   *core.Founding
	initIndex uint64 // index of the initialization batch
	acks      *acknowledgements
	founders  []cluster.Peer // the first configuration
	byID      sync.Map       // of *Replica
	alone     *Image         // see FirstImage

	mu      sync.Mutex
	lives   int        // guarded by mu
	dead    []*Process // guarded by mu
	halts   []error    // guarded by mu; of nodes that were not killed
	repairs int        // guarded by mu; corrupt entries fetched from other nodes
	late    []*Replica // guarded by mu; the nodes that are not in Replicas
}

// New starts a cluster of nodes named n0, n1, …, and initializes and unseals it.
func New(o Options) (*Sim, error) {
	o.fill()
	s := &Sim{Network: clustertest.NewNetwork(o.Seed), Witness: newWitness(), options: o, acks: newAcknowledgements()}
	s.Links = newLinks(s.Network, o.Seed)
	s.Network.SetTimeout(o.RPCTimeout)
	for i := range o.Nodes {
		r := s.newReplica(fmt.Sprint("n", i))
		s.Replicas = append(s.Replicas, r)
		if i == 0 || !o.Grown {
			r.late, s.founders = false, append(s.founders, r.peer())
		}
	}
	for i := range o.Standbys {
		s.Replicas = append(s.Replicas, s.newReplica(cluster.InSite(fmt.Sprint("s", i), StandbySite)))
	}
	if o.Admission {
		s.Network.SetAdmission(s.Admits)
	}
	if err := s.begin(); err != nil {
		return nil, errors.Join(fmt.Errorf("simulating a cluster: %w", err), s.Close())
	}
	return s, nil
}

func (s *Sim) begin() (err error) {
	for _, r := range s.Replicas {
		if err := r.Start(); err != nil {
			return err
		}
	}
	if s.initial, err = core.Found(newSeededRand(s.options.Seed, "found"), time.Now(), s.Replicas[0].ID, s.catalog(), 3, 2, nil); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), s.options.slow(time.Minute))
	defer cancel()
	result, err := s.Replicas[0].Process().Node.Propose(ctx, s.initial.Batch)
	if err != nil {
		return err
	}
	if result.Code != fsm.Applied {
		return fmt.Errorf("the founding batch was answered with code %d", result.Code)
	}
	s.initIndex = result.Index
	for _, r := range s.Replicas[:len(s.founders)] {
		if err := r.Unseal(ctx); err != nil {
			return err
		}
	}
	return s.grow(ctx)
}

// Shares returns the initial key shares.
func (s *Sim) Shares() []string { return s.initial.Shares }

// Root is the caller with the root token.
func (s *Sim) Root() core.Caller { return core.Caller{Token: s.initial.RootToken} }

// Leader returns a running node that believes that it is the leader, or nil. If partitioned nodes believe so too, it returns the
// one with the highest term.
func (s *Sim) Leader() *Replica {
	var leader *Replica
	var term uint64
	for _, r := range s.All() {
		p := r.Process()
		if p == nil || !p.Node.IsLeader() {
			continue
		}
		if t := p.Node.Stats().Term; leader == nil || t > term {
			leader, term = r, t
		}
	}
	return leader
}

// Converge waits until all nodes, which must be running, have applied the same index. Then it compares their states and verifies
// every row.
func (s *Sim) Converge(ctx context.Context) error {
	target, err := s.Replicas[0].Process().Node.ReadIndex(ctx)
	if err != nil {
		return fmt.Errorf("converging: %w", err)
	}
	for {
		equal, index := s.aligned()
		if equal && index >= target {
			break
		}
		if backoff.Sleep(ctx, 5*time.Millisecond) != nil {
			return fmt.Errorf("converging: nodes stay apart: %w", context.Cause(ctx))
		}
	}
	for _, r := range s.Replicas {
		if err := r.Process().Machine.Verify(nil); err != nil {
			return fmt.Errorf("converging: %s: %w", r.ID, err)
		}
	}
	return nil
}

// aligned reports whether all state machines have the same index and state. The Witness reports different states at one index;
// here they just never align.
func (s *Sim) aligned() (equal bool, index uint64) {
	var first fsm.StateHash
	for i, r := range s.Replicas {
		at, hash := r.Process().Machine.StateHash()
		if i == 0 {
			index, first = at, hash
		} else if at != index || hash != first {
			return false, 0
		}
	}
	return true, index
}

// Halts returns the errors of nodes that halted without being killed.
func (s *Sim) Halts() []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.halts
}

// Repairs returns how many corrupt log entries were fetched from another node.
func (s *Sim) Repairs() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.repairs
}

func (s *Sim) repaired() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.repairs++
}

func (s *Sim) halted(r *Replica, p *Process, err error) {
	if p.dead.Load() || p.doomed.Load() || r.leaving.Load() && errors.Is(err, cluster.ErrRemoved) {
		return // expected after an injected disk fault, or a removal
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.halts = append(s.halts, fmt.Errorf("%s halted: %w", r.ID, err))
}

// Close kills every node and waits for all their goroutines, as synctest requires.
func (s *Sim) Close() error {
	for _, r := range s.All() {
		s.Network.Kill(r.ID)
	}
	for _, r := range s.All() {
		r.mu.Lock()
		p := r.process
		r.process = nil
		r.mu.Unlock()
		if p != nil {
			s.addDead(p)
		}
	}
	s.mu.Lock()
	dead := s.dead
	s.mu.Unlock()
	var errs []error
	for _, p := range dead {
		<-p.closed
		errs = append(errs, p.failed)
	}
	return errors.Join(errs...)
}

func (s *Sim) addDead(p *Process) {
	s.mu.Lock()
	s.dead = append(s.dead, p)
	s.mu.Unlock()
	p.end()
}

func (s *Sim) nextLife() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lives++
	return s.lives
}

// FailedCalls returns how many AppendEntries calls got no response.
func (s *Sim) FailedCalls() int64 { return s.acks.failed.Load() }

// Violations returns the safety violations seen so far: replicas that diverged, and nodes that lost acknowledged state in a
// restart.
func (s *Sim) Violations() []string {
	s.acks.mu.Lock()
	defer s.acks.mu.Unlock()
	return append(s.Witness.Violations(), s.acks.wrong...)
}
