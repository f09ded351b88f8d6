package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// leavePath is the path for leaving in policies and in the audit log.
const leavePath = "sys/members/leave"

// Leave implements grpc.Node: this node leaves the cluster gracefully, wipes its keys, and shuts down.
func (n *Node) Leave(ctx context.Context, c core.Caller) (id string, err error) {
	m, err := n.membership()
	if err != nil {
		return "", err
	}
	act := core.Act{Path: leavePath, Like: "sys/members/remove", Unmetered: true, Capability: policy.CapabilityUpdate, Sudo: true}
	err = m.departure.performRemoval(ctx, c, act, m.id.NodeID, func() error {
		// A caller that disconnects must not leave the node half removed.
		leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), admissionTimeout)
		defer cancel()
		return m.departure.leaveAndShutDown(leaving)
	})
	if err != nil {
		return "", err
	}
	return m.id.NodeID, nil
}

// clusterLeaver takes this node out of its cluster.
type clusterLeaver struct {
	nodeID   string
	node     *cluster.Node
	pipeline *core.Pipeline
	keys     *keyKeeper
	removal  *removalHandler
	usage    *usageRecorder
	anchorer *auditAnchorer
	stop     func() // makes Node.Wait return; Close then finishes the calls in progress
	logger   *slog.Logger
}

// performRemoval authorizes, runs and audits a request that may remove this node. The node keeps its keys until the outcome is
// audited, because a sealed node cannot write its audit log.
func (d *clusterLeaver) performRemoval(ctx context.Context, c core.Caller, act core.Act, target string, remove func() error) (err error) {
	if d.node.Dismissed() {
		return errNoMember(conclavev1.Reason_REASON_SEALED)
	}
	authorized := false
	defer func() {
		if !authorized {
			return
		}
		if sealErr := d.removal.requests.end(); sealErr != nil {
			d.removal.logUnerasedKeys(sealErr)
			err = sealErr
		}
	}()
	_, err = d.pipeline.Perform(ctx, c, act, target, func() error {
		authorized = true
		d.removal.requests.begin()
		return remove()
	})
	return err
}

// leaveAndShutDown leaves the cluster, and shuts the node down.
func (d *clusterLeaver) leaveAndShutDown(ctx context.Context) error {
	if err := d.leave(ctx); err != nil {
		return explainMembershipError(err)
	}
	d.stop()
	return nil
}

// leave removes this node from the cluster, and deletes everything that could unseal it.
func (d *clusterLeaver) leave(ctx context.Context) error {
	d.usage.flush(ctx)
	d.anchorer.anchor(ctx, finalAnchorTimeout) // a node that has left cannot anchor its audit log
	d.removal.leaving.Store(true)
	if err := d.node.Leave(ctx); err != nil {
		d.removal.leaving.Store(false)
		return err
	}
	d.removal.gone.Store(true)
	d.logger.Info("this node has left the cluster", "node", d.nodeID)
	return d.removal.requests.sealAfterRequests(d.keys.sealPermanently)
}

// forgetMembership resets a data directory, so that its node belongs to no cluster. The audit log is kept, in a directory that is
// named after the node's former id.
//
// The new identity is written first. If the process dies after that, the node deletes the remaining data before it joins again.
func forgetMembership(dir, former string) error {
	id, err := generateIdentity()
	if err == nil {
		err = id.save(dir)
	}
	if err == nil {
		err = wipe(dir)
	}
	if err == nil {
		err = os.Rename(filepath.Join(dir, auditDir), filepath.Join(dir, auditDir+"-"+former))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the audit log may be elsewhere
		return fmt.Errorf("emptying the data directory of a read replica that has left: %w", err)
	}
	return nil
}
