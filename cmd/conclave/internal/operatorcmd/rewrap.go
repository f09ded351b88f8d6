package operatorcmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/snapshotcmd"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

func operatorRewrap(inv *cli.Invocation) *cobra.Command {
	var status, rotate bool
	cmd := &cobra.Command{
		Use:   "rewrap",
		Short: "Re-encrypt all old values with the current data key",
		Long: `Re-encrypt all old values with the current data key. After that, an older data key decrypts only old
snapshots and disks. The leader does this in the background, and the command waits until it is
done. If you interrupt the command, the leader continues. Batch tokens that were created with an
older data key become invalid immediately.

With --rotate it creates a new data key first.`,
		Example: `  conclave operator rewrap --rotate
  conclave operator rewrap --status`,
		Args: cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error {
			if status {
				return awaitRewrap(ctx, inv, c, nil)
			}
			if rotate {
				if _, err := c.Paths.Write(ctx, "sys/rotate", nil, client.PathOptions{}); err != nil {
					return err
				}
			}
			var wanted rewrapView
			answer, err := c.Paths.Write(ctx, "sys/rewrap", nil, client.PathOptions{})
			if err == nil && !answer.Data.IsZero() { // earlier releases do not return the key number
				err = answer.Decode(&wanted)
			}
			if err != nil {
				return err
			}
			return awaitRewrap(ctx, inv, c, &wanted.Key)
		}),
	}
	cmd.Flags().BoolVar(&status, "status", false, "only show the progress")
	cmd.Flags().BoolVar(&rotate, "rotate", false, "create a new data key first")
	cmd.MarkFlagsMutuallyExclusive("status", "rotate")
	return snapshotcmd.TakesLong(inv, cmd)
}

type rewrapView struct {
	Key     uint32 `json:"key"`
	Began   string `json:"began,omitempty"`
	Ended   string `json:"ended,omitempty"`
	Total   uint64 `json:"total"`
	Done    uint64 `json:"done"`
	Running bool   `json:"running"`
}

// rewrapPoll is the polling interval.
const rewrapPoll = 500 * time.Millisecond

// awaitRewrap waits until all values use the given data key or a later one. With nil, it only shows the progress.
func awaitRewrap(ctx context.Context, inv *cli.Invocation, c *client.Client, key *uint32) error {
	for {
		var now rewrapView
		if err := answers.Read(ctx, c, "sys/rewrap", nil, &now); err != nil {
			return err
		}
		if key == nil || !now.Running && now.Key >= *key {
			return renderRewrap(inv, now)
		}
		if inv.ErrIsTerminal {
			fmt.Fprintf(inv.Err, "\r%d of %d values ", now.Done, now.Total)
		}
		if backoff.Sleep(ctx, rewrapPoll) != nil {
			return exit.Fail(exit.Waiting, fmt.Errorf("interrupted after %d of %d values", now.Done, now.Total),
				"The leader continues. Check the progress with 'conclave operator rewrap --status'.")
		}
	}
}

func renderRewrap(inv *cli.Invocation, now rewrapView) error {
	return inv.Render(now, func(out io.Writer) {
		switch {
		case now.Key == 0:
			show.Row(out, "No rewrap has been requested: each value uses the data key that was current when it was written.")
		case now.Running:
			show.Row(out, fmt.Sprintf("%d of %d old values are encrypted with data key %d.", now.Done, now.Total, now.Key))
		default:
			show.Row(out, fmt.Sprintf("All values are encrypted with data key %d or a later one.", now.Key))
		}
	})
}
