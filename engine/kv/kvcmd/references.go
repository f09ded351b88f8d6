package kvcmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// confirmDeletion asks on a terminal before a deletion that takes variables from applications.
func confirmDeletion(ctx context.Context, inv *cli.Invocation, c *client.Client, secret string, yes bool) error {
	if yes || !inv.InIsTerminal {
		return nil
	}
	var about environments.Dependents
	err := answers.Read(ctx, c, environments.ReferencesPath+mountOf(inv)+strings.Trim(secret, "/"), nil, &about)
	if err != nil || about.DeletionWarnings == nil { // an earlier release lacks the route, and the deletion reports any other cause
		return nil
	}
	if about.DeletionRejected != "" { // there is nothing to confirm, and the deletion says why
		return nil
	}
	return confirmHarm(inv, false, about.DeletionWarnings)
}

func addYes(cmd *cobra.Command, yes *bool) {
	cmd.Flags().BoolVar(yes, "yes", false, "on a terminal, do not ask if applications depend on the secret")
}

// confirmHarm prints the warnings about applications, and on a terminal asks whether to continue.
func confirmHarm(inv *cli.Invocation, yes bool, warnings []string) error {
	inv.Warn(warnings)
	if warnings == nil || !inv.InIsTerminal {
		return nil
	}
	if inv.Confirm(yes, "deletes a secret that applications read") != nil {
		return exit.UsageError("Remove single variables with 'conclave env unset'.", "it was not confirmed, so nothing has changed")
	}
	return nil
}

// referringFields returns the fields that contain the text of a reference.
func referringFields(data client.Data) (names []string) {
	for _, name := range show.SortedKeys(data) {
		if reference.Occurs(string(data[name].Reveal())) {
			names = append(names, name)
		}
	}
	return names
}

// warnOfCopied says that the references in some fields have become text.
func warnOfCopied(inv *cli.Invocation, fields []string) {
	if len(fields) > 0 {
		show.Tell(inv.Err, "warning", "the references in these fields were copied as plain text, and are not resolved: "+
			strings.Join(fields, ", ")+". In an environment, save them again with 'conclave env set'.")
	}
}
