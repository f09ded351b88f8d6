package ui

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A Request is an API request.
type Request struct {
	Verb  engine.Verb
	Path  string
	Query url.Values
	Body  any           // encoded as a JSON object; optional
	Wrap  time.Duration // if positive, the response is wrapped
	// Once makes the request idempotent across resubmissions of the form.
	Once bool
	// Quiet suppresses the response's warnings, because the view shows them itself.
	Quiet bool
	// Help requests the description of the path instead of its data.
	Help bool
}

// Caller identifies the user, for the methods of Node.
func (v *Visit) Caller() core.Caller {
	c := core.Caller{Address: door.Address(v.r), Reason: v.reason(), Header: v.r.Header.Values}
	if v.posted() { // a cross-site link must not request or consume approvals
		c.Holding = core.HeldRepeated
	}
	if v.session != nil {
		c.Token = redact.New([]byte(v.session.Token))
	}
	return c
}

// Node is for calls that have no API path, such as status and membership.
func (v *Visit) Node() transport.Node { return v.h.Node }

// CA returns the cluster's CA certificates in PEM, or nil. They are public: each TLS handshake depends on them.
func (v *Visit) CA() []byte {
	if v.h.CA == nil {
		return nil
	}
	return v.h.CA()
}

// Do sends a request as the user, and decodes the response data into out unless out is nil.
func (v *Visit) Do(q Request, out any) (*core.Reply, error) {
	path, err := engine.ParseDirectory(q.Path, transport.MaxPath)
	if err != nil {
		return nil, Invalid("This is not a valid path: %v.", err)
	}
	request := core.Request{Verb: q.Verb, Path: path.String(), WrapTTL: q.Wrap, Help: q.Help, Input: engine.Input{Query: q.Query}}
	if q.Body != nil {
		if request.Raw, err = engine.MarshalJSON(q.Body); err != nil {
			return nil, fmt.Errorf("encoding a request of type %T", q.Body) // json's error may quote the body
		}
		if request.Input.Body, err = engine.ParseBody(request.Raw); err != nil {
			return nil, Invalid("This cannot be sent: %v.", err)
		}
	}
	if q.Once {
		request.IdempotencyKey = v.OnceKey(q.Verb.String(), request.Path, string(request.Raw)+q.Query.Encode())
	}
	reply, err := v.serve(request)
	if err != nil {
		return nil, err
	}
	if !q.Quiet {
		v.Warn(reply.Warnings...)
	}
	if out == nil || reply.Data == nil {
		return reply, nil
	}
	if data, err := json.Marshal(reply.Data); err != nil || json.Unmarshal(data, out) != nil {
		return nil, fmt.Errorf("a response of type %T does not fit a %T", reply.Data, out)
	}
	return reply, nil
}

// localReadTimeout is how long a page with Alone set waits for a quorum.
const localReadTimeout = 1500 * time.Millisecond

// serve sends a request. A page with Alone set falls back to this node's local state if there is no quorum. It tries the quorum
// first, because this node may not know yet that a session has started or ended.
func (v *Visit) serve(request core.Request) (*core.Reply, error) {
	if v.page.Alone && !v.alone {
		short, cancel := context.WithTimeout(v.Context(), localReadTimeout)
		defer cancel()
		reply, err := v.h.Node.Serve(short, v.Caller(), request)
		if v.alone = Is(err, conclavev1.Reason_REASON_NO_LEADER) || err != nil && short.Err() != nil; !v.alone {
			return reply, err
		}
	}
	if v.alone {
		request.Read = &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_LOCAL}
	}
	return v.h.Node.Serve(v.Context(), v.Caller(), request)
}

