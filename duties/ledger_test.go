package duties

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/seal"
)

// fakeCluster is a cluster that records its calls, and returns scripted results.
type fakeCluster struct {
	done    string
	answers []error
}

func (e *fakeCluster) next(what string) error {
	e.done += what + " "
	if len(e.answers) == 0 {
		return nil
	}
	err := e.answers[0]
	e.answers = e.answers[1:]
	return err
}

func (e *fakeCluster) Look(context.Context, func(*upkeep.Tx) error) error   { return e.next("look") }
func (e *fakeCluster) Commit(context.Context, func(*upkeep.Tx) error) error { return e.next("commit") }
func (e *fakeCluster) Step(context.Context, string, string, func(*upkeep.Tx) error) error {
	return e.next("step")
}

// An audit log's head is anchored when it is new, and again after a failure.
func TestNewHeadsAreNoted(t *testing.T) {
	ledger, head, there := &fakeCluster{}, audit.Head{}, true
	a := &Anchors{Cluster: ledger, Node: "n1", Head: func() (audit.Head, bool) { return head, there }, Now: time.Now}
	for i, c := range []struct {
		seq     uint64
		there   bool
		answer  error
		commits int // so far
	}{{1, false, nil, 0}, {1, true, nil, 1}, {1, true, nil, 1}, {2, true, errors.New("no leader"), 2}, {2, true, nil, 3}, {2,
		true, nil, 3}, {3, false, nil, 3}, {3, true, nil, 4}} {
		head.Seq, there, ledger.answers = c.seq, c.there, []error{c.answer}
		if err := a.Note(t.Context()); !errors.Is(err, c.answer) || strings.Count(ledger.done, "commit") != c.commits {
			t.Errorf("look %d: %v, and so far it was asked to %q; want %d commits", i+1, err, ledger.done, c.commits)
		}
	}
}

// unknownMembers is a membership that is not known yet.
type unknownMembers struct{}

func (unknownMembers) Members() []string                                 { return nil }
func (unknownMembers) Revisions(context.Context) map[string]fsm.Revision { return nil }

// While the leader does not know the members, it changes nothing that they share, because it could leave one behind.
func TestNothingChangesForUnknownMembers(t *testing.T) {
	ledger, waited := &fakeCluster{}, 0
	d := New(ledger, time.Now, slog.New(slog.DiscardHandler))
	if err := errors.Join(d.AdvanceGossipKey(t.Context(), unknownMembers{}, &GossipWatch{}),
		d.AdvanceAuthority(t.Context(), unknownMembers{}, &waited)); err != nil || ledger.done != "" {
		t.Errorf("it was asked to %q, %v", ledger.done, err)
	}
}

// A leader's version is eventually recorded, exactly once. Failures are logged, except on a sealed node.
func TestVersionsAreNotedInTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		ledger := &fakeCluster{answers: []error{fmt.Errorf("looking: %w", seal.ErrSealed), errors.New("no view"), nil, errors.New("no leader"), nil, nil}}
		began := time.Now()
		New(ledger, time.Now, slog.New(slog.NewTextHandler(&log, nil))).NoteVersion(t.Context(), "1.0.0")
		if got := strings.Count(log.String(), "job=version"); ledger.done != "look look look step look step " ||
			got != 2 || time.Since(began) > 6*time.Second {
			t.Errorf("it was asked to %q in %v, and the log tells of %d failures, want 2", ledger.done, time.Since(began), got)
		}
	})
}
