package policy_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testpolicy"
	"github.com/conclave-secrets/conclave/policy"
)

func rules200(t testing.TB) *policy.ACL {
	p, err := policy.Parse("team", testpolicy.Team())
	if err != nil {
		t.Fatal(err)
	}
	return policy.Compile(p)
}

// TestDecideDoesNotAllocate holds the promise of ACL's comment for every shape
// of rule.
func TestDecideDoesNotAllocate(t *testing.T) {
	acl := rules200(t)
	for name, c := range testpolicy.TeamRequests {
		t.Run(name, func(t *testing.T) {
			if got := acl.Decide(c.Request); got.Why != c.Want {
				t.Fatalf("got %v, want %v", got.Why, c.Want)
			}
			if testenv.Race {
				t.Skip("the race detector allocates")
			}
			if n := testing.AllocsPerRun(1000, func() { acl.Decide(c.Request) }); n != 0 {
				t.Errorf("%v allocations, want 0", n)
			}
		})
	}
}

func BenchmarkDecide200Rules(b *testing.B) {
	acl := rules200(b)
	for name, c := range testpolicy.TeamRequests {
		b.Run(strings.ReplaceAll(name, " ", "-"), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				acl.Decide(c.Request)
			}
		})
	}
}

// "go run ./bench -only decide" measures how long these decisions take.
func TestDecideChoosesAmongHostilePatterns(t *testing.T) {
	p, err := policy.Parse("hostile", testpolicy.Hostile())
	if err != nil {
		t.Fatal(err)
	}
	acl := policy.Compile(p)
	q := policy.Request{Path: testpolicy.HostilePath, Capability: policy.CapabilityRead}
	if got, want := acl.Decide(q).Pattern, strings.Repeat("a/", 11)+"+"; got != want {
		t.Fatalf("decided by %q, want %q", got, want)
	}
}
