package renewal

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

type tokenFunc func(context.Context) error

func (f tokenFunc) EnsureToken(ctx context.Context, _ time.Duration) error { return f(ctx) }

// A step is the outcome of one round, and the range of the time until the next one.
type step struct {
	round, token error
	changed      bool
	least, most  time.Duration
}

func TestLoopBacksOffAndWarnsOncePerFailure(t *testing.T) {
	const s = time.Second
	down, denied := errors.Join(errors.New("down"), errors.New("sealed")), errors.New("denied")
	steps := []step{
		{least: 30 * s, most: 30 * s},
		{round: down, least: s / 2, most: s},
		{round: down, least: s, most: 2 * s},
		{round: down, least: 2 * s, most: 4 * s},
		{round: down, least: 2 * s, most: 4 * s},
		{round: down, least: 2 * s, most: 4 * s},
		{changed: true},
		{round: down, least: s / 2, most: s},
		{token: denied, least: s, most: 2 * s},
		{token: context.DeadlineExceeded, least: 32 * s, most: 34 * s},
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var starts []time.Time
		var warnings []string
		var current step
		changed := make(chan struct{}, 1)
		Loop{
			Round: func(context.Context) error {
				if starts = append(starts, time.Now()); len(starts) > len(steps) {
					cancel()
					return ctx.Err()
				}
				if current = steps[len(starts)-1]; current.changed {
					changed <- struct{}{}
				}
				return current.round
			},
			Wait:         func() time.Duration { return 30 * s },
			LongestRetry: func() time.Duration { return 4 * s },
			Changed:      changed,
			Warn:         func(w []string) { warnings = append(warnings, w...) },
		}.Run(ctx, tokenFunc(func(ctx context.Context) error {
			if errors.Is(current.token, context.DeadlineExceeded) {
				<-ctx.Done()
			}
			return current.token
		}))
		for i, want := range steps {
			if got := starts[i+1].Sub(starts[i]); got < want.least || got > want.most {
				t.Errorf("after round %d: waited %v, want %v to %v", i, got, want.least, want.most)
			}
		}
		want := []string{"down; sealed; trying again", "down; sealed; trying again", "denied; trying again", "context deadline exceeded; trying again"}
		if !slices.Equal(warnings, want) {
			t.Errorf("got %q, want %q", warnings, want)
		}
	})
}
