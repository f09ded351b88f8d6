package policy

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func parsedAs(t testing.TB, name, text string) *Policy {
	t.Helper()
	p, err := Parse(name, text)
	if err != nil {
		t.Fatalf("%v in\n%s", err, text)
	}
	return p
}

// roleText returns the policy of a role, from pairs of a pattern and its capabilities.
func roleText(name string, rules ...string) string {
	text := roleHeading + name + ". It is generated.\n"
	for pair := range slices.Chunk(rules, 2) {
		text += fmt.Sprintf("path %q { capabilities = [\"%s\"] }\n", pair[0], strings.ReplaceAll(pair[1], " ", `", "`))
	}
	return text
}

func roleOf(t testing.TB, name string, rules ...string) *Policy {
	return parsedAs(t, rolePrefix+name, roleText(name, rules...))
}

// roles returns random roles, and each of them as an ordinary policy.
func (g generator) roles(t testing.TB) (roles, ordinary []*Policy) {
	for i := range 1 + g.IntN(4) {
		var rules []string
		for range 1 + g.IntN(4) {
			names := slices.DeleteFunc(slices.Clone(capabilityNames[:8]), func(string) bool { return g.IntN(2) == 0 })
			if pattern := g.pick("*", g.segments("a", "b", "ab")+g.pick("", "*", "/*", "/*")); !slices.Contains(rules, pattern) {
				rules = append(rules, pattern, strings.Join(append(names, "patch"), " "))
			}
		}
		name := fmt.Sprint("p", i, "/viewer")
		roles, ordinary = append(roles, roleOf(t, name, rules...)), append(ordinary, parsedAs(t, name, roleText(name, rules...)))
	}
	return roles, ordinary
}

// The oracle uses only ordinary policies: the own ones, those with all capabilities added to each granting rule, and each role alone.
func TestModelRolesOnlyAddCapabilities(t *testing.T) {
	outcomes := map[string]int{}
	for seed := range testenv.Seeds(t, 1000) {
		g := generator{rand.New(rand.NewPCG(uint64(seed), 67))}
		own := g.policies(t)
		roles, ordinary := g.roles(t)
		without, with := Compile(own...), Compile(slices.Concat(own, roles)...)
		for range 40 {
			req := g.request()
			if req.Capability.lists() {
				req.Path = strings.TrimSuffix(req.Path, "/") // TestRolesAndOwnRules has directories
			}
			before, got := without.Decide(req), with.Decide(req)
			want, outcome := before.Allowed, "no role grants it"
			if slices.ContainsFunc(ordinary, func(p *Policy) bool { return Compile(p).Decide(req).Allowed }) {
				m := without.find(req.Path, false)
				want, outcome = true, "added"
				if m != nil && (!m.capabilities.grants() || m.unmet(&req).why != Granted) {
					want, outcome = false, "restricted"
				}
			}
			outcomes[outcome]++
			restricted := before.Why == Denied || before.Why > CapabilityMissing && before.Why != Granted
			if got.Allowed != want || before.Allowed && !got.Allowed || restricted && got.Why != before.Why {
				t.Fatalf("seed %d, %+v (%s): got %+v, and %+v without the roles", seed, req, outcome, got, before)
			}
			if e := with.Explain(req); got.Why != NoRule && (!e.Rules[0].Decided || e.Rules[0].Pattern != got.Pattern) {
				t.Fatalf("seed %d: the explanation %+v does not start with the deciding rule", seed, e)
			}
			if name := req.Capability.String(); got.Allowed && !strings.HasSuffix(req.Path, "/") && !slices.Contains(with.Capabilities(req.Path), name) {
				t.Fatalf("seed %d: %s is allowed at %s, and the capabilities are %v", seed, name, req.Path, with.Capabilities(req.Path))
			}
		}
	}
	if outcomes["added"] == 0 || outcomes["restricted"] == 0 {
		t.Errorf("the seeds reach only %v", outcomes)
	}
}

