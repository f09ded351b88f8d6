package workspace_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

const (
	read, write = engine.VerbRead, engine.VerbWrite
	shop        = environments.Path + "shop"
	password    = "{{conclave:shop/shared/db#password}}"
)

// A world has the project shop with a shared password, and its developer ann.
type world struct {
	coretest.Usage
	ann core.Caller
}

func newWorld(t *testing.T) *world { return worldOf(coretest.NewUsage(t)) }

func worldOf(u coretest.Usage) *world {
	w := &world{Usage: u}
	w.Write("sys/auth/userpass", `{"type": "userpass"}`)
	w.Write("sys/projects/shop", `{"environments": "development,staging,production,shared"}`)
	w.Write("secret/data/shop/shared/db", `{"data": {"password": "s3cret-1"}}`)
	w.ann = w.user("ann", "roles/shop/developer")
	return w
}

func (w *world) user(name, policies string) core.Caller {
	w.T.Helper()
	w.Write("auth/userpass/users/"+name, `{"password": "p", "token_policies": "`+policies+`"}`)
	return w.login(name)
}

func (w *world) login(name string) core.Caller {
	w.T.Helper()
	c := coretest.CallerOf(w.Must(core.Caller{}, write, "auth/userpass/login/"+name, `{"password": "p"}`).Auth)
	c.Holding = core.HeldRepeated
	return c
}

// call sends a request whose body is JSON text or a value, and decodes the response.
func call[T any](w *world, c core.Caller, verb engine.Verb, path string, body any) (out T, _ error) {
	w.T.Helper()
	text, ok := body.(string)
	if !ok {
		raw, err := json.Marshal(body)
		if err != nil {
			w.T.Fatal(err)
		}
		text = string(raw)
	}
	reply, err := w.Send(c, verb, path, text)
	if err == nil {
		err = json.Unmarshal([]byte(coretest.DataJSON(w.T, reply)), &out)
	}
	return out, err
}

func must[T any](w *world, c core.Caller, verb engine.Verb, path string, body any) T {
	w.T.Helper()
	out, err := call[T](w, c, verb, path, body)
	if err != nil {
		w.T.Fatalf("%v %s: %v", verb, path, err)
	}
	return out
}

// edits parses ENVIRONMENT:NAME=VALUE, and ENVIRONMENT:NAME for a removal. A leading ~ makes it personal.
func edits(all ...string) (c environments.Change) {
	for _, text := range all {
		var e environments.Edit
		text, e.Personal = strings.CutPrefix(text, "~")
		e.Environment, text, _ = strings.Cut(text, ":")
		name, value, sets := strings.Cut(text, "=")
		e.Name, e.Unset = name, !sets
		if sets {
			e.Value = &environments.Value{Text: value}
		}
		c.Edits = append(c.Edits, e)
	}
	return c
}

func inherit(environment, from string) environments.Change {
	return environments.Change{Inherit: map[string]string{environment: from}}
}

func (w *world) change(c core.Caller, change environments.Change) environments.Result {
	w.T.Helper()
	return must[environments.Result](w, c, write, shop, change)
}

func (w *world) set(all ...string) {
	w.T.Helper()
	if !w.change(w.ann, edits(all...)).Applied {
		w.T.Fatalf("%q was not applied", all)
	}
}

// rejects checks the error of a request, and that it has changed no secret.
func (w *world) rejects(c core.Caller, path string, body any, want ...string) {
	w.T.Helper()
	const versions = "secret/detailed-metadata/"
	before := coretest.DataJSON(w.T, w.Must(w.Root, engine.VerbScan, versions, ""))
	_, err := call[environments.Result](w, c, write, path, body)
	coretest.WantText(w.T, fmt.Sprint(err), want...)
	if after := coretest.DataJSON(w.T, w.Must(w.Root, engine.VerbScan, versions, "")); after != before {
		w.T.Fatalf("the rejected request has changed\n%s\nto\n%s", before, after)
	}
}

// resolved returns the variables of an environment as NAME=VALUE, or the error.
func (w *world) resolved(c core.Caller, environment string) string {
	w.T.Helper()
	out, err := call[environments.Resolved](w, c, read, environments.Name{Project: "shop", Environment: environment}.Path(), "")
	if err != nil {
		return err.Error()
	}
	var all []string
	for _, name := range slices.Sorted(maps.Keys(out.Variables)) {
		all = append(all, name+"="+out.Variables[name].Text)
	}
	return strings.Join(all, " ")
}

func (w *world) want(c core.Caller, environment, want string) {
	w.T.Helper()
	if got := w.resolved(c, environment); got != want {
		w.T.Fatalf("%s has\n%s\nwant\n%s", environment, got, want)
	}
}

func (w *world) cell(c core.Caller, environment, name string) environments.Variable {
	w.T.Helper()
	table := must[environments.Table](w, c, read, shop, fmt.Sprintf(`{"environments": %q, "variables": %q}`, environment, name))
	if len(table.Environments[0].Variables) != 1 {
		w.T.Fatalf("%s lacks %s: %+v", environment, name, table)
	}
	return table.Environments[0].Variables[0]
}

// audited returns the records of the secrets that do has read or written, as OPERATION PATH OUTCOME.
func (w *world) audited(do func()) string {
	from := len(w.Audit.Entries)
	do()
	var all []string
	for _, e := range w.Audit.Entries[from:] {
		if path, ok := strings.CutPrefix(e.Path, "secret/data/"); ok {
			all = append(all, fmt.Sprint(e.Operation, " ", path, " ", e.Outcome, " ", e.Auth.Name))
		}
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

// rotator gives a secret a rotator with further settings, and returns a function that counts the revocations at its service.
func (w *world) rotator(secret, field, more string) (revoked func() int32) {
	var n atomic.Int32
	service := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var q struct{ Action string }
		if json.NewDecoder(r.Body).Decode(&q) == nil && q.Action == "revoke" {
			n.Add(1)
		}
	}))
	w.T.Cleanup(service.Close)
	w.Write("secret/rotators/"+secret,
		fmt.Sprintf(`{"url": %q, "username": "conclave", "password": "Hook0password", "fields": %q, "rotation_period": "240h"%s}`, service.URL, field, more))
	return n.Load
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}
