package core

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parameters"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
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

func (p *Pipeline) Serve(ctx context.Context, c Caller, q Request) (*Reply, error) {
	value, id, err := p.serveWithMFA(ctx, c, &q)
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

// serve executes a request, and returns a Reply or, for a typed request, a message. id identifies the request in the audit log.
func (p *Pipeline) serve(ctx context.Context, c Caller, q *Request) (value any, id string, err error) {
	var routed *plan
	defer func(began time.Time) { p.metrics.observe(ctx, began, routed, id, err) }(time.Now())
	keys, err := p.gate.open()
	if err != nil {
		return nil, "", fault.Explain(err, false)
	}
	r := &request{
		body: q.Raw, message: q.typed.message, caller: c, name: q.name(), lockKey: q.Path, read: q.Read, approval: approvalState{q: q},
	}
	r.route = func(t *tx) (*plan, error) {
		out, err := t.plan(ctx, c, q)
		if err == nil {
			out, err = r.approval.route(ctx, t, out)
		}
		if err == nil {
			q.form, routed = out.form, out
		}
		return out, err
	}
	if r.idempotency, err = idempotencyOf(r.name, q); err != nil {
		return nil, "", fault.Explain(err, false)
	}
	if route := p.predictRoute(ctx, keys, q); route != nil {
		r.writes, r.class = route.Writes, classOf(route, q)
		switch name := q.Input.Body[route.Lane]; {
		case route.Parallel:
			r.lockKey = ""
		case route.Together != "":
			r.lockKey = "\x00" + route.Together // no path begins with a NUL
		case name != nil: // as if the path contained it
			r.lockKey += "/" + strings.Trim(string(name), `"`)
		}
	}
	value, err = p.do(ctx, r)
	return value, r.id, err
}

// name returns the request's name in idempotency records.
func (q *Request) name() string {
	switch {
	case q.typed.message != nil:
		return q.typed.method
	case q.Help:
		return "help " + q.Path
	}
	return q.Verb.String() + " " + q.Path
}

// predictRoute looks up a request's route in this node's cached mount table, and returns nil if there is none. That shows in
// advance whether the request writes, and which write lock it needs. If the table is stale and a write is taken for a read, it
// becomes a write as soon as it stages something.
func (p *Pipeline) predictRoute(ctx context.Context, keys *keys, q *Request) *engine.Route {
	if q.Help {
		return nil
	}
	table := keys.directory.Mounts.Load()
	if table == nil { // the first request since the node was unsealed
		ctx, cancel := begin(ctx)
		defer cancel()
		if p.readLocal(ctx, func(t *tx) (err error) {
			table, err = t.Mounts.Table()
			return err
		}) != nil {
			return nil // the request will run into the same error
		}
	}
	m, rest := table.Serving(q.Verb, q.Path)
	if m == nil || m.Routes == nil {
		return nil
	}
	match, _ := q.match(m.Routes, rest)
	return match.Route
}

// match finds the request's route in the table of a mount; see engine.Routes.Find.
func (q *Request) match(routes *engine.Routes, path string) (m engine.Match, known bool) {
	if q.typed.message != nil {
		return routes.Answering(q.typed.method, q.Verb, path)
	}
	return routes.Find(q.Verb, path)
}

// plan routes a request by verb and path.
func (t *tx) plan(ctx context.Context, c Caller, q *Request) (*plan, error) {
	if q.Help {
		return t.planHelp(ctx, c, q)
	}
	sent := q.typed.message != nil
	out := &plan{access: policy.Request{Path: q.Path, Capability: rights.CapabilityOf(q.Verb), Parameters: q.parameters(),
		Wrapped: q.WrapTTL > 0, WrapTTL: q.WrapTTL}}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m, rest := table.Serving(q.Verb, q.Path)
	if m == nil || m.Routes == nil || sent && m.Path != q.typed.mount {
		out.missed = fault.ErrNoMount
		return out, nil
	}
	if len(q.MountTypes) > 0 && !slices.Contains(q.MountTypes, m.Type) {
		out.missed = engine.Invalid("this mount is not of the type %s: name another mount", strings.Join(q.MountTypes, " or "))
		return out, nil
	}
	match, known := q.match(m.Routes, rest)
	switch {
	case !known && sent && q.typed.kind != "":
		out.missed = &engine.InvalidError{Why: "this mount is not of the type " + q.typed.kind + ": use read, write, list and delete with the whole path"}
		return out, nil
	case !known, q.Public && (match.Route == nil || !match.Route.Public || match.Route.Writes):
		out.missed = unsupported(ErrNoRoute)
		return out, nil
	case match.Route == nil, q.Head && (!match.Route.AnswersRaw() || match.Route.Writes):
		out.missed = unsupported(ErrNoVerb)
		return out, nil
	}
	out.mount, out.open, out.access.Sudo = m, match.Route.Open || match.Route.Anonymous && c.Token.Len() == 0, match.Route.Sudo
	out.hashAll, out.free, out.form = !sent && match.Route.Untold(), match.Route.Unmetered, match.Route.Form
	out.filtered, out.access.Normalizer = match.Route.Filtered, (*parameters.Route)(match.Route)
	if out.open {
		out.shown = m.Path + match.Route.Path       // the route's pattern, with {username} instead of the name
		if !strings.HasPrefix(q.Path+"/", m.Path) { // a former path must not bypass the mount's rate limits
			out.access.Path = m.Path + rest
		}
	}
	var in any = q.typed.message
	if !sent {
		in, out.missed = q.bind(&match, rest)
	}
	out.match, out.input = match, in
	if more, implies := in.(implying); implies && out.missed == nil {
		out.access.Parameters = withImplied(out.access.Parameters, more)
	}
	call := &engine.Call{Tx: t.in(m), Context: ctx, Mount: m.Mount, Rand: t.Rand, Path: q.Path, Wraps: q.WrapTTL > 0,
		Continued: t.continued, Watched: t.Watched, Answers: t.Mounts.Answers,
		Clock:  t.WallClock,
		Caller: engine.Caller{Address: c.Address, Certificates: c.Certificates}}
	if q.Verb == engine.VerbWrite {
		out.creates = func() (bool, error) {
			t.setCaller(call)
			return out.match.Creates(call, in)
		}
	}
	if m.Manifest.ShortcutsOf(match.Route) != nil {
		out.shortcuts = func() ([]shortcut, error) { return shortcutsOf(out, call) }
	}
	out.handle = func() (reply, error) {
		t.setCaller(call)
		t.Glance = t.Glance || out.match.Route.Public
		r, err := t.serve(call, m, out.match, in, q)
		if out.match.Route.Open { // out.open may be set later: see planHelp
			t.trail.named(q.Path, cmp.Or(err, r.rejection))
		}
		return r, err
	}
	return out, nil
}

// constant is a request that its handler never modifies. It is decoded only once, which matters if it is large and takes many
// commits.
type constant interface{ Constant() }

// boundInput is a decoded request and the match that has decoded it.
type boundInput struct {
	match engine.Match
	path  string // relative to the mount
	input constant
}

// bind decodes the input for a run of the route's handler.
func (q *Request) bind(match *engine.Match, path string) (any, error) {
	if q.bound != nil && q.bound.match.Route == match.Route && q.bound.path == path {
		*match = q.bound.match
		return q.bound.input, nil
	}
	in, err := match.Bind(q.Input)
	if input, ok := in.(constant); ok && err == nil {
		q.bound = &boundInput{*match, path, input}
	}
	return in, err
}

// implying is a request in which one field implies further values of another. Policy rules for that other field apply to those
// values too.
type implying interface {
	Implied() iter.Seq2[string, any]
}

func withImplied(sent iter.Seq2[string, any], more implying) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for _, part := range []iter.Seq2[string, any]{sent, more.Implied()} {
			for name, value := range part {
				if !yield(name, value) {
					return
				}
			}
		}
	}
}

