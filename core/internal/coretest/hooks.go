package coretest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// Rand is a random source that a hook can make fail.
type Rand struct{ Hook atomic.Pointer[func() error] }

func (d *Rand) Read(p []byte) (int, error) {
	if ask := d.Hook.Load(); ask != nil && *ask != nil {
		if err := (*ask)(); err != nil {
			return 0, err
		}
	}
	return rand.Read(p)
}

// Ledger runs hooks between the evaluation of a request and its commit.
type Ledger struct {
	core.Ledger
	Mu              sync.Mutex
	BeforePropose   func()
	BeforeReadIndex func()                 // runs before a read index is returned
	ReadIndexErr    error                  // the error of a read index
	Reject          func(*fsm.Batch) error // decides a batch's error before it is proposed; nil: none
}

// RejectKind returns a hook that rejects batches with an operation of the given kind.
func RejectKind(kind fsm.OperationKind, err error) func(*fsm.Batch) error {
	return func(b *fsm.Batch) error {
		if slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return op.Kind == kind }) {
			return err
		}
		return nil
	}
}

func (l *Ledger) ReadIndex(ctx context.Context) (uint64, error) {
	l.Mu.Lock()
	confirm := l.BeforeReadIndex
	l.BeforeReadIndex = nil
	l.Mu.Unlock()
	if confirm != nil {
		confirm()
	}
	if l.ReadIndexErr != nil {
		return 0, l.ReadIndexErr
	}
	return l.Ledger.ReadIndex(ctx)
}

func (l *Ledger) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	l.Mu.Lock()
	before, refuse := l.BeforePropose, l.Reject
	l.BeforePropose = nil
	l.Mu.Unlock()
	if before != nil {
		before()
	}
	if refuse != nil {
		if err := refuse(b); err != nil {
			return fsm.Result{}, err
		}
	}
	return l.Ledger.Propose(ctx, b)
}

// AuditLog is an in-memory audit log that can be made to fail.
type AuditLog struct {
	Mu      sync.Mutex
	Entries []audit.Entry
	FailOn  audit.Type
	Err     error // nil: a disk-full error
}

func (l *AuditLog) Append(ctx context.Context, e *audit.Entry) error {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	if err := ctx.Err(); err != nil {
		return err
	}
	if e.Type == l.FailOn {
		if l.Err != nil {
			return l.Err
		}
		return errors.New("the disk is full")
	}
	l.Entries = append(l.Entries, *e)
	return nil
}

func (l *AuditLog) Close() error { return nil }

func (l *AuditLog) Last() audit.Entry {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return l.Entries[len(l.Entries)-1]
}

// Text returns all entries as text.
func (l *AuditLog) Text() string {
	l.Mu.Lock()
	defer l.Mu.Unlock()
	return fmt.Sprintf("%+v", l.Entries)
}

// LoseResponse commits the next batch with an operation of the given kind, and reports its outcome as unknown.
func (o *Harness) LoseResponse(kind fsm.OperationKind) {
	lost := false
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if lost || RejectKind(kind, fsm.ErrUnknown)(b) == nil {
			return nil
		}
		lost = true
		if _, err := o.Ledger.Ledger.Propose(o.T.Context(), b); err != nil {
			return err
		}
		return fmt.Errorf("the answer was lost: %w", fsm.ErrUnknown)
	}
}

// Interleave sends a request through another node just before the next batch is proposed.
func (o *Harness) Interleave(verb engine.Verb, path, body string) {
	o.Ledger.BeforePropose = func() {
		if _, err := o.SendOnceTo(o.NewNode(), "", 0, o.Root, verb, path, body); err != nil {
			o.T.Errorf("%s meanwhile: %v", path, err)
		}
	}
}

func HasKind(b *fsm.Batch, kind fsm.OperationKind) bool {
	return RejectKind(kind, errors.New("it has"))(b) != nil
}
