package sys

import (
	"cmp"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

func policySafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name:    safeguard.WidenedPolicies,
			Title:   "Wildcards after an upgrade",
			Summary: "No wildcard grants a newer route without a review.",
			Urgency: safeguard.High,
			Risk:    "The policy's wildcards grant routes that a later release has added; 'conclave operator diagnose' lists them.",
			Fix:     "Narrow the policy, or accept that by writing it again.",
			Find:    core.Items(widenedPolicies),
		},
		{
			Name:    "vault-policies",
			Title:   "Policies from Vault",
			Summary: "No migrated policy grants more than it did in Vault.",
			Urgency: safeguard.High,
			Risk:    "If 0.4.0 migrated the policy, its wildcards grant more than they did in Vault.",
			Fix:     "Write it again, with written_for_vault=true if it came from Vault.",
			Find:    core.Items(unmarkedPolicies),
		},
		{
			Name:    safeguard.RoleOverrides,
			Title:   "Denies and built-in roles",
			Summary: "Built-in roles obey the denies on a whole mount.",
			Urgency: safeguard.High,
			Risk:    "Built-in roles override denies and conditions on a whole mount.",
			Fix:     "Review 'conclave project role overrides', and then run it with --off.",
			Find:    feature.Lacks(func(c *core.Call) (bool, error) { return c.Rights.RolesOverride() }),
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
			Name:      safeguard.AdminMFA,
			Title:     "MFA for administrators",
			Summary:   "Each administrator needs MFA to log in.",
			Urgency:   safeguard.Critical,
			Risk:      "The administrator can log in without MFA.",
			Fix:       "Run 'conclave user mfa enable', or 'conclave operator security --profile strict'.",
			Strict:    "requires MFA of each person who may change policies, groups or entities",
			Examine:   feature.Examine(findAdministratorsWithoutMFA),
			AllLogins: true,
			Cured:     true,
		},
	}
}

func mountSafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name:    safeguard.Deletions,
			Title:   "Deletion protection",
			Summary: "What is in use cannot be deleted by mistake.",
			Urgency: safeguard.Medium,
			Risk:    "Deleting something that is in use gives only a warning.",
			Fix:     "Run 'conclave operator security --profile strict'.",
			Strict:  "rejects such a deletion",
			Cured:   true,
		},
	}
}

func keySafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name:    "old-rekey",
			Title:   "Replaced key shares",
			Summary: "Replaced key shares cannot decrypt newer data.",
			Urgency: safeguard.High,
			Risk:    "A release before 0.4.0 has replaced the key shares, so the old ones may decrypt newer data.",
			Fix:     "Run 'conclave operator rekey', unless you have done so since.",
			Find:    feature.Lacks(rekeyedByOldRelease),
		},
	}
}

func rekeyedByOldRelease(c *core.Call) (bool, error) {
	r, err := c.View.Record(keyholders.LegacyRekeyKey)
	return r != nil, err
}

const auditSinks = "audit-sinks"

func auditSafeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		{
			Name:    auditSinks,
			Title:   "Copies of the audit log",
			Summary: "Each node sends its audit records to another system.",
			Urgency: safeguard.High,
			Risk:    "The node sends its audit records nowhere, so whoever takes it over can delete them.",
			Fix:     "Add a sink, or an exception if a log shipper reads the file: docs/operations/audit-sinks.md#sinks.",
			Examine: feature.Examine(findNodesWithoutSink),
		},
	}
}

func findNodesWithoutSink(c *core.Call, f *safeguard.Findings) error {
	nodes := &auditlog.SinkGaps{Without: []string{safeguard.Cluster}}
	if c.AuditLog() != nil {
		var err error
		if nodes, err = askAllLogs(c, auditlog.Forwarding, auditlog.SinkQuery{}); err != nil {
			return err
		}
	}
	for _, name := range nodes.Without {
		f.Add(safeguard.Item{Subject: safeguard.Cluster, Name: name})
	}
	for _, name := range nodes.Unknown {
		f.Omit(safeguard.Cluster, name, "the node is sealed or did not answer. If it is a standby that stays sealed, run '"+
			safeguard.ExceptCommand(auditSinks, name)+"'")
	}
	f.Cover(safeguard.Cluster)
	return nil
}
