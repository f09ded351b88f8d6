// Package testmount runs one secrets engine as core does, on an enginetest.Store with a fake clock: external calls, requests with several
// commits, leases and wake-ups. It needs no core, so an engine's own tests can use it.
//
// Before each run of a handler, it repeats that run with each call of the transaction failing in turn, and reports a handler that hides
// the error. So every scenario also tests its error paths.
//
// Start at New.
package testmount

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/connection"
)

// Start is the time of a new mount.
var Start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// A Mount serves one goroutine, except for Now. A test may change its exported fields between requests.
type Mount struct {
	Store   *enginetest.Store
	Info    engine.Mount
	Context context.Context
	// OnCommit, if set, is called after each commit. Its error ends the request there, as a crash would.
	OnCommit func() error

	// The caller may do everything, except on the API paths in Denied, and has the capability sudo only with Sudo.
	Caller engine.Caller
	Denied []string
	Sudo   bool
	// Watched makes requests those of a watch.
	Watched bool
	// Identity has the caller's values for templates, by names such as "identity.entity.name".
	Identity map[string]string
	// Suspended lists whose credentials are revoked: a display name for personal ones, and "service of NAME" for the others.
	Suspended []string

	// Connections has the JSON of each connection, and Driver is the driver of all types.
	Connections      map[string]string
	Driver           connection.Driver
	PasswordPolicies map[string]string

	// Irrevocable has the kind and the TTL of each credential that was recorded as such, such as "STS session 1h0m0s".
	Irrevocable []string

	t       testing.TB
	backend engine.Backend
	routes  *engine.Routes
	runs    uint64 // seeds Call.Rand
	leases  []*engine.Intent
	wakes   []wake
}

type wake struct {
	at     time.Time
	reason string
}

