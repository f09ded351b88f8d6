package operatorcmd

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/widening"
)

func operatorUpgradeCheck(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "upgrade-check",
		Short: "Show whose access an upgrade to this release will change",
		Long: `Run this with the new binary, against a cluster of 0.3.0 or later that is not upgraded yet. It examines
the policies of each user, group, role and token, and changes nothing. The role auditor may run it.

Exit codes: 9 somebody's access changes.`,
		Example: "  conclave operator upgrade-check",
		Args:    cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error {
			changes, err := accessChanges(ctx, c)
			if err != nil {
				return err
			}
			err = inv.Render(map[string][]accessChange{"changes": changes}, func(out io.Writer) {
				for _, one := range changes {
					show.Row(out, strings.Join(one.Who, ", ")+":")
					for _, line := range one.Changes {
						show.Row(out, "", line)
					}
				}
				if len(changes) == 0 {
					show.Row(out, "No change of access was found. Also take the required actions in docs/operations/upgrading.md.")
				}
			})
			if err == nil && len(changes) > 0 {
				return exit.With(exitWarnings)
			}
			return err
		}),
	}
}

// An accessChange concerns those who have the same policies.
type accessChange struct {
	Who     []string `json:"who"`
	Changes []string `json:"changes"`
}

func accessChanges(ctx context.Context, c *client.Client) ([]accessChange, error) {
	upgrade, err := readUpgrade(ctx, c)
	if err != nil {
		return nil, err
	}
	holders, err := readHolders(ctx, c)
	if err != nil {
		return nil, err
	}
	all, known := []accessChange{}, map[string]string{"root": ""}
	for _, names := range slices.Sorted(maps.Keys(holders)) {
		texts := map[string]string{}
		for name := range strings.SplitSeq(names, "\n") {
			if _, read := known[name]; !read {
				var stored struct{ Policy string }
				if err := answers.Read(ctx, c, "sys/policies/acl/"+name, nil, &stored); err != nil && !errors.Is(err, client.ErrNotFound) {
					return nil, err
				}
				known[name] = stored.Policy
			}
			if known[name] != "" {
				texts[name] = known[name]
			}
		}
		if changes, err := upgrade.Changes(texts); err != nil {
			return nil, err
		} else if changes != nil {
			all = append(all, accessChange{slices.Compact(holders[names]), changes})
		}
	}
	return all, nil
}

// readHolders returns who has each combination of policies, whose names are on separate lines.
func readHolders(ctx context.Context, c *client.Client) (map[string][]string, error) {
	all := map[string][]string{}
	for after, more := "", true; more; more = after != "" {
		var page insight.Holders
		if err := answers.Read(ctx, c, "sys/insight/holders", map[string][]string{"limit": {"1000"}, "after": {after}}, &page); err != nil {
			return nil, err
		}
		for _, h := range page.Holders.Rows {
			if names := strings.Join(slices.Sorted(slices.Values(h.Policies)), "\n"); names != "" {
				all[names] = append(all[names], h.Who)
			}
		}
		after = page.Next
	}
	return all, nil
}

func readUpgrade(ctx context.Context, c *client.Client) (*widening.Upgrade, error) {
	status, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	if status.FeatureLevel == fsm.FeatureLevel {
		return nil, exit.UsageError("'conclave operator security' shows what the upgrade has left to do.", "the cluster runs this release already")
	}
	var mounts []widening.Mount
	catalog := catalogue.Builtin(catalogue.Limits{})
	for prefix, route := range map[string]string{"": "sys/mounts", "auth/": "sys/auth"} {
		var listed map[string]engine.Mount
		if err := answers.Read(ctx, c, route, nil, &listed); err != nil {
			return nil, err
		}
		for path, m := range listed {
			m.Path = prefix + path
			mounts = append(mounts, widening.Mount{Mount: m, Backend: catalog.Backend(m.Path, m.Type)})
		}
	}
	return widening.NewUpgrade(status.FeatureLevel, mounts)
}
