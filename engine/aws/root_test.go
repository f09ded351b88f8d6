package aws

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

// wantOwnKeyReplaced checks that the engine's user has only the key that the mount uses, and that this is a new one.
func wantOwnKeyReplaced(t *testing.T, m *testmount.Mount, s *testiam.Server) {
	t.Helper()
	key := m.Read("config/root").Get("access_key")
	wantList(t, "keys", s.KeyIDs(testiam.AdminUser), key)
	if key == s.Admin.ID {
		t.Error("the key was not replaced")
	}
	m.Read("config/root-rotation").Has("step=idle", "rotations=1", "failure=", "next_rotation=")
	m.Write("roles/session", `{"credential_type": "session_token"}`).OK()
	m.Read("sts/session").OK()
}

func TestRotateRootReplacesTheKey(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		m.Read("config/root-rotation").NotFound()
		r := m.Write("config/rotate-root", nil).Warns()
		r.Has("access_key=" + m.Read("config/root").Get("access_key"))
		wantOwnKeyReplaced(t, m, s)

		m.Write("config/root", `{"max_retries": 1}`).OK()
		m.Read("config/root-rotation").Has("rotations=1")
		s.Fail("CreateAccessKey", 1, testfault.Denied)
		m.Write("config/rotate-root", nil).Outside("denied") // so another rotation has begun
		m.Write("config/root", object{"access_key": "a", "secret_key": "b"}).Warns()
		m.Read("config/root-rotation").NotFound()
		m.Advance(time.Hour).OK()
	})
}

func TestAWakeUpFinishesAnInterruptedRotation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		m.CrashAfter(1)
		m.Write("config/rotate-root", nil).Fails("crashed")
		if m.Read("config/root-rotation").Has("step=create").Get("next_rotation") == "" {
			t.Error("the rotation is not shown as due")
		}
		s.Fail("", -1, testfault.Denied)
		m.Advance(time.Minute).Outside("denied")
		if got := m.Read("config/root-rotation").Get("failure"); !strings.Contains(got, "denied") {
			t.Errorf("got the failure %q", got)
		}
		s.Inject(nil)
		m.Advance(time.Minute).OK()
		wantOwnKeyReplaced(t, m, s)
	})
}

func TestRotateRootResumesARotation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		m.CrashAfter(2) // the new key is stored
		m.Write("config/rotate-root", nil).Fails("crashed")
		m.Write("config/rotate-root", nil).OK()
		wantOwnKeyReplaced(t, m, s)
	})
}

func TestANewKeyEndsTheRotationOfTheFormer(t *testing.T) {
	m, s := newAccount(t)
	m.OnCommit = func() error {
		m.Write("config/root", object{"access_key": "a", "secret_key": "b"}).Warns("Check the access keys of arn:aws:iam::123456789012:user/admin")
		return nil
	}
	m.Write("config/rotate-root", nil).Invalid("another key during the rotation")
	m.OnCommit = nil
	m.Advance(time.Hour).OK()
	m.Read("config/root").Has("access_key=a")
	wantList(t, "keys", s.KeyIDs(testiam.AdminUser), s.Admin.ID)
}

func TestRotateRootNeedsTheKeyOfAUser(t *testing.T) {
	m, s := newAccount(t)
	s.Fail("", 1, testfault.Denied)
	m.Write("config/rotate-root", nil).Outside("GetCallerIdentity was denied")
	root := s.AddKey("")
	m.Write("config/root", object{"access_key": root.ID, "secret_key": root.Secret}).OK()
	m.Write("config/rotate-root", nil).Invalid("does not belong to an IAM user")
	m.Write("config/root", `{"secret_key": ""}`).OK()
	m.Write("config/rotate-root", nil).Invalid("no access key of its own")
}

func TestADisabledMountDeletesTheKeysOfUnfinishedRotations(t *testing.T) {
	m, s := newAccount(t)
	s.AddUser("app")
	disable := func(reason, want string) {
		t.Helper()
		var got string
		m.Call(func(c *engine.Call) error { return retire(c, reason) }).OK()
		m.Store.Advance(time.Minute)
		m.Call(func(c *engine.Call) error { return retire(c, reason) }).OK()
		m.Call(func(c *engine.Call) error {
			got = ""
			return eachRotation(c, func(path string, surplus, _ bool) { got += fmt.Sprint(path, ":", surplus, " ") })
		}).OK()
		if got != want {
			t.Errorf("got the rotations %q, want %q", got, want)
		}
	}
	disable(rootWake.For, "")
	m.CrashAfter(2) // the new key is stored
	m.Write("config/rotate-root", nil).Fails("crashed")
	m.CrashAfter(3)
	m.Write("static-roles/app", appRole).Fails("crashed")
	disable("rotation/app", "config/root:true static-creds/app:false ")
	wantList(t, "the keys of the role", s.KeyIDs("app"))
	disable(rootWake.For, "config/root:false static-creds/app:false ")
	wantList(t, "the engine's keys", s.KeyIDs(testiam.AdminUser), s.Admin.ID)
}

func TestConcurrentRequestsRotateTheRootOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		commits := 0
		m.OnCommit = func() error {
			if commits++; commits == 2 { // the new key is stored
				m.Write("config/rotate-root", nil).OK()
			}
			return nil
		}
		m.Write("config/rotate-root", nil).OK()
		wantOwnKeyReplaced(t, m, s)
	})
}

func TestTheEngineKeepsItsKeyUntilIAMAcceptsTheNewOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, s := newAccount(t)
		s.Change(func() { s.Propagation = 15 * time.Second })
		m.Write("config/rotate-root", nil).Warns("waits for the provider to accept the new key")
		m.Advance(14 * time.Second).OK()
		m.Read("config/root").Has("access_key=" + s.Admin.ID)
		m.Advance(10 * time.Second).OK()
		wantOwnKeyReplaced(t, m, s)
	})
}
