package sys

import (
	"cmp"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

func policySafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name: safeguard.WidenedPolicies,
			Risk: "The policy's wildcards grant routes that a later release has added; 'conclave operator diagnose' lists them.",
			Fix:  "Narrow the policy, or accept that by writing it again.",
			Find: core.Items(widenedPolicies),
		},
		{
			Name: "vault-policies",
			Risk: "If 0.4.0 migrated the policy, its wildcards grant more than they did in Vault.",
			Fix:  "Write it again, with written_for_vault=true if it came from Vault.",
			Find: core.Items(unmarkedPolicies),
		},
		{
			Name: safeguard.RoleOverrides,
			Risk: "Built-in roles override denies and conditions on a whole mount.",
			Fix:  "Review 'conclave project role overrides', and then run it with --off.",
			Find: feature.Lacks(func(c *core.Call) (bool, error) { return c.Rights.RolesOverride() }),
		},
	}
}

func widenedPolicies(c *core.Call) ([]string, error) {
	all, err := controls.Widened(c)
	return safeguard.Items(all, err, func(f controls.Finding) (string, error) { return f.Name, nil })
}

// unmarkedPolicies cannot tell where a policy came from, so it returns all with wildcards that were last written on 0.4.0.
func unmarkedPolicies(c *core.Call) ([]string, error) {
	names, err := c.Rights.Policies()
	return safeguard.Items(names, err, func(name string) (string, error) {
		if name == "default" || strings.HasPrefix(name, projects.PolicyPrefix) {
			return "", nil
		}
		release, errRelease := c.Rights.ReviewedOn(name)
		text, _, err := c.Rights.PolicyText(name)
		return safeguard.If(release == "0.4.0" && strings.ContainsAny(text, "*+"), name), cmp.Or(errRelease, err)
	})
}

func userSafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name:   safeguard.AdminMFA,
			Risk:   "The administrator can log in without MFA.",
			Fix:    "Run 'conclave user mfa enable'.",
			Strict: "requires MFA of each person who may change policies, groups or entities",
			Find:   core.Items(withoutMFA),
			Cured:  true,
		},
	}
}

func withoutMFA(c *core.Call) ([]string, error) {
	all, err := roster.Administrators(c)
	return safeguard.Items(all, err, func(a roster.Administrator) (string, error) { return safeguard.If(!a.NeedsMFA, a.Login), nil })
}

func mountSafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name:   safeguard.Deletions,
			Risk:   "Deleting something that is in use gives only a warning.",
			Fix:    "Run 'conclave operator security --profile strict'.",
			Strict: "rejects such a deletion",
			Cured:  true,
		},
	}
}

func keySafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name: "old-rekey",
			Risk: "A release before 0.4.0 has replaced the key shares, so the old ones may decrypt newer data.",
			Fix:  "Run 'conclave operator rekey', unless you have done so since.",
			Find: feature.Lacks(rekeyedByOldRelease),
		},
	}
}

func rekeyedByOldRelease(c *core.Call) (bool, error) {
	r, err := c.View.Record(keyholders.LegacyRekeyKey)
	return r != nil, err
}

func auditSafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name: "audit-sinks",
			Risk: "The node sends its audit records nowhere, so whoever takes it over can delete them.",
			Fix:  "Add a sink, or an exception if a log shipper reads the file: docs/operations/audit-log.md#sinks.",
			Find: core.Items(withoutSink),
		},
	}
}

func withoutSink(c *core.Call) ([]string, error) {
	if c.AuditLog() == nil {
		return []string{safeguard.Cluster}, nil
	}
	nodes, err := askAllLogs(c, auditlog.Forwarding, auditlog.SinkQuery{})
	if err != nil {
		return nil, err
	}
	if nodes.Unknown != nil { // this is no finding, because a standby site may be sealed on purpose
		c.Warn("the audit sinks of these nodes were not checked, because they are sealed or did not answer: %s", strings.Join(nodes.Unknown, ", "))
	}
	return nodes.Without, nil
}
