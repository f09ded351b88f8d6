package core

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/progress"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A watch reports every change in the result of a read, so that the client need not poll.
//
// A transaction records everything that a result depends on as guards: the caller's token and policies, the mount, and the
// records that were read. The watch keeps these guards. When one fails, it reads again and reports if the result has changed:
//
//	read ─► report, if the result is new ─► wait until a guard fails or something expires ─► read
//
// Invariant: before each report, the caller is authenticated and authorized on the view that shows the change. So a caller who
// has lost permission, or whose token is no longer valid, gets an error and nothing after it.
//
// A report has the index of the change, not the new value. A client that wants the value reads it, and that read is audited. A
// client that was disconnected resumes at any node from the last index that it saw.
//
// Example: a thousand applications watch app/db. Bob writes version 4 at index 812. On each node, one goroutine sees that the
// head of app/db has changed since index 790, and wakes the watches there. Each of them reads, and reports 812. Carol's token was
// revoked at 805, so her watch ends with "the token is not valid".

// A Change is what a watch reports.
type Change struct {
	Index uint64
	// Gone: there is nothing to read, or it was deleted.
	Gone bool
	// Answer is the current result of the read, a *Reply or a message, from which the transport takes the version. It is nil if
	// Gone.
	Answer any
}

// A Listener gets the reports of a watch. If it returns an error, the watch ends.
type Listener struct {
	// Ending is closed when the node stops, which ends the watch with an error that says so. It may be nil.
	Ending <-chan struct{}
	// Begun is called once, after the watch is authorized and before the first change.
	Begun  func() error
	Change func(Change) error
	// Progress, unless it is nil, is called at the start and then regularly. All changes up to index have been reported.
	Progress func(index uint64) error
}

func (l Listener) progress(index uint64) error {
	if l.Progress == nil {
		return nil
	}
	return l.Progress(index)
}

// Watch reports changes in the result of q, until it is cancelled, the caller loses permission, or the node loses contact with the
// leader. It first reports the current state, unless nothing has changed since the index after. If after is 0, it always does.
func (p *Pipeline) Watch(ctx context.Context, c Caller, q Request, after uint64, l Listener) error {
	w := &watch{p: p, caller: c, q: &q}
	if err := w.permit(ctx); err != nil {
		return err
	}
	seen, err := w.readOnNewGoroutine(ctx, after)
	if err != nil {
		return fault.Explain(err, false)
	}
	if err := l.Begun(); err != nil {
		return err
	}
	// After a forced promotion, the client may have seen a change that is lost.
	news := after == 0 || epoch.Of(after) < epoch.Of(seen.change.Index) || seen.change.Gone || seen.walked ||
		uint64(max(seen.newest, seen.replaced)) > after
	var reported time.Time
	for first, undone := true, false; ; first = false {
		if news || undone {
			if err := l.Change(seen.change); err != nil {
				return err
			}
			reported = time.Now()
		}
		if news {
			w.onReport()
		}
		for _, record := range seen.parts { // the caller has their current values, or has just been told to read them
			record()
		}
		if first || !news {
			if err := l.progress(seen.change.Index); err != nil {
				return err
			}
		}
		seen.change.Answer, seen.parts = nil, nil
		if err := p.watches.wait(ctx, l, &seen.basis); err != nil {
			return err
		}
		now, err := w.readOnNewGoroutine(ctx, 0)
		if err != nil {
			return fault.Explain(err, false)
		}
		// The client's read after a report may have returned a later value, which was undone before this watch saw it. Progress
		// would confirm that value.
		undone = l.Progress != nil && now.newest > seen.newest && time.Since(reported) < progress.Stale
		if now.newest <= seen.newest && now.digest == seen.digest {
			now.parts = nil
		}
		news, seen = now.digest != seen.digest || now.change.Gone != seen.change.Gone, now
	}
}

// WatchMessage is Watch for a read given as a gRPC message.
func (p *Pipeline) WatchMessage(ctx context.Context, c Caller, read proto.Message, after uint64, l Listener) error {
	q, err := typedRequest(read)
	if err != nil {
		return fault.Explain(err, false)
	}
	return p.Watch(ctx, c, *q, after, l)
}

