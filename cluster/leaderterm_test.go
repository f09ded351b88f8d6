package cluster

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// L6: if a transfer causes entries to be rejected for longer than transferStuck, the term is fenced; an accepted entry resets the
// timer.
func TestL6StuckTransferFencesTheTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := Config{}
		cfg.fillSeams()
		ctx, cancel := context.WithCancelCause(context.Background())
		defer cancel(nil)
		n := &eligibility{epochs: &epochs{}, cfg: &cfg, life: &lifecycle{ctx: ctx}, disk: newDisk(&cfg, nil)}
		o := &leaderTerm{number: 7}
		refuse := func(d time.Duration) {
			o.noteRejection(n, raft.ErrLeadershipTransferInProgress)
			<-time.After(d)
			o.noteRejection(n, raft.ErrLeadershipTransferInProgress)
		}
		refuse(transferStuck)
		o.noteRejection(n, nil)
		refuse(transferStuck - time.Millisecond)
		if n.muted(7) {
			t.Error("fenced before its time")
		}
		refuse(2 * time.Millisecond)
		if !n.muted(7) || n.muted(8) {
			t.Errorf("term 7 muted: %v, term 8 muted: %v; want only 7", n.muted(7), n.muted(8))
		}
	})
}
