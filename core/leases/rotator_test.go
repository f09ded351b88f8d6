package leases_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The service rotates a secret's password on schedule, and readers always get a valid one. The old one is revoked after its grace
// period.
func TestRotatorsReplacePasswords(t *testing.T) {
	t.Parallel()
	o, v, rotator := coretest.NewVendor(t)
	o.Must(o.Root, engine.VerbWrite, "secret/rotators/app/api", rotator)
	if shown := fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "secret/rotators/app/api", "").Data); strings.Contains(shown, "Hook0") {
		t.Errorf("shown: %s", shown)
	}
	if listed := fmt.Sprintf("%s", o.Must(o.Root, engine.VerbList, "secret/rotation", "").Data); !strings.Contains(listed, `"app/api"`) {
		t.Errorf("listed: %s", listed)
	}
	v.Down = true
	o.StartRevoker()
	o.State().Advance(24 * time.Hour)
	testwait.Until(t, "a failure in the status", func() bool {
		return strings.Contains(fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "secret/rotation/app/api", "").Data), "failed with status 500")
	})
	if o.VendorKey() != "first" {
		t.Error("readers have a password that is not installed")
	}
	v.Mu.Lock()
	v.Down = false
	v.Mu.Unlock()
	testwait.Until(t, "a new version", func() bool { return o.VendorKey() != "first" })
	if got := v.ValidPasswords(); !slices.Equal(got, []string{"first", o.VendorKey()}) {
		t.Errorf("valid are %q", got)
	}
	o.State().Advance(time.Hour)
	testwait.Until(t, "the end of the old password", func() bool { return len(v.ValidPasswords()) == 1 })
	if got := v.ValidPasswords(); got[0] != o.VendorKey() {
		t.Errorf("valid is %q", got)
	}
	o.Must(o.Root, engine.VerbWrite, "secret/rotate/app/api", `{"now": true}`)
	if got := v.ValidPasswords(); !slices.Equal(got, []string{o.VendorKey()}) {
		t.Errorf("after a leak valid are %q", got)
	}
	if text := o.Audit.Text(); strings.Contains(text, o.VendorKey()) || strings.Contains(text, "Hook0") {
		t.Error("the audit log shows a password")
	}
	o.Must(o.Root, engine.VerbDelete, "secret/rotators/app/api", "")
	if got := v.ValidPasswords(); !slices.Equal(got, []string{o.VendorKey()}) {
		t.Errorf("without a rotator valid are %q", got)
	}
}

