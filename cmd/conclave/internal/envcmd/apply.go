package envcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/approval"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// The pause between two reads of a pending request doubles within these limits, because each read is audited.
const (
	firstPause   = 250 * time.Millisecond
	longestPause = 10 * time.Second
)

func apply(inv *cli.Invocation) *cobra.Command {
	var wait bool
	cmd := &cobra.Command{
		Use:   "apply ID",
		Short: "Apply your approved change request",
		Long: `Apply your change request once it is approved. 'conclave approval list' shows your requests.

Exit codes: 0 applied, 3 denied, 4 withdrawn or expired, 5 a variable has changed since,
7 not approved yet.`,
		Example: "  conclave env apply 4fKq9ZxB2mWc --wait",
		Args:    cli.ExactArgs("ID"),
		RunE: func(_ *cobra.Command, args []string) error {
			var r environments.Result
			if err := withCluster(inv, func(ctx context.Context, c *client.Client) error {
				if err := awaitApproval(ctx, inv, c, args[0], wait); err != nil {
					return err
				}
				return writeWith(ctx, inv, c, environments.RequestsPath+args[0]+"/apply", nil, &r)
			}); err != nil {
				return err
			}
			return report(inv, r, r, false, true)
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the request is approved, is denied or expires")
	inv.OwnLogin.Add(cmd)
	return cmd
}

// awaitApproval returns nil if a change request is approved.
func awaitApproval(ctx context.Context, inv *cli.Invocation, c *client.Client, id string, wait bool) error {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		var r approval.Request
		err := answers.Write(ctx, c, "sys/control-group/request", map[string]any{"accessor": id}, &r)
		switch {
		case exit.Code(err) == exit.NotFound:
			return exit.Fail(exit.NotFound, err, "It may have been applied or withdrawn, or have expired. 'conclave approval list' shows your requests.")
		case err != nil:
			return err
		case r.Operation != environments.ChangeOperation:
			return exit.UsageError("'conclave approval read "+show.ShellWord(id)+"' shows its next step.", "%s is not a change request", id)
		case r.Refusal != nil:
			return exit.Fail(exit.Denied, fmt.Errorf("change request %s was denied by %s", id, strings.TrimSuffix(r.Refusal.Who+": "+r.Refusal.Comment, ": ")),
				"Nothing has changed. Make another change to request approval again.")
		case r.State != approval.Waiting:
			return nil
		case !wait:
			return exit.Fail(exit.Waiting, fmt.Errorf("change request %s still needs %s", id, environments.Approvals(r.Needs)), "Add --wait to apply it as soon as it is approved.")
		case pause == firstPause:
			show.Tell(inv.Err, "", "Waiting for "+environments.Approvals(r.Needs)+", at most until "+show.ShortStamp(r.Until)+".")
		}
		backoff.Sleep(ctx, pause)
		if ctx.Err() != nil {
			return exit.Fail(exit.Waiting, fmt.Errorf("change request %s is still pending", id), "Run the command again to apply it.")
		}
	}
}
