package insightcmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/kvpath"
	"github.com/conclave-secrets/conclave/cli/row"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

const expiryName = "expiry"

// ExpiryCommand is "conclave report expiry".
func ExpiryCommand(inv *cli.Invocation) *cobra.Command {
	cmd := reportCommand(inv, *insight.Find(expiryName))
	cmd.Long = "Lists the certificates that the cluster has issued or ordered, and the certificates, JWTs and keys in kv secrets.\n" +
		"Those that need attention come first. You see only what your policies let you read or list."
	return cmd
}

func setExpiry(inv *cli.Invocation) *cobra.Command {
	var renewer string
	cmd := row.Command{Use: "set-expiry PATH DATE", Short: "State when a secret's credentials expire",
		Long: "DATE is a date, a time in RFC 3339, 'never', or 'auto' to rely on the values alone. It is stored in the secret's\n" +
			"custom metadata, and stays when a new version is written. Certificates and JWTs state their own expiry.",
		Example: "  conclave report set-expiry app/stripe 2030-01-31\n  conclave report set-expiry app/tls auto --renewed-by cert-manager",
		Offer:   kvpath.OfferSecrets(inv), Done: "stated the expiry of {PATH}",
		Prepare: func(r *row.Request) error {
			stated := map[string]any{credential.ExpiresKey: r.Args[1]}
			_, ok := credential.ParseExpiry(r.Args[1])
			if r.Args[1] == "auto" {
				stated[credential.ExpiresKey] = nil
			} else if !ok && r.Args[1] != credential.Never {
				return exit.UsageError("Write a date such as 2030-01-31, a time in RFC 3339, never or auto.", "%q is not a date", r.Args[1])
			}
			if renewer != "" {
				stated[credential.RenewerKey] = renewer
			} else if r.Given("renewed-by") {
				stated[credential.RenewerKey] = nil
			}
			r.Path, r.Body = kvapi.MetadataPath(strings.Trim(inv.Mount, "/")+"/", strings.Trim(r.Args[0], "/")), map[string]any{"custom_metadata": stated}
			return nil
		},
		Verb: func(ctx context.Context, p client.Paths, r *row.Request) (*client.Answer, error) {
			return p.Patch(ctx, r.Path, r.Body, client.PathOptions{})
		}}.For(inv)
	cmd.Flags().StringVar(&renewer, "renewed-by", "", "the `NAME` of what replaces the secret before it expires; empty: nothing")
	cmd.Flags().StringVar(&inv.Mount, "mount", "secret", "`PATH` of the kv version 2 mount")
	kvpath.TakeMount(inv, cmd)
	return cmd
}
