package core_test

import (
	"runtime"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// Allocations per request, from routing to response, including the state machine but not the transport, Raft or the audit log.
// Each budget is a few percent above the current figure. To raise one, explain why in the commit.
func TestAllocationBudgets(t *testing.T) {
	if testenv.Race {
		t.Skip("the race detector allocates, too")
	}
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret")
	web := f.NewApp("web", coretest.ReadAppPolicy)
	for _, c := range []struct {
		name               string
		allocations, bytes uint64
		do                 func()
	}{
		{"read", 160, 14_500, func() { f.ReadSecret(web, "app/db") }},
		{"write", 420, 34_200, func() { f.PutSecret("app/db", "s3cret") }},
		{"login", 455, 41_500, func() { f.LoginApp("web") }},
	} {
		// The median does not see a map that grows, or work in the background.
		var allocations, bytes []uint64
		var before, after runtime.MemStats
		for range 101 {
			runtime.ReadMemStats(&before)
			c.do()
			runtime.ReadMemStats(&after)
			allocations, bytes = append(allocations, after.Mallocs-before.Mallocs), append(bytes, after.TotalAlloc-before.TotalAlloc)
		}
		slices.Sort(allocations)
		slices.Sort(bytes)
		t.Logf("%s: %d allocations, %d bytes", c.name, allocations[50], bytes[50])
		if allocations[50] > c.allocations || bytes[50] > c.bytes {
			t.Errorf("a %s has a budget of %d allocations and %d bytes", c.name, c.allocations, c.bytes)
		}
	}
}

// Its guards make a write linearizable, so a round to the quorum before it would only add latency.
func TestPlainWritesDoNotWaitForAQuorumFirst(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("sys/projects/shop", `{"environments": "production"}`)
	f.NewApp("web", coretest.ReadAppPolicy)
	check := func(what string, write func()) {
		f.Ledger.BeforeReadIndex = func() { t.Errorf("%s waited for a quorum before its commit", what) }
		write()
	}
	for _, name := range []string{"db", "app/db", "app/production/db", "app/production/eu/db"} {
		check("the first write of "+name, func() { f.PutSecret(name, "s3cret") })
		check("the second write of "+name, func() { f.PutSecret(name, "an0ther") })
	}
	check("a login", func() { f.LoginApp("web") })
}
