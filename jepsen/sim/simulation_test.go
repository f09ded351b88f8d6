package sim_test

import (
	"flag"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/jepsen/bubble"
	"github.com/conclave-secrets/conclave/jepsen/sim"
)

var (
	seeds     = flag.Uint64("seeds", 10, "how many seeds to simulate")
	siteSeeds = flag.Uint64("site-seeds", 4, "how many seeds TestSites simulates")
)

// on makes the bubbles of a test.
func on(t *testing.T) bubble.Runner {
	return func(seed uint64, f func()) { bubble.Run(t, seed, f) }
}

// Under any faults of messages, processes, clocks and disks, reads have the consistency that they claim, and every acknowledged
// write is on every node in the end.
//
// These are a few seeds under the test's own conditions. The test of the command one
// folder up runs many, on one processor each, and asks whether enough went wrong.
func TestSimulation(t *testing.T) {
	var sum sim.Counts
	for seed := range *seeds {
		r, err := sim.Run(on(t), sim.Options{Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range r.Violations() {
			t.Errorf("seed %d: %s\nagain: go run ./jepsen replay --seed %d", seed, v, seed)
		}
		sum.Add(r.Counts)
	}
	t.Log(sum.String())
}

// With a standby site, switches lose nothing, and promotions only what they state. A site with one voter is the hardest to fence.
func TestSites(t *testing.T) {
	var sum sim.Counts
	for seed := range *siteSeeds {
		o := sim.Options{Seed: seed, Nodes: []int{1, 3}[seed%2], Standbys: 2, Clients: 3, Faults: []string{"site switched", "site destroyed", "site isolated"}}
		r, err := sim.Run(on(t), o)
		if err != nil {
			t.Fatal(err)
		}
		if found := r.Violations(); len(found) > 0 {
			t.Fatalf("seed %d: %s", seed, strings.Join(found, "\n"))
		}
		sum.Add(r.Counts)
	}
	if sum.Bit["promotions"] == 0 {
		t.Errorf("no site was promoted: %v", &sum)
	}
}
