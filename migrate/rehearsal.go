package migrate

import (
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/client"
)

// These reasons depend on which keys the cluster has. A scratch node has none, so only the dry run itself may report them.
const (
	whyNoBackup   = "the source does not allow a backup of this transit key"
	whyReserved   = whyNoBackup + ", so its name is reserved, and requests for it fail unless a cut-over forwards them"
	whyNoRotation = "auto_rotate_period is not copied, because two stores that rotate one key would give one version different keys"
	whyNoSSHKey   = "the source does not export its SSH CA key"
	whyNoCAKey    = "the source does not export CA keys, so this issuer can neither sign nor revoke here, and its names are reserved"
)

func dependsOnKeys(f Finding) bool {
	return slices.Contains([]string{whyReserved, whyNoRotation, whyNoSSHKey, whyNoCAKey}, f.Why)
}

// rehearse copies everything but secrets and quotas to a scratch node, and adds to a dry run's report what only a real copy shows:
// records that a node rejects, and differences in access.
func rehearse(ctx context.Context, o Options, plan *Report) error {
	wanted := &pass{Options: o}
	return o.Scratch(ctx, func(scratch *client.Client) error {
		o.Target, o.Mode, o.Notes, o.Overwrite, o.skipSecrets, o.root = scratch, Copy, "", false, true, true
		if len(o.Only) > 0 && wanted.enters(authPrefix) { // the cluster may have these from an earlier run
			o.Only = append(slices.Clone(o.Only), "sys/policies", "identity")
		}
		got, err := copyAndCompare(ctx, o, newDigests(), (*pass).visit)
		if err != nil {
			return err
		}
		known := map[Finding]bool{}
		for _, f := range plan.Findings {
			known[f] = true
		}
		got.Counts, got.Findings = nil, slices.DeleteFunc(got.Findings, func(f Finding) bool { return known[f] || dependsOnKeys(f) || !wanted.wants(f.Path) })
		plan.include(got)
		return nil
	})
}
