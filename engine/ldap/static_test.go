package ldap

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testdirectory"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
)

const (
	appRole      = `{"username": "app", "rotation_period": "24h"}`
	importedRole = `{"username": "app", "rotation_period": "24h", "skip_import_rotation": true}`
	twinRole     = `{"username": "app", "second_username": "twin", "rotation_period": "24h"}`
)

var appDN, twinDN = testdirectory.Person("app"), testdirectory.Person("twin")

func policyOf(letters string) string {
	return fmt.Sprintf("length = 30\nrule \"charset\" { charset = %q }", letters)
}

func TestAStaticRoleRotatesItsAccountsPassword(t *testing.T) {
	m, s := newDirectory(t)
	m.Write("static-role/app", appRole).OK()
	first := s.Password(appDN)
	m.Read("static-cred/app").Warns().Has("username=app", "password="+first, "last_password=", "ttl=86400", "rotation_period=86400")
	m.Write("static-role/app", `{"rotation_period": "1h"}`).OK()
	m.Write("static-role/app", `{"dn": "cn=other"}`).Invalid("cannot be changed")
	const moved = "cn=app,ou=moved," + testdirectory.People
	s.Change(func() { s.Entries[1].DN = moved })
	m.Advance(time.Hour).OK()
	second := s.Password(moved)
	if first == testdirectory.FirstPassword("app") || second == first {
		t.Error("a rotation has kept the password")
	}
	m.Read("static-cred/app").Has("password="+second, "last_password="+first, "last_username=")
	m.Read("static-role/app").Has("username=app", "grace_period=0", "last_vault_rotation=2026-01-01T01:00:00Z")
	s.Actions()
	m.Delete("static-role/app").OK()
	m.Delete("static-role/app").OK()
	wantActions(t, s, "")
	m.Read("static-cred/app").Invalid("no static role")
	m.Write("static-role/again", appRole).OK()
}

func TestTwoAccountsAlternate(t *testing.T) {
	m, s := newDirectory(t)
	m.Write("static-role/app", twinRole).OK()
	if s.Accepts(twinDN, testdirectory.FirstPassword("twin")) {
		t.Error("the second account has kept a password that others may know")
	}
	first := m.Read("static-cred/app").Has("username=app").Get("password")
	m.Advance(24 * time.Hour).OK()
	m.Read("static-cred/app").Has("username=twin", "password="+s.Password(twinDN), "last_username=app", "last_password="+first)
	if !s.Accepts(appDN, first) {
		t.Error("the previous password does not work in its grace period")
	}
	m.Advance(time.Hour).OK()
	if s.Accepts(appDN, first) {
		t.Error("the previous password works after its grace period")
	}
	previous := s.Password(twinDN)
	m.Write("rotate-role/app", nil).OK()
	current := m.Read("static-cred/app").Has("username=app").Get("password")

	s.Fail("passwd", 1, testfault.Denied)
	m.Delete("static-role/app").Outside("lacks the permission")
	m.Write("config", `{"bindpass": ""}`).OK()
	m.Delete("static-role/app").Invalid("has no credential")
	m.PasswordPolicies["p"] = policyOf("abcdefgh")
	m.Write("config", object{"bindpass": testdirectory.AdminPassword, "password_policy": "p"}).OK()
	m.Delete("static-role/app").OK()
	if s.Accepts(twinDN, previous) || !s.Accepts(appDN, current) {
		t.Error("the deletion must revoke the previous password, and leave the current one")
	}
}

func TestAnImportedAccountKeepsItsPasswordUntilItIsDue(t *testing.T) {
	for _, c := range [][2]string{{`{}`, importedRole}, {`{"skip_static_role_import_rotation": true}`, appRole}} {
		m, s := newDirectory(t)
		m.Write("config", c[0]).OK()
		m.Write("static-role/app", c[1]).OK()
		m.Advance(23 * time.Hour).OK()
		wantActions(t, s, "bind search")
		m.Read("static-cred/app").Warns("password is unknown").Has("username=app", "password=")
		m.Read("static-role/app").Has("last_vault_rotation=")
		m.Advance(time.Hour).OK()
		m.Read("static-cred/app").Warns().Has("password=" + s.Password(appDN))
	}
}

