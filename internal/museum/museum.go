// Package museum has the compatibility fixtures: data that earlier releases wrote, with requests and the responses
// that they must get. Its tests open each fixture with the current source and use the records in it.
//
// A fixture is a directory below pieces, named after its release, and is never regenerated:
//
//	nodes.tar.gz   the data directories node1, node2 and node3. From a57c83e2 on, two of the nodes were killed, so
//	               their Raft logs have a journal
//	contents.json  Contents
//	snapshot       a snapshot of the final state; the oldest fixtures have none
//
// Certificates and leases in a fixture expire, so the tests set the nodes' clocks to Contents.At.
//
// A release that stores something new gets a fixture. Add the new records to package collect, whose coverage.go lists
// the record types. It needs PostgreSQL and about three minutes. Then check the fixture against the release itself,
// at once, because a release's clock cannot be set:
//
//	go run ./internal/museum/collect --binary FILE --release NAME
//	go test ./internal/museum -run /NAME -binary FILE
package museum

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

// Host is the loopback address that the node with this index has to itself: what the
// directories say about where the others are has to be true when they are opened.
func Host(node int) string { return fmt.Sprintf("127.77.0.%d", node+1) }

// Nodes is how many nodes a piece has.
const Nodes = 3

// Contents says how a piece is opened, and what is in it. The secrets are of a cluster
// that nobody ever used.
type Contents struct {
	Release  string            `json:"release"`
	At       time.Time         `json:"at"`     // when it was put away; its certificates and some of its contents end within a month
	Shares   []string          `json:"shares"` // any two of them open it
	Tokens   map[string]string `json:"tokens"` // by name; "root" has all rights
	Exhibits []Exhibit         `json:"exhibits"`

	// Fixtures before a57c83e2 lack the following.

	Steps        []Exhibit         `json:"steps,omitempty"`        // requests that change the state; sent once, in order, after the Exhibits
	Key          []byte            `json:"key,omitempty"`          // PKCS #1; signs JWTs, certificates, EC2 documents and passkey assertions
	Certificates map[string][]byte `json:"certificates,omitempty"` // client certificates for Key, by name
	Values       map[string]string `json:"values,omitempty"`       // generated values that tests need, such as a TOTP URL
}

// An Exhibit is a question that a piece answered in its time.
type Exhibit struct {
	Path           string              `json:"path"`
	Options        map[string][]string `json:"options,omitempty"`
	List           bool                `json:"list,omitempty"`
	Body           map[string]any      `json:"body,omitzero"`  // it is sent to the path, as for a login
	Once           bool                `json:"once,omitempty"` // the answer uses up what was asked for
	IdempotencyKey string              `json:"idempotency_key,omitempty"`
	Await          bool                `json:"await,omitempty"`   // the response depends on a background job, so a step polls for it
	Node           string              `json:"node,omitempty"`    // only this node knows; empty: all do
	As             string              `json:"as"`                // the name of a token
	Refused        string              `json:"refused,omitempty"` // the reason; then there is no answer
	Answer         json.RawMessage     `json:"answer,omitempty"`  // what of it does not change with time
}

// Ask asks the exhibit's question. An answer that was refused is one, too.
func (e Exhibit) Ask(ctx context.Context, c *client.Client) (answer json.RawMessage, refused string, err error) {
	got, err := e.send(ctx, c)
	if failed := client.AsError(err); failed != nil && (failed.Reason == client.ReasonDenied || e.Body != nil || e.Refused != "") {
		return nil, string(failed.Reason), nil
	}
	if err != nil {
		return nil, "", err
	}
	if got.Auth != nil { // the token is a new one each time
		answer, err = json.Marshal(map[string]any{"policies": got.Auth.Policies, "metadata": got.Auth.Metadata})
		return answer, "", err
	}
	if got.Data.IsZero() {
		return json.RawMessage("{}"), "", nil
	}
	return json.RawMessage(got.Data.Reveal()), "", nil
}

func (e Exhibit) send(ctx context.Context, c *client.Client) (*client.Answer, error) {
	o := client.PathOptions{Parameters: e.Options, WriteOptions: client.WriteOptions{IdempotencyKey: e.IdempotencyKey}}
	switch {
	case e.Body != nil:
		return c.Paths.Write(ctx, e.Path, e.Body, o)
	case e.List:
		return c.Paths.List(ctx, e.Path, o)
	}
	return c.Paths.Read(ctx, e.Path, o)
}

// Check tells whether an answer of today has all that the exhibit's has. It may have more.
func (e Exhibit) Check(answer json.RawMessage, refused string) error {
	if refused != e.Refused {
		return fmt.Errorf("%s as %s: refused as %q, it was %q", e.Path, e.As, refused, e.Refused)
	}
	if e.Refused != "" {
		return nil
	}
	then, now, err := decodeBoth(e.Answer, answer)
	if err != nil {
		return fmt.Errorf("%s: %w", e.Path, err)
	}
	if where := missing(then, now, ""); where != "" {
		return fmt.Errorf("%s as %s: %s\n then %s\n now  %s", e.Path, e.As, where, e.Answer, answer)
	}
	return nil
}

func decodeBoth(a, b json.RawMessage) (x, y any, err error) {
	for from, to := range map[*json.RawMessage]*any{&a: &x, &b: &y} {
		decoder := json.NewDecoder(bytes.NewReader(*from))
		decoder.UseNumber()
		if err := decoder.Decode(to); err != nil {
			return nil, nil, err
		}
	}
	return x, y, nil
}

// missing says where now lacks something that then has; empty: nowhere. Lists are
// compared without their order.
func missing(then, now any, at string) string {
	switch then := then.(type) {
	case map[string]any:
		fields, ok := now.(map[string]any)
		if !ok {
			return at + " is no object any more"
		}
		for name, value := range then {
			if _, there := fields[name]; !there {
				return at + "." + name + " is gone"
			}
			if where := missing(value, fields[name], at+"."+name); where != "" {
				return where
			}
		}
		return ""
	case []any:
		items, ok := now.([]any)
		if !ok {
			return at + " is no list any more"
		}
		for _, value := range then {
			if !slices.ContainsFunc(items, func(item any) bool { return missing(value, item, at) == "" }) {
				return fmt.Sprintf("%s lacks %v", at, value)
			}
		}
		return ""
	}
	if then != now {
		return fmt.Sprintf("%s is %v, it was %v", at, now, then)
	}
	return ""
}

// Steady is what two answers to one question, a moment apart, have in common: without
// what counts down, and without what is different each time.
func Steady(a, b json.RawMessage) (json.RawMessage, error) {
	x, y, err := decodeBoth(a, b)
	if err != nil {
		return nil, err
	}
	return json.Marshal(common(x, y))
}

func common(a, b any) any {
	x, isObject := a.(map[string]any)
	y, both := b.(map[string]any)
	if !isObject || !both {
		return a
	}
	out := map[string]any{}
	for name, value := range x {
		other, there := y[name]
		_, object := value.(map[string]any)
		if there && (object || missing(value, other, "") == "" && missing(other, value, "") == "") {
			out[name] = common(value, other)
		}
	}
	return out
}