// OnceKey returns the idempotency key for a write that a form causes. The form's nonce keeps the hash from revealing what was
// written.
func (v *Visit) OnceKey(about ...string) string {
	once := v.Form.Get(fieldOnce)
	if once == "" {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", append(about, once)))
	return "ui-" + hex.EncodeToString(sum[:16])
}

// Repeatable makes a resubmitted form repeat its writes. It is for forms whose writes are undone when they fail.
func (v *Visit) Repeatable() { v.Form.Del(fieldOnce) }

// Read reads a path into out.
func (v *Visit) Read(path string, out any) error {
	_, err := v.Do(Request{Verb: engine.VerbRead, Path: path}, out)
	return err
}

// List returns the keys below a path. A missing directory has none.
func (v *Visit) List(path string) ([]string, error) {
	var list engine.ListAnswer
	if _, err := v.Do(Request{Verb: engine.VerbList, Path: path}, &list); err != nil && !NotFound(err) {
		return nil, err
	}
	return list.Keys, nil
}

// Write sends body to a path, at most once per form. out may be nil.
func (v *Visit) Write(path string, body, out any) error {
	_, err := v.Do(Request{Verb: engine.VerbWrite, Path: path, Body: body, Once: true}, out)
	return err
}

// Delete deletes a path, at most once per form.
func (v *Visit) Delete(path string) error {
	_, err := v.Do(Request{Verb: engine.VerbDelete, Path: path, Once: true}, nil)
	return err
}

// Ask sends a gRPC request as the user.
func Ask[Resp proto.Message](v *Visit, message proto.Message) (resp Resp, err error) {
	answer, err := v.h.Node.Send(v.Context(), v.Caller(), message)
	if err != nil {
		return resp, err
	}
	return answer.(Resp), nil
}

// Rights are the user's capabilities, by path.
type Rights map[string][]string

// Has reports whether any of the capabilities is granted. If the user may not look up their capabilities, it returns true, so
// that all buttons are shown.
func (r Rights) Has(path string, capabilities ...string) bool {
	return r == nil || slices.ContainsFunc(r[path], func(c string) bool { return c == "root" || slices.Contains(capabilities, c) })
}

// Rights looks up the user's capabilities, so that a view can hide buttons whose requests would be denied.
func (v *Visit) Rights(paths ...string) (Rights, error) {
	var rights Rights
	_, err := v.Do(Request{Verb: engine.VerbWrite, Path: "sys/capabilities-self", Body: map[string]any{"paths": paths}}, &rights)
	if Denied(err) {
		return nil, nil
	}
	return rights, err
}

// Is reports whether a request failed with the given reason.
func Is(err error, reason conclavev1.Reason) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Reason == reason
}

// NotFound reports whether err means that the path does not exist.
func NotFound(err error) bool { return Is(err, conclavev1.Reason_REASON_NOT_FOUND) }

// Denied reports whether err means that permission was denied.
func Denied(err error) bool { return Is(err, conclavev1.Reason_REASON_DENIED) }

// A Mount is a mount in which the user has some permission.
type Mount struct {
	Path        string            `json:"-"` // ends in a slash; starts with auth/ for an auth method
	Type        string            `json:"type"`
	Accessor    string            `json:"accessor"`
	Description string            `json:"description"`
	Options     map[string]string `json:"options"`
}

// Versioned reports whether it is a KV version 2 mount.
func (m Mount) Versioned() bool { return m.Type == "kv" && m.Options["version"] == "2" }

// Mounts returns the secrets engine mounts, sorted by path.
func (v *Visit) Mounts() []Mount { return v.mounts }

// Logins returns the auth method mounts, sorted by path.
func (v *Visit) Logins() []Mount { return v.logins }

// MountOf returns the mount that contains a path, and the rest of the path.
func (v *Visit) MountOf(path string) (m Mount, rest string, err error) {
	for _, m := range slices.Concat(v.mounts, v.logins) {
		if rest, ok := strings.CutPrefix(path, m.Path); ok {
			return m, rest, nil
		} else if path+"/" == m.Path {
			return m, "", nil
		}
	}
	return m, "", Gone("No mount that you can access exists at this address. It may have been moved or removed.", path)
}

// LinkTo returns the URL of a mount's view.
func (v *Visit) LinkTo(m Mount) string {
	for _, view := range v.h.views {
		if view.Engine == m.Type && (m.Type != "kv" || m.Versioned()) {
			return Link(view.Home, m.Path)
		}
	}
	return Link("/ui/engines/", m.Path)
}

func (v *Visit) readMounts() error {
	var all struct{ Secret, Auth map[string]Mount }
	if err := v.Read("sys/internal/ui/mounts", &all); err != nil {
		return err
	}
	sorted := func(prefix string, of map[string]Mount) (list []Mount) {
		for _, path := range slices.Sorted(maps.Keys(of)) {
			m := of[path]
			m.Path = prefix + path
			list = append(list, m)
		}
		return list
	}
	v.mounts, v.logins = sorted("", all.Secret), sorted("auth/", all.Auth)
	return nil
}