// watch is an active watch.
type watch struct {
	p        *Pipeline
	caller   Caller
	q        *Request
	onReport func() // see request
}

// permit checks the caller's policies in the usual way, so that the audit log records the watch as a read.
func (w *watch) permit(ctx context.Context) error {
	lease := w.q.typed.method == conclavev1.Leases_Lookup_FullMethodName // it has the verb of a write, as in Vault
	if w.q.Verb != engine.VerbRead && w.q.Verb != engine.VerbList && !lease || w.q.WrapTTL > 0 || w.q.Help {
		return fault.Refuse(conclavev1.Reason_REASON_INVALID, "only a read or a list can be watched", "remove the other options from the request")
	}
	// A client that reconnects should try another node at once, and not wait here for a leader.
	if err := w.p.watches.checkContact(); err != nil && !w.p.gate.Sealed() {
		return err
	}
	r := &request{caller: w.caller, watch: true, onReport: func() {}, name: "watch " + w.q.Path, body: []byte(`{"watch":true}`),
		route: func(t *tx) (*plan, error) {
			t.Watched = w.q.Verb == engine.VerbList
			out, err := t.plan(ctx, w.caller, w.q)
			if err == nil {
				out.handle = denialOnly(out)
			}
			return out, err
		}}
	_, err := onNewGoroutine(func() (any, error) { return w.p.submit(ctx, r) })
	w.onReport = r.onReport
	return err
}

// denialOnly returns a handler without a result. A filtered listing is authorized by its own handler, whose denial must be audited.
func denialOnly(p *plan) func() (reply, error) {
	handle := p.handle
	return func() (reply, error) {
		if p.filtered && p.match.Route.Verb == engine.VerbList {
			if _, err := handle(); errors.As(err, new(*engine.DeniedError)) {
				return reply{}, err
			}
		}
		return reply{}, nil
	}
}

// onNewGoroutine runs do on another goroutine and waits for it. A goroutine keeps the stack that it once needed, and a watch is
// idle most of the time. Authorizing and reading need a deep stack, which would be more than half of an idle watch's memory.
func onNewGoroutine[T any](do func() (T, error)) (out T, err error) {
	var panicked any
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer func() { panicked = recover() }()
		out, err = do()
	}()
	<-done
	if panicked != nil {
		panic(panicked) // panic on the goroutine where the transport recovers
	}
	return out, err
}

// readOnNewGoroutine is read on another goroutine.
func (w *watch) readOnNewGoroutine(ctx context.Context, atLeast uint64) (*watchRead, error) {
	return onNewGoroutine(func() (*watchRead, error) { return w.read(ctx, atLeast) })
}

// watchRead is the result of one read.
type watchRead struct {
	change Change
	digest [sha256.Size]byte // of the response
	basis
	newest   fsm.Revision // newest revision of anything that was read
	replaced fsm.Revision // of the last restore or change of mounts, after which a path can have older records than before
	walked   bool         // it also depends on a listing, and no guard covers a new name
	parts    []func()     // see partRecorders
}

// read reads this node's local state, at index atLeast or later.
func (w *watch) read(ctx context.Context, atLeast uint64) (s *watchRead, err error) {
	keys, err := w.p.gate.open()
	if err != nil {
		return nil, err
	}
	if err := w.p.watches.checkContact(); err != nil {
		return nil, err
	}
	view, err := w.p.views.waitForIndex(ctx, atLeast)
	if err != nil {
		return nil, err
	}
	defer closeView(view, &err)
	t := w.p.newTx(view, keys, true)
	t.trail, t.Watched = newAuditTrail(nil, nil), true
	if err := t.FollowRotation(); err != nil {
		return nil, err
	}
	plan, err := w.authorize(ctx, t)
	if err != nil {
		return nil, err
	}
	if plan.open {
		return nil, errWatchToken()
	}
	if route := plan.match.Route; route != nil && route.Stray {
		return nil, unsupported(ErrNoRoute)
	}
	admitted := len(t.Batch.Guards)
	t.Passing = txn.Passing{}
	answer, err := plan.handle()
	if len(t.Batch.Operations) > 0 || len(t.First) > 0 || answer.again || answer.intent != nil || errors.As(err, new(*engine.Question)) {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "reading this path has side effects, so it cannot be watched", "read it when you need it")
	}
	s = &watchRead{change: Change{Index: view.Index()}, passing: t.Passing, walked: view.Walked(), newest: t.revoked}
	s.parts = w.p.partRecorders(keys, t.running.parts.watched)
	if err := s.coverListings(t, plan); err != nil {
		return nil, err
	}
	if err := s.noteReplacements(t); err != nil {
		return nil, err
	}
	for i, g := range t.Batch.Guards {
		if g.Kind == fsm.GuardBefore || g.Kind == fsm.GuardLease || g.Key[0] == byte(txn.SpaceToken) {
			s.own = append(s.own, g)
			continue
		}
		s.guards = append(s.guards, g)
		if i >= admitted {
			s.newest = max(s.newest, g.Revision)
		}
	}
	return s, s.setResult(answer, err, engine.Commit{Index: view.Index(), Time: t.Now()})
}

