package aws

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

var notFound = testfault.Rejected(http.StatusNotFound, "NoSuchEntity")

// newUserRole returns an account with the role "user", which sets everything that a user can have.
func newUserRole(t *testing.T) (*testmount.Mount, *testiam.Server) {
	m, s := newAccount(t)
	s.Change(func() { s.Groups["dev"], s.Groups["ops"] = testiam.Policies{}, testiam.Policies{} })
	m.Write("roles/user", object{"credential_type": iamUser, "policy_arns": []string{readARN, writeARN}, "policy_document": "{}", "iam_groups": "dev,ops",
		"iam_tags": object{"team": "shop"}, "user_path": "/apps/", "permissions_boundary_arn": readARN}).OK()
	return m, s
}

func TestAUserLivesAsLongAsItsLease(t *testing.T) {
	m, s := newUserRole(t)
	m.Write("config/lease", `{"lease": "2h", "lease_max": "3h"}`).OK()
	r := m.Read("creds/user").Warns().Has("revocable=true", "session_token=")
	if lease := r.Intent; lease.TTL != 2*time.Hour || lease.MaxTTL != 3*time.Hour || !lease.Renewable {
		t.Errorf("got the lease %+v", lease)
	}
	if actions := s.Actions(); actions[len(actions)-2] != "CreateAccessKey" {
		t.Errorf("the key was not created last: %v", actions)
	}
	m.Advance(time.Hour).OK()
	name := s.UserNames()[0]
	s.Change(func() {
		u := s.Users[name]
		if got, want := fmt.Sprint(u.Attached, u.Inline, u.Groups, u.Tags, u.Path, u.Boundary),
			fmt.Sprint([]string{readARN, writeARN}, object{"conclave": "{}"}, []string{"dev", "ops"}, object{"team": "shop"}, "/apps/", readARN); got != want {
			t.Errorf("got the user %s, want %s", got, want)
		}
		u.Inline["by-hand"] = "{}"
	})
	s.AddKey(name)
	if !s.Accepts(r.Get("access_key"), r.Get("secret_key")) {
		t.Error("the key does not work")
	}
	m.Renew(r.Intent).OK()
	m.Delete("roles/user").OK()
	m.Renew(r.Intent).Invalid("the role is deleted")
	m.Revoke(r.Intent).OK()
	wantList(t, "users", s.UserNames())
	m.Revoke(r.Intent).OK()
}

func TestAFailedCreationLeavesNoUser(t *testing.T) {
	m, s := newUserRole(t)
	for _, action := range []string{"GetCallerIdentity", "CreateUser", "AttachUserPolicy", "PutUserPolicy", "AddUserToGroup", "CreateAccessKey"} {
		for _, fault := range []testfault.Fault{testfault.Denied, testfault.Truncated} {
			if fault == testfault.Truncated && action != "CreateUser" && action != "CreateAccessKey" { // the others return nothing
				continue
			}
			s.Fail(action, 1, fault)
			m.Read("creds/user").Outside(action)
			m.Advance(time.Minute) // the first attempt fails if the user does not exist, because it may still appear
			m.Advance(0).OK()
			wantList(t, "users after a failed "+action, s.UserNames())
		}
	}
	for _, key := range []string{"", "<AccessKey><AccessKeyId>a</AccessKeyId></AccessKey>", "<AccessKey><SecretAccessKey>b</SecretAccessKey></AccessKey>"} {
		s.Fail("CreateAccessKey", 1, result("CreateAccessKey", key))
		m.Read("creds/user").Outside("incomplete response")
	}
	m.Advance(time.Minute).OK()
	wantList(t, "users", s.UserNames())

	m.Write("config/root", `{"username_template": "{{.DisplayName}}{{random 62}}"}`).OK()
	m.Read("creds/user").Invalid("the limit is 64")
}

