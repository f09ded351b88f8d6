package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// clockTolerance is the largest offset that counts as in sync. The nodes use the same value.
const clockTolerance = 2 * time.Second

type clockView struct {
	ClusterTime time.Time `json:"cluster_time"`
	WallTime    time.Time `json:"wall_time"`
	Offset      float64   `json:"offset_seconds"`
	Slewing     bool      `json:"slewing"`
	Expiring    int       `json:"expiring_leases"`
}

func (v clockView) offset() time.Duration { return time.Duration(v.Offset * float64(time.Second)) }

func operatorClock(inv *cli.Invocation) *cobra.Command {
	var advance, yes bool
	cmd := &cobra.Command{
		Use:   "clock",
		Short: "Compare cluster time with the wall clocks, and align it",
		Long: `Compare cluster time, by which tokens and leases expire, with the median of the
members' wall clocks. They differ after all nodes were started with wrong clocks.

Cluster time never goes back, so nothing that has expired becomes valid again. If
it is ahead by up to 7 days, it runs 10 % slower until the wall clocks catch up.
If it is behind, --advance moves it forward, which expires the leases in between.

A lead above 7 days is permanent, and shifts timestamps, schedules and fixed dates. To
remove it, copy the data into a new cluster with 'conclave setup migrate', or start a new
cluster from a snapshot that is older than the jump.`,
		Example: `  conclave operator clock
  conclave operator clock --advance`,
		Args: cli.ExactArgs(),
		RunE: inv.OnCluster(func(ctx context.Context, c *client.Client, _ []string) error {
			v, err := readClock(ctx, c)
			if err == nil && advance {
				v, err = advanceClock(ctx, inv, c, v, yes)
			}
			if err != nil {
				return err
			}
			return inv.Render(v, func(out io.Writer) {
				show.Row(out, "cluster time", v.ClusterTime.UTC().Format(time.RFC3339))
				show.Row(out, "wall clocks", v.WallTime.UTC().Format(time.RFC3339))
				show.Row(out, "state", v.state())
			})
		}),
	}
	cmd.Flags().BoolVar(&advance, "advance", false, "move cluster time forward to the wall clocks, if it is behind")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func readClock(ctx context.Context, c *client.Client) (clockView, error) {
	var data struct {
		Clock clockView `json:"clock"`
	}
	answer, err := c.Paths.Read(ctx, "sys/clock", client.PathOptions{})
	if errors.Is(err, client.ErrNotFound) {
		return clockView{}, exit.Fail(exit.NotFound, errors.New("this node runs a release that cannot compare the clocks"),
			"Upgrade it, or choose another node with --address.")
	}
	if err == nil {
		err = answer.Decode(&data)
	}
	return data.Clock, err
}

func advanceClock(ctx context.Context, inv *cli.Invocation, c *client.Client, v clockView, yes bool) (clockView, error) {
	switch off := time.Until(v.WallTime); {
	case v.offset() > clockTolerance:
		return v, exit.Fail(exit.Conflict, errors.New("cluster time is "+v.state()),
			"It cannot be set back, because expired credentials would become valid again.")
	case v.offset() >= -clockTolerance:
		return v, nil
	case off > time.Minute:
		return v, exit.Fail(exit.Conflict, fmt.Errorf("the members' clocks are %v ahead of this machine's", show.Duration(off.Round(time.Second))),
			"Correct the clocks first: advancing cannot be undone.")
	}
	step := show.Duration(-v.offset().Round(time.Second))
	if err := inv.Confirm(yes, "advances cluster time by "+step+", which expires "+show.Count(int(v.Expiring), "lease")); err != nil {
		return v, err
	}
	if _, err := c.Paths.Write(ctx, "sys/clock/advance", nil, client.PathOptions{}); err != nil {
		return v, err
	}
	v, err := readClock(ctx, c)
	if err == nil && v.offset() < -clockTolerance {
		err = exit.Fail(exit.Server, errors.New("cluster time is still "+v.state()),
			"Compare the members' clocks with 'conclave operator members', and try again.")
	}
	return v, err
}

func (v clockView) state() string {
	by := v.offset().Abs().Round(time.Second)
	switch {
	case v.offset().Abs() <= clockTolerance:
		return "in sync"
	case v.Offset < 0:
		return fmt.Sprintf("%v behind; 'conclave operator clock --advance' aligns it and expires %s", show.Duration(by), show.Count(int(v.Expiring), "lease"))
	case v.Slewing:
		return fmt.Sprintf("%v ahead; it runs 10 %% slower, and is in sync in %v", show.Duration(by), show.Duration(10*by))
	}
	return fmt.Sprintf("%v ahead, and not being corrected; if the wall clocks are right, only a new cluster removes a lead above 7 days: "+
		"fill it with 'conclave setup migrate', or from a snapshot older than the jump (docs/operations/node-clocks.md#clock-skew)", show.Duration(by))
}
