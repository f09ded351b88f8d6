package coretest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Responder runs incidents on a Harness in which a vendor's key is rotated.
type Responder struct {
	Usage
	Vendor *Vendor
	Caller core.Caller
	// cut is the number of the request whose response is lost, after which the responder's machine is gone; 0: none.
	CrashAt, Sent int
}

var ErrCrashed = errors.New("the machine is gone")

func (r *Responder) Do(_ context.Context, verb engine.Verb, path string, fields map[string]any, out any) error {
	if r.Sent++; r.CrashAt > 0 && r.Sent > r.CrashAt {
		return ErrCrashed
	}
	body, err := json.Marshal(fields)
	reply, failure := r.Send(r.Caller, verb, path, string(body))
	if r.Sent == r.CrashAt {
		return ErrCrashed
	}
	if err = cmp.Or(err, failure); err != nil || out == nil {
		return err
	}
	raw, err := engine.MarshalJSON(reply.Data)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, out)
}

func (r *Responder) Missing(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_NOT_FOUND
}

func (r *Responder) Passing(error) bool { return false }

func NewResponder(t *testing.T) *Responder {
	r := &Responder{Usage: NewUsage(t), Vendor: &Vendor{Passwords: []string{"first"}, KeyOnly: true}}
	r.RecordToFile()
	server := testnet.Serve(t, r.Vendor)
	r.Caller = r.Root
	r.Write("secret/data/app/api", `{"data": {"key": "first"}}`)
	r.Write("secret/rotators/app/api",
		fmt.Sprintf(`{"url": %q, "username": "conclave", "password": "Hook0password", "fields": "key", "rotation_period": "240h", "grace_period": "1h"}`,
			server.URL))
	r.Write("secret/rotate/app/api", `{"now": true}`)
	r.Elapse(time.Minute)
	return r
}

func (r *Responder) Runner() incident.Runner { return incident.Runner{API: r} }

func (r *Responder) Open(w incident.Wish) *incident.Incident {
	r.T.Helper()
	r.FlushUsage()
	w.Since = r.Now().Add(-insight.Month)
	plan, err := incident.Plan(r.T.Context(), r, w)
	if err == nil {
		plan, err = r.Runner().Open(r.T.Context(), plan)
	}
	if err != nil {
		r.T.Fatal(err)
	}
	return plan
}

// Run continues a stored incident, and checks the states of its steps.
func (r *Responder) Run(id int, want ...string) *incident.Incident {
	r.T.Helper()
	i, err := r.Runner().Load(r.T.Context(), fmt.Sprint(id))
	if err != nil {
		r.T.Fatal(err)
	}
	if err := r.Runner().Run(r.T.Context(), i); err != nil {
		r.T.Fatal(err)
	}
	var got []string
	for _, s := range i.Steps {
		got = append(got, fmt.Sprint(s.Kind, " ", s.State))
	}
	if want != nil && !slices.Equal(got, want) {
		r.T.Fatalf("got %q, want %q\n%+v", got, want, i.Steps)
	}
	return i
}

// ConfirmAll settles the unfinished steps of some kinds with a reason, as a person does.
func (r *Responder) ConfirmAll(id int, kinds ...incident.Kind) *incident.Incident {
	r.T.Helper()
	i := r.Load(id)
	for n, s := range i.Steps {
		if !s.Settled() && slices.Contains(kinds, s.Kind) {
			r.Write(fmt.Sprint(i.Path(), "/steps/", n+1), fmt.Sprintf(`{"state": %q, "note": "confirmed: checked"}`, s.ConfirmedState()))
		}
	}
	return r.Load(id)
}

// ApproveAll approves the steps that ask for it, and runs the incident.
func (r *Responder) ApproveAll(id int) *incident.Incident {
	r.T.Helper()
	i := r.Load(id)
	for n, s := range i.Steps {
		if s.Settled() || !s.Unapproved() {
			continue
		}
		if err := r.Runner().Approve(r.T.Context(), i, n); err != nil {
			r.T.Fatal(err)
		}
	}
	return r.Run(id)
}

// ConfirmNotSecret confirms the manual step whose only leaked values are those of some fields.
func (r *Responder) ConfirmNotSecret(id int, fields string) {
	r.T.Helper()
	i := r.Load(id)
	n := slices.IndexFunc(i.Steps, func(s incident.Step) bool { return s.Kind == incident.Replace && s.Leaked == fields })
	if n < 0 {
		r.T.Fatalf("no manual step waits for %s: %+v", fields, i.Steps)
	}
	r.Write(fmt.Sprint(i.Path(), "/steps/", n+1), `{"state": "done", "note": "confirmed: settings"}`)
}

func (r *Responder) Version() uint64 {
	return Insight[insight.Detail](r.Usage, "secret/app/api", "").Secret.Version
}

func (r *Responder) Load(id int) *incident.Incident {
	r.T.Helper()
	i, err := (&Responder{Usage: r.Usage, Caller: r.Root}).Runner().Load(r.T.Context(), fmt.Sprint(id))
	if err != nil {
		r.T.Fatal(err)
	}
	return i
}

// NewResponderAtLevel7 returns a cluster at feature level 7, which stores no fingerprints.
func NewResponderAtLevel7(t *testing.T) *Responder {
	o := NewWith(t, nil)
	b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: levels.People}}}
	if r, err := o.Ledger.Propose(t.Context(), b); err != nil || r.Code != fsm.Applied {
		t.Fatalf("%+v, %v", r, err)
	}
	return &Responder{Usage: Usage{o}, Caller: o.Root}
}

// WithMissingNode reports a further node, whose audit log is missing. If that has the records, no search returns any.
type WithMissingNode struct {
	incident.API
	HasRecords bool
}

func (a WithMissingNode) Do(ctx context.Context, verb engine.Verb, path string, fields map[string]any, out any) error {
	err := a.API.Do(ctx, verb, path, fields, out)
	if page, is := out.(*auditlog.Records); is {
		page.Nodes = append(page.Nodes, auditlog.Node{ID: "n2", Name: "n2", Error: "it is down"})
		if a.HasRecords {
			page.Records = nil
		}
	}
	return err
}

// OpenWithoutNode opens and runs an incident while the node that has all audit records is down.
func (r *Responder) OpenWithoutNode(w incident.Wish) *incident.Incident {
	r.T.Helper()
	r.FlushUsage()
	w.Since = r.Now().Add(-insight.Month)
	partial := incident.Runner{API: WithMissingNode{r, true}}
	i, err := incident.Plan(r.T.Context(), partial.API, w)
	if err == nil {
		i, err = partial.Open(r.T.Context(), i)
	}
	if err == nil {
		err = partial.Run(r.T.Context(), i)
	}
	if err != nil {
		r.T.Fatal(err)
	}
	return i
}
