package engine

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"slices"
	"time"
)

// Verb is what a client wants to do with a path. It follows from the HTTP method, and determines the capability
// that a policy must grant.
type Verb uint8

const (
	VerbRead   Verb = iota + 1
	VerbList        // the names directly below a path
	VerbWrite       // create or update; see WithExists
	VerbPatch       // change a part
	VerbDelete      // remove
	VerbScan        // the names below a path, at any depth
)

// Lists reports whether a verb asks for the names in a directory, so that its path is that of a directory.
func (v Verb) Lists() bool { return v == VerbList || v == VerbScan }

func (v Verb) String() string {
	if names := [...]string{"", "read", "list", "write", "patch", "delete", "scan"}; int(v) < len(names) {
		return names[v]
	}
	return fmt.Sprintf("Verb(%d)", uint8(v))
}

// A Call is one run of a request: its transaction, caller and mount, and the parts of the response other than its data. It is
// valid only during the transaction. A request may run several times, and nothing carries over from one run to the next.
type Call struct {
	Tx
	Context context.Context
	Caller  Caller
	Mount   Mount
	Rand    io.Reader
	Path    string // of the request, with the mount
	Wraps   bool   // the caller wants the response wrapped
	// Continued: the request has committed before and has asked for Again.
	Continued bool
	// Watched means that the response is not sent, but compared with the previous one. Countdowns such as TTLs must then stay
	// constant.
	Watched bool
	Answers *Answers // to Ask and Work
	// Clock is the source of Wall; nil: the call does not run in a node.
	Clock func() time.Time

	answer Answer
}

// Wall returns the median of the members' wall clocks. Use it for any time that another system verifies or has signed, such as a
// certificate's validity. Unlike Now it can jump in either direction, so the cluster's own expiry must never depend on it.
// Outside a node, Wall calls fallback.
func (c *Call) Wall(fallback func() time.Time) time.Time {
	if c.Clock == nil {
		return fallback()
	}
	return c.Clock()
}

// Caller is what an engine may know of the caller.
type Caller struct {
	DisplayName string
	EntityID    string
	// TokenID identifies the caller's token without revealing it. Records that belong to a token, as in a
	// cubbyhole, are below it. Empty: the request needs no token.
	TokenID string
	Owns    bool       // the token can own records: see Tx.PutOwned
	Address netip.Addr // zero: unknown
	// Certificates are the caller's TLS client certificates, leaf first. The caller has the leaf's key, but the chain has not been
	// verified.
	Certificates []*x509.Certificate
}

// Mount describes the mount and its settings.
type Mount struct {
	ID       string // never changes
	Path     string // ends in a slash; may change
	Accessor string
	Type     string
	Options  map[string]string
	// DefaultTTL and MaxTTL are those of leases and tokens: the mount's, or else the system's.
	DefaultTTL, MaxTTL time.Duration
}

// Answer is the result of a handler's run.
type Answer struct {
	Data     any // a pointer to the route's response; nil: no data
	Warnings []string
	// Missing means that the object does not exist, or no longer does. Data has what is known about it.
	Missing bool
	// LeaseDuration is how long a reader may cache the response; 0 if unspecified. It does not imply a lease.
	LeaseDuration time.Duration
	// LeaseID is the id of the lease that comes with the response. LeaseDuration is then its time to live.
	LeaseID   string
	Renewable bool
	Login     *Login
	Gives     Path     // see Call.Gives
	EndTokens []string // names; see Call.EndTokens
	TellOf    []string // names; see Call.TellOfTokens
	Intent    *Intent
	// Before, Again, Timely and Wakes are what the methods of Call with these names asked for.
	Before []func(context.Context) error
	Again  bool
	Timely bool
	Wakes  []Wake
	// Refusal: the staged changes are committed, and then the request fails with this error. Data and Login are
	// ignored.
	Refusal error
}

// Accessible is implemented by a response whose credential has an accessor. If the response is wrapped, the recipient of the
// wrapping token also gets the accessor, so that they can look up and revoke a credential that they cannot read.
type Accessible interface{ CredentialAccessor() string }

// Warn adds a warning to the response. It must not contain a secret.
func (c *Call) Warn(format string, args ...any) {
	c.answer.Warnings = append(c.answer.Warnings, fmt.Sprintf(format, args...))
}

// Missing marks the response as describing an object that does not exist.
func (c *Call) Missing() { c.answer.Missing = true }

// UseFor sets how long a reader may cache the response. It creates no lease.
func (c *Call) UseFor(d time.Duration) { c.answer.LeaseDuration = d }

// Leased says that the response comes with a lease.
func (c *Call) Leased(id string, ttl time.Duration, renewable bool) {
	c.answer.LeaseID, c.answer.LeaseDuration, c.answer.Renewable = id, ttl, renewable
}

