package server

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/cluster"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// removalHandler handles this node's removal from the cluster, whether an operator has removed it or it has left.
type removalHandler struct {
	reader bool // this node is a read replica
	keys   *keyKeeper
	fatal  func(error) // stops the node
	logger *slog.Logger

	leaving  atomic.Bool // this node has asked to leave the cluster
	gone     atomic.Bool // it has left, or is a removed read replica
	requests pendingRemovals
}

// handleRemoval erases the keys of a removed node. The node keeps running, to report its status. A read replica exits instead, so
// that its supervisor restarts it and it joins again.
func (r *removalHandler) handleRemoval() {
	r.eraseKeys()
	if r.reader && !r.leaving.Load() {
		r.halt(cluster.ErrRemoved)
	}
}

// halt stops the node after a fatal error. If the error says that this read replica was removed, shutdown also empties its data
// directory.
func (r *removalHandler) halt(reason error) {
	if r.reader && errors.Is(reason, cluster.ErrRemoved) {
		r.gone.Store(true) // closing empties the directory
	}
	r.fatal(reason)
}

// eraseKeys seals a removed node, and deletes everything that could unseal it.
func (r *removalHandler) eraseKeys() {
	if err := r.requests.sealAfterRequests(r.keys.sealPermanently); err != nil {
		r.logUnerasedKeys(err)
	}
}

func (r *removalHandler) logUnerasedKeys(err error) {
	r.logger.Error("this node was removed, and could not erase all its unseal material; stop it, and erase its data directory", "error", err)
}

func errNoMember(reason conclavev1.Reason) error {
	return reject(reason, "this node is no longer a member of the cluster", "ask another node")
}

// pendingRemovals counts the running requests that may remove this node. The node is sealed only after they have ended, because they
// need the audit log. That wait is short: each has a timeout, and a removed node accepts no new ones.
type pendingRemovals struct {
	mu    sync.Mutex
	count int
	seal  func() error // called when count reaches 0; nil: this node is still a member
}

func (r *pendingRemovals) begin() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count++
}

func (r *pendingRemovals) end() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count--
	return r.sealIfIdle()
}

// sealAfterRequests calls seal now if no removal request is running, and otherwise when the last one ends.
func (r *pendingRemovals) sealAfterRequests(seal func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seal = seal
	return r.sealIfIdle()
}

func (r *pendingRemovals) sealIfIdle() error {
	if r.count > 0 || r.seal == nil {
		return nil
	}
	return r.seal()
}
