package provision

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// A world is one request, and the object that it creates in an external system.
type world struct {
	t       *testing.T
	store   *enginetest.Store
	answers engine.Answers
	exists  bool
}

func (w *world) Undo(*engine.Call, []byte) (func(context.Context) error, error) {
	return func(context.Context) error { w.exists = false; return nil }, nil
}

func (*world) Renew(*engine.Call, []byte, time.Time) (func(context.Context) error, error) {
	return nil, errors.ErrUnsupported
}

// run runs a handler once, as core does: it answers its question, or commits its changes.
func (w *world) run(continued bool, handle func(*engine.Call) error) engine.Answer {
	tx := w.store.Begin("m")
	c := &engine.Call{Tx: tx, Rand: rand.Reader, Answers: &w.answers, Continued: continued}
	answer, err := c.Run(func() (any, error) { return nil, handle(c) })
	if question, ok := errors.AsType[*engine.Question](err); ok {
		err = question.Put(w.t.Context())
	} else if err == nil {
		for _, act := range answer.Before {
			err = errors.Join(err, act(w.t.Context()))
		}
		err = errors.Join(err, tx.Commit())
	}
	if err != nil {
		w.t.Fatal(err)
	}
	return answer
}

func (w *world) issue(c *engine.Call) error {
	_, err := Run(c, func() (*Plan[struct{}], *struct{}, error) {
		return &Plan[struct{}]{System: "s", Create: func(context.Context) (Issued[struct{}], error) {
			w.exists = true
			return Issued[struct{}]{}, nil
		}}, nil, nil
	})
	return err
}

func TestAnObjectSurvivesOnlyWithALease(t *testing.T) {
	for _, outcome := range []string{"finished", "crashed", "suspended"} {
		w := &world{t: t, store: enginetest.NewStore(time.Unix(1<<30, 0))}
		wakes := w.run(false, w.issue).Wakes
		if w.exists {
			t.Fatal("the object exists before its record")
		}
		w.run(true, w.issue)
		if outcome == "suspended" {
			w.store.Advance(settleTime)
		}
		leased := false
		if outcome != "crashed" {
			leased = w.run(true, w.issue).Intent != nil
		}
		w.store.Advance(wakes[0].In)
		w.run(false, func(c *engine.Call) error { return Wake(c, w, wakes[0].For) })
		if want := outcome == "finished"; w.exists != want || leased != want {
			t.Errorf("%s: the object exists: %v; it has a lease: %v", outcome, w.exists, leased)
		}
	}
}
