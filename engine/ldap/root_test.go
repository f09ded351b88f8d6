package ldap

import (
	"testing"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testdirectory"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

func storedConfig(m *testmount.Mount) (f config) {
	m.Call(func(c *engine.Call) error { _, err := engine.GetJSON(c, configPath, &f); return err }).OK()
	return f
}

func wantRootRotated(t *testing.T, m *testmount.Mount, s *testdirectory.Server) {
	t.Helper()
	m.Read("config").Has("last_bind_password_rotation=2026-01-01T00:00:00Z")
	if f := storedConfig(m); f.NextPass != "" || f.BindPass == testdirectory.AdminPassword || !s.Accepts(testdirectory.Admin, string(f.BindPass)) {
		t.Error("the mount does not have exactly one password, which is new and works")
	}
}

func TestALostResponseLocksNobodyOut(t *testing.T) {
	m, s := newDirectory(t)
	s.Fail("passwd", 1, testfault.Truncated)
	m.Write("rotate-root", nil).Outside("server 1")
	set := s.Password(testdirectory.Admin)
	m.Write("static-role/app", appRole).OK()
	s.Actions()
	m.Write("rotate-root", nil).OK()
	wantActions(t, s, "bind bind")
	wantRootRotated(t, m, s)
	if s.Password(testdirectory.Admin) != set {
		t.Error("the rotation was finished with another password")
	}
}

func TestTheNextPasswordIsDiscardedOnlyIfTheDirectoryCannotHaveIt(t *testing.T) {
	rejected := result(wire.InvalidCredentials)
	for name, c := range map[string]struct {
		faults []testfault.Fault // of the requests, in order; the servers are two addresses of one directory
		kept   bool
	}{
		"rejected":                     {[]testfault.Fault{1: testfault.Denied}, false},
		"rejected, and a failing bind": {[]testfault.Fault{1: testfault.Denied, 2: testfault.Throttled}, true},
		"lost, and then rejected":      {[]testfault.Fault{1: testfault.Empty, 3: testfault.Denied}, true},
		"busy":                         {[]testfault.Fault{1: testfault.Throttled, 2: testfault.Throttled, 3: testfault.Throttled}, true},
		"set, but not accepted yet":    {[]testfault.Fault{2: rejected}, true},
	} {
		m, s := newDirectory(t)
		m.Write("config", object{"url": s.URL + "," + s.URL, "bindpass": testdirectory.AdminPassword}).OK()
		s.Inject(func(string) (f testfault.Fault) {
			if len(c.faults) > 0 {
				f, c.faults = c.faults[0], c.faults[1:]
			}
			return f
		})
		m.Write("rotate-root", nil).Outside("the directory")
		if f := storedConfig(m); (f.NextPass != "") != c.kept || f.BindPass != testdirectory.AdminPassword {
			t.Errorf("%s: the next password is kept: %v, want %v", name, f.NextPass != "", c.kept)
		}
		s.Inject(nil)
		m.Write("rotate-root", nil).OK()
		wantRootRotated(t, m, s)
	}
}

func TestConcurrentRequestsRotateTheRootOnce(t *testing.T) {
	m, s := newDirectory(t)
	var set string
	m.OnCommit = func() error {
		if set == "" {
			m.Write("rotate-root", nil).OK()
			set = s.Password(testdirectory.Admin)
		}
		return nil
	}
	m.Write("rotate-root", nil).OK()
	wantRootRotated(t, m, s)
	if s.Password(testdirectory.Admin) != set {
		t.Error("the password was rotated twice")
	}
}

func TestTheNextPasswordStaysWithItsServerAndAccount(t *testing.T) {
	for changes, kept := range map[string]bool{
		`{"bindpass": "other"}`:                        true,
		`{"url": "ldap://localhost"}`:                  true,
		`{"url": "ldap://localhost", "bindpass": "x"}`: false,
		`{"bindpass": ""}`:                             false,
	} {
		m, _ := newDirectory(t)
		m.Sudo = true
		m.CrashAfter(1)
		m.Write("rotate-root", nil).Fails("crashed")
		m.Write("config", changes).OK()
		if (storedConfig(m).NextPass != "") != kept {
			t.Errorf("after %s, the next password is kept: %v", changes, !kept)
		}
	}
}
