package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/cloud/termination"
)

// watchNotices makes the node leave the cluster when its machine is about to be terminated. It returns a function that stops watching
// after a final check, or nil if no source of notices is configured.
func watchNotices(cfg Config, life *shutdownStack, target *terminationTarget, logger *slog.Logger) (lastCheck func()) {
	c := cfg.Termination
	source := c.source()
	if source == nil {
		return nil
	}
	w := &termination.Watcher{Source: source, Node: target, Logger: logger, Wait: c.wait(), StopIsFinal: c.StopIsFinal}
	stop := life.runUntilClosed(w.Run)
	return func() {
		stop()
		ctx, cancel := context.WithTimeout(context.Background(), cfg.ShutdownTimeout/4)
		defer cancel()
		w.Look(ctx)
	}
}

// terminationTarget implements termination.Node.
type terminationTarget struct {
	nodeID    string
	gate      *core.Gate
	node      *cluster.Node
	departure *clusterLeaver

	recorded termination.Notice // the notice that was already audited
}

// Leave implements termination.Node.
func (d *terminationTarget) Leave(ctx context.Context, why termination.Notice) error {
	if d.gate.Sealed() && !cluster.IsReader(d.nodeID) {
		return errors.New("this node is sealed, and only a read replica may leave while sealed: unseal it")
	}
	ctx, cancel := context.WithTimeout(ctx, admissionTimeout)
	defer cancel()
	if log, ok := d.gate.Recorder().(*audit.Log); ok && d.recorded != why {
		if err := log.Append(ctx, ownRecord(leavePath, "termination notice: "+why.What)); err != nil {
			return fmt.Errorf("recording the notice in the audit log: %w", err)
		}
		d.recorded = why
	}
	return d.departure.leaveAndShutDown(ctx)
}

// HandOver implements termination.Node.
func (d *terminationTarget) HandOver(ctx context.Context) (bool, error) { return stepDown(ctx, d.node) }
