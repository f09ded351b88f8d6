package server

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/backup/keeper"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/oversight"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
)

// leaderJobs runs the background jobs while this node leads.
type leaderJobs struct {
	pipeline *core.Pipeline
	members  *memberList
	runner   *jobs.Runner
	undoer   *duties.Undoer
	backups  *keeper.Keeper
	surveys  oversight.Keeper

	// begun is closed once the cluster is fully set up. A cluster started from a snapshot must first be marked as a copy, or it
	// would drop the original's database users.
	begun chan struct{}
}

// lead runs the jobs until ctx is done.
func (j *leaderJobs) lead(ctx context.Context) {
	select {
	case <-j.begun:
	case <-ctx.Done():
		return
	}
	term := duties.Term{
		Version: Version,
		Undoer:  j.undoer,
		Urgent:  incidentIsOpen,
		Gossip:  rotationFollowers{j.members, revisionOfGossipKeys},
		Trust:   rotationFollowers{j.members, revisionOfTrust},
	}
	sys.RunJobs(ctx, j.pipeline, j.runner, term, j.surveys, j.backups)
}

// waitForRunningBackups waits for the snapshots that were in progress when this node lost leadership, because they read the state.
func (j *leaderJobs) waitForRunningBackups(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	j.backups.Wait(ctx)
}

// minJobInterval is the shortest interval of the leader's jobs.
const minJobInterval = 200 * time.Millisecond