func TestANewUserMayNotBeVisibleAtOnce(t *testing.T) {
	m, s := newAccount(t)
	m.Write("config/root", `{"max_retries": 1}`).OK()
	m.Write("roles/user", `{"credential_type": "iam_user"}`).OK()
	s.Fail("CreateAccessKey", 1, notFound)
	lease := m.Read("creds/user").Warns().Intent
	wantList(t, "requests", s.Actions(), "GetCallerIdentity", "CreateUser", "CreateAccessKey", "CreateAccessKey", "GetCallerIdentity")
	if lease.TTL != m.Info.DefaultTTL {
		t.Errorf("got the TTL %v, want the mount's", lease.TTL)
	}
	s.Fail("ListAccessKeys", -1, notFound)
	m.Advance(propagation - time.Second).OK()
	m.Revoke(lease).Outside("NoSuchEntity")
	m.Advance(time.Second).OK()
	m.Revoke(lease).OK()
	s.Fail("CreateAccessKey", 1, testfault.Denied)
	m.Read("creds/user").Outside("denied")
}

func TestAKeyThatAWSDoesNotAcceptYetComesWithAWarning(t *testing.T) {
	m, s := newUserRole(t)
	ctx, cancel := context.WithCancel(t.Context())
	m.Context = ctx
	created, checks := false, 0
	s.Inject(func(action string) testfault.Fault {
		if created = created || action == "CreateAccessKey"; !created || action != "GetCallerIdentity" {
			return testfault.Fault{}
		}
		if checks++; checks == 2 {
			cancel()
		}
		return testfault.Denied
	})
	m.Read("creds/user").Warns("does not accept the new access key yet")
}

func TestARevocationSucceedsOnlyIfTheUserIsGone(t *testing.T) {
	m, s := newUserRole(t)
	r := m.Read("creds/user").OK()
	m.Advance(time.Hour).OK()
	steps := []string{"GetCallerIdentity", "ListAccessKeys", "DeleteAccessKey", "ListGroupsForUser", "RemoveUserFromGroup", "ListAttachedUserPolicies",
		"DetachUserPolicy", "ListUserPolicies", "DeleteUserPolicy", "DeleteUser"}
	for i, action := range steps {
		s.Fail(action, 1, testfault.Denied)
		m.Revoke(r.Intent).Outside(action + " was denied")
		if works := s.Accepts(r.Get("access_key"), r.Get("secret_key")); works != (i <= slices.Index(steps, "DeleteAccessKey")) {
			t.Errorf("after a denied %s, the key works: %v", action, works)
		}
	}
	for _, fault := range []testfault.Fault{testfault.Empty, testfault.Null} {
		s.Fail("DeleteUser", 1, fault)
		m.Revoke(r.Intent).Outside("AWS")
	}
	s.Fail("GetCallerIdentity", 1, result("GetCallerIdentity", ""))
	m.Revoke(r.Intent).Outside("incomplete response")
	s.Fail("DeleteUser", 1, testfault.Rejected(http.StatusForbidden, ""))
	m.Revoke(r.Intent).Outside("was denied")
	var account string
	s.Change(func() { account, s.Account = s.Account, "210987654321" })
	m.Revoke(r.Intent).Outside("is in the account " + account)
	s.Change(func() { s.Account = account })
	m.Write("config/root", `{"secret_key": ""}`).OK()
	m.Revoke(r.Intent).Invalid("no credential")
	m.Write("config/root", s.Config()).OK()

	name := s.UserNames()[0]
	s.Change(func() { s.Users[name].Groups = []string{"dev"} })
	s.Inject(func(action string) testfault.Fault { // somebody else is faster
		if action == "RemoveUserFromGroup" {
			s.Change(func() { s.Users[name].Groups = nil })
		}
		return testfault.Fault{}
	})
	m.Revoke(r.Intent).OK()
	wantList(t, "users", s.UserNames())

	damaged := &engine.Intent{Undo: []byte("{")}
	m.Revoke(damaged).Fails("damaged")
	m.Renew(damaged).Fails("damaged")
}
