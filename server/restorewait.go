package server

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/core/custody"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// A waitingRestore collects the key shares of a snapshot on an empty node, from requests to unseal that node. So no one person has to
// gather them.
//
// Invariant: the shares are only in memory, and only as long as the call that has sent the snapshot.
type waitingRestore struct {
	nodeID string
	logger *slog.Logger  // the node has no audit log yet
	cfg    seal.Config   // of the snapshot
	enough chan struct{} // closed at the threshold
	ended  chan struct{} // closed when the restore has ended
	err    error         // its outcome; set before ended is closed

	mu     sync.Mutex
	shares map[uint8]enteredShare // verified; by index
}

// An enteredShare is a key share, and the address that it came from.
type enteredShare struct {
	text string
	from netip.Addr
}

func newWaitingRestore(nodeID string, cfg seal.Config, logger *slog.Logger) *waitingRestore {
	return &waitingRestore{nodeID: nodeID, logger: logger, cfg: cfg,
		enough: make(chan struct{}), ended: make(chan struct{}), shares: map[uint8]enteredShare{}}
}

// await returns a threshold of shares.
func (w *waitingRestore) await(ctx context.Context) ([]enteredShare, error) {
	select {
	case <-w.enough:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.shares)), nil
}

// end tells the key holders who are still waiting the outcome of the restore.
func (w *waitingRestore) end(err error) {
	w.err = err
	close(w.ended)
}

// unseal takes a share. From the threshold on, it returns only when the restore has ended, so that "unsealed" is true.
func (w *waitingRestore) unseal(ctx context.Context, from netip.Addr, r *conclavev1.UnsealRequest) (*conclavev1.UnsealResponse, error) {
	if r.Reset_ {
		return nil, reject(conclavev1.Reason_REASON_CONFLICT, "this node is collecting key shares for a restore",
			"to discard them, interrupt the command 'conclave backup restore'")
	}
	out := &conclavev1.UnsealResponse{Threshold: uint32(w.cfg.Threshold()), NodeId: w.nodeID, Sealed: true}
	if text := cmp.Or(r.CheckShare, r.Share); text != "" {
		share, err := custody.ProvenShare(w.cfg, text)
		if err != nil {
			w.logger.Warn("a key share for the restore was rejected", "from", from, "error", err)
			return nil, err
		}
		index := share.Share.Index
		share.Share.Wipe()
		out.ShareIndex = uint32(index)
		if r.CheckShare == "" {
			if err := w.add(index, enteredShare{text, from}); err != nil {
				return nil, err
			}
		}
	}
	if indexes := w.indexes(); len(indexes) < w.cfg.Threshold() {
		out.ShareIndexes = indexes
		return out, nil
	}
	select {
	case <-w.ended:
		if w.err != nil {
			return nil, reject(conclavev1.Reason_REASON_INVALID, "the key shares are valid, but the restore has failed",
				"the command 'conclave backup restore' shows the cause")
		}
		out.Sealed = false
		return out, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (w *waitingRestore) add(index uint8, share enteredShare) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, repeated := w.shares[index]; repeated {
		return custody.ExplainShare(&shamir.RepeatedError{Index: index})
	}
	if len(w.shares) == w.cfg.Threshold() {
		return nil
	}
	w.shares[index] = share
	if len(w.shares) == w.cfg.Threshold() {
		close(w.enough)
	}
	return nil
}

func (w *waitingRestore) indexes() (all []uint32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, index := range slices.Sorted(maps.Keys(w.shares)) {
		all = append(all, uint32(index))
	}
	return all
}

func (w *waitingRestore) addStatus(s *conclavev1.GetStatusResponse) {
	s.AwaitsRestoreShares = true
	s.Shares = uint32(w.cfg.Shares)
	s.Threshold = uint32(w.cfg.Threshold())
	s.ShareGeneration = w.cfg.Generation
	s.ShareIndexes = w.indexes()
}
