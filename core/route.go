package core

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"iter"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/parameters"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
)

// plan is a request routed on one view.
type plan struct {
	filtered bool // see engine.Route
	access   policy.Request
	mount    *mounts.Mount // nil: the request needs none, or nothing is mounted there
	open     bool          // needs no token
	free     bool          // no rate limit applies
	form     engine.Form
	missed   error  // why no route matches; only callers with access to the path are told
	hashAll  bool   // the audit log hashes every field, even exempt ones; see engine.Route
	shown    string // the path for the audit log until a login verifies the name in the real path; "": access.Path
	// creates reports whether a write would create something. nil: it never does.
	creates func() (bool, error)
	handle  func() (reply, error)
	match   engine.Match    // the matching route, or the zero value
	context context.Context // of the handler, if there is a route
	input   any             // the decoded request, as the route takes it
	// unwrapped means that this is a held request, which the caller resumed by sending its wrapping token.
	unwrapped bool
	// shortcuts returns what else the request amounts to; nil: nothing. authorize derives the obstacles from it.
	shortcuts func() ([]shortcut, error)
	obstacles []obstacle
}

// route finds the request's handler. A missing one is reported only after authorization, so that the error reveals nothing.
func route(t *tx, r *request) (*plan, error) {
	t.Caller, t.running, r.parts.done = r.caller, r, nil
	p, err := r.route(t)
	if err != nil {
		return nil, err
	}
	t.trail.routed(p)
	r.access = accessEvent{table: t.Mounts.Cache.Mounts.Load(), plan: p}
	r.access.honey, err = requestsHoneytoken(t, &r.access)
	return p, err
}

// routeByPath returns the routing of a request by verb and path. It stores each plan that it finds in last, for the metrics.
func routeByPath(ctx context.Context, r *request, q *Request, last **plan) func(*tx) (*plan, error) {
	c := r.caller
	return func(t *tx) (*plan, error) {
		out, err := t.plan(ctx, c, q)
		if err != nil {
			return out, err
		}
		out, err = r.approval.route(ctx, t, out)
		if err != nil {
			return out, err
		}
		q.form = out.form
		*last = out
		return out, nil
	}
}

// predictRoute looks up a request's mount and route in the cached mount table. The route is nil if there is none. That shows in
// advance whether the request writes, and which write lock it needs. If the table is stale and a write is taken for a read, it
// becomes a write as soon as it stages something.
func (p *Pipeline) predictRoute(ctx context.Context, keys *keys, q *Request) (*mounts.Mount, *engine.Route) {
	if q.Help {
		return nil, nil
	}
	table := keys.directory.Mounts.Load()
	if table == nil { // the first request since the node was unsealed
		ctx, cancel := begin(ctx)
		defer cancel()
		if p.readLocal(ctx, func(t *tx) (err error) {
			table, err = t.Mounts.Table()
			return err
		}) != nil {
			return nil, nil // the request will run into the same error
		}
	}
	m, rest := table.Serving(q.Verb, q.Path)
	if m == nil || m.Routes == nil {
		return nil, nil
	}
	match, _ := q.match(m.Routes, rest)
	return m, match.Route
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
	anonymous := match.Route.Anonymous && c.Token.Len() == 0
	out.mount = m
	out.open = match.Route.Open || anonymous
	out.access.Sudo = match.Route.Sudo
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
	out.match, out.input, out.context = match, in, ctx
	if more, implies := in.(implying); implies && out.missed == nil {
		out.access.Parameters = withImplied(out.access.Parameters, more)
	}
	if r, exempts := in.(exempting); exempts && out.missed == nil {
		out.access.Parameters = without(out.access.Parameters, r.Unconstrained())
	}
	t.bindHandler(ctx, c, q, out)
	return out, nil
}

// bindHandler sets the functions of a plan that call its route.
func (t *tx) bindHandler(ctx context.Context, c Caller, q *Request, out *plan) {
	m, in := out.mount, out.input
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
	if m.Manifest.ShortcutsOf(out.match.Route) != nil {
		out.shortcuts = func() ([]shortcut, error) { return shortcutsOf(out, call) }
	}
	out.handle = func() (reply, error) {
		t.setCaller(call)
		t.Glance = t.Glance || out.match.Route.Public
		r, err := callBackend(&backendCall{t: t, call: call, mount: m, match: out.match, input: in, q: q})
		if out.match.Route.Open { // out.open may be set later: see planHelp
			t.trail.named(q.Path, cmp.Or(err, r.rejection))
		}
		return r, err
	}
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

// exempting is a request with fields that the parameter rules of policies do not see.
type exempting interface {
	Unconstrained() []string
}

func without(sent iter.Seq2[string, any], names []string) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		for name, value := range sent {
			if !slices.Contains(names, name) && !yield(name, value) {
				return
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