// New mounts a backend at TYPE/, with a default TTL of an hour and a maximum of 32 days.
func New(t testing.TB, b engine.Backend) *Mount {
	routes, err := b.Routes(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &Mount{Store: enginetest.NewStore(Start), Context: t.Context(), Caller: engine.Caller{DisplayName: "ann", TokenID: "token", Owns: true},
		Info:        engine.Mount{ID: enginetest.Mount, Path: b.Type() + "/", Accessor: "accessor", Type: b.Type(), DefaultTTL: time.Hour, MaxTTL: 768 * time.Hour},
		Connections: map[string]string{}, PasswordPolicies: map[string]string{}, t: t, backend: b, routes: engine.CompileRoutes(routes)}
}

// Now returns the log time, which is also the wall-clock time.
func (m *Mount) Now() time.Time { return m.Store.Begin(m.Info.ID).Now() }

// A Reply is the response to a request.
type Reply struct {
	engine.Answer
	Err error

	t       testing.TB
	request string
}

// Send serves a request. body is JSON text, a value to encode, or nil.
func (m *Mount) Send(verb engine.Verb, path string, body any) *Reply {
	m.t.Helper()
	text, isText := body.(string)
	if !isText {
		text = JSON(body)
	}
	r := &Reply{t: m.t, request: fmt.Sprintf("%v %s %.200s", verb, path, text)}
	var in engine.Input
	match, _ := m.routes.Find(verb, path)
	if err := json.Unmarshal([]byte(text), &in.Body); err != nil || match.Route == nil {
		m.t.Fatalf("%s: there is no such route, or the body is invalid (%v)", r.request, err)
	}
	request, err := match.Bind(in)
	r.Err = err
	if err == nil {
		r.Answer, r.Err = m.serve(path, m.Caller, func(c *engine.Call) (engine.Answer, error) { return match.Serve(c, request) })
	}
	if r.Intent != nil {
		m.leases, r.Err = append(m.leases, r.Intent), r.Intent.Act(m.Context)
	}
	return r
}

// Read is Send without a body.
func (m *Mount) Read(path string) *Reply { return m.Send(engine.VerbRead, path, nil) }

// List is Send without a body.
func (m *Mount) List(path string) *Reply { return m.Send(engine.VerbList, path, nil) }

// Delete is Send without a body.
func (m *Mount) Delete(path string) *Reply { return m.Send(engine.VerbDelete, path, nil) }

// Write is Send for a write.
func (m *Mount) Write(path string, body any) *Reply { return m.Send(engine.VerbWrite, path, body) }

// Call runs a function as a handler, for the optional interfaces of a backend. The function may run several times.
func (m *Mount) Call(do func(*engine.Call) error) *Reply {
	m.t.Helper()
	return m.callAs(m.Caller, do)
}

func (m *Mount) callAs(caller engine.Caller, do func(*engine.Call) error) *Reply {
	m.t.Helper()
	r := &Reply{t: m.t, request: "the call"}
	r.Answer, r.Err = m.serve("", caller, func(c *engine.Call) (engine.Answer, error) {
		return c.Run(func() (any, error) { return nil, do(c) })
	})
	return r
}

// Revoke undoes a lease.
func (m *Mount) Revoke(lease *engine.Intent) *Reply {
	m.t.Helper()
	r := m.effect(func(c *engine.Call, e engine.Effects) (func(context.Context) error, error) {
		return e.Undo(c, lease.Undo)
	})
	if r.Err == nil {
		m.leases = slices.DeleteFunc(m.leases, func(other *engine.Intent) bool { return other == lease })
	}
	return r
}

// Renew extends a lease by its TTL.
func (m *Mount) Renew(lease *engine.Intent) *Reply {
	m.t.Helper()
	return m.effect(func(c *engine.Call, e engine.Effects) (func(context.Context) error, error) {
		return e.Renew(c, lease.Undo, c.Now().Add(lease.TTL))
	})
}

func (m *Mount) effect(plan func(*engine.Call, engine.Effects) (func(context.Context) error, error)) *Reply {
	m.t.Helper()
	return m.callAs(engine.Caller{}, func(c *engine.Call) error {
		act, err := plan(c, m.backend.(engine.Effects))
		c.Before(act)
		return err
	})
}

// Advance moves the clock, and runs the wake-ups at their times. It returns their errors. One that fails is repeated in the next Advance.
func (m *Mount) Advance(d time.Duration) *Reply {
	m.t.Helper()
	r, end := &Reply{t: m.t, request: fmt.Sprint("the wake-ups within ", d)}, m.Now().Add(d)
	var failed []wake
	for len(m.wakes) > 0 {
		slices.SortStableFunc(m.wakes, func(a, b wake) int { return a.at.Compare(b.at) })
		w, waker := m.wakes[0], m.backend.(engine.Waker)
		if w.at.After(end) {
			break
		}
		m.wakes = m.wakes[1:]
		m.Store.Advance(max(0, w.at.Sub(m.Now())))
		if err := m.callAs(engine.Caller{}, func(c *engine.Call) error { return waker.Wake(c, w.reason) }).Err; err != nil {
			m.callAs(engine.Caller{}, func(c *engine.Call) error { return waker.WakeFailed(c, w.reason, err.Error()) }).OK()
			failed, r.Err = append(failed, w), errors.Join(r.Err, err)
		}
	}
	m.wakes = append(m.wakes, failed...)
	m.Store.Advance(end.Sub(m.Now()))
	return r
}

// ErrCrashed is the error of a request that CrashAfter has ended.
var ErrCrashed = errors.New("the node has crashed")

// CrashAfter ends a request once that many more commits have happened.
func (m *Mount) CrashAfter(commits int) {
	m.OnCommit = func() error {
		if commits--; commits == 0 {
			return ErrCrashed
		}
		return nil
	}
}

// JSON encodes a value.
func JSON(v any) string {
	text, err := engine.MarshalJSON(v)
	if err != nil {
		panic(err) // the test is wrong
	}
	return string(text)
}

// OK ends the test unless the request has succeeded.
func (r *Reply) OK() *Reply {
	r.t.Helper()
	if r.Err != nil {
		r.t.Fatalf("%s: %v", r.request, r.Err)
	}
	return r
}

// Get returns a field of a successful response, or "". Text is returned as it is, and other values as JSON.
func (r *Reply) Get(field string) string {
	r.t.Helper()
	var (
		fields map[string]json.RawMessage
		text   string
	)
	if err := json.Unmarshal([]byte(JSON(r.OK().Data)), &fields); err != nil {
		r.t.Fatal(err)
	}
	if json.Unmarshal(fields[field], &text) != nil {
		return string(fields[field])
	}
	return text
}

// Has checks the fields of a successful response. Each want is FIELD=VALUE, with the value as Get returns it.
func (r *Reply) Has(want ...string) *Reply {
	r.t.Helper()
	for _, pair := range want {
		if field, value, _ := strings.Cut(pair, "="); r.Get(field) != value {
			r.t.Errorf("%s: got %s=%s, want %s", r.request, field, r.Get(field), pair)
		}
	}
	return r
}

// Warns checks that a successful response has exactly one warning for each text, which contains it.
func (r *Reply) Warns(want ...string) *Reply {
	r.t.Helper()
	if !slices.EqualFunc(r.OK().Warnings, want, strings.Contains) {
		r.t.Errorf("%s: got the warnings %q, want %q", r.request, r.Warnings, want)
	}
	return r
}

// Fails checks that the error contains a text, and no canary of a stand-in.
func (r *Reply) Fails(want string) {
	r.t.Helper()
	if r.Err == nil || !strings.Contains(r.Err.Error(), want) || strings.Contains(r.Err.Error(), "cAnArY") {
		r.t.Errorf("%s: got the error %v, want %q", r.request, r.Err, want)
	}
}

func failsAs[E error](r *Reply, want string) {
	r.t.Helper()
	r.Fails(want)
	if r.Err != nil && !errors.As(r.Err, new(E)) {
		r.t.Errorf("%s: got a %T (%[2]v), want a %T", r.request, r.Err, *new(E))
	}
}

// Invalid is Fails for an engine.InvalidError.
func (r *Reply) Invalid(want string) { r.t.Helper(); failsAs[*engine.InvalidError](r, want) }

// Denied is Fails for an engine.DeniedError.
func (r *Reply) Denied(want string) { r.t.Helper(); failsAs[*engine.DeniedError](r, want) }

// NotFound is Fails for an engine.NotFoundError.
func (r *Reply) NotFound() { r.t.Helper(); failsAs[*engine.NotFoundError](r, "") }

// Outside is Fails for an engine.OutsideError.
func (r *Reply) Outside(want string) { r.t.Helper(); failsAs[*engine.OutsideError](r, want) }

// Accepted is OK for want "", and otherwise Invalid. It suits a table with both outcomes.
func (r *Reply) Accepted(want string) bool {
	r.t.Helper()
	if want != "" {
		r.Invalid(want)
	} else if r.Err != nil {
		r.t.Errorf("%s: %v", r.request, r.Err)
	}
	return want == "" && r.Err == nil
}
