package leases_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A password leaks while its rotation is stuck. An urgent rotation continues that one, and revokes the leaked password
// immediately.
func TestUrgentAfterAStuckRotation(t *testing.T) {
	t.Parallel()
	o, s := coretest.NewWebhookStaticRole(t, "")
	leaked := o.StaticCredential(o.Root)
	s.Mu.Lock()
	s.Required = "impossible"
	s.Mu.Unlock()
	if _, err := o.Send(o.Root, write, "db/rotate-role/two", ""); err == nil {
		t.Fatal("the rotation is not stuck")
	}
	if _, err := o.Send(o.Root, write, "db/rotate-role/two", `{"now": true}`); err == nil {
		t.Fatal("the rotation is not stuck any more")
	}
	if s.Password(leaked.Username) != leaked.Password {
		t.Fatal("readers have a password that is not valid")
	}
	s.Mu.Lock()
	s.Required = ""
	s.Mu.Unlock()
	o.Must(o.Root, write, "db/rotate-role/two", `{"now": true}`)
	now := o.StaticCredential(o.Root)
	if s.Password(leaked.Username) == leaked.Password || now == leaked || s.Password(now.Username) != now.Password {
		t.Errorf("%s had leaked; readers get %s", leaked.Username, now.Username)
	}
}

// No reader is waited for when a password has leaked.
func TestUrgentDespiteReaders(t *testing.T) {
	t.Parallel()
	o, s := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "10h"`)
	reader := o.CallerWith("reader", `path "db/static-creds/two" { capabilities = ["read"] }`)
	first := o.StaticCredential(reader)
	o.Must(o.Root, write, "db/rotate-role/two", "")
	o.State().Advance(2 * time.Hour) // the grace period is over, and the reader is late
	if s.Password(first.Username) != first.Password {
		t.Fatal("the reader was not waited for")
	}
	second := o.StaticCredential(o.Root)
	o.Must(o.Root, write, "db/rotate-role/two", `{"now": true}`)
	for _, old := range []struct{ Username, Password string }{first, second} {
		if s.Password(old.Username) == old.Password {
			t.Errorf("the password of %s is still valid", old.Username)
		}
	}
	if now := o.StaticCredential(reader); s.Password(now.Username) != now.Password {
		t.Error("readers have a password that is not valid")
	}
}

// A reader that never returns is waited for only once. Its password is then invalid, and later rotations ignore it.
func TestReadersAreWaitedForOnce(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "10h"`)
	o.StartRevoker()
	// rests waits until the role is idle after the given number of rotations.
	rests := func(rotations int) {
		t.Helper()
		testwait.Contains(t, "the rotation", fmt.Sprintf(`"step":"idle","rotations":%d,`, rotations), func() string {
			return fmt.Sprintf("%s", o.Must(o.Root, read, "db/rotation/two", "").Data)
		})
	}
	rests(1)
	o.StaticCredential(o.Root)
	o.Must(o.Root, write, "db/rotate-role/two", "")
	o.State().Advance(11 * time.Hour)
	rests(2)
	o.Must(o.Root, write, "db/rotate-role/two", "")
	o.State().Advance(time.Hour)
	rests(3)
}

// A recreated role counts its rotations from zero, and still waits for a reader that has seen a higher count of the old role.
func TestReadersOfARoleMadeAnew(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewWebhookStaticRole(t, `, "wait_for_readers": "10h"`)
	role := o.Must(o.Root, read, "db/static-roles/two", "").Data.(json.RawMessage)
	reader, _ := o.CreateToken(`{"policies": ["root"], "display_name": "reader"}`)
	o.Must(o.Root, write, "db/rotate-role/two", "")
	o.StaticCredential(reader)
	o.Must(o.Root, engine.VerbDelete, "db/static-roles/two", "")
	o.Must(o.Root, write, "db/static-roles/two", string(role))
	o.StaticCredential(reader)
	o.Must(o.Root, write, "db/rotate-role/two", "")
	if status := fmt.Sprintf("%s", o.Must(o.Root, read, "db/rotation/two", "").Data); !strings.Contains(status, `"late_readers":["token-reader"]`) {
		t.Errorf("late are %s", status)
	}
}

// Deleting a role revokes the password that was in its grace period, which would otherwise be forgotten.
func TestStaticRolesDeletedInTheirGracePeriod(t *testing.T) {
	t.Parallel()
	o, s := coretest.NewWebhookStaticRole(t, "")
	first := o.StaticCredential(o.Root)
	o.Must(o.Root, write, "db/rotate-role/two", "")
	last := o.StaticCredential(o.Root)
	if s.Password(first.Username) != first.Password {
		t.Fatal("there is no grace period")
	}
	o.Must(o.Root, engine.VerbDelete, "db/static-roles/two", "")
	if s.Password(first.Username) == first.Password {
		t.Error("the password before the last one outlives its role")
	}
	if s.Password(last.Username) != last.Password {
		t.Error("the user does not keep the last password")
	}
}

// Reconciliation recognises both users of a static role, whichever is active.
func TestReconcileKnowsBothUsers(t *testing.T) {
	t.Parallel()
	o, s := coretest.NewWebhookStaticRole(t, "")
	s.Mu.Lock()
	s.Users["v-stranger"] = "x"
	s.Mu.Unlock()
	for turn := range 3 {
		if got := fmt.Sprintf("%s", o.Must(o.Root, read, "db/reconcile/hook", "").Data); !strings.Contains(got, `"unexplained":["v-stranger"]`) {
			t.Errorf("turn %d: %s", turn, got)
		}
		o.Must(o.Root, write, "db/rotate-role/two", `{"now": true}`)
	}
	if _, err := o.Send(o.Root, write, "db/reconcile/hook", `{"names": "v-b"}`); err == nil || s.Password("v-b") == "" {
		t.Errorf("a user of a static role can be removed: %v", err)
	}
}
