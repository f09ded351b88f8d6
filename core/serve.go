package core

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Request is a request by verb and path.
type Request struct {
	Verb  engine.Verb
	Path  string // with the mount, without a leading slash
	Input engine.Input
	typed typed // instead of Input; see Send
	// Help requests a description of the path instead of a response.
	Help bool
	// Head means that the caller of a read wants only the response headers. Only routes that return an engine.Raw and write nothing
	// accept it, because other reads may create a credential that would never be delivered.
	Head bool
	// Public limits the request to routes that return only public data and write nothing. It is for listeners without TLS.
	Public bool
	// MountTypes, if not empty, limits the request to mounts of these types. Otherwise a mistyped mount could store a plaintext that was
	// sent to be encrypted.
	MountTypes []string
	// A positive WrapTTL wraps the response for that long.
	WrapTTL time.Duration
	Read    *conclavev1.ReadOptions
	// IdempotencyKey makes retries safe: requests with the same key are executed once, and get the same response. "": every request
	// is executed.
	IdempotencyKey string
	// Raw is the body as it was sent. The audit log shows hashes of its values.
	Raw []byte

	form     engine.Form                         // see Reply
	identify func(*tx) (*tokens.Identity, error) // replaces the caller's token; see ServeAs
	bound    *boundInput                         // nil: Input is decoded for each run
}

// ErrNoRoute: the path is in a mount, but matches none of its routes.
var ErrNoRoute = errors.New("unsupported path")

// ErrNoVerb: the path exists, but does not support this verb.
var ErrNoVerb = errors.New("unsupported operation")

// unsupported returns the error for a request that matches no route. The hint points to the mount's help, which lists its routes.
func unsupported(cause error) error {
	e := fault.Refuse(conclavev1.Reason_REASON_INVALID, cause.Error(), "list the paths of a mount: conclave api path-help MOUNT")
	e.Cause = cause
	return e
}

// Serve executes a request, and returns its response. The steps are in this file, in order, up to submit (pipeline.go).
func (p *Pipeline) Serve(ctx context.Context, c Caller, q Request) (*Reply, error) {
	value, id, err := p.submitWithMFA(ctx, c, &q)
	if err != nil {
		return nil, err
	}
	reply := value.(*Reply)
	reply.RequestID, reply.Form = id, q.form
	if raw := reply.Raw(); raw != nil && raw.Stream != nil {
		stream := raw.Stream
		raw.Stream = func(ctx context.Context, w io.Writer) error {
			if err := stream(ctx, w); err != nil {
				return fault.Explain(err, false)
			}
			return nil
		}
	}
	return reply, nil
}

// submitWithMFA is submitByPath for a caller who may have sent an MFA code in a header, as Vault's clients do. If the request is denied
// for lack of MFA, the code is verified in a separate request, and the first is retried. So a client may send the same code with
// several requests.
func (p *Pipeline) submitWithMFA(ctx context.Context, c Caller, q *Request) (value any, id string, err error) {
	value, id, err = p.submitByPath(ctx, c, q)
	var refusal *Error
	if !errors.As(err, &refusal) || !refusal.NeedsFactor || len(factors.Sent(c)) == 0 {
		return value, id, err
	}
	shown, err := engine.MarshalJSON(factors.Sent(c))
	if err != nil {
		return nil, id, refusal
	}
	proof := &Request{Verb: engine.VerbWrite, Path: mounts.SystemPath + ProvePath, Input: engine.Input{Body: engine.Object{"mfa_payload": shown}}}
	if _, id, err := p.submitByPath(ctx, c, proof); err != nil {
		return nil, id, err
	}
	return p.submitByPath(ctx, c, q)
}

// submitByPath submits a request, and returns a Reply or, for a typed request, a message. id identifies the request in the audit log.
func (p *Pipeline) submitByPath(ctx context.Context, c Caller, q *Request) (value any, id string, err error) {
	var routed *plan
	defer func(began time.Time) { p.metrics.observe(ctx, began, routed, id, err) }(time.Now())
	keys, err := p.gate.open()
	if err != nil {
		return nil, "", fault.Explain(err, false)
	}
	r := &request{
		body: q.Raw, message: q.typed.message, caller: c, name: q.idempotencyName(), lockKey: q.Path, read: q.Read, approval: approvalState{q: q},
	}
	r.route = routeByPath(ctx, r, q, &routed)
	r.idempotency, err = idempotencyOf(r.name, q)
	if err != nil {
		return nil, "", fault.Explain(err, false)
	}
	m, route := p.predictRoute(ctx, keys, q)
	if route != nil {
		r.prepareForRoute(m, route, q)
	}
	value, err = p.submit(ctx, r)
	if routed == nil && r.class != (writeClass{}) { // a login that was rejected before its evaluation counts too
		routed = &plan{mount: m, match: engine.Match{Route: route}}
	}
	return value, r.id, err
}

// prepareForRoute sets the request's queue and lock, and whether it writes, from the route that it is expected to match.
func (r *request) prepareForRoute(m *mounts.Mount, route *engine.Route, q *Request) {
	r.writes = route.Writes
	r.mount = m.Path
	r.class = classOf(route, m.Manifest.ClassOf(route), q)
	switch name := q.Input.Body[route.Lane]; {
	case route.Parallel:
		r.lockKey = ""
	case route.Together != "":
		r.lockKey = "\x00" + route.Together // no path begins with a NUL
	case name != nil: // as if the path contained it
		r.lockKey += "/" + strings.Trim(string(name), `"`)
	}
}

// idempotencyName returns the name under which idempotency records identify this kind of request.
func (q *Request) idempotencyName() string {
	switch {
	case q.typed.message != nil:
		return q.typed.method
	case q.Help:
		return "help " + q.Path
	}
	return q.Verb.String() + " " + q.Path
}
