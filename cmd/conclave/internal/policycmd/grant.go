package policycmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/grants"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

type grantFlags struct {
	reason, dry bool
}

func policyGrant(inv *cli.Invocation) *cobra.Command {
	var o grantFlags
	words := grants.Words()
	cmd := &cobra.Command{
		Use:   "grant NAME WHAT PATH",
		Short: "Grant access to a secret without writing a policy",
		Long: `Write and show a rule that lets the user or application NAME do WHAT with the secrets at PATH. WHAT is read, write,
delete or list, or several of them, comma-separated. PATH is a kv path or, with a trailing slash, all secrets
below a directory. list also shows their versions. database/creds/ROLE grants access to dynamic database credentials.

NAME is a userpass user or an AppRole role. The rules go into a dedicated policy, ` + grants.Prefix + `NAME, which is attached to it.
Earlier grants are kept. 'conclave policy delete ` + grants.Prefix + "NAME' revokes all of them.",
		Example: `  conclave policy grant bob read shop/production/db
  conclave policy grant bob read,list shop/ --require-reason
  conclave policy grant payments read shop/production/ --dry-run
  conclave policy grant payments read database/creds/payments`,
		Args: cli.ExactArgs("NAME", "WHAT", "PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			wish := grants.Wish{What: strings.Split(args[1], ","), Reason: o.reason}
			if err := wish.Check(); err != nil {
				return exit.UsageError("Use "+strings.Join(words, ", ")+", comma-separated.", "%w", err)
			}
			if strings.TrimSpace(args[0]) == "" {
				return exit.UsageError("Give a userpass user or an AppRole role.", "NAME is empty")
			}
			if err := cli.Filled("PATH", args[2], "give the mount, as in secret/"); err != nil {
				return err
			}
			if strings.Contains(args[0], "/") {
				return exit.UsageError("Omit the mount: all users and roles of this name get the policy.", "the name %q contains a slash", args[0])
			}
			return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
				g := granter{cli.Client(ctx, inv, c), ctx, inv, c}
				rules, err := g.rulesFor(wish, args[2], cmd.Flag("mount").Changed)
				if err != nil {
					return err
				}
				return g.grant(strings.ToLower(args[0]), rules, o.dry)
			})
		},
	}
	cmd.Flags().BoolVar(&o.reason, "require-reason", false, "require a reason for each access, which is recorded in the audit log")
	cmd.Flags().BoolVar(&o.dry, "dry-run", false, "write nothing, and show the policy")
	cmd.Flags().StringVar(&inv.Mount, "mount", "secret", "`PATH` of the kv version 2 mount")
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		switch len(args) {
		case 0:
			return offer.Names(inv, offer.LoginNames)(cmd, nil, typed)
		case 1:
			return words, cobra.ShellCompDirectiveNoFileComp
		case 2:
			return kvpath.OfferSecrets(inv)(cmd, nil, typed)
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return cmd
}

// A granter is one run of the command.
type granter struct {
	steps.Client
	ctx context.Context
	inv *cli.Invocation
	c   *client.Client
}

// rulesFor converts the requested access to policy rules.
func (g granter) rulesFor(wish grants.Wish, path string, mounted bool) (rules []grants.Rule, err error) {
	if !mounted && reference.Path(path).OfUsualDatabase() {
		if rules, err = wish.OnDatabase(path); err != nil {
			return nil, exit.UsageError("Write read, and the name of one role: database/creds/ROLE.", "%w", err)
		}
		return rules, nil
	}
	if !mounted {
		found := false
		if path, found = kvpath.WithoutMount(path, g.inv.Mount, true); !found {
			kvpath.TellOtherMount(g.ctx, g.inv, g.c, strings.TrimPrefix(path, "/"))
		}
	}
	if rules, err = wish.OnSecrets(g, g.inv.Mount, path); err != nil {
		return nil, exit.UsageError("Give a secret, or a directory with a trailing slash. For patterns, write a policy: 'conclave policy write --help'.",
			"%w", err)
	}
	if strings.Trim(path, "/") == "" {
		show.Tell(g.inv.Err, "warning", "this grants access to all secrets in "+strings.Trim(g.inv.Mount, "/")+"/. If a variable was empty, "+
			"revoke the grant with 'conclave policy delete', or rewrite the policy.")
	}
	return rules, nil
}

// grant adds rules to a name's grant policy, and attaches that policy to the name.
func (g granter) grant(name string, rules []grants.Rule, dry bool) error {
	holders, err := g.holders(name)
	if err != nil {
		return err
	}
	policy, text := grants.PolicyOf(name), ""
	if dry {
		text, err = grants.Preview(g, name, rules)
	} else {
		text, err = grants.Add(g, name, rules, holders)
	}
	if errors.Is(err, grants.ErrEdited) {
		return exit.Fail(exit.Conflict, err,
			"Add the rule there, with 'conclave policy read' and 'conclave policy write': --dry-run with another name shows it.")
	} else if err != nil {
		return err
	}
	view := map[string]any{"policy": policy, "text": text, "given_to": holders, "written": !dry}
	return g.inv.Render(view, func(w io.Writer) {
		show.Row(w, "policy "+policy+", attached to "+strings.Join(holders, ", ")+":")
		show.Row(w, "")
		show.Row(w, show.Block(text))
		if !dry {
			show.Row(w, "It applies from the next login, and immediately to tokens that already have the policy.")
		}
	})
}

// holders finds the users and roles with this name at all mounts.
func (g granter) holders(name string) ([]string, error) {
	mounts, err := offer.NamedLogins(g.ctx, g.c)
	if err != nil {
		return nil, err
	}
	var directories []string
	for _, m := range mounts {
		directories = append(directories, m.Path)
	}
	if found, err := grants.Holders(g, directories, name); err != nil || len(found) > 0 {
		return found, err
	}
	hint := "Looked for " + strings.Join(directories, name+" and ") + name + ". For other auth methods, write a policy and add it to the role."
	if len(mounts) == 0 {
		hint = "No userpass or AppRole auth method is enabled: run 'conclave auth enable userpass'."
	}
	return nil, exit.Fail(exit.NotFound, fmt.Errorf("there is no user and no role %q", name), hint)
}
