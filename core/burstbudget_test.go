package core

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A budgetTest is a node that admits 16 requests, whose handlers wait until finish is called.
type budgetTest struct {
	*testCore
	proceed           chan struct{}
	lockKey           string // of the next requests
	running           sync.WaitGroup
	rejected, counted atomic.Int64
}

func newBudgetTest(t *testing.T) *budgetTest {
	b := &budgetTest{testCore: newHouse(t), proceed: make(chan struct{})}
	b.pipeline.budget = newBurstBudget(Options{MaxInFlight: 16, Overloaded: func() { b.counted.Add(1) }}, b.pipeline.throttles)
	return b
}

// wait is a handler that is slow within the node.
func (b *budgetTest) wait(*tx) (reply, error) {
	<-b.proceed
	return emptyReply(), nil
}

// callDatabase is a handler whose external system hangs.
func (b *budgetTest) callDatabase(t *tx) (reply, error) {
	t.System = []byte("hung database")
	t.First = append(t.First, b.hang)
	t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("user")})
	return emptyReply(), nil
}

func (b *budgetTest) hang(context.Context) error {
	<-b.proceed
	return nil
}

// send sends n requests, one after the other, and returns how many were admitted.
func (b *budgetTest) send(n int, class writeClass, mount string, handle func(*tx) (reply, error)) int {
	before := b.rejected.Load()
	for range n {
		b.running.Go(func() {
			r := b.request(handle)
			r.class, r.mount, r.lockKey = class, mount, b.lockKey
			_, err := b.pipeline.submit(b.t.Context(), r)
			if e, ok := errors.AsType[*Error](err); ok && e.RetryAfter == burstRetryAfter && e.Outcome == conclavev1.Outcome_OUTCOME_NOT_DONE {
				b.rejected.Add(1)
			} else if err != nil {
				b.t.Error(err)
			}
		})
		synctest.Wait()
	}
	return n - int(b.rejected.Load()-before)
}

func (b *budgetTest) finish() {
	close(b.proceed)
	b.running.Wait()
	if budget := b.pipeline.budget; budget.free != 12 || len(budget.byGroup) > 0 {
		b.t.Errorf("%d of 12 slots are free, and these groups are left: %v", budget.free, budget.byGroup)
	}
	if b.counted.Load() != b.rejected.Load() {
		b.t.Errorf("%d of %d rejections were counted", b.counted.Load(), b.rejected.Load())
	}
}

// A burst gets half of a node's slots for one class, and three quarters in all. Other requests pass meanwhile.
func TestBurstsLeaveSlotsForOtherRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBudgetTest(t)
		for _, c := range []struct {
			class    writeClass
			admitted int
		}{{writeClass{"first", 1}, 8}, {writeClass{"second", 1}, 3}, {writeClass{"third", 1}, 1}, {writeClass{"fourth", 1}, 0}, {writeClass{}, 20}} {
			if got := b.send(20, c.class, "", b.wait); got != c.admitted {
				t.Errorf("%d requests of the class %q were admitted, want %d", got, c.class.name, c.admitted)
			}
		}
		b.finish()
	})
}

// Requests for a hung directory and a hung database leave slots for the others of their class.
func TestHungSystemsDoNotFillAClass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBudgetTest(t)
		class := writeClass{name: "issuing"}
		directory := func(*tx) (reply, error) {
			select {
			case <-b.proceed:
				return emptyReply(), nil
			default:
				return reply{}, &engine.Question{Put: b.hang}
			}
		}
		if got := b.send(20, class, "auth/ldap/", directory); got != 8 {
			t.Errorf("%d requests wait for the directory, want 8", got)
		}
		if got := b.send(20, class, "database/", b.callDatabase); got != 3 {
			t.Errorf("%d requests wait for the database, want 3", got)
		}
		if got := b.send(20, class, "database/", func(*tx) (reply, error) { return emptyReply(), nil }); got != 20 {
			t.Errorf("%d of 20 requests that need neither were served", got)
		}
		b.finish()
	})
}

// A request that is rejected for its external system still waits for the audit log. If it no longer counted, a flood of such requests
// would take the slots that are reserved for reads.
func TestRejectedRequestsCountUntilTheirResponse(t *testing.T) {
	t.Parallel()
	budget := newBurstBudget(Options{MaxInFlight: 16}, newThrottles())
	var inFlight, waiting int
	for range 100 {
		var slot budgetSlot
		if budget.take(&slot, "issuing") != nil {
			continue
		}
		inFlight++
		if budget.move(&slot, "database") == nil {
			waiting++
		}
	}
	if waiting != 8 || inFlight > 12 {
		t.Errorf("%d requests wait for the database and %d are in flight, want 8 and at most 12", waiting, inFlight)
	}
}

// Lease renewals have no class. Those for a hung database leave slots for other requests, and a burst leaves a slot for them.
func TestRenewalsForAHungSystemLeaveSlots(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		burst    []string // its classes
		admitted int
	}{{nil, 9}, {[]string{"first", "second", "third"}, 1}} {
		synctest.Test(t, func(t *testing.T) {
			b := newBudgetTest(t)
			for _, class := range c.burst {
				b.send(20, writeClass{class, 1}, "", b.wait)
			}
			if got := b.send(20, writeClass{}, "sys/", b.callDatabase); got != c.admitted {
				t.Errorf("with a burst of %q, %d renewals wait for the database, want %d", c.burst, got, c.admitted)
			}
			if got := b.send(20, writeClass{}, "secret/", b.wait); got != 20 {
				t.Errorf("%d of 20 other requests were admitted", got)
			}
			if err := b.pipeline.budget.move(&budgetSlot{}, "hung database"); err == nil || !strings.Contains(err.Error(), "external system") {
				t.Errorf("got %v, want a rejection that names the cause", err)
			}
			b.rejected.Add(1)
			b.finish()
		})
	}
}

// Renewals of one lease wait for its write lock, and so never reach the hung database. They too leave slots for other requests.
func TestRequestsBehindAHungWriteLeaveSlots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newBudgetTest(t)
		b.lockKey = "a lease"
		if got := b.send(20, writeClass{}, "sys/", b.callDatabase); got != 9 {
			t.Errorf("%d renewals of one lease wait, want 9", got)
		}
		b.lockKey = "another lease"
		if got := b.send(20, writeClass{}, "sys/", b.callDatabase); got != 1 {
			t.Errorf("%d renewals of another lease wait, want 1", got)
		}
		b.lockKey = ""
		if got := b.send(20, writeClass{name: "unauthenticated"}, "", b.wait); got != 2 {
			t.Errorf("%d logins were admitted, want 2", got)
		}
		b.finish()
	})
}

func TestRequestWithoutAMountReturnsItsSlot(t *testing.T) {
	t.Parallel()
	budget, slot := newBurstBudget(Options{MaxInFlight: 16}, newThrottles()), &budgetSlot{}
	if err := errors.Join(budget.move(slot, "database"), budget.move(slot, "")); err != nil {
		t.Fatal(err)
	}
	budget.release(slot)
	if budget.free != 12 {
		t.Errorf("%d of 12 slots are free", budget.free)
	}
}
