package kvcmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// A side is one of the two versions that "kv diff" compares.
type side struct {
	Path    string `json:"path"`
	Version uint64 `json:"version"`
	data    client.Data
}

func (s *side) read(ctx context.Context, c *client.Client) error {
	secret, err := c.Secrets.Get(ctx, s.Path, client.GetOptions{Version: s.Version})
	s.Version, s.data = secret.Version.Number, secret.Data
	return err
}

func (s side) String() string { return fmt.Sprintf("%s version %d", s.Path, s.Version) }

func (s side) cell(field string) any {
	if value, ok := s.data[field]; ok {
		return input.FieldCell(value)
	}
	return "-"
}

func kvDiff(inv *cli.Invocation) *cobra.Command {
	var from, to side
	var values bool
	cmd := &cobra.Command{
		Use:   "diff PATH [OTHER]",
		Short: "Compare two versions of a secret, or two secrets",
		Long: "List the fields that were added, changed or removed. By default, this compares the current version with the one\n" +
			"before it, or with the current version of OTHER. Values are shown only with --values, but both sides count as read.",
		Example: "  conclave kv diff app/db\n  conclave kv diff app/db --from 2 --to 5 --values\n  conclave kv diff staging/db production/db",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 2 {
				return exit.UsageError("Choose the versions with --from N and --to N.", "kv diff takes one or two paths")
			}
			return cli.ArgsOf("PATH", "[OTHER]")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cli.Changed(cmd, "from") && from.Version == 0 || cli.Changed(cmd, "to") && to.Version == 0 {
				return exit.UsageError("Versions start at 1.", "version 0 does not exist")
			}
			from.Path, to.Path = args[0], args[len(args)-1]
			if len(args) == 2 {
				to.Path = targetOf(inv, cmd, args)
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				if err := to.read(ctx, c); err != nil {
					return err
				}
				if len(args) == 1 && from.Version == 0 {
					if from.Version = to.Version - 1; from.Version == 0 {
						return exit.Fail(exit.NotFound, fmt.Errorf("secret %q has no version before version 1", to.Path), "Name another secret to compare it with.")
					}
				}
				if err := from.read(ctx, c); err != nil {
					return err
				}
				return renderDiff(inv, from, to, values)
			})
		},
	}
	cmd.Flags().Uint64Var(&from.Version, "from", 0, "compare version `N` of PATH")
	cmd.Flags().Uint64Var(&to.Version, "to", 0, "compare with version `N`, of OTHER if that is given")
	cmd.Flags().BoolVar(&values, "values", false, "show the values that differ")
	return cmd
}

func renderDiff(inv *cli.Invocation, from, to side, values bool) error {
	type change struct {
		Field  string `json:"field"`
		Change string `json:"change"`
		From   any    `json:"from,omitempty"`
		To     any    `json:"to,omitempty"`
	}
	var before, after map[string]any
	if values {
		before, after = input.DataView(from.data), input.DataView(to.data)
	}
	d, all := compare(to.Path, &client.Secret{Data: from.data}, to.data), []change{}
	for i, fields := range [][]string{d.New, d.Changed, d.Gone} {
		for _, field := range fields {
			all = append(all, change{field, []string{"added", "changed", "removed"}[i], before[field], after[field]})
		}
	}
	return inv.Render(map[string]any{"from": from, "to": to, "changes": all}, func(w io.Writer) {
		for i, c := range all {
			header, cells := []any{"FIELD", "CHANGE"}, []any{c.Field, c.Change}
			if values {
				header, cells = append(header, from.String(), to.String()), append(cells, from.cell(c.Field), to.cell(c.Field))
			}
			if i == 0 {
				show.Row(w, header...)
			}
			show.Row(w, cells...)
		}
		show.Row(w, fmt.Sprintf("From %v to %v: %s.", from, to, show.Count(len(all), "difference")))
	})
}
