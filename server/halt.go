package server

import (
	"errors"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/runtime/transient"
	"github.com/conclave-secrets/conclave/storage/state"
)

// explainHalt adds advice to the reason for a halt, if a restart is not enough.
func explainHalt(cfg Config, nodeID string, reason error) error {
	if errors.Is(reason, cluster.ErrRemoved) && cluster.IsReader(nodeID) {
		return transient.Mark(&DataDirError{cfg.DataDir, "belonged to a read replica that was removed from the cluster",
			"start it again with a join token: it joins as a new read replica"})
	}
	if errors.Is(reason, cluster.ErrRemoved) && cfg.Join.AfterRemoval {
		return transient.Mark(&DataDirError{cfg.DataDir, "belonged to a node that was removed from the cluster, so its data is moved aside",
			"start it again with a new join token: it joins as a new node"})
	}
	if errors.Is(reason, cluster.ErrRemoved) {
		return &DataDirError{cfg.DataDir, "belongs to a node that was removed from the cluster",
			"confirm that with 'conclave operator members' on another node; to add the machine again, " +
				"move the data directory aside, as 'conclave operator set-aside --all' does, and join with a new token: conclave operator join-token"}
	}
	if errors.Is(reason, cluster.ErrTwin) {
		return &DataDirError{cfg.DataDir, "is a copy of a running node's directory: " + reason.Error(),
			"to add this machine to the cluster, start it with a new, empty data directory and a join token; to move the node here, " +
				"stop the other process first"}
	}
	if differs := (*cluster.DivergedError)(nil); errors.As(reason, &differs) {
		return &DataDirError{cfg.DataDir, "holds a state that has diverged from the majority's: " + reason.Error(),
			"keep its files for diagnosis; " + regain}
	}
	if state.Damaged(reason) {
		return &DataDirError{cfg.DataDir, "holds damaged files: " + reason.Error(), "check this disk; " + regain}
	}
	return reason
}
