// Package testpolicy has the large policies whose decisions the tests of package policy check, and bench measures.
package testpolicy

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/policy"
)

// Team returns one large team's access: 200 rules of every shape, many of which share long prefixes and the place of
// their first wildcard.
func Team() string {
	var text strings.Builder
	for i := range 40 {
		fmt.Fprintf(&text, "path \"secret/data/team%d/app\" { capabilities = [\"read\"] }\n", i)
		fmt.Fprintf(&text, "path \"secret/data/team%d/*\" { capabilities = [\"read\", \"list\"] }\n", i)
		fmt.Fprintf(&text, "path \"secret/+/app%d/*\" { capabilities = [\"update\"] }\n", i)
		fmt.Fprintf(&text, "path \"secret/+/+/config%d\" { capabilities = [\"update\"] }\n", i)
		fmt.Fprintf(&text, "path \"secret/metadata/+/deep/+/end%d\" { capabilities = [\"list\"] }\n", i)
	}
	text.WriteString(`path "wrapped" { capabilities = ["update"] min_wrapping_ttl = 1 max_wrapping_ttl = 60 required_reason = true }
path "ticket" { capabilities = ["read"] required_reason_pattern = "[A-Z]+-[0-9]+" }
path "denied/*" { capabilities = ["deny"] }`)
	return text.String()
}

// TeamRequests has a request for each shape of rule in Team.
var TeamRequests = map[string]struct {
	Request policy.Request
	Want    policy.Verdict
}{
	"exact":    {policy.Request{Path: "secret/data/team7/app", Capability: policy.CapabilityRead}, policy.Granted},
	"glob":     {policy.Request{Path: "secret/data/team7/other/thing", Capability: policy.CapabilityRead}, policy.Granted},
	"plus":     {policy.Request{Path: "secret/x/app39/thing", Capability: policy.CapabilityUpdate}, policy.Granted},
	"two plus": {policy.Request{Path: "secret/metadata/x/deep/y/end39", Capability: policy.CapabilityList}, policy.Granted},
	"list":     {policy.Request{Path: "secret/data/team39/dir/", Capability: policy.CapabilityList}, policy.Granted},
	"slash":    {policy.Request{Path: "/secret/data/team7/app", Capability: policy.CapabilityRead}, policy.Granted},
	"missing":  {policy.Request{Path: "secret/data/team7/app", Capability: policy.CapabilityUpdate}, policy.CapabilityMissing},
	"denied":   {policy.Request{Path: "denied/x", Capability: policy.CapabilityUpdate}, policy.Denied},
	"no rule":  {policy.Request{Path: "secret/metadata/x/deep/y/end40", Capability: policy.CapabilityUpdate}, policy.NoRule},
	"wrapped": {policy.Request{Path: "wrapped", Capability: policy.CapabilityUpdate,
		Wrapped: true, WrapTTL: time.Minute, Reason: "x"}, policy.Granted},
	"ticket": {policy.Request{Path: "ticket", Capability: policy.CapabilityRead, Reason: "OPS-17"}, policy.Granted},
}

// HostilePath shares a prefix with every pattern in Hostile.
const HostilePath = "a/a/a/a/a/a/a/a/a/a/a/b"

// Hostile returns the worst that a full policy can hold: patterns that share every prefix, with and without +.
func Hostile() string {
	var text strings.Builder
	for i := range policy.MaxRules {
		segments := make([]string, 12)
		for j := range segments {
			segments[j] = "a"
			if i>>j&1 == 1 {
				segments[j] = "+"
			}
		}
		fmt.Fprintf(&text, "path %q {}\n", strings.Join(segments, "/"))
	}
	return text.String()
}
