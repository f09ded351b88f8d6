package servercmd

import (
	"context"
	"os"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/conclave-secrets/conclave/server/host"
)

// Go's garbage collector runs when the heap has doubled. That suits neither an idle node nor a busy one.
//
// On an idle node, thousands of watchers would use twice the memory that they need, so the collector runs when the heap has grown
// by a third. A busy node with a small heap would collect many times a second, and each collection shrinks the stacks that the
// next requests must grow again. So it gets headroom for a few seconds of garbage.
const (
	gcAtRest = 33 // percent, as GOGC
	// gcInterval is how often the GC percentage is adjusted. A busy node gets headroom for gcSamples such intervals.
	gcInterval, gcSamples = time.Second, 4
	// gcHeadroom limits that headroom, in bytes, unless a collection has to scan more. Cached blocks and the key filter have no
	// pointers, so they make a collection no slower, and get no headroom.
	gcHeadroom = 96 << 20
	// minHeap is the minimum heap size that Go's pacer assumes.
	minHeap = 4 << 20
)

// collector is the state of the GC tuning.
type collector struct {
	rate    uint64 // bytes allocated per gcInterval; it decays slowly, because memory returned to the OS is expensive to get back
	percent int
}

// next sets the percentage for the next gcInterval, and reports whether it has changed enough to justify a stop-the-world pause.
// allocated is the bytes allocated since the last call, live is the heap after the last collection, and scanned is the part of it with pointers.
func (c *collector) next(allocated, live, scanned uint64) (changed bool) {
	c.rate, live = max(allocated, c.rate-c.rate/8), max(live, minHeap)
	percent := max(gcAtRest, int(min(c.rate*gcSamples, max(gcHeadroom, scanned))*100/live))
	if changed = percent != c.percent && (percent == gcAtRest || percent > c.percent*9/8 || percent < c.percent*7/8); changed {
		c.percent = percent
	}
	return changed
}

// limitMemory has the collector give up its headroom before the kernel would kill the process. It leaves an operator's GOMEMLIMIT alone.
func limitMemory() {
	if most := host.Memory(); most > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(most / 10 * 8) // the rest is for the program's code and the mapped Raft log
	}
}

// paceCollector adapts the GC percentage to the load until ctx is done. It leaves an operator's GOGC alone.
func paceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	t := time.NewTicker(gcInterval)
	defer t.Stop()
	now := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(now)
	for c, last := (collector{}), now[0].Value.Uint64(); ; {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		metrics.Read(now)
		total, live, scannable, objects := now[0].Value.Uint64(), now[1].Value.Uint64(), now[2].Value.Uint64(), now[3].Value.Uint64()
		recent := objects - min(live, objects) // allocated since the last collection; scannable includes most of it
		if c.next(total-last, live, scannable-min(recent, scannable)) {
			debug.SetGCPercent(c.percent)
		}
		last = total
	}
}