func TestStaticRolesAreChecked(t *testing.T) {
	m, s := newDirectory(t)
	s.Add("cn=double,ou=a,"+testdirectory.People, "x")
	s.Add("cn=double,ou=b,"+testdirectory.People, "x")
	try := func(changes object, want string) {
		t.Helper()
		role := object{"username": "app", "rotation_period": "24h", "skip_import_rotation": true}
		maps.Copy(role, changes)
		m.Write("static-role/r", role).Accepted(want)
		m.Delete("static-role/r").OK()
	}
	try(object{"username": ""}, "is missing")
	try(object{"second_dn": twinDN}, "is missing")
	try(object{"username": strings.Repeat("n", 1024), "dn": appDN}, "")
	try(object{"username": strings.Repeat("n", 1025), "dn": appDN}, "more than 1024 bytes")
	try(object{"rotation_period": 0}, "set rotation_period")
	try(object{"grace_period": "1h"}, "require second_username")
	try(object{"grace_period": "1h", "second_username": "twin"}, "")
	try(object{"second_username": "APP"}, "must be another account")
	try(object{"username": "nobody"}, "no entry matches the role's username in cn")
	try(object{"username": "*"}, "no entry matches")
	try(object{"username": "double"}, "several entries match")
	try(object{"dn": testdirectory.People}, "no entry matches the role's dn")
	s.Fail("search", 1, result(34))
	try(object{"dn": "no name"}, "no entry matches the role's dn")

	m.Write("config", `{"userdn": ""}`).OK()
	try(nil, "cannot be searched")
	try(object{"dn": appDN}, "")
	try(object{"dn": appDN, "second_username": "twin"}, "cannot be searched")
	try(object{"dn": appDN, "second_username": "twin", "second_dn": twinDN}, "")
}

func TestAnAccountBelongsToOneRoleUnderAnyName(t *testing.T) {
	m, s := newDirectory(t)
	m.Write("config", object{"url": s.URL + "," + s.URL, "bindpass": testdirectory.AdminPassword}).OK()
	searches := 0
	s.Inject(func(action string) testfault.Fault { // the first server fails between the two accounts
		if searches += strings.Count(action, "search"); searches == 2 && action == "search" {
			return testfault.Failed
		}
		return testfault.Fault{}
	})
	m.Write("static-role/app", twinRole).OK()
	s.Change(func() { s.Entries[2].DN = "cn=renamed," + testdirectory.People })
	m.Write("static-role/other", object{"username": "x", "dn": "cn=renamed," + testdirectory.People, "rotation_period": "24h"}).Invalid("another static role")
}

func TestAnInterruptedRotationKeepsItsPassword(t *testing.T) {
	m, s := newDirectory(t)
	s.Change(func() { s.History = true })
	s.Fail("passwd", 1, testfault.Truncated)
	m.Write("static-role/app", appRole).Outside("server 1")
	set := s.Password(appDN)
	m.Delete("static-role/app").Invalid("a rotation is in progress")
	m.Advance(time.Minute).OK()
	m.Read("static-cred/app").Has("password=" + set)

	s.Change(func() { s.History, s.Entries[1].Locked = false, true })
	m.Write("rotate-role/app", nil).Outside("disabled or locked")
	m.Read("static-cred/app").Has("password=" + set)
	m.Send(engine.VerbDelete, "static-role/app", `{"force": true}`).OK()
}

func TestPasswordsFollowThePolicy(t *testing.T) {
	m, s := newDirectory(t)
	want := func(dn, pattern string) {
		t.Helper()
		if got := s.Password(dn); !regexp.MustCompile(pattern).MatchString(got) {
			t.Errorf("got the password %s, want %s", got, pattern)
		}
	}
	m.PasswordPolicies["p"] = policyOf("abcdefgh")
	m.Write("config", `{"password_policy": "p"}`).OK()
	m.Write("rotate-root", nil).OK()
	want(testdirectory.Admin, "^[a-h]{30}$")
	s.Fail("passwd", 1, result(19))
	m.Write("static-role/app", appRole).Outside("password policy forbids it")
	m.PasswordPolicies["p"] = policyOf("12345678")
	m.Advance(2 * time.Minute).OK()
	want(appDN, "^[1-8]{30}$")
	delete(m.PasswordPolicies, "p")
	m.Write("rotate-role/app", nil).Invalid("does not exist")
	m.Write("rotate-root", nil).Invalid("does not exist")
}

// Otherwise a caller without sudo could redirect the passwords of a role that is being created.
func TestANewRoleConflictsWithAChangeOfTheDestination(t *testing.T) {
	m, _ := newDirectory(t)
	change := m.Store.Begin(m.Info.ID)
	var f config
	if _, err := engine.GetJSON(change, configPath, &f); err != nil {
		t.Fatal(err)
	}
	m.Write("static-role/app", importedRole).OK()
	if err := engine.PutJSON(change, configPath, f); err != nil || change.Commit() == nil {
		t.Errorf("the change was committed (%v)", err)
	}
}