// parameters iterates over what a request sends, for rules that restrict it.
func (q *Request) parameters() iter.Seq2[string, any] {
	if q.typed.message != nil {
		return parameters.Of(q.typed.message)
	}
	in := q.Input
	return func(yield func(string, any) bool) {
		for name, raw := range in.Body {
			var value any
			if json.Unmarshal(raw, &value) != nil { // cannot happen: transports only pass on valid JSON
				value = string(raw)
			}
			if !yield(name, value) {
				return
			}
		}
		for name, values := range in.Query {
			if _, twice := in.Body[name]; twice || len(values) == 0 {
				continue
			}
			if !yield(name, values[0]) {
				return
			}
		}
	}
}

// setCaller passes the caller's identity to an engine.
func (t *tx) setCaller(call *engine.Call) {
	if t.Tokens.Who != nil && call.Caller.TokenID == "" {
		call.Caller = engine.Caller{DisplayName: t.Tokens.Who.Token.Name, EntityID: t.Tokens.Who.Token.EntityID,
			TokenID: hex.EncodeToString(t.Tokens.Who.Key[1:]), Owns: t.Tokens.Who.Lease != nil && !t.delegated, Address: call.Caller.Address,
			Certificates: call.Caller.Certificates}
	}
}

// helpPath is the route of the system mount that describes paths. It describes a mount only to callers who may
// do something in it.
const helpPath = "sys/internal/help/"

// planHelp routes a help request to the system mount. It needs a token, but no permission beyond the route's own check: whoever
// may use a mount may read its help.
func (t *tx) planHelp(ctx context.Context, c Caller, q *Request) (*plan, error) {
	asked := &Request{Verb: engine.VerbRead, Path: helpPath + q.Path}
	out, err := t.plan(ctx, c, asked)
	if err != nil || out.missed != nil {
		return out, err
	}
	handle := out.handle
	out.open, out.access.Path = true, q.Path
	out.handle = func() (reply, error) {
		if t.Tokens.Who, err = t.Tokens.Identify(c); err != nil {
			return reply{}, err
		}
		return handle()
	}
	return out, nil
}
