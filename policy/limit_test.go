package policy

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// Every question to a limited ACL is answered as the two ACLs answer it together.
func TestLimitedACLAllowsWhatBothAllow(t *testing.T) {
	allowed, limited := 0, 0
	for seed := range testenv.Rounds(t, uint64(3000)) {
		g := generator{rand.New(rand.NewPCG(seed, 11))}
		named := g.policies(t)
		own, limit := Compile(named...), Compile(slices.Concat(named, g.policies(t))...)
		both := own.Within(limit)
		for range 50 {
			req := g.request()
			a, b, got := own.Decide(req), limit.Decide(req), both.Decide(req)
			if got.Allowed != (a.Allowed && b.Allowed) || got.Sudo && !(a.Sudo && b.Sudo) {
				t.Fatalf("seed %d, %+v: got %+v of %+v within %+v", seed, req, got, a, b)
			}
			if (got.Why == Denied) != (a.Why == Denied || b.Why == Denied) {
				t.Fatalf("seed %d, %+v: got %v of %v within %v", seed, req, got.Why, a.Why, b.Why)
			}
			if both.Awaits(req) != (own.Awaits(req) || limit.Awaits(req)) {
				t.Fatalf("seed %d, %+v: a control group is lost", seed, req)
			}
			if explained := both.Explain(req).Decision; explained != got {
				t.Fatalf("seed %d, %+v: %+v is explained as %+v", seed, req, got, explained)
			}
			for _, name := range both.Capabilities(req.Path) {
				inBoth := slices.Contains(own.Capabilities(req.Path), name) && slices.Contains(limit.Capabilities(req.Path), name)
				if name != "deny" && !inBoth {
					t.Fatalf("seed %d: %s has %s", seed, req.Path, name)
				}
			}
			if got.Allowed {
				allowed++
			} else if a.Allowed {
				limited++
			}
		}
		for _, factor := range limit.Factors() {
			if !slices.Contains(both.Factors(), factor) {
				t.Fatalf("seed %d: the factor %s is lost", seed, factor)
			}
		}
	}
	if allowed == 0 || limited == 0 {
		t.Errorf("%d requests were allowed, and %d stopped by the limit", allowed, limited)
	}
}

// The rules of a limited ACL show where the limit takes something away, and nothing else of the limit.
func TestLimitedACLListsOnlyRulesThatConcernIt(t *testing.T) {
	parse := func(name, text string) *Policy {
		p, err := Parse(name, text)
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	app := parse("app", `path "kv/*" { capabilities = ["read", "update"] }`)
	creator := parse("creator", `path "kv/pay" { capabilities = ["deny"] }
		path "kv/frozen" { capabilities = ["read", "delete"] }
		path "sys/*" { capabilities = ["update"] }`)
	both := Compile(app).Within(Compile(app, creator))
	var got []string
	both.Each(func(path string, _ bool, capabilities []string) {
		got = append(append(got, path), capabilities...)
	})
	if want := []string{"kv/frozen", "read", "kv/pay", "deny", "kv/", "read", "update"}; !slices.Equal(got, want) {
		t.Errorf("got the rules %q, want %q", got, want)
	}
	if both.MayAny("sys/") || !both.MayAny("kv/") || !slices.Equal(both.Denials(), []string{"kv/pay"}) {
		t.Errorf("it sees sys/: %t, and kv/: %t; it is denied %q", both.MayAny("sys/"), both.MayAny("kv/"), both.Denials())
	}
}
