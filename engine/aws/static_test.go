package aws

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

// The tests that rotate a key run in parallel, because each verification of one pauses for 400 ms.

const appRole = `{"username": "app", "rotation_period": "24h"}`

func TestAStaticRoleRotatesItsUsersKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		s.AddUser("app")
		m.Write("static-roles/app", appRole).Warns()
		m.Read("static-roles/app").Has("name=app", "username=app", "arn=arn:aws:iam::123456789012:user/app", "grace_period=3600")
		first := m.Read("static-creds/app").Has("ttl=86400", "expiration=2026-01-02T00:00:00Z")
		m.Write("static-roles/twin", appRole).Invalid("another static role")
		m.Write("static-roles/app", `{"username": "other"}`).Invalid("cannot be changed")
		m.Write("static-roles/app", `{"username": "app", "rotation_period": "12h"}`).OK()

		s.Fail("ListAccessKeys", -1, testfault.Denied)
		m.Advance(12 * time.Hour).Outside("denied")
		if got := m.Read("rotation/app").Get("failure"); !strings.Contains(got, "ListAccessKeys was denied") {
			t.Errorf("got the failure %q", got)
		}
		s.Inject(nil)
		m.Advance(0).OK()
		m.Advance(29 * time.Second).OK()
		m.Read("static-creds/app").Has("access_key=" + first.Get("access_key")) // other services than STS may not know the new key yet
		m.Advance(time.Second).OK()
		second := m.Read("static-creds/app")
		wantList(t, "keys in the grace period", s.KeyIDs("app"), first.Get("access_key"), second.Get("access_key"))
		if !s.Accepts(second.Get("access_key"), second.Get("secret_key")) {
			t.Error("the new key does not work")
		}

		s.Fail("DeleteAccessKey", 1, testfault.Denied)
		m.Delete("static-roles/app").Outside("denied")
		m.Write("config/root", `{"secret_key": ""}`).OK()
		m.Delete("static-roles/app").Invalid("no credential")
		m.Write("config/root", s.Config()).OK()
		m.Delete("static-roles/app").OK()
		wantList(t, "keys after the deletion", s.KeyIDs("app"))
		m.Read("static-creds/app").Invalid("no static role")
		m.Delete("static-roles/app").OK()
	})
}

func TestThePropagationDelayOfAStaticRole(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		s.AddUser("app")
		m.Write("static-roles/app", appRole).OK()
		m.Write("static-roles/app", `{"propagation_delay": "61m"}`).Invalid("from 0 to an hour")
		m.Write("static-roles/app", `{"propagation_delay": 0}`).OK()
		m.Write("static-roles/app", `{"rotation_period": "12h"}`).OK()
		m.Write("rotate-role/app", nil).Warns()
		m.Read("rotation/app").Has("step=grace")
	})
}

func TestAStaticRoleLeavesAForeignKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		s.AddUser("app")
		foreign := s.AddKey("app")
		m.Write("static-roles/app", appRole).Warns("also has the access key " + foreign.ID)
		m.Write("rotate-role/app", nil).Outside("limit of two access keys")
		m.Delete("static-roles/app").OK()
		wantList(t, "keys", s.KeyIDs("app"), foreign.ID)
	})
}

func TestAStaticRoleIsNotDeletedWhileItsKeyIsUnknown(t *testing.T) {
	m, s := newAccount(t)
	s.AddUser("app")
	s.Fail("CreateAccessKey", 1, testfault.Truncated)
	m.Write("static-roles/app", appRole).Outside("AWS")
	m.Delete("static-roles/app").Invalid("a key is being created")
	s.Actions()
	m.Send(engine.VerbDelete, "static-roles/app", `{"force": true}`).OK()
	wantList(t, "requests", s.Actions())
	m.CrashAfter(1)
	m.Write("static-roles/again", appRole).Fails("crashed") // so the user was released
}

func TestStaticRolesAreChecked(t *testing.T) {
	m, s := newAccount(t)
	longest := strings.Repeat("n", 64)
	for _, name := range []string{"app", "full", longest} {
		s.AddUser(name)
	}
	s.AddKey("full")
	s.AddKey("full")
	for _, c := range [][3]string{
		{"", "24h", "username must name"},
		{longest + "n", "24h", "username must name"},
		{"app", "0", "set rotation_period"},
		{"app", "59s", "at least a minute"},
		{"nobody", "24h", "does not exist"},
		{"full", "24h", "limit of two"},
		{testiam.AdminUser, "24h", "the engine's own user"},
	} {
		m.Write("static-roles/r", object{"username": c[0], "rotation_period": c[1]}).Invalid(c[2])
	}
	for _, action := range []string{"GetUser", "GetCallerIdentity", "ListAccessKeys"} {
		s.Fail(action, 1, testfault.Denied)
		m.Write("static-roles/r", appRole).Outside(action + " was denied")
	}
	s.Fail("GetUser", 1, result("GetUser", ""))
	m.Write("static-roles/r", appRole).Outside("incomplete response")
	s.Fail("GetCallerIdentity", 1, result("GetCallerIdentity", "<Arn>arn:aws:iam::123456789012:user/app</Arn>"))
	m.Write("static-roles/r", appRole).Invalid("the engine's own user")
	m.Write("config/root", object{"role_arn": deployARN}).OK() // the caller is then the role, and only the key shows the user
	m.Write("static-roles/r", `{"username": "admin", "rotation_period": "24h"}`).Invalid("the engine's own user")
	m.Read("static-roles/r").NotFound()

	for name, role := range map[string]object{"a": {"username": longest, "rotation_period": "1m"}, "b": {"username": "app", "rotation_schedule": "0 3 * * *"}} {
		m.CrashAfter(1)
		m.Write("static-roles/"+name, role).Fails("crashed")
		m.Read("static-roles/" + name).OK()
	}
	testmount.New(t, New()).Write("static-roles/r", appRole).Invalid("no credential")
}
