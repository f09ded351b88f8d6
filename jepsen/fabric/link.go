package fabric

import (
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A link is one direction between two hosts.
type link struct {
	to *Host

	passed, dropped, delayed, duplicated, reordered, bytes atomic.Uint64

	mu     sync.Mutex
	rng    *rand.Rand // guarded by mu
	faults []*Fault   // guarded by mu
	sent   uint64     // guarded by mu; the packet sequence number
	newest uint64     // guarded by mu; the highest number delivered
	last   time.Time  // guarded by mu; delivery time of the last in-order packet
	free   time.Time  // guarded by mu; when a rate-limited link has sent its queue
}

// A packetInFlight is a packet in flight.
type packetInFlight struct {
	link   *link
	packet []byte
	number uint64
	due    time.Time
	order  uint64   // breaks ties in due time
	held   []*Fault // the faults that reordered it
}

func (l *link) add(x *Fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = append(slices.Clone(l.faults), x)
}

func (l *link) remove(x *Fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = slices.DeleteFunc(slices.Clone(l.faults), func(y *Fault) bool { return x == y })
}

// A verdict is the combined effect of a link's faults on one packet.
type verdict struct {
	drop, twice bool
	delay, hold time.Duration
	held        []*Fault
}

// applyFaults draws the faults' effect on a packet. Callers hold mu.
func (l *link) applyFaults(class Class, size int) (f verdict) {
	for _, x := range l.faults {
		e := &x.effect
		if e.Class&class == 0 || e.ToPort && class&toPort == 0 {
			continue
		}
		if e.Cut || e.Loss > 0 && l.rng.Float64() < e.Loss {
			x.dropped.Add(1)
			return verdict{drop: true}
		}
		d := e.Delay + l.upTo(e.Jitter)
		if e.Rate > 0 {
			carried, ok := l.transmitDelay(size, e.Rate)
			if !ok {
				x.dropped.Add(1)
				return verdict{drop: true}
			}
			d += carried
		}
		if d > 0 {
			x.delayed.Add(1)
			f.delay += d
		}
		if e.Duplicate > 0 && l.rng.Float64() < e.Duplicate {
			x.duplicated.Add(1)
			f.twice = true
		}
		if e.Reorder > 0 && l.rng.Float64() < e.Reorder {
			f.hold += l.upTo(e.Hold)
			f.held = append(f.held, x)
		}
		x.passed.Add(1)
		x.bytes.Add(uint64(size))
	}
	return f
}

// transmitDelay returns a packet's delay on a rate-limited link, including queueing. ok is false if the queue is full. Callers hold mu.
func (l *link) transmitDelay(size, rate int) (takes time.Duration, ok bool) {
	now := time.Now()
	if l.free.Before(now) {
		l.free = now
	}
	if l.free.Sub(now) > lineQueue {
		return 0, false
	}
	l.free = l.free.Add(time.Duration(size) * time.Second / time.Duration(rate))
	return l.free.Sub(now), true
}

func (l *link) upTo(d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(l.rng.Int64N(int64(d)))
}

// send delivers a packet now or later. It does not retain the slice.
func (l *link) send(q *queue, packet []byte, class Class) {
	l.mu.Lock()
	f := l.applyFaults(class, len(packet))
	if f.drop {
		l.mu.Unlock()
		l.dropped.Add(1)
		return
	}
	l.sent++
	now := time.Now()
	p := &packetInFlight{link: l, number: l.sent, due: now.Add(f.delay), held: f.held}
	if p.due.Before(l.last) {
		p.due = l.last // jitter alone keeps the order
	}
	if f.hold > 0 {
		p.due = p.due.Add(f.hold)
	} else {
		l.last = p.due
	}
	l.mu.Unlock()
	if f.delay > 0 {
		l.delayed.Add(1)
	}
	if f.twice {
		l.duplicated.Add(1)
	}
	if !p.due.After(now) && f.hold == 0 {
		p.packet = packet
		p.deliver()
		if f.twice {
			p.deliver()
		}
		return
	}
	p.packet = slices.Clone(packet)
	q.add(p)
	if f.twice {
		again := *p
		q.add(&again)
	}
}

// deliver hands the packet to the host.
func (p *packetInFlight) deliver() {
	l := p.link
	l.mu.Lock()
	if p.number < l.newest {
		l.reordered.Add(1)
		for _, x := range p.held {
			x.reordered.Add(1)
		}
	}
	l.newest = max(l.newest, p.number)
	l.mu.Unlock()
	if _, err := l.to.namespace.tun.Write(p.packet); err != nil {
		// The host's queue is full or the fabric is closing, so drop the packet.
		l.dropped.Add(1)
		return
	}
	l.passed.Add(1)
	l.bytes.Add(uint64(len(p.packet)))
}
