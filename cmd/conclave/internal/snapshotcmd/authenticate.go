package snapshotcmd

import (
	"crypto/rand"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/offer"
)

func snapshotAuthenticate(inv *cli.Invocation) *cobra.Command {
	return offer.OfferFiles(&cobra.Command{
		Use:   "authenticate FILE COPY",
		Short: "Make the snapshot of a fenced node usable",
		Long: `Make the snapshot usable that a node saved in its data directory when another site was promoted. That node
was sealed, so nothing proves that FILE is unaltered: use only a file that you took from the node yourself.

The command reads key shares from a prompt or standard input, decrypts every value, and writes COPY, an
ordinary snapshot, in place of any file with that name. It needs no cluster, and shows no value.`,
		Example: `  conclave backup authenticate /var/lib/conclave/fenced-4711.snap lost.snap`,
		Args:    cli.ExactArgs("FILE", "COPY"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withSnapshot(args[0], func(f *os.File, file contents.File) error {
				shares, err := sharesFor(cmd.Context(), inv, file.Config.Threshold())
				if err != nil {
					return err
				}
				var opened uint64
				err = createSnapshot(args[1], func(w io.Writer) (err error) {
					opened, err = contents.Authenticate(rand.Reader, file, f, shares, w)
					return explainSnapshot(err)
				})
				if err != nil {
					return err
				}
				return renderSnapshot(inv, args[1], file, opened)
			})
		},
	})
}
