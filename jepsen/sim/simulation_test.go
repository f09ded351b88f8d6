package sim_test

import (
	"bytes"
	"errors"
	"flag"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/jepsen/bubble"
	"github.com/conclave-secrets/conclave/jepsen/history"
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

// checkSeed runs one seed. After a finding, it saves the history and the log, and ends the test.
func checkSeed(t *testing.T, o sim.Options) sim.Counts {
	t.Helper()
	var logged, ops bytes.Buffer
	o.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	r, err := sim.Run(on(t), o)
	if err != nil {
		t.Fatal(err)
	}
	if found := r.Violations(); len(found) > 0 {
		t.Errorf("seed %d: %s", o.Seed, strings.Join(found, "\n"))
		dir := testenv.LogDir(t)
		err := errors.Join(history.Write(&ops, r.Run), os.WriteFile(filepath.Join(dir, "history.log"), ops.Bytes(), 0o600),
			os.WriteFile(filepath.Join(dir, "nodes.log"), logged.Bytes(), 0o600))
		if err != nil {
			t.Error(err)
		}
		t.FailNow()
	}
	return r.Counts
}

// Under any faults of messages, processes, clocks and disks, reads have the consistency that they claim, and every acknowledged
// write is on every node in the end.
//
// These are a few seeds under the test's own conditions. The test of the command one
// folder up runs many, on one processor each, and asks whether enough went wrong.
func TestSimulation(t *testing.T) {
	var sum sim.Counts
	for seed := range *seeds {
		sum.Add(checkSeed(t, sim.Options{Seed: seed}))
	}
	t.Log(sum.String())
}

// With a standby site, switches lose nothing, and promotions only what they state. A site with one voter is the hardest to fence.
func TestSites(t *testing.T) {
	var sum sim.Counts
	for seed := range *siteSeeds {
		o := sim.Options{Seed: seed, Nodes: []int{1, 3}[seed%2], Standbys: 2, Clients: 3, Faults: []string{"site switched", "site destroyed", "site isolated"}}
		sum.Add(checkSeed(t, o))
	}
	if sum.Bit["promotions"] == 0 {
		t.Errorf("no site was promoted: %v", &sum)
	}
}
