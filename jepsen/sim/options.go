package sim

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// DefaultDuration is how long faults are injected, before Stretch and Leisure apply.
const DefaultDuration = 5 * time.Second

// Options configures a run. Zero means the stated default.
type Options struct {
	Seed     uint64        `json:"seed"`
	Nodes    int           `json:"nodes"`    // default: 1, 3 or 5, by the seed
	Clients  int           `json:"clients"`  // default 6
	Duration time.Duration `json:"duration"` // of the faults, in virtual time; default DefaultDuration, twice with Standbys

	// Standbys is the number of further nodes in a standby site. By default, the seed chooses up to three, unless Nodes, Stretch or
	// Leisure is set: the sites poll each other every second, which makes long runs expensive.
	Standbys int `json:"standbys"`

	Workloads []workload.Name `json:"workloads"` // default: all
	Faults    []string        `json:"faults"`    // by name; nil for those of FaultNames that the seed chooses, and empty for none

	// Stretch multiplies the Raft timers, the clients' timeouts and the faults' durations. Default 1.
	Stretch int `json:"stretch"`
	// Leisure further multiplies the pauses between requests and between faults, the lease TTLs and the default Duration. With a
	// stretch of 20 and a leisure of 250, a run simulates seven hours with leases of up to three, at little more cost than five
	// seconds. Default 1.
	Leisure int `json:"leisure"`

	Logger *slog.Logger `json:"-"` // receives all nodes' logs; default: discard

	mix   mix
	seams testcluster.Seams
	// keyless is a mutant: requests by path lose their idempotency keys.
	keyless bool
	// front is a hook for mutants, which can send a request as another caller.
	front func(p *testcluster.Process, o *history.Op, who, root core.Caller, ask func(core.Caller) (*core.Reply, error)) (*core.Reply, error)
}

func (o *Options) fill() error {
	o.choose()
	if o.Clients == 0 {
		o.Clients = 6
	}
	if o.Stretch == 0 {
		o.Stretch = 1
	}
	if o.Leisure == 0 {
		o.Leisure = 1
	}
	if o.Duration == 0 {
		o.Duration = o.leisurely(DefaultDuration)
		if o.Standbys > 0 {
			o.Duration *= 2 // a promotion takes seconds, and requests must follow it
		}
	}
	if o.Workloads == nil {
		o.Workloads = workload.Names()
	}
	return o.valid()
}

func (o *Options) valid() error {
	if o.Nodes < 1 || o.Standbys < 0 || o.Nodes == 2 && o.Standbys == 0 || o.Clients < 1 || o.Duration < 0 || o.Stretch < 1 || o.Leisure < 1 {
		return fmt.Errorf("a run needs one node or at least three, a client and a length, not %d, %d and %v, with a stretch of %d and a leisure of %d",
			o.Nodes, o.Clients, o.Duration, o.Stretch, o.Leisure)
	}
	if err := workload.Valid(o.Workloads); err != nil {
		return err
	}
	for _, f := range o.Faults {
		if !slices.Contains(FaultNames(), f) {
			return fmt.Errorf("no fault is called %q", f)
		}
	}
	return nil
}

// slow scales d by Stretch.
func (o *Options) slow(d time.Duration) time.Duration { return d * time.Duration(o.Stretch) }

// leisurely scales a pause by Stretch and Leisure.
func (o *Options) leisurely(d time.Duration) time.Duration {
	return o.slow(d) * time.Duration(o.Leisure)
}

// leaseTTLs are short, so that leases expire while a run lasts.
var leaseTTLs = []time.Duration{400 * time.Millisecond, 900 * time.Millisecond, 2 * time.Second}

// workloadOptions returns the workload options.
func (o *Options) workloadOptions() workload.Options {
	w := workload.Options{Mix: o.Workloads, Canary: canary, Pause: o.leisurely(50 * time.Millisecond), MaxAge: o.slow(200 * time.Millisecond)}
	for _, ttl := range leaseTTLs {
		w.TTLs = append(w.TTLs, o.leisurely(ttl))
	}
	return w
}
