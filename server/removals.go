package server

import (
	"context"
	"sync"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// performRemoval is Pipeline.Perform for a request that may remove this node. The node keeps its keys until the outcome is recorded,
// because a sealed node has no audit log.
func (m *member) performRemoval(ctx context.Context, c core.Caller, act core.Act, target string, remove func() error) (err error) {
	if m.node.Dismissed() {
		return errNoMember(conclavev1.Reason_REASON_SEALED)
	}
	authorized := false
	defer func() {
		if !authorized {
			return
		}
		if sealErr := m.removals.end(); sealErr != nil {
			m.logUnerasedKeys(sealErr)
			err = sealErr
		}
	}()
	_, err = m.services.Pipeline.Perform(ctx, c, act, target, func() error {
		authorized = true
		m.removals.begin()
		return remove()
	})
	return err
}

// pendingRemovals counts the requests in performRemoval. Each lasts at most until its timeout, and a removed node authorizes no new one.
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

// after calls seal now, or leaves that to the last request.
func (r *pendingRemovals) after(seal func() error) error {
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
