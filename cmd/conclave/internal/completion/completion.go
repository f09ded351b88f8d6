// Package completion completes arguments with the names that the cluster lists.
package completion

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/client"
)

// Names completes the first argument with the names at a path.
func Names(inv *cli.Invocation, path string) cobra.CompletionFunc {
	return offer.Names(inv, func(ctx context.Context, c *client.Client, _ string) ([]string, error) {
		return answers.ListNames(ctx, c, path)
	})
}
