package operatorcmd

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// CACommand is "conclave api ca".
func CACommand(inv *cli.Invocation) *cobra.Command {
	return &cobra.Command{
		Use:   "ca",
		Short: "Print the cluster's CA certificates that this client trusts",
		Long: `Print the certificates in --cacert, if they verify the first node of --address.
Use this to copy ca.pem out of a container that has no other program.`,
		Example: `  conclave api ca --cacert /var/lib/conclave/ca.pem > ca.pem`,
		Args:    cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			file := inv.CAFile()
			if file == "" {
				return exit.UsageError("Pass the ca.pem from a node's data directory with --cacert or CONCLAVE_CACERT.", "no CA certificate file was given")
			}
			return inv.WithNode(func(ctx context.Context, c *client.Client) error {
				status, err := c.Status(ctx)
				if err != nil {
					return err
				}
				if !status.Initialized {
					return exit.Fail(exit.Conflict, fmt.Errorf("%s belongs to no cluster yet, so its certificate will change", inv.Nodes()[0]),
						"Try again after 'conclave operator init', or use a cluster member.")
				}
				text, err := bounded.PEM.ReadFile(file)
				if err != nil {
					return err
				}
				certificates := onlyCertificates(text)
				return inv.Render(map[string]string{"ca_pem": certificates}, func(out io.Writer) { fmt.Fprint(out, certificates) })
			})
		},
	}
}

// onlyCertificates drops everything else in a PEM file, such as a key.
func onlyCertificates(text []byte) (all string) {
	for one, rest := pem.Decode(certfile.PEM(text)); one != nil; one, rest = pem.Decode(rest) {
		if one.Type == "CERTIFICATE" {
			all += string(pem.EncodeToMemory(one))
		}
	}
	return all
}
