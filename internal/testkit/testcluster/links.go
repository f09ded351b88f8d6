package testcluster

import (
	"hash/fnv"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
)

// Links controls network latency and loss. Each direction between two nodes has its own random source. With a shared source, the
// order of draws would depend on goroutine scheduling, and one reordered draw would change the rest of the run.
type Links struct {
	network *clustertest.Network
	seed    uint64
	rands   map[[2]string]*rand.Rand // used under the network's lock only

	wan   atomic.Int64 // the extra delay between sites
	apart atomic.Bool  // the sites are cut apart
}

// WANDelay is the usual delay of a message between two sites.
const WANDelay = 40 * time.Millisecond

// SetWAN sets the delay between sites. It adds to the other delays.
func (l *Links) SetWAN(d time.Duration) { l.wan.Store(int64(d)) }

// Separate drops all requests between sites, or stops doing so. Network.Heal does not affect it.
func (l *Links) Separate(apart bool) { l.apart.Store(apart) }

func crosses(from, to string) bool { return cluster.SiteOf(from) != cluster.SiteOf(to) }

func (l *Links) distance(from, to string) time.Duration {
	if !crosses(from, to) {
		return 0
	}
	return time.Duration(l.wan.Load())
}

func newLinks(n *clustertest.Network, seed uint64) *Links {
	l := &Links{network: n, seed: seed, rands: map[[2]string]*rand.Rand{}}
	l.SetWAN(WANDelay)
	l.Quick()
	l.Lose(0)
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
		return l.apart.Load() && crosses(from, to) || p > 0 && l.between(from, to).Float64() < p
	})
}
