package core

import (
	"context"
	"crypto/rand"
	"math"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// readsFor reports a burst of logins and four reads in each interval, with these waits, and returns the time afterwards.
func readsFor(c *overloadControl, now time.Time, intervals int, waits [4]time.Duration) time.Time {
	for range intervals {
		c.current(now, math.MaxInt)
		for _, waited := range waits {
			c.observe(now, waited)
		}
		now = now.Add(controlInterval)
	}
	return now
}

func TestWhichDelaysAreOverload(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		waits    [4]time.Duration
		overload bool
	}{
		"fast reads":       {[4]time.Duration{ms, ms, 2 * ms, 10 * ms}, false},
		"a few slow reads": {[4]time.Duration{ms, ms, ms, time.Second}, false},
		"a distant leader": {[4]time.Duration{80 * ms, 120 * ms, 150 * ms, 165 * ms}, false},
		"queueing":         {[4]time.Duration{ms, ms, 30 * ms, 30 * ms}, true},
	} {
		var control overloadControl
		now := readsFor(&control, time.Unix(1e9, 0), 100, c.waits)
		wantLimit, wantPause := control.most, time.Duration(0)
		if c.overload {
			wantLimit, wantPause = control.least, maxPause
		}
		if limit, pause := control.current(now, 0); limit != wantLimit || limit == 0 || pause != wantPause {
			t.Errorf("%s: the limit is %d and the pause %v, want %d and %v", name, limit, pause, wantLimit, wantPause)
		}
		if limit, pause := control.current(now.Add(time.Minute), 0); limit != control.most || pause != 0 {
			t.Errorf("%s: after a minute without reads, the limit is %d and the pause %v", name, limit, pause)
		}
	}
}

func TestReadsWithoutABurstDoNotLowerTheLimit(t *testing.T) {
	t.Parallel()
	var control overloadControl
	now := time.Unix(1e9, 0)
	control.observe(now, time.Millisecond)
	for range 100 {
		now = now.Add(controlInterval)
		control.observe(now, time.Second)
		control.current(now, control.least-1) // a few logins
	}
	if limit, pause := control.current(now, 0); limit != control.most || pause != 0 {
		t.Errorf("the limit is %d and the pause %v", limit, pause)
	}
}

// While reads are delayed, a burst of logins proceeds at the lowest rate, and completes. Without delays, it is not slowed down.
func TestDelayedReadsSlowDownABurst(t *testing.T) {
	t.Parallel()
	for _, delayed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			h := newHouse(t)
			if delayed {
				readsFor(&h.pipeline.views.overload, time.Now().Add(-20*controlInterval), 20, [4]time.Duration{1, time.Second, time.Second, time.Second})
			}
			const work, groups = time.Millisecond, 4
			began := time.Now()
			var burst sync.WaitGroup
			for range groups * leastPerCPU * runtime.GOMAXPROCS(0) {
				burst.Go(func() {
					r := h.request(func(*tx) (reply, error) { <-time.After(work); return emptyReply(), nil })
					r.class, r.lockKey = classOf(&engine.Route{Writes: true, Open: true}, 0, &Request{}), ""
					if _, err := h.pipeline.submit(t.Context(), r); err != nil {
						t.Error(err)
					}
				})
			}
			burst.Wait()
			if took := time.Since(began); delayed != (took > (groups-2)*maxPause) || took > groups*maxPause {
				t.Errorf("reads are delayed: %v; the burst took %v", delayed, took)
			}
		})
	}
}

// A read's wait for the quorum reaches the control.
func TestSlowQuorumLowersTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHouse(t)
		h.putText("a", "1")
		slow := &delayedQuorum{Ledger: h.ledger}
		h.pipeline = NewPipeline(Options{Gate: h.gate, Ledger: slow, Clock: h.clock, Rand: rand.Reader})
		control := &h.pipeline.views.overload
		for range 20 {
			control.current(time.Now(), math.MaxInt) // as a login of a burst does
			if _, err := h.get("a"); err != nil {
				t.Fatal(err)
			}
			slow.wait = controlInterval / 2
		}
		if limit, _ := control.current(time.Now(), 0); limit != control.least {
			t.Errorf("the limit is %d", limit)
		}
	})
}

type delayedQuorum struct {
	Ledger
	wait time.Duration
}

func (l *delayedQuorum) ReadIndex(ctx context.Context) (uint64, error) {
	<-time.After(l.wait)
	return l.Ledger.ReadIndex(ctx)
}
