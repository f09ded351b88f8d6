package core

import (
	"cmp"
	"context"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/scan/match/kept"
)

// A Call is one run of a request to core's own backends (package sys). It extends engine.Call with the caller's permissions and
// with each subpackage's view of the transaction: c.Mounts, c.Leases and so on.
type Call struct {
	*engine.Call
	callerAccess
}

// callOf extends an engine.Call with what only core's own backends may use. Only this package calls those backends.
func callOf(c *engine.Call) *Call { return &Call{c, c.Tx.(*mounted).callerAccess} }

// SudoAt reports whether the caller has the capability sudo on a path, which need not be that of the request.
func (c *Call) SudoAt(path string) bool { return c.callerAccess.MaySudo(path) }

// MayAt reports whether the caller may use verb on a path, which need not be in the request's mount.
func (c *Call) MayAt(path string, verb engine.Verb) bool { return c.callerAccess.May(path, verb) }

// MayAlsoAt reports whether the policies would allow this request, with its parameters, on an alternative path to the same thing.
func (c *Call) MayAlsoAt(path string) bool { return c.asked != nil && c.allowedAt(path) }

// allowedAt evaluates the current request with another path.
func (t callerAccess) allowedAt(path string) bool {
	other := *t.asked
	other.access.Path = path
	return t.decide(&other).Allowed
}

// NewRoute is engine.NewRoute for core's own backends.
func NewRoute[Req, Resp any](r engine.Route, handle func(*Call, *Req) (*Resp, error)) engine.Route {
	return engine.NewRoute(r, func(c *engine.Call, req *Req) (*Resp, error) {
		return handle(callOf(c), req)
	})
}

// WithExists is engine.WithExists for core's own backends.
func WithExists[Req any](r engine.Route, exists func(*Call, *Req) (bool, error)) engine.Route {
	return engine.WithExists(r, func(c *engine.Call, req *Req) (bool, error) {
		return exists(callOf(c), req)
	})
}

// References is manifest.Path.Moved for core's own backends.
func References(find func(*Call, *manifest.Change) (*[]manifest.Reference, error)) func(*engine.Call, manifest.Change) ([]manifest.Reference, error) {
	return func(c *engine.Call, change manifest.Change) ([]manifest.Reference, error) {
		all, err := find(callOf(c), &change)
		return *cmp.Or(all, new([]manifest.Reference)), err
	}
}

// Items is safeguard.Safeguard.Find for core's own backends.
func Items(find func(*Call) ([]string, error)) func(*engine.Call) ([]string, error) {
	return func(c *engine.Call) ([]string, error) { return find(callOf(c)) }
}

// WithMethod is engine.WithMethod for core's own backends.
func WithMethod[Req, Resp proto.Message](r engine.Route, method string, handle func(*Call, Req) (Resp, error), finish func(Resp, engine.Commit)) engine.Route {
	return engine.WithMethod(r, method, func(c *engine.Call, req Req) (Resp, error) {
		return handle(callOf(c), req)
	}, finish)
}

// A callerAccess answers a handler's questions about the caller's identity and permissions. It implements engine.Rights and
// engine.Authors.
type callerAccess struct{ *tx }

// CallerToken returns the token that the caller sent, which may be invalid.
func (t callerAccess) CallerToken() redact.Bytes { return t.Caller.Token }

// CallerPolicies returns the policies of the caller's token, and whether it is a root token.
func (t callerAccess) CallerPolicies() (names []string, root bool) {
	if t.Tokens.Who == nil {
		return nil, false
	}
	return t.Tokens.Who.Token.Policies, t.Tokens.Who.Token.Root
}

// MayAny reports whether the caller has any capability below a mount's path.
func (t callerAccess) MayAny(path string) bool {
	return t.Tokens.Who != nil && t.Tokens.Who.ACL.MayAny(path)
}

func (t callerAccess) May(path string, verbs ...engine.Verb) bool {
	for _, v := range verbs {
		if t.Tokens.Who == nil || !t.Tokens.Who.ACL.Decide(policy.Request{Path: path, Capability: rights.CapabilityOf(v),
			Reason: t.Caller.Reason, Proved: t.Tokens.Who.Proved}).Allowed {
			return false
		}
	}
	return t.Tokens.Who != nil
}

// Could implements engine.Sight.
func (t callerAccess) Could(path string, v engine.Verb) bool {
	if t.Tokens.Who == nil {
		return false
	}
	req := policy.Request{Path: path, Capability: rights.CapabilityOf(v)}
	why := t.Tokens.Who.ACL.Decide(req).Why
	return why != policy.NoRule && why != policy.Denied && why != policy.CapabilityMissing && (why == policy.Granted || !t.Tokens.Who.ACL.Awaits(req))
}

// MaySudo reports whether the caller has the capability sudo on a path.
func (t callerAccess) MaySudo(path string) bool {
	if t.Tokens.Who == nil {
		return false
	}
	// This checks only the path. The request itself was already authorized with its parameters.
	req := policy.Request{Path: path, Capability: policy.CapabilityUpdate, Sudo: true, Reason: t.Caller.Reason, Proved: t.Tokens.Who.Proved}
	if t.asked != nil && t.asked.access.Path == path {
		req.Approved = t.asked.access.Approved
	}
	d := t.Tokens.Who.ACL.Decide(req)
	return d.Sudo && d.Why != policy.Denied && d.Why != policy.CapabilityMissing && d.Why != policy.FactorRequired && !t.Tokens.Who.ACL.Awaits(req)
}

func (t callerAccess) MayBelow(path string) bool {
	return t.asked != nil && t.allowedAt(strings.TrimSuffix(t.asked.access.Path, "/")+"/"+path)
}

// Kept returns the index for comparing values with the secrets that the cluster stores.
func (t callerAccess) Kept() kept.Values {
	p, keys, index := t.pipeline, t.keys, t.View.Index()
	return kept.Values{Memory: keys.kept, Barrier: keys.barrier, View: func(ctx context.Context, read func(*mounts.Tx) error) error {
		return p.readLocalAt(ctx, keys, index, func(t *tx) error { return read(&t.Mounts) })
	}}
}

// Remembered returns this node's singleton of type T, which starts as the zero value and lasts until the node is sealed. Requests
// share it, so it must do its own locking.
func Remembered[T any](c *Call) *T {
	return memo.Instance[T](&c.keys.memories)
}
