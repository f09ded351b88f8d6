package gossip

import (
	"context"
	"maps"
	"slices"
	"time"
)

// memberlist keeps contacting a dead node for half a minute, and then forgets it. Without this file, the two sides of a longer
// network partition would never find each other again.

// rejoinInterval is the time between two attempts to reach silent nodes.
const rejoinInterval = 10 * time.Second

// Reunite periodically tries to rejoin the unreachable nodes among known, which maps ids to gossip addresses, until ctx ends.
func (g *Gossip) Reunite(ctx context.Context, known func() map[string]string) {
	pause := time.NewTicker(rejoinInterval)
	defer pause.Stop()
	for {
		select {
		case <-pause.C:
		case <-ctx.Done():
			return
		}
		silent := known()
		for _, heard := range g.Members() {
			delete(silent, heard.ID)
		}
		_ = g.Join(ctx, slices.Collect(maps.Values(silent))) // they are down or partitioned; the next attempt may succeed
	}
}
