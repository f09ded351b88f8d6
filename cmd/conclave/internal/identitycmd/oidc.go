package identitycmd

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

const wellKnown = "identity/oidc/.well-known/"

// TokenCommand is "conclave token identity". Its other commands come from the routes.
func TokenCommand(inv *cli.Invocation) *cobra.Command {
	return cli.Group("identity", "Issue identity tokens that clouds and Kubernetes accept",
		"An identity token is a signed JWT that describes the caller. A cloud that trusts the issuer exchanges it for its own\n"+
			"credentials, so no key is stored. 'conclave setup identity-tokens' creates the issuer, a key and a role.",
		&cobra.Command{
			Use:   "export DIRECTORY",
			Short: "Write the discovery document and the public keys, for a public web server",
			Long: "Write the discovery document and the public keys below DIRECTORY/v1/identity/oidc/.well-known. Serve the directory\n" +
				"at the issuer's address if verifiers cannot reach the cluster, and export again at least twice in each rotation period.",
			Example: "  conclave token identity export public",
			Args:    cli.ExactArgs("DIRECTORY"),
			RunE: func(_ *cobra.Command, args []string) error {
				return inv.WithCluster(func(ctx context.Context, c *client.Client) error { return export(ctx, inv, c, args[0]) })
			},
		})
}

func export(ctx context.Context, inv *cli.Invocation, c *client.Client, dir string) error {
	var files []string
	for _, name := range []string{"openid-configuration", "keys"} {
		a, err := c.Paths.Read(ctx, wellKnown+name, client.PathOptions{})
		if err != nil {
			return err
		}
		file := filepath.Join(dir, "v1", filepath.FromSlash(wellKnown), name)
		if err := writePublic(file, []byte(a.Data.Reveal())); err != nil {
			return exit.Fail(exit.Usage, fmt.Errorf("writing %s: %w", file, err), "Choose a directory that you can write to.")
		}
		files = append(files, file)
	}
	return inv.Render(files, func(w io.Writer) {
		for _, file := range files {
			show.Row(w, file)
		}
	})
}

// writePublic replaces a file in one step, because a web server may be reading it.
func writePublic(file string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(file+".new", text, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}
