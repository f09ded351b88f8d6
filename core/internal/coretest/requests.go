package coretest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	vaulthttp "github.com/conclave-secrets/conclave/transport/http"
)

// Send sends a request with a JSON body.
func (o *Harness) Send(c core.Caller, verb engine.Verb, path, body string) (*core.Reply, error) {
	o.T.Helper()
	q := core.Request{Verb: verb, Path: path, Raw: []byte(body)}
	if body != "" {
		if err := json.Unmarshal([]byte(body), &q.Input.Body); err != nil {
			o.T.Fatal(err)
		}
	}
	return o.Pipeline.Serve(o.T.Context(), c, q)
}

// Must is like Send, and fails the test on an error.
func (o *Harness) Must(c core.Caller, verb engine.Verb, path, body string) *core.Reply {
	o.T.Helper()
	r, err := o.Send(c, verb, path, body)
	if err != nil {
		o.T.Fatalf("%v %s: %v", verb, path, err)
	}
	return r
}

func (o *Harness) CreateToken(body string) (core.Caller, *core.Auth) {
	o.T.Helper()
	a := o.Must(o.Root, engine.VerbWrite, "auth/token/create", body).Auth
	return core.Caller{Token: redact.New(a.Text)}, a
}

// WantReason fails the test unless err has the given reason.
func WantReason(t *testing.T, err error, reason conclavev1.Reason) {
	t.Helper()
	var e *core.Error
	if !errors.As(err, &e) || e.Reason != reason {
		t.Errorf("got %v, want %v", err, reason)
	}
}

const TeamPolicy = `{"policy": "path \"secret/data/team/*\" { capabilities = [\"create\", \"update\", \"read\"] }"}`

func Contains(raw json.RawMessage, part string) bool {
	for i := range len(raw) - len(part) + 1 {
		if string(raw[i:i+len(part)]) == part {
			return true
		}
	}
	return false
}

// httpNode adapts a Harness to the HTTP API.
type httpNode struct {
	vaulthttp.Node // nil: the node's own endpoints are never called
	harness        *Harness
}

func (f httpNode) Serve(ctx context.Context, c core.Caller, q core.Request) (*core.Reply, error) {
	return f.harness.Pipeline.Serve(ctx, c, q)
}
func (httpNode) ClusterID() string                   { return "c1" }
func (f httpNode) Vouch(text string) ([]byte, error) { return f.harness.Gate.Vouch("index", text) }