// authorize runs the stages before handle. Rate limits have counted the watch when it began.
func (w *watch) authorize(ctx context.Context, t *tx) (*plan, error) {
	r := &request{caller: w.caller, anonymousCall: anonymousCall{of: w.p.failureLimiter}, charge: func(*tx, *plan) error { return nil },
		route: func(t *tx) (*plan, error) { return t.plan(ctx, w.caller, w.q) }}
	routed, err := route(t, r)
	if err != nil {
		return nil, err
	}
	identified, err := authenticate(t, r, routed)
	if err != nil {
		return nil, err
	}
	allowed, err := authorize(t, r, identified)
	return allowed.plan, err
}

func errWatchToken() error {
	return fault.Refuse(conclavev1.Reason_REASON_INVALID, "a watch requires a token without a use limit", "use another token")
}

func (s *watchRead) noteReplacements(t *tx) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	restored, err := t.View.SpaceRevision(txn.SpaceRestore)
	s.replaced = max(table.Revision(), restored)
	return err
}

// coverListings makes a watch notice new names, which no guard covers. The keys in a directory of secrets are compared after each entry. Any
// other listing, and a directory that is too large for that, is read again every recheck.
func (s *watchRead) coverListings(t *tx, p *plan) error {
	// A request with parts also iterates over records that do not affect its result.
	s.passing.Clocked = s.passing.Clocked || t.View.Walks() > len(t.listed) && !parts.IsComposite(p.input)
	s.folders = map[string][sha256.Size]byte{}
	var outer fsm.Key // the last directory; its digest covers its subdirectories
	for _, l := range t.listed {
		if l.table != fsm.Secrets {
			s.passing.Clocked = true
			continue
		} else if outer != nil && bytes.HasPrefix(l.prefix, outer) {
			continue
		}
		outer = l.prefix
		switch digest, err := folderDigest(t.View, string(l.prefix)); {
		case errors.Is(err, errLargeFolder):
			s.passing.Clocked = true
		case err != nil:
			return err
		default:
			s.folders[string(l.prefix)] = digest
		}
	}
	return nil
}

// setResult stores the result of a read.
func (s *watchRead) setResult(answer reply, err error, at engine.Commit) error {
	var (
		missing *engine.NotFoundError
		gone    *engine.GoneError
	)
	switch r, _ := answer.value.(*Reply); {
	case errors.As(err, &missing), errors.As(err, &gone), err == nil && r != nil && r.Missing:
		s.change.Gone = true
		return nil
	case err != nil:
		return err
	}
	raw, err := encodeResponse(answer.value)
	if err != nil {
		return err
	}
	s.digest = sha256.Sum256(raw)
	answer.finish(at)
	s.change.Answer = answer.value
	return nil
}

// encodeResponse encodes a response deterministically, so that equal responses have equal encodings.
func encodeResponse(value any) ([]byte, error) {
	var (
		raw []byte
		err error
	)
	if m, ok := value.(proto.Message); ok {
		raw, err = proto.MarshalOptions{Deterministic: true}.Marshal(m)
	} else {
		raw, err = engine.MarshalJSON(value.(*Reply).Data)
	}
	if err != nil {
		return nil, fmt.Errorf("the watched response cannot be encoded")
	}
	return raw, nil
}