func TestRolesAndOwnRules(t *testing.T) {
	const deny, reads, reason = `["deny"]`, `["read"]`, `["read"] required_reason = true`
	roles := []*Policy{
		roleOf(t, "data/developer", "kv/data/data/*", "read update", "kv/data/data/data/*", "read update", "kv/metadata/data/*", "list"),
		roleOf(t, "auditor", "sys/audit/*", "read sudo"),
	}
	const secret = "kv/data/data/data/db"
	for _, c := range []struct {
		pattern, body string
		req           Request
		fresh, older  Verdict // in a new cluster, and in an upgraded one
		overlap       string  // in an upgraded one
	}{
		{"kv/data/data/*", deny, Request{Path: secret, Capability: CapabilityRead}, Denied, Denied, "holds"},
		{"kv/data/+/data/*", deny, Request{Path: secret, Capability: CapabilityRead}, Denied, Denied, "holds"},
		{"kv/data/da*", deny, Request{Path: secret, Capability: CapabilityRead}, Denied, Denied, "holds"},
		{"kv/data/data/*", `[]`, Request{Path: secret, Capability: CapabilityRead}, CapabilityMissing, CapabilityMissing, "holds"},
		{"kv/data/data/*", reason, Request{Path: secret, Capability: CapabilityUpdate}, ReasonRequired, ReasonRequired, "holds"},
		{"kv/metadata/data", deny, Request{Path: "kv/metadata/data/", Capability: CapabilityList}, Denied, Denied, ""},
		{secret, reads, Request{Path: secret, Capability: CapabilityUpdate}, Granted, Granted, "extended"},
		{"kv/data/*", deny, Request{Path: secret, Capability: CapabilityRead}, Denied, Granted, "overridden"},
		{"kv/+/*", reason, Request{Path: secret, Capability: CapabilityRead}, ReasonRequired, Granted, "overridden"},
		{"*", deny, Request{Path: "sys/audit/x", Capability: CapabilityRead}, Denied, Granted, "overridden"},
		{"kv/data/*", `["delete"]`, Request{Path: secret, Capability: CapabilityDelete}, Granted, CapabilityMissing, "overridden"},
		{"kv/data/*", reads, Request{Path: secret, Capability: CapabilityRead}, Granted, Granted, ""},
		{"kv/data/*", deny + ` } path "kv/data/+/data/*" { capabilities = ["deny"]`, Request{Path: secret, Capability: CapabilityRead}, Denied, Denied,
			"holds overridden"},
		// The role's sudo is not added to the own rule's update.
		{"sys/audit/x", `["update"]`, Request{Path: "sys/audit/x", Capability: CapabilityUpdate, Sudo: true}, CapabilityMissing, CapabilityMissing, "extended"},
	} {
		own := parsedAs(t, "own", fmt.Sprintf("path %q { capabilities = %s }", c.pattern, c.body))
		fresh, older := Compile(own, roles[0], roles[1]), Compile(own.Overriding(), roles[0].Overriding(), roles[1].Overriding())
		if a, b := fresh.Decide(c.req).Why, older.Decide(c.req).Why; a != c.fresh || b != c.older {
			t.Errorf("%s %s: got %v, and %v after an upgrade; want %v and %v", c.pattern, c.body, a, b, c.fresh, c.older)
		}
		var effects []string
		for _, o := range older.RoleOverlaps() {
			effects = append(effects, []string{"holds", "overridden", "extended"}[o.Effect])
		}
		if got := strings.Join(slices.Compact(slices.Sorted(slices.Values(effects))), " "); got != c.overlap {
			t.Errorf("%s %s: the overlaps are %q, want %q", c.pattern, c.body, got, c.overlap)
		}
	}
}