// SendHTTP sends a raw body with the given content type.
func (o *Harness) SendHTTP(c core.Caller, method, target, kind, body string) (code int, answer string) {
	o.T.Helper()
	r, w := httptest.NewRequest(method, target, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("X-Vault-Token", string(c.Token.Expose()))
	r.Header.Set("Content-Type", kind)
	o.Handler().ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// Handler serves the HTTP API.
func (o *Harness) Handler() http.Handler {
	return vaulthttp.Handler(vaulthttp.Options{Node: httpNode{harness: o}, Logger: slog.New(slog.DiscardHandler)})
}

// DataJSON returns the data of a reply as JSON.
func DataJSON(t *testing.T, r *core.Reply) string {
	t.Helper()
	text, err := json.Marshal(r.Data)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// WantText fails the test unless got contains each part. A part that starts with ! must be absent.
func WantText(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, part := range want {
		if lacks, not := strings.CutPrefix(part, "!"); strings.Contains(got, lacks) == not {
			t.Errorf("want %s in\n%s", part, got)
		}
	}
}

// TokenValid reports whether the caller's token is valid.
func (o *Harness) TokenValid(c core.Caller) bool {
	o.T.Helper()
	_, err := o.Send(c, engine.VerbRead, "auth/token/lookup-self", "")
	var e *core.Error
	if err != nil && (!errors.As(err, &e) || e.Reason != conclavev1.Reason_REASON_UNAUTHENTICATED && e.Reason != conclavev1.Reason_REASON_DENIED) {
		o.T.Fatal(err)
	}
	return err == nil || e.Reason == conclavev1.Reason_REASON_DENIED
}

// MustFail fails the test if the request succeeds.
func (o *Harness) MustFail(c core.Caller, verb engine.Verb, path, body string) {
	o.T.Helper()
	if r, err := o.Send(c, verb, path, body); err == nil {
		o.T.Errorf("%v %s %.200s succeeds: %+v", verb, path, body, r.Answer)
	}
}

// Browse calls a browse route, and formats the response: names with their fields, then the pagination cursor.
func (o *Harness) Browse(c core.Caller, verb engine.Verb, route, asked string) string {
	o.T.Helper()
	path, query, _ := strings.Cut(asked, "?")
	parameters, err := url.ParseQuery(query)
	if err != nil {
		o.T.Fatal(err)
	}
	reply, err := o.Pipeline.Serve(o.T.Context(), c,
		core.Request{Verb: verb, Path: strings.TrimSuffix(route+path, "/"), Input: engine.Input{Query: parameters}})
	if err != nil {
		return err.Error()
	}
	type entry struct {
		Name, State string
		Fields      []struct{ Name string }
	}
	var got struct {
		entry
		Entries []entry
		After   string
	}
	raw, err := json.Marshal(reply.Data)
	if err != nil || json.Unmarshal(raw, &got) != nil || strings.Contains(string(raw), "canary") {
		o.T.Fatalf("%s: %s, %v", asked, raw, err)
	}
	var words []string
	for _, e := range append(got.Entries, got.entry) {
		word := e.Name + e.State
		for _, f := range e.Fields {
			word += "#" + f.Name
		}
		words = append(words, word)
	}
	if got.After != "" {
		words[len(words)-1] = "after " + got.After
	}
	return strings.TrimSpace(strings.Join(words, " "))
}

// CallerWith stores a policy, and returns a caller who has it.
func (o *Harness) CallerWith(name, rules string) core.Caller {
	o.T.Helper()
	o.PutPolicy(name, rules)
	c, _ := o.CreateToken(fmt.Sprintf(`{"policies": [%q]}`, name))
	return c
}

func IsDenied(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_DENIED
}

// Unwrap reports whether unwrapping succeeds, which consumes the token.
func (o *Harness) Unwrap(c core.Caller) bool {
	o.T.Helper()
	_, err := o.Send(c, engine.VerbWrite, "sys/wrapping/unwrap", "")
	return err == nil
}

// SendOnce sends a request with an idempotency key.
func (o *Harness) SendOnce(key string, c core.Caller, verb engine.Verb, path, body string) (*core.Reply, error) {
	o.T.Helper()
	return o.SendOnceTo(o.Pipeline, key, 0, c, verb, path, body)
}

// SendOnceTo is like SendOnce, for a given node and wrap TTL.
func (o *Harness) SendOnceTo(p *core.Pipeline, key string, wrap time.Duration, c core.Caller, verb engine.Verb, path, body string) (*core.Reply, error) {
	o.T.Helper()
	q := core.Request{Verb: verb, Path: path, Raw: []byte(body), IdempotencyKey: key, WrapTTL: wrap}
	if body != "" {
		if err := json.Unmarshal([]byte(body), &q.Input.Body); err != nil {
			o.T.Fatal(err)
		}
	}
	return p.Serve(o.T.Context(), c, q)
}

// Admin returns a caller who is allowed everything but is not root.
func (o *Harness) Admin() core.Caller {
	o.T.Helper()
	o.Must(o.Root, engine.VerbWrite, "sys/policies/acl/all",
		`{"policy": "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"delete\", \"list\", \"sudo\"] }"}`)
	c, _ := o.CreateToken(`{"policies": ["all"], "no_parent": true}`)
	return c
}

// CallerAt returns an unauthenticated caller with an address.
func CallerAt(address string) core.Caller { return core.Caller{Address: netip.MustParseAddr(address)} }

func CallerOf(a *core.Auth) core.Caller { return core.Caller{Token: redact.New(a.Text)} }

// Data decodes the data of a reply.
func Data(t *testing.T, r *core.Reply) (out map[string]any) {
	t.Helper()
	raw, err := json.Marshal(r.Data)
	if err == nil {
		err = json.Unmarshal(raw, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func (o *Harness) PutPolicy(name, text string) {
	o.T.Helper()
	body, err := json.Marshal(map[string]string{"policy": text})
	if err != nil {
		o.T.Fatal(err)
	}
	o.Must(o.Root, engine.VerbWrite, "sys/policies/acl/"+name, string(body))
}

// Watcher receives the events of one watch.
type Watcher struct {
	t       *testing.T
	Changes chan core.Change
	Done    chan error
	Stop    context.CancelFunc
}

func (o *Harness) Watch(c core.Caller, path string, after uint64) *Watcher {
	return o.Listen(func(ctx context.Context, l core.Listener) error {
		return o.Pipeline.Watch(ctx, c, core.Request{Verb: engine.VerbRead, Path: path}, after, l)
	})
}

func (o *Harness) Listen(watch func(context.Context, core.Listener) error) *Watcher {
	ctx, stop := context.WithCancel(o.T.Context())
	l := &Watcher{o.T, make(chan core.Change, 100), make(chan error, 1), stop}
	go func() {
		l.Done <- watch(ctx, core.Listener{Begun: func() error { return nil }, Change: func(c core.Change) error {
			l.Changes <- c
			return nil
		}})
	}()
	return l
}

// Next returns the next change.
func (l *Watcher) Next() core.Change {
	l.t.Helper()
	select {
	case c := <-l.Changes:
		return c
	case err := <-l.Done:
		l.t.Fatalf("the watch ended with %v", err)
	}
	panic("unreachable")
}

// Wait returns the error that ends the watch. It fails the test if a change arrived first.
func (l *Watcher) Wait() error {
	l.t.Helper()
	err := <-l.Done
	if len(l.Changes) > 0 {
		l.t.Errorf("it told of %+v before its end", <-l.Changes)
	}
	return err
}
