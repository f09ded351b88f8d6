package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// warnOfUses names the variables that refer to a secret which was deleted or moved. next says how to repair them.
func warnOfUses(ctx context.Context, inv *cli.Invocation, c *client.Client, secret, next string) {
	var uses environments.Dependents
	err := answers.Read(ctx, c, environments.ReferencesPath+mountOf(inv)+strings.Trim(secret, "/"), nil, &uses)
	switch {
	case errors.Is(err, client.ErrNotFound), errors.Is(err, client.ErrDenied), errors.Is(err, client.ErrInvalid):
		// An earlier release has no references, and a caller who may not read the secret is not told of them.
	case err != nil:
		show.Tell(inv.Err, "warning", fmt.Sprintf("looking for variables that refer to %s: %v", secret, err))
	case uses.String() != "":
		show.Tell(inv.Err, "warning", fmt.Sprintf("variables refer to %s: %s. Without its current version, their environments cannot be read. %s",
			secret, uses.Uses, next))
	}
	if uses.Deletion != "" {
		show.Tell(inv.Err, "warning", uses.Deletion)
	}
}

// confirmDeletion asks on a terminal before an environment loses its main secret.
func confirmDeletion(ctx context.Context, inv *cli.Invocation, c *client.Client, secret string) error {
	var about environments.Dependents
	secret = strings.Trim(secret, "/")
	if !inv.InIsTerminal || !kvapi.IsMain(strings.Split(secret, "/")) ||
		answers.Read(ctx, c, environments.ReferencesPath+mountOf(inv)+secret, nil, &about) != nil || about.Deletion == "" { // see warnOfUses
		return nil
	}
	if inv.Confirm(false, "stops the readers of the environment "+path.Dir(secret)) != nil {
		return exit.UsageError("Remove single variables with 'conclave env unset'.", "it was not confirmed, so nothing has changed")
	}
	return nil
}

const changeReferences = "Change the references with 'conclave env set'."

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
