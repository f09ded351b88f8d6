package server

import (
	"github.com/conclave-secrets/conclave/cluster"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// handleRemoval erases the keys of a removed node. The node keeps running, to report its status. A read replica exits instead, so
// that its supervisor restarts it and it joins again.
func (m *member) handleRemoval(fatal func(error)) {
	m.eraseKeys()
	if cluster.IsReader(m.id.NodeID) && !m.leaving.Load() {
		fatal(m.explainHalt(cluster.ErrRemoved))
	}
}

// eraseKeys seals a removed node, and deletes everything that could unseal it.
func (m *member) eraseKeys() {
	if err := m.removals.after(m.sealPermanently); err != nil {
		m.logUnerasedKeys(err)
	}
}

func (m *member) logUnerasedKeys(err error) {
	m.logger.Error("this node was removed, and could not erase all its unseal material; stop it, and erase its data directory", "error", err)
}

func errNoMember(reason conclavev1.Reason) error {
	return reject(reason, "this node is no longer a member of the cluster", "ask another node")
}
