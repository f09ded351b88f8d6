// Package insightcmd holds "conclave report", "conclave report access" and "conclave report expiry".
package insightcmd

import (
	"context"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/command/spelling"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Command is "conclave report".
func Command(inv *cli.Invocation) *cobra.Command {
	group := spelling.Group("report", owner(inv), setExpiry(inv), refresh(inv))
	for _, q := range insight.Questions {
		if q.Name != accessName && q.Name != expiryName {
			group.AddCommand(reportCommand(inv, q))
		}
	}
	return group
}

const accessName = "access"

// AccessCommand is "conclave report access".
func AccessCommand(inv *cli.Invocation) *cobra.Command {
	return reportCommand(inv, *insight.Find(accessName))
}

func reportCommand(inv *cli.Invocation, q insight.Question) *cobra.Command {
	cmd := &cobra.Command{Use: strings.TrimSpace(q.Command() + " " + q.About), Short: q.Does, Args: cli.ExactArgs(strings.Fields(q.About)...),
		Example: strings.TrimRight("  conclave report "+q.Command()+" "+q.Example, " ")}
	for _, o := range q.Options {
		cmd.Flags().String(o.Name, "", o.Help)
	}
	var onlyPolicy bool
	switch q.About {
	case "PATH":
		cmd.ValidArgsFunction = kvpath.OfferSecrets(inv)
	case "WHO":
		cmd.Flags().BoolVar(&onlyPolicy, "policy", false, "print only the narrower policy, for 'conclave policy write'")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		query := url.Values{}
		for _, o := range q.Options {
			if f := cmd.Flags().Lookup(o.Name); f.Changed {
				query.Set(o.Name, f.Value.String())
			}
		}
		return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
			answer := q.New()
			if err := answers.Read(ctx, c, q.Path(strings.Join(args, "")), query, answer); err != nil {
				return err
			}
			if onlyPolicy {
				return printPolicy(inv, answer.(*insight.Identity))
			}
			return inv.Render(answer, answer.Sheet().Text)
		})
	}
	return cmd
}

func printPolicy(inv *cli.Invocation, i *insight.Identity) error {
	if i.Narrower == "" {
		return exit.Fail(exit.NotFound, noPolicy{}, i.WhyNot)
	}
	return inv.Write([]byte(show.Block(i.Narrower).String()))
}

type noPolicy struct{}

func (noPolicy) Error() string { return "there is no narrower policy" }

func owner(inv *cli.Invocation) *cobra.Command {
	const owners = insight.Mount + "owners"
	return cli.Group("owner", "Manage the owners of secrets",
		"An owner applies to all secrets and roles at or below a path. A secret's 'owner' metadata takes precedence.",
		row.Command{Use: "write PATH OWNER", Short: "Set the owner of a directory or a secret",
			Example: "  conclave report owner write secret/payments team-payments",
			Verb:    row.Write, Path: owners + "/{PATH}", Done: "{OWNER} owns {PATH}", Offer: kvpath.OfferSecrets(inv),
			Prepare: func(r *row.Request) error {
				r.Path, r.Body = strings.TrimSuffix(r.Path, "/"), map[string]any{"owner": r.Args[1]}
				return nil
			}}.For(inv),
		row.Command{Use: "delete PATH", Short: "Remove the owner of a path", Example: "  conclave report owner delete secret/payments",
			Verb: row.Delete, Path: owners + "/{PATH}", Done: "{PATH} has no owner of its own"}.For(inv),
		row.Command{Use: "list", Short: "List the paths that have an owner", Example: "  conclave report owner list", Verb: row.Read, Path: owners,
			Show: func(_ *row.Request, answer *client.Answer) error {
				var all struct {
					Owners map[string]string `json:"owners"`
				}
				if err := answer.Decode(&all); err != nil {
					return err
				}
				if len(all.Owners) == 0 {
					show.Tell(inv.Err, "", "No path has an owner. Set one: conclave report owner write PATH OWNER")
				}
				return inv.Render(all, func(w io.Writer) {
					for _, path := range show.SortedKeys(all.Owners) {
						show.Row(w, path, all.Owners[path])
					}
				})
			}}.For(inv))
}

func refresh(inv *cli.Invocation) *cobra.Command {
	const path = insight.Mount + "survey"
	type state struct {
		Live    bool      `json:"live"`
		Began   time.Time `json:"began,omitzero"`
		Pending bool      `json:"pending"`
	}
	return &cobra.Command{Use: "refresh", Short: "Refresh the reports of a large cluster",
		Args: cli.ExactArgs(), Example: "  conclave report refresh",
		Long: "With more than 1000 secrets, tokens, leases, policies or identities, cluster-wide reports come from an inventory\n" +
			"scan that the leader runs periodically. This command starts one now, and waits for it.",
		RunE: func(*cobra.Command, []string) error {
			var s state
			ask := func(write bool) error {
				return inv.WithCluster(func(ctx context.Context, c *client.Client) (err error) {
					var answer *client.Answer
					if write {
						answer, err = c.Paths.Write(ctx, path, nil, client.PathOptions{})
					} else {
						answer, err = c.Paths.Read(ctx, path, client.PathOptions{})
					}
					if err != nil {
						return err
					}
					return answer.Decode(&s)
				})
			}
			err := ask(true)
			if s.Pending {
				show.Tell(inv.Err, "", "The leader is scanning the inventory. It continues if you stop this command.")
			}
			for ; err == nil && s.Pending; err = ask(false) {
				backoff.Sleep(context.Background(), time.Second)
			}
			if err != nil {
				return err
			}
			return inv.Render(s, func(w io.Writer) { show.Row(w, "the reports are up to date") })
		}}
}
