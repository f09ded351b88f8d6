package insightcmd

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/command/dashboard"
)

// DashboardCommand is "conclave report dashboard".
func DashboardCommand(inv *cli.Invocation) *cobra.Command {
	var span string
	cmd := &cobra.Command{Use: "dashboard", Short: "Show critical alerts, activity, violations, expiries and cluster health", Args: cli.ExactArgs(),
		Long:    "Prints the figures of the web UI's dashboard. Parts that your token cannot read are left out.",
		Example: "  conclave report dashboard\n  conclave report dashboard --range 7d --format json",
		RunE: func(*cobra.Command, []string) error {
			if auditlog.FindRange(span) == nil {
				return exit.UsageError("Use 1h, 24h, 7d or 30d.", "%q is not a range", span)
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				s := dashboardSource{cli.Client(ctx, inv, c), ctx, c}
				findings, err := s.findingsMounts()
				if err != nil {
					return err
				}
				d, err := dashboard.Gather(s, span, findings)
				if err != nil {
					return err
				} else if d.Blank() {
					return exit.Fail(exit.Denied, errors.New("your policies allow no part of the dashboard"), "Ask an administrator for the auditor role.")
				}
				inv.Warn(d.Warnings())
				return inv.Render(d, d.Sheet().Text)
			})
		}}
	cmd.Flags().StringVar(&span, "range", "24h", "count reads and denials in the last `RANGE`: 1h, 24h, 7d or 30d")
	cli.Complete(cmd, "range", "1h", "24h", "7d", "30d")
	return cmd
}

type dashboardSource struct {
	steps.Client
	ctx context.Context
	c   *client.Client
}

func (s dashboardSource) Capabilities(paths []string) (rights map[string][]string, err error) {
	if err = s.Write("sys/capabilities-self", map[string]any{"paths": paths}, &rights); s.Refusal(err) == steps.Denied {
		return nil, nil
	}
	return rights, err
}

func (s dashboardSource) Members() ([]client.Member, error) {
	members, _, err := s.c.Operator.Members(s.ctx)
	return members, err
}

func (s dashboardSource) Status() (client.NodeStatus, error) { return s.c.Status(s.ctx) }

func (s dashboardSource) findingsMounts() (paths []string, err error) {
	var all struct {
		Secret map[string]struct{ Type string }
	}
	err = s.Read("sys/internal/ui/mounts", &all)
	for path, m := range all.Secret {
		if m.Type == "findings" {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths, err
}
