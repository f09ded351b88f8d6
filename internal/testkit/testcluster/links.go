package testcluster

import (
	"hash/fnv"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/hashicorp/raft"
)

// Links controls network latency and loss. Each direction between two nodes has its own random source. With a shared source, the
// order of draws would depend on goroutine scheduling, and one reordered draw would change the rest of the run.
type Links struct {
	network *clustertest.Network
	seed    uint64
	rands   map[[2]string]*rand.Rand // used under the network's lock only

	wan   atomic.Int64 // the extra delay between sites
	apart atomic.Bool  // the sites are cut apart

	late   atomic.Pointer[Lateness]
	paused atomic.Pointer[pause]
}

// WANDelay is the usual delay of a message between two sites.
const WANDelay = 40 * time.Millisecond

// SetWAN sets the delay between sites. It adds to the other delays.
func (l *Links) SetWAN(d time.Duration) { l.wan.Store(int64(d)) }

// Separate drops all requests between sites, or stops doing so. Network.Heal does not affect it.
func (l *Links) Separate(apart bool) { l.apart.Store(apart) }

func (l *Links) separates(from, to string) bool { return l.apart.Load() && crosses(from, to) }

func crosses(from, to string) bool { return cluster.SiteOf(from) != cluster.SiteOf(to) }

func (l *Links) distance(from, to string) time.Duration {
	if !crosses(from, to) {
		return l.held(from, to)
	}
	return l.held(from, to) + time.Duration(l.wan.Load())
}

func newLinks(n *clustertest.Network, seed uint64) *Links {
	l := &Links{network: n, seed: seed, rands: map[[2]string]*rand.Rand{}}
	l.SetWAN(WANDelay)
	l.Quick()
	l.Lose(0)
	n.SetLate(l.lateness)
	return l
}

func (l *Links) between(from, to string) *rand.Rand {
	link := [2]string{from, to}
	if l.rands[link] == nil {
		h := fnv.New64a()
		h.Write([]byte(from + ">" + to)) // never fails
		l.rands[link] = rand.New(rand.NewPCG(l.seed, h.Sum64()))
	}
	return l.rands[link]
}

// Quick gives every message a latency of about half a millisecond.
func (l *Links) Quick() {
	l.network.SetDelay(func(_ *rand.Rand, from, to string, _ bool) time.Duration {
		return l.distance(from, to) + quickly(l.between(from, to))
	})
}

func quickly(rng *rand.Rand) time.Duration {
	return 300*time.Microsecond + time.Duration(rng.Int64N(int64(400*time.Microsecond)))
}

// Slow delays the victim's messages, or all if everyone is true, by a random time up to most.
func (l *Links) Slow(victim string, everybody bool, most time.Duration) {
	l.network.SetDelay(func(_ *rand.Rand, from, to string, _ bool) time.Duration {
		rng := l.between(from, to)
		if !everybody && from != victim && to != victim {
			return l.distance(from, to) + quickly(rng)
		}
		return l.distance(from, to) + time.Duration(rng.Int64N(int64(most)))
	})
}

// Lose drops requests with probability p.
func (l *Links) Lose(p float64) {
	l.network.SetDrop(func(from, to string, _ any) bool {
		return l.separates(from, to) || p > 0 && l.between(from, to).Float64() < p
	})
}

// Lateness gives the probabilities with which requests arrive late or twice, and their longest delay.
type Lateness struct {
	Snapshots, Others float64
	Most              time.Duration
}

// SetLateness applies to the requests that are sent from now on. Nil ends it.
func (l *Links) SetLateness(late *Lateness) { l.late.Store(late) }

func (l *Links) lateness(from, to string, message any) (by time.Duration, twice bool) {
	if p := l.paused.Load(); p != nil && p.node == to && l.held(from, to) > p.timeout {
		return l.held(from, to) + quickly(l.between(from, to)), false // it waits in the socket's buffer
	}
	late := l.late.Load()
	if late == nil {
		return 0, false
	}
	rng, probability := l.between(from, to), late.Others
	if _, snapshot := message.(*raft.InstallSnapshotRequest); snapshot {
		probability = late.Snapshots
	}
	if rng.Float64() >= probability {
		return 0, false
	}
	return time.Duration(rng.Int64N(int64(late.Most))), rng.IntN(2) == 0
}

type pause struct {
	node    string
	until   time.Time
	timeout time.Duration // of the other nodes' calls
}

// Pause holds back the messages to and from r for d, and returns after that. Its timers keep running, unlike those of a stopped
// process, because all nodes share the virtual clock.
func (r *Replica) Pause(d time.Duration) {
	r.sim.Links.paused.Store(&pause{r.ID, time.Now().Add(d), r.sim.options.RPCTimeout})
	<-time.After(d)
}

// held returns for how long a pause holds back a message.
func (l *Links) held(from, to string) time.Duration {
	if p := l.paused.Load(); p != nil && (p.node == from || p.node == to) {
		return max(0, time.Until(p.until))
	}
	return 0
}
