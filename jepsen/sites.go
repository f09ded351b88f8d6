package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
	"github.com/conclave-secrets/conclave/jepsen/wan"
)

func sitesCommand() *cobra.Command {
	var binary string
	c := &cobra.Command{
		Use:   "sites",
		Short: "Measure a standby site, with real processes 80 ms apart",
		Long: `Measure write latency, lag, a planned switch and a forced promotion, with three nodes in each of two
sites. It needs root for network namespaces. It fails if a write is lost that had to survive, and never
because of a duration.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) (err error) {
			if err := fabric.Available(); err != nil {
				return err
			}
			work, err := os.MkdirTemp("", "conclave-jepsen-")
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
			if binary != "" {
				err = sameVersion(c.Context(), binary)
			} else {
				fmt.Fprintln(os.Stderr, "building conclave …")
				binary, err = testprocess.Build(c.Context(), work, "-tags", testprocess.Tags)
			}
			if err != nil {
				return err
			}
			if err = wan.Measure(c.Context(), binary, work, c.OutOrStdout()); errors.Is(err, wan.ErrLost) {
				fmt.Fprintln(c.OutOrStdout(), err)
				return errFound
			}
			return err
		},
	}
	c.Flags().StringVar(&binary, "binary", "", "conclave binary to run (default: built from this source)")
	return c
}