// A Route is one operation on the paths that match a pattern. Transports, the policy check, the help and the
// OpenAPI document use the table of routes. Make a Route with NewRoute.
type Route struct {
	Verb Verb
	// Path is relative to the mount. It has literal segments and {name} for one segment. {name...} stands for
	// the rest, which must not be empty, {name*} for the rest, which may be empty. Literal segments may follow
	// the rest.
	Path        string
	Summary     string // one line, starting with a verb
	Description string // for help; may be empty
	// Writes: the handler stages changes.
	Writes bool
	// Open routes need no token, because they check a credential of their own.
	Open bool
	// Public routes are Open and return only public data, such as a CRL. The audit log samples their requests, because anyone could
	// otherwise fill it.
	Public bool
	// Anonymous routes also serve callers without a token, but return less.
	Anonymous bool
	// Filtered routes serve any token with a permission in the mount, unless a rule denies their own path. So the handler must
	// return only what the caller's other permissions allow, and change only the caller's own data.
	Filtered bool
	// Sudo routes need the capability sudo, too.
	Sudo bool
	// Parallel means that writes to one path never conflict, because each creates something new, such as a login. Other writes to
	// one path are serialized on each node, so that they do not fail each other's guards and retry.
	Parallel bool
	// Lane optionally names a body field that replaces the last path segment as the write lock's key. Writes are serialized only if
	// it has the same value.
	Lane string
	// Together optionally names a write lock that several routes share, because they change the same record. Otherwise only writes
	// to the same path are serialized.
	Together string
	// Stray routes explain a wrong path. They match only if no other route has the path with any verb; otherwise the error is that
	// the verb is not supported. Help and OpenAPI omit them.
	Stray bool
	// Replaced is the path of the route that replaces this legacy one, with the same variables. Policy rules for that path also
	// apply here, so that a legacy path cannot bypass a rule.
	Replaced string
	// AnyCase routes ignore the case of letters in their path, and so do policy rules.
	AnyCase bool
	// Unmetered routes are exempt from rate limits, because they are needed to correct one, or the cluster itself uses them.
	Unmetered bool
	// ByDefault: in a new cluster, the policy "default" allows this route.
	ByDefault bool
	// Form is the form of the response over HTTP.
	Form Form
	// ContentTypes are the content types of a route whose response is a Raw, the default first.
	ContentTypes []string

	request  *shape
	response reflect.Type
	serve    func(*Call, any) (any, error)
	exists   func(*Call, any) (bool, error)
	methods  []method // see WithMethod
}

// NewRoute completes r with a handler. Req is a struct whose fields are bound by their tags (see Duration for
// the lenient types):
//
//	path:"name"   a variable of the path; with optional:"true", routes whose paths lack it can share the request
//	json:"name"   a field of the body, or a parameter of the query
//	body:"object" the whole body, as an Object
//	doc:"…"       for help and OpenAPI
//	limit:"1MiB"  its maximum size, in KiB or MiB; the default is 64 KiB for a single value, and 256 KiB for a list or object
//	secret:"true" it holds a credential or a secret, so no mount can exempt it from hashing in the audit log; in Resp, too
//	refuse:"name" why:"…"  on a field named _: a request with this field is refused, with this reason
//	accept:"name,name"     on a field named _: these fields are ignored without a warning, because they mean nothing here
//
// A field named _ without a tag has the refuse and accept tags of its type, so that requests can share them.
//
// Resp is a struct, or an Object, that becomes the response's data; struct{} means that there is none. A Resp
// that implements Committer is told of the commit. Raw is a response that is not JSON.
func NewRoute[Req, Resp any](r Route, handle func(*Call, *Req) (*Resp, error)) Route {
	r.request, r.response = shapeOf(reflect.TypeFor[Req](), r.Path), reflect.TypeFor[Resp]()
	r.checkContentTypes()
	r.serve = func(c *Call, in any) (any, error) { return dataOf(handle(c, in.(*Req))) }
	return r
}

// dataOf returns what a handler has answered as the data of an Answer.
func dataOf[Resp any](out *Resp, err error) (any, error) {
	if t := reflect.TypeFor[Resp](); err != nil || out == nil || t.Kind() == reflect.Struct && t.NumField() == 0 {
		return nil, err
	}
	return out, nil
}

// WithExists lets a write distinguish an update from a creation, which need different capabilities. Without it
// every write is an update. Req is the type that NewRoute was given, or a message that the route answers.
func WithExists[Req any](r Route, exists func(*Call, *Req) (bool, error)) Route {
	ask := func(c *Call, in any) (bool, error) { return exists(c, in.(*Req)) }
	if r.request != nil && r.request.of == reflect.TypeFor[Req]() {
		r.exists = ask
		return r
	}
	i := slices.IndexFunc(r.methods, func(m method) bool { return m.request == reflect.TypeFor[*Req]() })
	if i < 0 {
		panic(fmt.Sprintf("engine: route %s does not answer a %v", r.Path, reflect.TypeFor[Req]()))
	}
	r.methods = slices.Clone(r.methods)
	r.methods[i].exists = ask
	return r
}

// A Committer is a response with parts that depend on the commit. The response may have been stored as JSON and
// read back before Committed is called, so everything that Committed needs must be in the JSON.
type Committer interface{ Committed(Commit) }

// Recall turns data that was stored as JSON, a json.RawMessage, back into the type of the route's response if
// that is a Committer or a Raw. All other data stays JSON.
func (r *Route) Recall(data any) (any, error) {
	raw, ok := data.(json.RawMessage)
	if !ok || !r.AnswersRaw() && !reflect.PointerTo(r.response).Implements(reflect.TypeFor[Committer]()) {
		return data, nil
	}
	out := reflect.New(r.response).Interface()
	if json.Unmarshal(raw, out) != nil { // do not return json's error, which may quote the response
		return nil, fmt.Errorf("reading an answer that was kept: it is no %v", r.response)
	}
	return out, nil
}
