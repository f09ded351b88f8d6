package core

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file has the pipeline's metrics and trace spans.

// A requestResult classifies the outcome of a request for metrics.
type requestResult int

const (
	resultOK       requestResult = iota
	resultDenied                 // the caller lacks a token or a permission
	resultRejected               // the request is invalid or cannot be fulfilled
	resultFailed                 // the node, the cluster or an external system failed
)

var resultCount = [...]string{"ok", "denied", "refused", "failed"}

// failures are the error reasons that are not the caller's fault.
var failures = []conclavev1.Reason{conclavev1.Reason_REASON_SEALED, conclavev1.Reason_REASON_NO_LEADER, conclavev1.Reason_REASON_OVERLOADED,
	conclavev1.Reason_REASON_UNKNOWN_OUTCOME, conclavev1.Reason_REASON_DISK_FULL, conclavev1.Reason_REASON_INTERNAL, conclavev1.Reason_REASON_OUTSIDE}

func resultOf(refusal *Error) requestResult {
	switch {
	case refusal == nil:
		return resultOK
	case refusal.Reason == conclavev1.Reason_REASON_DENIED, refusal.Reason == conclavev1.Reason_REASON_UNAUTHENTICATED:
		return resultDenied
	case slices.Contains(failures, refusal.Reason):
		return resultFailed
	}
	return resultRejected
}

type byResult [len(resultCount)]atomic.Uint64

// requestMetrics counts requests since the process started. It takes no lock.
type requestMetrics struct {
	requests  byResult
	durations metrics.Histogram
	commits   metrics.Histogram
	logins    map[string]*byResult // by auth method type; the keys never change
	overLimit [len(dataKinds)]atomic.Uint64
}

func newRequestMetrics(catalog Catalog) *requestMetrics {
	t := &requestMetrics{logins: map[string]*byResult{}}
	for kind, b := range catalog.Auth {
		if manifest.Of(b, nil, nil).Login.Users != manifest.Tokens {
			t.logins[kind] = new(byResult)
		}
	}
	return t
}

// observe counts a client request and annotates its trace span. routed is nil if no route was found.
func (t *requestMetrics) observe(ctx context.Context, began time.Time, routed *plan, id string, err error) {
	var refusal *Error
	s := span.Of(ctx)
	if err != nil {
		refusal = fault.Explain(err, false)
		s.Word("conclave.reason", refusal.Reason.String())
		if full, ok := refusal.Cause.(dataKind); ok {
			t.overLimit[full].Add(1)
		}
	}
	end := resultOf(refusal)
	t.requests[end].Add(1)
	t.durations.Observe(time.Since(began))
	s.Word("conclave.request_id", id)
	if routed == nil || routed.mount == nil {
		return
	}
	if s.On() {
		s.Word("conclave.operation", routed.access.Capability.String())
		s.Word("conclave.mount_type", routed.mount.Type)
		s.Word("conclave.route", routed.match.Route.Path) // the route's pattern, with {path...} instead of the name
	}
	if logins := t.logins[routed.mount.Type]; logins != nil && routed.match.Route.Open && strings.HasPrefix(routed.mount.Path, "auth/") {
		logins[end].Add(1)
	}
}

// Numbers returns the pipeline's metrics.
func (p *Pipeline) Numbers() metrics.Samples {
	t := p.metrics
	all := metrics.Samples{metrics.RequestDuration.Shows(&t.durations), metrics.CommitDuration.Shows(&t.commits)}
	for i, word := range resultCount {
		all = append(all, metrics.Requests.Is(float64(t.requests[i].Load()), word))
	}
	for i, s := range dataKinds {
		all = append(all, metrics.OverStorageLimit.Is(float64(t.overLimit[i].Load()), s.name))
	}
	for _, kind := range slices.Sorted(maps.Keys(t.logins)) {
		n := t.logins[kind]
		all = append(all,
			metrics.Logins.Is(float64(n[resultOK].Load()), kind, resultCount[resultOK]),
			metrics.Logins.Is(float64(n[resultDenied].Load()+n[resultRejected].Load()), kind, resultCount[resultRejected]),
			metrics.Logins.Is(float64(n[resultFailed].Load()), kind, resultCount[resultFailed]))
	}
	return all
}

// CountRotations counts the passwords that all mounts rotate.
func (p *Pipeline) CountRotations(ctx context.Context) (sum engine.RotationCounts, err error) {
	err = eachBackend(ctx, p, func(h *manifest.Hooks) engine.Rotating { return h.Rotating }, func(b engine.Rotating, c *engine.Call) error {
		n, err := b.CountRotations(c)
		sum.Well, sum.Failing = sum.Well+n.Well, sum.Failing+n.Failing
		return err
	})
	return sum, err
}

// timedLedger is a Ledger that measures and traces the time spent waiting for the cluster.
type timedLedger struct {
	Ledger
	commits *metrics.Histogram
}

func (l timedLedger) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	began, step := time.Now(), span.Step(ctx, "commit")
	result, err := l.Ledger.Propose(step.Into(ctx), b)
	if err == nil {
		l.commits.Observe(time.Since(began))
		step.Number("conclave.index", int64(result.Index))
	}
	step.End(err != nil)
	return result, err
}

func (l timedLedger) ReadIndex(ctx context.Context) (uint64, error) {
	step := span.Step(ctx, "confirm with the quorum")
	index, err := l.Ledger.ReadIndex(ctx)
	step.End(err != nil)
	return index, err
}

func (l timedLedger) WaitApplied(ctx context.Context, index uint64) error {
	if index == 0 { // any view will do
		return l.Ledger.WaitApplied(ctx, index)
	}
	step := span.Step(ctx, "catch up")
	err := l.Ledger.WaitApplied(ctx, index)
	step.End(err != nil)
	return err
}

// traceExternal runs a request's call to an external system as a span of its trace. A panic in it becomes an error.
func traceExternal(ctx context.Context, act func(context.Context) error) error {
	step := span.Step(ctx, "outside")
	err := panics.Catch(func() error { return act(ctx) })
	step.End(err != nil)
	return err
}
