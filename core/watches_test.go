package core

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
)

// brokenWait is a ledger whose wait for new entries fails.
type brokenWait struct {
	*ledgertest.Ledger
	asked atomic.Int32
}

func (l *brokenWait) WaitApplied(context.Context, uint64) error {
	l.asked.Add(1)
	return errors.New("it cannot tell")
}

// If a node's ledger fails, its watches recheck every few seconds, without spinning.
func TestWatchesOfABrokenLedger(t *testing.T) {
	t.Parallel()
	ledger := ledgertest.New(t)
	synctest.Test(t, func(t *testing.T) {
		l := &brokenWait{Ledger: ledger}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := newWatches(l, l.View).wait(ctx, Listener{}, &basis{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("a watch of something that does not change ends with %v", err)
		}
		if asked := l.asked.Load(); asked < 5 || asked > 30 {
			t.Errorf("in a minute it has asked %d times, want about every %v", asked, recheck)
		}
		time.Sleep(2 * recheck) // until the recheck loop has stopped
	})
}

func TestNodeThatIsBehindServesNoWatch(t *testing.T) {
	for _, behind := range []bool{false, true} {
		w := &watches{ledger: &ledgertest.Ledger{}, behind: func(time.Duration) bool { return behind }}
		if err := w.checkContact(); (err != nil) != behind {
			t.Errorf("behind: %v: %v", behind, err)
		}
	}
}
