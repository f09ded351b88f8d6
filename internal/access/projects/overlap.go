package projects

import (
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// OverridesPath is the route that lists Overrides, and switches them off.
const OverridesPath = "sys/policies/role-overrides"

// Overrides says whether roles replace rules for a whole mount, and where they meet other rules.
type Overrides struct {
	Enabled  bool      `json:"enabled" doc:"a role replaces a rule for a whole mount, as it did up to 0.4.0"`
	Overlaps []Overlap `json:"overlaps"`
}

// An Effect is what happens where a role meets a rule of another policy.
type Effect string

// The effects.
const (
	Holds      Effect = "holds"      // the rule's deny or conditions limit the role
	Overridden Effect = "overridden" // the role replaces the rule, which is for a whole mount
	Extended   Effect = "extended"   // the role adds capabilities, although the rule is more specific
)

// An Overlap is a rule that matches paths of a role, and those who have both.
type Overlap struct {
	Role      Role     `json:"role"`
	Policy    string   `json:"policy"`
	Pattern   string   `json:"pattern"`
	Restricts bool     `json:"restricts" doc:"the rule denies, or sets conditions"`
	Effect    Effect   `json:"effect" doc:"holds, overridden or extended"`
	Holders   []string `json:"holders" doc:"users, groups and machines"`
}

// String describes the overlap in one sentence.
func (o Overlap) String() string {
	const most = 5
	who := strings.Join(sliceops.First(o.Holders, most), ", ")
	if len(o.Holders) > most {
		who += fmt.Sprintf(" and %d more", len(o.Holders)-most)
	}
	rule := fmt.Sprintf("the rule for %q in the policy %s", o.Pattern, o.Policy)
	switch {
	case o.Effect == Holds:
		return fmt.Sprintf("for %s, the deny or conditions of %s also apply to the role %s", who, rule, o.Role)
	case o.Effect == Extended:
		return fmt.Sprintf("for %s, the role %s adds capabilities that %s omits", who, o.Role, rule)
	case o.Restricts:
		return fmt.Sprintf("for %s, the role %s overrides the deny or conditions of %s", who, o.Role, rule)
	}
	return fmt.Sprintf("for %s, the role %s overrides %s, which grants more", who, o.Role, rule)
}
