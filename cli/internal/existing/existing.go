// Package existing keeps a command from reporting the deletion of something that was not there. As in Vault, the API succeeds in that
// case, so a mistyped name would leave the intended policy, user or channel in place.
package existing

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/spelling"
)

// Delete deletes a path. If a read has just found nothing there, it warns and ends the command before that reports a deletion. The exit
// code is 0, because scripts repeat deletions. It sends the deletion even then, because that may also revoke what an earlier one has left.
// Any other failure of the read is ignored: the caller may only be allowed to delete.
func Delete(ctx context.Context, p client.Paths, cmd *cobra.Command, path string, o client.PathOptions) (*client.Answer, error) {
	if o.IdempotencyKey != "" { // a retry finds nothing, and must get the first response
		return p.Delete(ctx, path, o)
	}
	_, errRead := p.Read(ctx, path, client.PathOptions{Parameters: o.Parameters})
	answer, err := p.Delete(ctx, path, o)
	if err != nil || !errors.Is(errRead, client.ErrNotFound) {
		return answer, err
	}
	hint := "Check the name."
	if cmd.HasParent() {
		if list := spelling.Find(cmd.Parent(), "list"); list != nil {
			hint = "List the existing ones with '" + list.CommandPath() + "'."
		}
	}
	for _, warning := range answer.Warnings {
		show.Tell(cmd.ErrOrStderr(), "warning", warning)
	}
	show.Tell(cmd.ErrOrStderr(), "warning", "There was nothing to delete at "+show.Printable(path)+". "+hint)
	return nil, exit.With(exit.OK)
}
