package core_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// While a disk is nearly full, whatever makes room goes on, and so does whatever adds
// nothing; the rest is refused before it does anything.
func TestNearlyFullDisk(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.must(o.root, engine.VerbWrite, "sys/policies/acl/team", teamPolicy)
	for _, key := range []string{"a", "b", "c", "d", "e"} {
		o.must(o.root, engine.VerbWrite, "secret/data/"+key, `{"data": {"k": "1"}}`)
	}
	o.must(o.root, engine.VerbWrite, "sys/mounts/spare", `{"type": "kv"}`)
	_, revoked := o.token(`{}`)
	counted, _ := o.token(`{"num_uses": 2, "policies": ["root"]}`)
	leaver, _ := o.token(`{}`)
	last, _ := o.token(`{"num_uses": 1, "policies": ["root"]}`)
	o.full = &core.Error{Reason: conclavev1.Reason_REASON_DISK_FULL, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE, Message: "full"}
	for _, x := range []struct {
		who        core.Caller
		verb       engine.Verb
		path, body string
	}{
		{o.root, engine.VerbRead, "secret/data/a", ""},
		{counted, engine.VerbRead, "secret/data/a", ""},
		{o.root, engine.VerbWrite, "sys/capabilities-self", `{"paths": ["secret/data/a"]}`},
		{o.root, engine.VerbDelete, "secret/data/a", ""},
		{o.root, engine.VerbWrite, "secret/destroy/b", `{"versions": [1]}`},
		{o.root, engine.VerbDelete, "secret/metadata/c", ""},
		{o.root, engine.VerbWrite, "auth/token/revoke-accessor", fmt.Sprintf(`{"accessor": %q}`, revoked.Token.Accessor)},
		{leaver, engine.VerbWrite, "auth/token/revoke-self", ""},
		{o.root, engine.VerbDelete, "sys/policies/acl/team", ""},
		{o.root, engine.VerbDelete, "sys/mounts/spare", ""},
	} {
		if _, err := o.do(x.who, x.verb, x.path, x.body); err != nil {
			t.Errorf("%v %s: %v", x.verb, x.path, err)
		}
	}
	before := o.index()
	for path, body := range map[string]string{
		"secret/data/d":         `{"data": {"k": "2"}}`,
		"sys/policies/acl/more": teamPolicy,
		"auth/token/create":     `{}`,
		"sys/mounts/more":       `{"type": "kv"}`,
	} {
		_, err := o.do(o.root, engine.VerbWrite, path, body)
		wants(t, err, conclavev1.Reason_REASON_DISK_FULL)
	}
	_, err := o.do(last, engine.VerbWrite, "secret/data/d", `{"data": {"k": "2"}}`) // although that would end the token
	wants(t, err, conclavev1.Reason_REASON_DISK_FULL)
	if after := o.index(); after != before {
		t.Errorf("refused writes have ordered %d entries", after-before)
	}
	o.full = nil
	o.must(o.root, engine.VerbWrite, "secret/data/d", `{"data": {"k": "2"}}`)
}

// When all disks are full to the last byte, nobody leads. A write then names the disk, also if it has an idempotency key, for which
// the node needs a lease first.
func TestFullDisksAreNamedBeforeTheMissingLeader(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	o.ledger.refuse = func(*fsm.Batch) error { return fsm.ErrNotDone }
	for full, want := range map[error]conclavev1.Reason{nil: conclavev1.Reason_REASON_NO_LEADER, fsm.ErrNoRoom: conclavev1.Reason_REASON_DISK_FULL} {
		o.full = full
		_, err := o.once("key-of-this-write", o.root, engine.VerbWrite, "secret/data/a", `{"data": {"k": "1"}}`)
		var e *core.Error
		if !errors.As(err, &e) || e.Reason != want || e.Outcome != conclavev1.Outcome_OUTCOME_NOT_DONE {
			t.Errorf("with %v on the disk: %v, want %v", full, err, want)
		}
	}
}
