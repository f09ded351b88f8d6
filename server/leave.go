package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/policy"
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
	err = m.performRemoval(ctx, c, act, m.id.NodeID, func() error {
		// A caller that disconnects must not leave the node half removed.
		leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), admissionTimeout)
		defer cancel()
		return n.depart(leaving, m)
	})
	if err != nil {
		return "", err
	}
	return m.id.NodeID, nil
}

// depart makes the member leave, and shuts the node down.
func (n *Node) depart(ctx context.Context, m *member) error {
	if err := m.leave(ctx); err != nil {
		return explainChange(err)
	}
	n.api.SetServing(false)
	n.fail(nil) // Wait returns, and Close finishes the calls in progress
	return nil
}

// leave removes this node from the cluster, and deletes everything that could unseal it.
func (m *member) leave(ctx context.Context) error {
	commitUses(ctx, m, finalAnchorTimeout, usage.Leaving)
	m.anchorer.anchor(ctx, finalAnchorTimeout) // a node that has left cannot anchor its audit log
	m.leaving.Store(true)
	if err := m.node.Leave(ctx); err != nil {
		m.leaving.Store(false)
		return err
	}
	m.gone.Store(true)
	m.logger.Info("this node has left the cluster", "node", m.id.NodeID)
	return m.removals.after(m.sealPermanently)
}

// shutDown closes the member. A read replica first leaves the cluster, and joins as a new node at its next start.
func (m *member) shutDown() error {
	if m.lastNotice != nil && !m.gone.Load() && m.node.Halted() == nil {
		m.lastNotice()
	}
	if !cluster.IsReader(m.id.NodeID) {
		removed := errors.Is(m.node.Halted(), cluster.ErrRemoved)
		err := m.close()
		if removed && m.cfg.Join.AfterRemoval {
			folder, errAside := m.dir.setAside(true)
			m.logger.Info("this node was removed, so its data is moved aside", "folder", folder)
			return errors.Join(err, errAside)
		}
		return err
	}
	if !m.gone.Load() && m.node.Halted() == nil {
		ctx, cancel := context.WithTimeout(context.Background(), m.cfg.ShutdownTimeout/2)
		defer cancel()
		if err := m.leave(ctx); err != nil {
			m.logger.Warn("this read replica is stopping without having left the cluster; the leader removes it unless it returns soon", "error", err)
		}
	}
	err := m.close()
	if m.gone.Load() {
		err = errors.Join(err, forgetMembership(m.cfg.DataDir, m.id.NodeID))
	}
	return err
}

// forgetMembership resets a data directory, so that its node belongs to no cluster. The audit log stays, in a directory with the
// former id. The new identity is written first: a node that dies in between wipes the rest before it joins.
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