// Any other policy keeps Vault's semantics, so its more specific rule replaces a deny.
func TestOnlyGeneratedPoliciesAreRoles(t *testing.T) {
	text := roleText("shop/viewer", "kv/data/shop/*", "read")
	own := parsedAs(t, "own", `path "kv/*" { capabilities = ["deny"] }`)
	for _, c := range []struct {
		name, text string
		role       bool
	}{
		{"roles/shop/viewer", text, true},
		{"copy", text, false},
		{"roles/bank/viewer", text, false},
		{"roles/shop/viewer", `path "kv/data/shop/*" { capabilities = ["read"] }`, false},
		{"roles/shop/viewer", text + `path "kv/data/shop/root" { capabilities = ["deny"] }`, false},
		{"roles/shop/viewer", text + `path "kv/data/shop/root" { capabilities = ["read"] required_reason = true }`, false},
		{"roles/shop/viewer", text + `path "kv/data/+/x" { capabilities = ["read"] }`, false},
		{"roles/shop/viewer", text + `path "kv/data/{{identity.entity.id}}" { capabilities = ["read"] }`, false},
	} {
		p := parsedAs(t, c.name, c.text)
		if allowed := Compile(own, p).Decide(Request{Path: "kv/data/shop/db", Capability: CapabilityRead}).Allowed; p.Role() != c.role || allowed == c.role {
			t.Errorf("%s with\n%s\nis a role: %t, and lifts the deny: %t", c.name, c.text, p.Role(), allowed)
		}
	}
}

func TestRolesInOtherQuestions(t *testing.T) {
	role := roleOf(t, "shop/viewer", "kv/data/shop/*", "read")
	guard := parsedAs(t, "guard", `path "kv/data/+/prod/*" { capabilities = ["list"] control_group = { factor "f" { identity { group_names = ["g"] approvals = 1 } } } }`)
	both, req := Compile(role, guard), Request{Path: "kv/data/shop/prod/db", Capability: CapabilityRead}
	if !both.Awaits(req) || !Compile(role).MayAny("kv") || Compile(role).MayAny("other") {
		t.Error("Awaits or MayAny ignores a rule")
	}
	if !both.ShedBy(Compile(role)) || both.ShedBy(both) {
		t.Error("exactly a token without the policy guard sheds its approvals")
	}
	if got := both.Explain(req).Sentence; !strings.Contains(got, `policy "guard" requires approvals; the policy "roles/shop/viewer" grants it, but`) {
		t.Errorf("the explanation is %s", got)
	}
	each := map[string]string{}
	Compile(role, parsedAs(t, "own", `path "kv/*" { capabilities = ["deny"] }`)).Each(func(path string, _ bool, capabilities []string) {
		each[path] = strings.Join(capabilities, " ")
	})
	if got := fmt.Sprint(each); got != "map[kv/:deny kv/data/shop/:deny]" {
		t.Errorf("the rules are %s", got)
	}
}

func TestNarrowWithRoles(t *testing.T) {
	texts := map[string]string{"roles/admin": roleText("admin", "*", "read update"), "roles/shop/viewer": roleText("shop/viewer", "kv/data/shop/*", "read")}
	used, none := map[string]Capability{"kv/data/shop/db": CapabilityUpdate}, func(string) bool { return false }
	text, err := Narrow(texts, used, none)
	if err != nil || !slices.Equal(Compile(parsedAs(t, "one", text)).Capabilities("kv/data/shop/db"), []string{"update"}) {
		t.Errorf("got %v, and\n%s", err, text)
	}
	texts["own"] = `path "kv/data/+/prod/*" { capabilities = ["deny"] }`
	if _, err := Narrow(texts, used, none); err == nil {
		t.Error("a role and a deny that limits it were written as one policy")
	}
}

func TestDecideWithRolesDoesNotAllocate(t *testing.T) {
	if testenv.Race {
		t.Skip("the race detector allocates")
	}
	acl := Compile(roleOf(t, "shop/viewer", "kv/data/shop/*", "read").Overriding(), parsedAs(t, "own", `path "kv/*" { capabilities = ["deny"] }`))
	if n := testing.AllocsPerRun(10, func() { acl.Decide(Request{Path: "kv/data/shop/db", Capability: CapabilityRead}) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
