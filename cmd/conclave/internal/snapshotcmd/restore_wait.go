package snapshotcmd

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// sharePollInterval is how often the command asks the node how many shares it has.
const sharePollInterval = 250 * time.Millisecond

// restoreAndWait restores a snapshot on an empty node, whose key holders send their shares themselves.
func restoreAndWait(ctx context.Context, inv *cli.Invocation, c *client.Client, from source) error {
	shown := inv.ShowProgress("sent")
	endProgress := sync.OnceFunc(shown.End)
	polling, stop := context.WithCancel(ctx)
	var reporting sync.WaitGroup
	reporting.Go(func() { reportShares(polling, inv, c, endProgress) })
	done, err := c.Snapshots.RestoreAndWait(ctx, watchedFile{from, shown})
	stop()
	reporting.Wait()
	endProgress()
	if err != nil {
		return err
	}
	return renderRestored(inv, done, client.RestoreOptions{})
}

// reportShares tells the user what the key holders must do once the node has the snapshot, and then each share that arrives.
func reportShares(ctx context.Context, inv *cli.Invocation, c *client.Client, uploaded func()) {
	reported := -1
	for backoff.Sleep(ctx, sharePollInterval) == nil {
		s, err := c.Status(ctx)
		if err != nil || !s.AwaitsRestoreShares { // the restore itself reports a failure
			continue
		}
		if reported < 0 {
			uploaded()
			show.Tell(inv.Err, "", fmt.Sprintf("The node has the snapshot, and needs %d key shares of generation %d. Keep this command running.",
				s.Threshold, s.ShareGeneration))
			show.Tell(inv.Err, "", "Each holder needs this node's ca.pem, and runs: conclave operator unseal --cacert ca.pem --address "+inv.Nodes()[0])
			reported = 0
		}
		if len(s.ShareIndexes) > reported {
			reported = len(s.ShareIndexes)
			show.Tell(inv.Err, "", fmt.Sprintf("The node has %d of %d shares.", reported, s.Threshold))
		}
	}
}
