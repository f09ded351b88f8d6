package core_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The audit log may drop records of unauthenticated requests, which are unbounded. It keeps all records of known callers, of the
// cluster itself, and of requests that may have had an effect. Each has the request's outcome.
func TestRecordsThatAreNeverLeftOut(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ask      func(o *coretest.Harness) error
		stranger bool
		kind     audit.Type
		outcome  audit.Outcome
		who      string
	}{
		"a stranger looks": {func(o *coretest.Harness) error {
			_, err := o.Send(coretest.CallerAt("192.0.2.7"), read, "sys/rekey/init", "")
			return err
		},
			true, audit.TypeAccess, audit.OutcomeOK, ""},
		"an administrator looks": {func(o *coretest.Harness) error { _, err := o.Send(o.Root, read, "sys/rekey/init", ""); return err },
			false, audit.TypeAccess, audit.OutcomeOK, "root"},
		"a stranger fails": {func(o *coretest.Harness) error {
			_, err := o.Send(coretest.CallerAt("192.0.2.7"), write, "sys/wrapping/unwrap", `{"token": "x"}`)
			return err
		},
			true, audit.TypeAccess, audit.OutcomeFailed, ""},
		"what a stranger has begun fails on its way": {func(o *coretest.Harness) error {
			o.Ledger.Reject = coretest.RejectKind(fsm.OpGrantLease, fsm.ErrNotDone)
			_, err := o.Send(coretest.CallerAt("192.0.2.7"), write, "sys/generate-root/attempt", "")
			return err
		}, false, audit.TypeResponse, audit.OutcomeFailed, ""},
		"nobody knows whether a write was done": {func(o *coretest.Harness) error {
			o.Ledger.Reject = coretest.RejectKind(fsm.OpAppendVersion, fsm.ErrUnknown)
			_, err := o.Send(o.Root, write, "secret/data/x", `{"data": {}}`)
			return err
		}, false, audit.TypeResponse, audit.OutcomeUnknown, "root"},
		"the cluster itself fails": {func(o *coretest.Harness) error {
			return o.Pipeline.Step(t.Context(), "test", "sys/test", func(*upkeep.Tx) error { return &engine.InvalidError{Why: "no"} })
		}, false, audit.TypeAccess, audit.OutcomeFailed, "conclave"},
	} {
		o := coretest.New(t)
		err := c.ask(o)
		if e := o.Audit.Last(); (err == nil) != (c.outcome == audit.OutcomeOK) || e.Stranger != c.stranger || e.Type != c.kind ||
			e.Outcome != c.outcome || e.Auth.DisplayName != c.who {
			t.Errorf("%s (%v): recorded as that of a stranger: %v; %s, %s, by %q", name, err, e.Stranger, e.Type, e.Outcome, e.Auth.DisplayName)
		}
	}
}

// A leaked token can be traced: the audit log has the hash of each token in the response that issued it.
func TestTokensAreFoundInTheLog(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/door", `{"type": "door"}`)
	for path, c := range map[string]core.Caller{"auth/token/create": o.Root, "auth/door/login/ann": {}} {
		made := o.Must(c, write, path, `{}`).Auth
		got := map[string]string{}
		for _, f := range o.Audit.Last().Response.Fields {
			got[f.Name] = string(f.Value)
		}
		if got["client_token"] != string(made.Text) || got["accessor"] != made.Token.Accessor {
			t.Errorf("%s: recorded %q", path, got)
		}
	}
}

// A copy of a cluster changes nothing in external systems, even for a request without a lease.
func TestCopiesChangeNothingOutside(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	core.MarkCopied(t, o.Pipeline)
	for range 2 {
		_, err := o.Send(o.Root, write, "acct/moves/pg", `{"name": "x"}`)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_UNSAFE)
	}
	if there := w.AccountNames(); len(there) > 0 {
		t.Errorf("outside there is %q", there)
	}
}

// Sudo extends other capabilities on a path. By itself it grants nothing.
func TestSudoAloneIsNoRight(t *testing.T) {
	t.Parallel()
	for capabilities, may := range map[string]bool{`"sudo"`: false, `"read", "sudo"`: false, `"update"`: false,
		`"deny", "update", "sudo"`: false, `"update", "sudo"`: true} {
		o := coretest.New(t)
		c := o.CallerWith("maker", fmt.Sprintf(`path "auth/token/create-orphan" { capabilities = ["update"] }
path "auth/token/create" { capabilities = [%s] }`, capabilities))
		for _, body := range []string{`{"period": "1h"}`, `{"id": "chosen"}`, `{"policies": ["other"]}`} {
			if _, err := o.Send(c, write, "auth/token/create-orphan", body); (err == nil) != may {
				t.Errorf("with [%s] on auth/token/create, %s ends with %v", capabilities, body, err)
			}
		}
	}
}

// A request may have extra records, such as one for each secret that it reveals. It gets no response unless all are written.
func TestAllRecordsOfARequest(t *testing.T) {
	t.Parallel()
	for fail, good := range map[string]bool{"": true, "first": false, "second": false, "third": false} {
		log := &coretest.AuditLog{}
		err := core.AnswerWithRecords(t.Context(), picky{log, fail}, "r1", "first", "second", "third")
		if (err == nil) != good {
			t.Errorf("without the record %q, the answer is given: %v", fail, err)
		}
		if !good {
			continue
		}
		seen := map[string]bool{}
		for _, e := range log.Entries {
			seen[e.Path] = true
			if e.RequestID != "r1" || e.Outcome != audit.OutcomeOK {
				t.Errorf("recorded %+v", e)
			}
		}
		if len(log.Entries) != 4 || len(seen) != 4 {
			t.Errorf("there are records for %v, want four", seen)
		}
	}
}

// picky is an audit log that fails for the record of one path.
type picky struct {
	*coretest.AuditLog
	path string
}

func (p picky) Append(ctx context.Context, e *audit.Entry) error {
	if p.path != "" && e.Path == p.path {
		return errors.New("the disk is full")
	}
	return p.AuditLog.Append(ctx, e)
}

// The audit log has a request's source address, if it is known.
func TestRecordsTellTheAddress(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for address, want := range map[netip.Addr]string{{}: "", coretest.CallerAt("192.0.2.7").Address: "192.0.2.7",
		coretest.CallerAt("2001:db8::7").Address: "2001:db8::7"} {
		o.Must(core.Caller{Token: o.Root.Token, Address: address}, read, "sys/mounts", "")
		if got := o.Audit.Last().Remote; got != want {
			t.Errorf("a request from %v is on record as one from %q, want %q", address, got, want)
		}
	}
}