// The grace period starts when the new password becomes readable, however long its verification took.
func TestGraceBeginsWithPromotion(t *testing.T) {
	t.Parallel()
	o, v, rotator := coretest.NewVendor(t)
	o.Must(o.Root, engine.VerbWrite, "secret/rotators/app/api", rotator)
	v.OnVerify = func() { o.State().Advance(10 * time.Minute) }
	o.Must(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
	var status struct {
		Previous time.Time `json:"previous_until"`
	}
	raw, err := json.Marshal(o.Must(o.Root, engine.VerbRead, "secret/rotation/app/api", "").Data)
	if err == nil {
		err = json.Unmarshal(raw, &status)
	}
	if want := o.Now().Add(time.Hour); err != nil || status.Previous.Before(want) {
		t.Errorf("the old password ends at %v, want %v, %v", status.Previous, want, err)
	}
}

// newRotation returns a vendor whose password is rotated.
func newRotation(t *testing.T) (*coretest.Harness, *coretest.Vendor) {
	t.Helper()
	o, v, rotator := coretest.NewVendor(t)
	o.Must(o.Root, engine.VerbWrite, "secret/rotators/app/api", rotator)
	return o, v
}

// awaitValid waits until the vendor accepts exactly these passwords.
func awaitValid(v *coretest.Vendor, t *testing.T, what string, good func([]string) bool) {
	t.Helper()
	testwait.For(t, what, func(context.Context) error {
		if valid := v.ValidPasswords(); !good(valid) {
			return fmt.Errorf("the valid passwords are %q", valid)
		}
		return nil
	})
}

// A password that the vendor installed but lost is installed again.
func TestForgottenPasswordsAreInstalledAgain(t *testing.T) {
	t.Parallel()
	o, v := newRotation(t)
	v.DropInstalls = 1
	_, err := o.Send(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	o.StartRevoker()
	o.State().Advance(time.Minute)
	awaitValid(v, t, "after a minute", func(now []string) bool { return len(now) == 2 })
}

// Extra valid passwords are revoked with the rotator, and on schedule if the secret is deleted.
func TestRotatorsOfDeletedSecrets(t *testing.T) {
	t.Parallel()
	for name, gone := range map[string]func(*coretest.Harness){
		"the rotator is deleted": func(o *coretest.Harness) { o.Must(o.Root, engine.VerbDelete, "secret/rotators/app/api", "") },
		"the grace period ends": func(o *coretest.Harness) {
			o.StartRevoker()
			o.State().Advance(2 * time.Hour)
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, v := newRotation(t)
			o.Must(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
			last := o.VendorKey()
			o.Must(o.Root, engine.VerbDelete, "secret/metadata/app/api", "")
			gone(o)
			awaitValid(v, t, name, func(now []string) bool { return slices.Equal(now, []string{last}) })
		})
	}
}

// A leaked password is replaced even if the process dies after revoking the previous one.
func TestUrgentRotationsGoOn(t *testing.T) {
	t.Parallel()
	o, v := newRotation(t)
	o.Must(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
	leaked := o.VendorKey()
	commits := 0
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if slices.ContainsFunc(b.Operations, func(op fsm.Operation) bool { return op.Kind == fsm.OpPutRecord }) {
			commits++
		}
		if commits > 1 {
			return fsm.ErrNotDone
		}
		return nil
	}
	if _, err := o.Send(o.Root, engine.VerbWrite, "secret/rotate/app/api", `{"now": true}`); err == nil {
		t.Fatal("answered")
	}
	o.Ledger.Reject = nil
	o.StartRevoker()
	o.Advance(time.Minute)
	awaitValid(v, t, "after a minute", func(now []string) bool { return len(now) == 1 && now[0] != leaked })
}

// A stuck rotation does not prevent deleting the rotator.
func TestRotatorsCanBeDeletedInTheMiddle(t *testing.T) {
	t.Parallel()
	o, v := newRotation(t)
	v.Down = true
	_, err := o.Send(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	_, err = o.Send(o.Root, engine.VerbDelete, "secret/rotators/app/api", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	o.Must(o.Root, engine.VerbDelete, "secret/rotators/app/api", `{"force": true}`)
}

// If the old password is written back into the secret, it is in use and is not revoked.
func TestPasswordsInUseAreNotRevoked(t *testing.T) {
	t.Parallel()
	o, v := newRotation(t)
	o.Must(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
	o.Must(o.Root, engine.VerbWrite, "secret/data/app/api", `{"data": {"user": "billing", "key": "first"}}`)
	o.StartRevoker()
	o.State().Advance(2 * time.Hour)
	testwait.Contains(t, "the rotation after the grace period", `"idle"`, func() string {
		return fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "secret/rotation/app/api", "").Data)
	})
	if !slices.Contains(v.ValidPasswords(), o.VendorKey()) {
		t.Errorf("readers get %q, valid are %q", o.VendorKey(), v.ValidPasswords())
	}
}

// Invalid input, or a rejection by the service, fails the request and changes nothing.
func TestRotatorBadInput(t *testing.T) {
	t.Parallel()
	o, v, good := coretest.NewVendor(t)
	for words, change := range map[string][2]string{
		"https://":                  {`"url": "http://127`, `"url": "http://10`},
		"rotation_schedule or both": {`"rotation_period": "24h", `, ``},
		"upgrade all nodes first":   {`"grace_period": "1h"`, `"wait_for_readers": "1h"`},
		"or in_place":               {`"fields"`, `"in_place": true, "fields"`},
		"does not exist":            {`"fields"`, `"password_policy": "none", "fields"`},
		"username is miss":          {`"username": "conclave", `, ``},
	} {
		body := strings.Replace(good, change[0], change[1], 1)
		if _, err := o.Send(o.Root, engine.VerbWrite, "secret/rotators/app/api", body); err == nil || !strings.Contains(err.Error(), words) {
			t.Errorf("%s: got %v", words, err)
		}
	}
	_, err := o.Send(o.Root, engine.VerbWrite, "secret/rotators/none", good)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
	o.Must(o.Root, engine.VerbWrite, "secret/rotators/app/api", strings.Replace(good, "Hook0", "Wrong0", 1))
	_, err = o.Send(o.Root, engine.VerbWrite, "secret/rotate/app/api", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_OUTSIDE)
	if got := v.ValidPasswords(); !slices.Equal(got, []string{"first"}) || o.VendorKey() != "first" {
		t.Errorf("valid are %q, readers get %q", got, o.VendorKey())
	}
}
