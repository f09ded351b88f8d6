package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/secret/rename"
)

// targetOf returns the second argument without a leading mount, as kvpath.TakeMount does for the first.
func targetOf(inv *cli.Invocation, cmd *cobra.Command, args []string) string {
	to := args[1]
	if !cmd.Flag("mount").Changed {
		to, _ = kvpath.WithoutMount(to, inv.Mount, false)
	}
	return strings.Trim(to, "/")
}

func kvRename(inv *cli.Invocation) *cobra.Command {
	yes := new(bool)
	cmd := &cobra.Command{
		Use: "rename PATH NEW", Short: "Move a secret with its versions and settings to another path",
		Long: `Move a secret with its readable versions and its settings to an unused path in the same mount.
The copies are new versions, with you as their author. Policies and applications that name the old
path do not follow. If you may not remove the old path permanently, its current version is deleted.

References in an environment's variables do not follow either, and those in the secret itself are
copied as plain text. Before it writes anything, the command warns if applications would lose
variables or stop.`,
		Example: "  conclave kv rename shop/staging/db shop/staging/database", Args: cli.ExactArgs("PATH", "NEW"),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, to := strings.Trim(args[0], "/"), targetOf(inv, cmd, args)
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				var referring []string // in the last version that was copied
				done, err := rename.Secret(rename.Store{Client: cli.Client(ctx, inv, c), Mount: mountOf(inv),
					Review: func(warnings []string) error { return confirmHarm(inv, *yes, warnings) },
					Copy: func(from string, version uint64, to string, cas uint64) error {
						old, err := c.Secrets.Get(ctx, from, client.GetOptions{Version: version})
						if err == nil {
							referring = referringFields(old.Data)
							_, err = c.Secrets.Put(ctx, to, old.Data, client.PutOptions{CAS: &cas})
						}
						return err
					}}, from, to)
				if errors.As(err, new(*rename.RejectedError)) {
					return exit.Fail(exit.Conflict, err, "Nothing was changed.")
				} else if err != nil {
					return err
				}
				if strings.HasSuffix(args[1], "/") {
					show.Tell(inv.Err, "warning", "NEW is the whole new path, not a folder, so the secret is now named "+to)
				}
				if done.Warning != "" {
					show.Tell(inv.Err, "warning", done.Warning)
				}
				if done.Kept != "" {
					show.Tell(inv.Err, "warning", "the old path remains, with its current version deleted, because "+done.Kept)
				}
				warnOfCopied(inv, referring)
				return inv.Render(done, func(out io.Writer) {
					show.Row(out, "renamed", from, "to "+to+", with "+show.Count(done.Versions, "version"))
				})
			})
		},
	}
	addYes(cmd, yes)
	return cmd
}

func kvPromote(inv *cli.Invocation) *cobra.Command {
	var (
		names []string
		dry   bool
	)
	cmd := &cobra.Command{
		Use: "promote PATH TARGET", Short: "Copy fields of a secret to another environment",
		Long: `Copy fields of a secret to another secret, usually in the next environment. By default only the fields
that the target lacks are copied, so its own passwords stay. --field copies exactly the named ones.
Between environments, prefer 'conclave env copy', which keeps references and can request approval.`,
		Example: "  conclave kv promote shop/staging/app shop/production/app --dry-run\n" +
			"  conclave kv promote shop/staging/app shop/production/app --field FEATURE_FLAGS",
		Args: cli.ExactArgs("PATH", "TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				return promote(ctx, inv, c.Secrets, args[0], targetOf(inv, cmd, args), names, dry)
			})
		},
	}
	cmd.Flags().StringArrayVar(&names, "field", nil, "copy the field `NAME`, even if the target has it; repeatable")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "write nothing, and show which fields would be added and changed")
	return cmd
}

func promote(ctx context.Context, inv *cli.Invocation, s client.Secrets, from, to string, names []string, dry bool) error {
	source, err := s.Get(ctx, from, client.GetOptions{})
	if err != nil {
		return err
	}
	before, cas, err := lookUp(ctx, s, to)
	if err != nil {
		return err
	}
	after, all := client.Data{}, compare(to, before, source.Data)
	if before != nil {
		maps.Copy(after, before.Data)
	}
	if names == nil {
		names = all.New
		if all.Changed != nil {
			show.Tell(inv.Err, "warning", "these fields differ, and are copied only with --field: "+fieldNames(all.Changed))
		}
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		value, ok := source.Data[name]
		if !ok {
			return exit.Fail(exit.NotFound, fmt.Errorf("%s has no field %q", from, name), "Nothing was changed. "+fieldsHint(source))
		}
		after[name] = value
	}
	d := compare(to, before, after)
	if !dry && d.Result != resultUnchanged {
		written, err := s.Put(ctx, to, after, client.PutOptions{CAS: cas})
		if e := client.AsError(err); e != nil && e.Reason == client.ReasonDenied && strings.Contains(e.Message, "protected") {
			return exit.Fail(exit.Denied, err, "Request the change with 'conclave env copy --env PROJECT/SOURCE --to TARGET'.")
		} else if err != nil {
			return err
		}
		d.Version, d.Warning = written.Version.Number, written.Warning
		warnOfCopied(inv, slices.DeleteFunc(referringFields(source.Data), func(name string) bool { return !slices.Contains(names, name) }))
	}
	return renderDifferences(inv, []difference{d}, dry)
}
