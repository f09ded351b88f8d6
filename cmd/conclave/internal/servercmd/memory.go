package servercmd

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// The garbage collector of Go runs when the heap has doubled. That suits neither a node at rest nor a busy one.
//
// At rest, thousands of idle watchers would cost as much memory again as they need. So the collector runs when the heap
// has grown by a third; that is still less than once a second. A busy node with a small heap would collect all the
// time, so it gets more room: two processors answer a twentieth more reads.
const (
	gcAtRest = 33 // the percentages are those of GOGC
	gcUsual  = 100
	gcMost   = 250
	// gcRoom bounds what a busy node gets beyond gcUsual, in bytes.
	gcRoom = 128 << 20
	// gcLook is how often the pace is set anew.
	gcLook = 10 * time.Second
	// A node is busy from gcMany collections in that time on, and at rest again when there is none.
	gcMany = 10
)

// collector is the pace of the garbage collector.
type collector struct{ busy bool }

// next returns the percentage for the next gcLook. collections is how many there were since the last one, and live is
// what they have left on the heap.
func (c *collector) next(collections, live uint64) int {
	if c.busy = collections >= gcMany || c.busy && collections > 0; !c.busy {
		return gcAtRest
	}
	return int(min(max(gcRoom*100/max(live, 1), gcUsual), gcMost))
}

// paceCollector follows the load until ctx ends. A GOGC that the operator has set stays.
func paceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	t := time.NewTicker(gcLook)
	defer t.Stop()
	now := []metrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(now)
	for c, last := (collector{busy: true}), now[0].Value.Uint64(); ; {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		metrics.Read(now)
		total := now[0].Value.Uint64()
		debug.SetGCPercent(c.next(total-last, now[1].Value.Uint64()))
		last = total
	}
}
