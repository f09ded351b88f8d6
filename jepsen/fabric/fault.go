package fabric

import (
	"sync/atomic"
	"time"
)

// A Pair is one direction between two hosts, by their numbers.
type Pair struct{ From, To int }

// An Effect describes a network fault. Zero fields have no effect.
type Effect struct {
	Class     Class         // of the affected packets; 0 for Everything
	Cut       bool          // every packet is lost
	Loss      float64       // fraction of packets that are dropped
	Duplicate float64       // fraction of packets that are duplicated
	Delay     time.Duration // of each packet
	Jitter    time.Duration // maximum extra delay; packets keep their order
	Reorder   float64       // fraction of packets that are held back, so that later ones overtake them
	Hold      time.Duration // maximum time for which those are held; 0 for 20 ms
	Rate      int           // bandwidth limit per direction, in bytes per second; see lineQueue
	ToPort    bool          // only packets to a port of Class are affected, and not those from it
}

// lineQueue is the maximum queueing delay on a link with a Rate. Further packets are dropped, as by a router, so that TCP slows
// down.
const lineQueue = 100 * time.Millisecond

// Counts holds packet counters.
type Counts struct{ Passed, Dropped, Delayed, Duplicated, Reordered, Bytes uint64 }

// A Fault is an Effect applied to some pairs. If several apply to a packet, it suffers all of them.
type Fault struct {
	effect Effect
	fabric *Fabric
	pairs  []Pair

	passed, dropped, delayed, duplicated, reordered, bytes atomic.Uint64
}

// Counts returns this fault's counters, also after it was lifted. Passed counts the packets of its class that it let through, and
// Reordered those delivered after a later one.
func (x *Fault) Counts() Counts {
	return Counts{x.passed.Load(), x.dropped.Load(), x.delayed.Load(), x.duplicated.Load(), x.reordered.Load(), x.bytes.Load()}
}

// Lift removes the fault. Delayed packets are still delivered. It is idempotent.
func (x *Fault) Lift() {
	for _, p := range x.pairs {
		x.fabric.links[p.From][p.To].remove(x)
	}
}

// Impose applies an effect to pairs until it is lifted.
func (f *Fabric) Impose(e Effect, pairs ...Pair) *Fault {
	if e.Class == 0 {
		e.Class = Everything
	}
	if e.Hold == 0 {
		e.Hold = 20 * time.Millisecond
	}
	x := &Fault{effect: e, fabric: f, pairs: pairs}
	for _, p := range pairs {
		f.links[p.From][p.To].add(x)
	}
	return x
}

// Between returns both directions between each host of one side and each of the other.
func Between(one, other []int) (pairs []Pair) {
	for _, a := range one {
		for _, b := range other {
			if a != b {
				pairs = append(pairs, Pair{a, b}, Pair{b, a})
			}
		}
	}
	return pairs
}

// Among returns all directions among hosts.
func Among(hosts []int) (pairs []Pair) {
	for _, a := range hosts {
		for _, b := range hosts {
			if a != b {
				pairs = append(pairs, Pair{a, b})
			}
		}
	}
	return pairs
}
