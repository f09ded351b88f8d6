package alertcmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/alert"
)

const freezeHelp = `The cluster can automatically freeze (suspend) the identity behind an alert, like 'conclave user suspend':
its logins are denied at all mounts, and its tokens are revoked. 'conclave user resume' lifts the suspension.
Root tokens and exempt identities are never frozen, and the limit prevents locking out a whole team.`

func freezeCommand(inv *cli.Invocation) *cobra.Command {
	const path = "sys/alerts/freeze"
	rule := shown(inv, func(out io.Writer, r *alert.Rule) {
		show.Row(out, "freezes on", cmp.Or(strings.Join(r.On, ", "), "nothing"))
		show.Row(out, "exempt", cmp.Or(strings.Join(r.Exempt, ", "), "only root tokens"))
		show.Row(out, "limit", fmt.Sprintf("%d in 24 hours", r.Limit))
	})
	return cli.Group("freeze", "Suspend identities automatically on alerts", freezeHelp,
		row.Command{Use: "read", Short: "Show which alerts suspend an identity", Example: "  conclave alert freeze read",
			Verb: row.Read, Path: path, Show: rule}.For(inv),
		row.Command{
			Use: "write", Short: "Set which alerts suspend an identity", Long: "Set which alerts suspend an identity. Omitted settings are unchanged.",
			Example: `  conclave alert freeze write --on honey --exempt 'userpass/ann,kubernetes/*' --limit 3
  conclave alert freeze write --on ''`,
			Verb: row.Write, Path: path, Show: rule,
			Fields: []row.Field{
				{Flag: "on", Default: []string(nil), Offer: alert.FreezingKinds(),
					Help: "comma-separated `KINDS` of alerts that freeze an identity; empty for none"},
				{Flag: "exempt", Default: []string(nil), Help: "comma-separated `IDENTITIES` that are never frozen; * matches any text"},
				{Flag: "limit", Default: 3, Help: "freeze at most `N` identities in 24 hours"},
			},
			Prepare: func(r *row.Request) error {
				joinLists(r, "on", "exempt")
				return nil
			},
		}.For(inv))
}

// joinLists lets flags be both repeated and comma-separated.
func joinLists(r *row.Request, flags ...string) {
	for _, flag := range flags {
		if r.Given(flag) {
			r.Body[flag] = strings.Join(row.Value[[]string](r, flag), ",")
		}
	}
}
