package leases_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func previousUser(s coretest.StaticCreds) coretest.DBUser {
	return coretest.DBUser{Name: s.Previous.Username, Password: s.Previous.Password}
}

// changeWebhook modifies the webhook's state under its lock.
func changeWebhook(s *coretest.Webhook, f func()) {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	f()
}

// Two users alternate. Readers get a working password before, during and after a rotation, and only passwords that the cluster
// issued work.
func TestStaticRolesTakeTurns(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, nil)
	b.StartRevoker()
	first := b.ReadStatic()
	for _, letter := range "ab" {
		b.WantLogin(coretest.DBUser{Name: fmt.Sprintf("%s_%c", b.RoleName, letter), Password: "known"}, false)
	}
	b.WantLogin(first.User(), true)
	if first.TTL != 24*3600 || first.Previous != nil {
		t.Errorf("read %+v", first)
	}
	b.State().Advance(24 * time.Hour)
	b.AwaitStep("grace", 2)
	second := b.ReadStatic()
	if second.Username == first.Username || second.Previous == nil || previousUser(second) != first.User() {
		t.Errorf("read %+v after %+v", second, first)
	}
	b.WantLogin(first.User(), true)
	b.WantLogin(second.User(), true)
	b.State().Advance(time.Hour)
	b.AwaitStep("idle", 2)
	b.WantLogin(first.User(), false)
	b.WantLogin(second.User(), true)
}

// A manual rotation is complete when it responds. One for a leaked password leaves no grace period, for that password or the
// previous one.
func TestStaticRotationByHand(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, nil)
	first := b.ReadStatic()
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	second := b.ReadStatic()
	b.WantLogin(first.User(), true)
	b.WantLogin(second.User(), true)
	b.WantError(conclavev1.Reason_REASON_INVALID, "still valid", engine.VerbWrite, "db/rotate-role/app", "")
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", `{"now": true}`)
	third := b.ReadStatic()
	b.WantLogin(first.User(), false)
	b.WantLogin(second.User(), false)
	b.WantLogin(third.User(), true)
	if third.Previous != nil {
		t.Errorf("read %+v", third)
	}
	b.AwaitStep("idle", 3)
}

// A rotation resumes after a crash before or after any of its commits. Readers get a working password throughout.
func TestStaticRotationsSurvive(t *testing.T) {
	t.Parallel()
	for _, urgent := range []bool{false, true} {
		for died := 1; ; died++ {
			b := coretest.NewStaticRole(t, nil)
			commits := 0
			b.Ledger.Reject = func(*fsm.Batch) error {
				if commits++; commits >= died {
					return fsm.ErrUnknown
				}
				return nil
			}
			_, err := b.Send(b.Root, engine.VerbWrite, "db/rotate-role/app", fmt.Sprintf(`{"now": %v}`, urgent))
			b.Ledger.Reject = nil
			b.WantLogin(b.ReadStatic().User(), true)
			if err == nil {
				if died < 4 {
					t.Errorf("a rotation took %d commits", died-1)
				}
				break
			}
			b.StartRevoker()
			if died > 1 { // otherwise it was never recorded
				b.State().Advance(time.Minute)
				b.AwaitStep(map[bool]string{false: "grace", true: "idle"}[urgent], 2)
			}
			b.WantLogin(b.ReadStatic().User(), true)
		}
	}
}

// A leaked password is replaced even if the process dies after revoking the previous one, and the role is then rewritten.
func TestStaticLeaksAreNotForgotten(t *testing.T) {
	t.Parallel()
	o, s, _ := coretest.NewWebhook(t)
	changeWebhook(s, func() { s.Users["other"] = "x" })
	const role = `{"db_name": "hook", "username": "app", "second_username": "other", "rotation_period": "720h"}`
	o.Must(o.Root, engine.VerbWrite, "db/static-roles/s", role)
	o.Must(o.Root, engine.VerbWrite, "db/rotate-role/s", "")
	leaked := s.Password("other")
	commits := 0
	o.Ledger.Reject = func(*fsm.Batch) error {
		if commits++; commits > 1 {
			return fsm.ErrNotDone
		}
		return nil
	}
	if _, err := o.Send(o.Root, engine.VerbWrite, "db/rotate-role/s", `{"now": true}`); err == nil {
		t.Fatal("answered")
	}
	o.Ledger.Reject = nil
	o.Must(o.Root, engine.VerbWrite, "db/static-roles/s", role)
	o.StartRevoker()
	testwait.Until(t, "the leaked password is replaced", func() bool {
		o.Advance(time.Second)
		return s.Password("other") != leaked
	})
}

// A config that a static role uses cannot be deleted, even if the role is created during the deletion.
func TestConfigsOfStaticRolesStay(t *testing.T) {
	t.Parallel()
	o, _, _ := coretest.NewWebhook(t)
	o.Interleave(engine.VerbWrite, "db/static-roles/s", `{"db_name": "hook", "username": "app", "rotation_period": "24h"}`)
	for range 2 {
		if _, err := o.Send(o.Root, engine.VerbDelete, "db/config/hook", ""); err == nil || !strings.Contains(err.Error(), "delete them first") {
			t.Errorf("deleting the config: %v", err)
		}
	}
	o.Must(o.Root, engine.VerbWrite, "db/rotate-role/s", "")
	o.Must(o.Root, engine.VerbDelete, "db/static-roles/s", "")
	o.Must(o.Root, engine.VerbDelete, "db/config/hook", "")
}

// A user belongs to only one static role until that is deleted, even if two nodes create one concurrently.
func TestStaticUsersHaveOneRole(t *testing.T) {
	t.Parallel()
	o, s, _ := coretest.NewWebhook(t)
	changeWebhook(s, func() { s.Users["other"] = "x" })
	const role = `{"db_name": "hook", "username": "other", "second_username": "app", "rotation_period": "24h"}`
	o.Interleave(engine.VerbWrite, "db/static-roles/quick", `{"db_name": "hook", "username": "app", "rotation_period": "24h"}`)
	if _, err := o.Send(o.Root, engine.VerbWrite, "db/static-roles/slow", role); err == nil || !strings.Contains(err.Error(), "another static role") {
		t.Errorf("a second role for the user: %v", err)
	}
	o.Must(o.Root, engine.VerbWrite, "db/static-roles/quick", `{"rotation_period": "48h"}`)
	o.Must(o.Root, engine.VerbDelete, "db/static-roles/quick", "")
	o.Must(o.Root, engine.VerbWrite, "db/static-roles/slow", role)
}

// A database outage delays a rotation, whose status shows why, but not readers. The rotation finishes when the database returns.
func TestStaticRotationsWait(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, nil)
	first := b.ReadStatic()
	b.Must(b.Root, engine.VerbWrite, "db/config/pg", `{"verify_connection": false, "password": "wrong"}`)
	b.StartRevoker()
	b.State().Advance(25 * time.Hour)
	testwait.Contains(t, "the rotation", "rejected", func() string { return b.AwaitStep("install", 1) })
	if now := b.ReadStatic(); now.User() != first.User() {
		t.Errorf("read %+v, want %+v", now, first)
	}
	b.Must(b.Root, engine.VerbWrite, "db/config/pg", `{"password": "`+coretest.RootPassword+`"}`)
	if status := b.AwaitStep("grace", 2); !strings.Contains(status, `"failure":""`) {
		t.Errorf("it still says %s", status)
	}
}

// A reader that has not fetched the new password keeps the old one valid, until a deadline or until its token is invalid.
func TestStaticReadersAreWaitedFor(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, map[string]any{"wait_for_readers": "2h"})
	b.StartRevoker()
	reader, _ := b.CreateToken(`{"policies": ["root"], "display_name": "slow"}`)
	gone, auth := b.CreateToken(`{"policies": ["root"], "display_name": "gone"}`)
	read := func(c core.Caller) { b.Must(c, engine.VerbRead, "db/static-creds/app", "") }
	first := b.ReadStatic()
	read(reader)
	read(gone)
	b.State().Advance(24 * time.Hour)
	b.AwaitStep("grace", 2)
	b.ReadStatic() // the test's own token has fetched the new one
	b.Must(b.Root, engine.VerbWrite, "auth/token/revoke-accessor", `{"accessor": "`+auth.Token.Accessor+`"}`)
	b.State().Advance(time.Hour)
	if status := b.AwaitStep("grace", 2); !strings.Contains(status, `"late_readers":["token-slow"]`) {
		t.Errorf("late are %s", status)
	}
	b.WantLogin(first.User(), true)
	read(reader)
	b.State().Advance(time.Second)
	b.AwaitStep("idle", 2)
	b.WantLogin(first.User(), false)

	second := b.ReadStatic()
	b.State().Advance(24 * time.Hour)
	b.AwaitStep("grace", 3)
	b.State().Advance(time.Hour)
	b.State().Advance(2 * time.Hour) // no reader has fetched it, and the deadline has passed
	b.AwaitStep("idle", 3)
	b.WantLogin(second.User(), false)
}

// An in-place role has one password at a time, and the response says so.
func TestStaticInPlace(t *testing.T) {
	t.Parallel()
	b := coretest.NewPostgres(t)
	b.Server.Exec(t, fmt.Sprintf("CREATE ROLE %s_one LOGIN PASSWORD 'known'; GRANT %s_one TO %s WITH ADMIN OPTION", b.RoleName, b.RoleName, b.RootUser))
	made := b.Must(b.Root, engine.VerbWrite, "db/static-roles/app",
		`{"db_name": "pg", "username": "`+b.RoleName+`_one", "rotation_schedule": "0 3 * * *", "password": "known", "skip_import_rotation": true}`)
	if text := strings.Join(made.Warnings, " "); !strings.Contains(text, "in place") {
		t.Errorf("warned of %q", text)
	}
	first := b.ReadStatic()
	if first.Password != "known" {
		t.Errorf("read %+v", first)
	}
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	second := b.ReadStatic()
	b.WantLogin(first.User(), false)
	b.WantLogin(second.User(), true)
	b.Must(b.Root, engine.VerbDelete, "db/static-roles/app", "")
	b.WantLogin(second.User(), true)
}

// Creating an in-place role returns its warning, although that takes several commits.
func TestStaticInPlaceWarnsFirst(t *testing.T) {
	t.Parallel()
	o, _, _ := coretest.NewWebhook(t)
	made := o.Must(o.Root, engine.VerbWrite, "db/static-roles/s", `{"db_name": "hook", "username": "app", "rotation_period": "24h"}`)
	if len(made.Warnings) != 1 || !strings.Contains(made.Warnings[0], "in place") {
		t.Errorf("warned of %q", made.Warnings)
	}
}

// A role that is changed after a day without writes is rotated at the time that it reports.
func TestStaticSchedulesAfterSilence(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, nil)
	old, err := b.State().View()
	if err != nil {
		t.Fatal(err)
	}
	b.State().Advance(20 * time.Hour)
	b.State().Stale(old) // the receiver closes it
	b.Must(b.Root, engine.VerbWrite, "db/static-roles/app", `{"rotation_period": "30h"}`)
	b.StartRevoker()
	b.State().Advance(5 * time.Hour)
	for waiting := uint64(1); waiting > 0; { // the earlier wake-up, which finds nothing to do
		view, err := b.State().View()
		if err == nil {
			waiting, err = mounts.CountWaiting(view, nil)
			err = errors.Join(err, view.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	b.State().Advance(5 * time.Hour)
	b.AwaitStep("grace", 2)
}

// The status shows why a manual rotation failed by the time that its caller gets the error.
func TestStaticFailuresByHandAreKept(t *testing.T) {
	t.Parallel()
	o, s, _ := coretest.NewWebhook(t)
	o.Must(o.Root, engine.VerbWrite, "db/static-roles/s", `{"db_name": "hook", "username": "app", "rotation_period": "24h"}`)
	changeWebhook(s, func() { s.Required = "!" })
	if _, err := o.Send(o.Root, engine.VerbWrite, "db/rotate-role/s", ""); err == nil || !strings.Contains(err.Error(), "status 422") {
		t.Errorf("the caller hears %v", err)
	}
	if status := fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "db/rotation/s", "").Data); !strings.Contains(status, "status 422") {
		t.Errorf("the rotation stands at %s", status)
	}
}

// A role whose first rotation fails is kept, reports the failure, and works once the database allows it.
func TestStaticFirstRotationIsTriedOn(t *testing.T) {
	t.Parallel()
	b := coretest.NewPostgres(t)
	b.Server.Exec(t, fmt.Sprintf("CREATE ROLE %s_one LOGIN SUPERUSER", b.RoleName)) // only another user may change it
	b.WantError(conclavev1.Reason_REASON_OUTSIDE, "the role is kept", engine.VerbWrite, "db/static-roles/app",
		`{"db_name": "pg", "username": "`+b.RoleName+`_one", "rotation_period": "24h"}`)
	b.WantError(conclavev1.Reason_REASON_INVALID, "no credential yet", engine.VerbRead, "db/static-creds/app", "")
	b.StartRevoker()
	b.State().Advance(time.Minute)
	b.Server.Exec(t, fmt.Sprintf("ALTER ROLE %s_one NOSUPERUSER; GRANT %s_one TO %s WITH ADMIN OPTION", b.RoleName, b.RoleName, b.RootUser))
	b.AwaitStep("idle", 1)
	b.WantLogin(b.ReadStatic().User(), true)
}

// Invalid input is rejected before anything changes, with advice.
func TestStaticBadInput(t *testing.T) {
	t.Parallel()
	b := coretest.NewPostgres(t)
	b.Server.Exec(t, fmt.Sprintf("CREATE ROLE %s_a LOGIN", b.RoleName))
	good := map[string]any{"db_name": "pg", "username": b.RoleName + "_a", "rotation_period": "24h"}
	for words, changes := range map[string]map[string]any{
		"username is missing": {"username": ""},
		"the user in username or second_username does not exist in the database: create it first": {"username": "nobody_at_all"},
		"use rotate-root":                   {"username": b.RoleName + "_a", "second_username": b.RootUser},
		"rotation_schedule or both":         {"rotation_period": nil},
		"below 5s":                          {"rotation_period": 1},
		"not a cron expression":             {"rotation_schedule": "now and then"},
		"no such day within five years":     {"rotation_schedule": "0 0 30 2 *"},
		"requires rotation_schedule":        {"rotation_window": "1h"},
		"name the other":                    {"overlap": "accounts"},
		"have one password":                 {"overlap": "passwords"},
		"be accounts":                       {"overlap": "both"},
		"must be 10s below rotation_period": {"second_username": "x", "grace_period": "24h"},
		"omit grace_period":                 {"grace_period": "1h"},
		"omit grace_period and wait":        {"wait_for_readers": "1h"},
		"no config of that name":            {"db_name": "none"},
		"send it as password":               {"skip_import_rotation": true},
		"rejected":                          {"skip_import_rotation": true, "password": "a guess"},
	} {
		t.Run(words, func(t *testing.T) {
			body := map[string]any{}
			maps.Copy(body, good)
			reason := conclavev1.Reason_REASON_INVALID
			if words == "rejected" {
				reason = conclavev1.Reason_REASON_OUTSIDE
			}
			b.WantError(reason, words, engine.VerbWrite, "db/static-roles/app", b.Body(body, changes))
			b.WantError(conclavev1.Reason_REASON_INVALID, "no static role", engine.VerbRead, "db/static-creds/app", "")
		})
	}
}

// A request that reads all static roles must not guard each one, or its batch would be too large.
func TestConfigsBesideManyStaticRoles(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("it makes many roles")
	}
	b := coretest.NewPostgres(t)
	b.Must(b.Root, engine.VerbWrite, "db/config/other", b.ConfigBody(nil))
	const many = 140
	var all []string
	for i := range many {
		u := fmt.Sprintf("%s_s%d", b.RoleName, i)
		all = append(all, fmt.Sprintf("CREATE ROLE %s LOGIN PASSWORD 'known'; GRANT %s TO %s WITH ADMIN OPTION", u, u, b.RootUser))
	}
	b.Server.Exec(t, all...)
	for i := range many {
		b.Must(b.Root, engine.VerbWrite, fmt.Sprintf("db/static-roles/r%d", i),
			b.Body(map[string]any{"db_name": "pg", "username": fmt.Sprintf("%s_s%d", b.RoleName, i),
				"rotation_period": "24h", "password": "known", "skip_import_rotation": true}, nil))
	}
	b.Ledger.Reject = func(x *fsm.Batch) error {
		if _, err := fsm.ValidateBatch(fsm.EncodeBatch(x)); err != nil {
			t.Error(err)
		}
		return nil
	}
	b.Must(b.Root, engine.VerbDelete, "db/config/other", "")
}

// A role whose first rotation failed is rotated as soon as it is fixed.
func TestMendedStaticRolesGetAPassword(t *testing.T) {
	t.Parallel()
	b := coretest.NewPostgres(t)
	for _, letter := range "ab" {
		b.Server.Exec(t,
			fmt.Sprintf("CREATE ROLE %s_%c LOGIN PASSWORD 'known'; GRANT %s_%c TO %s WITH ADMIN OPTION", b.RoleName, letter, b.RoleName, letter, b.RootUser))
	}
	b.StartRevoker()
	if _, err := b.Send(b.Root, engine.VerbWrite, "db/static-roles/app",
		b.Body(map[string]any{"db_name": "pg", "username": b.RoleName + "_a", "second_username": b.RoleName + "_b",
			"rotation_schedule": "0 3 * * 6", "rotation_statements": `ALTER ROLE "{{name}}" PASWORD '{{password}}'`}, nil)); err == nil {
		t.Fatal("bad statements worked")
	}
	b.Must(b.Root, engine.VerbWrite, "db/static-roles/app", `{"rotation_statements": ""}`)
	b.State().Advance(time.Minute)
	testwait.For(t, "reading the password", func(context.Context) error {
		_, err := b.Send(b.Root, engine.VerbRead, "db/static-creds/app", "")
		return err
	})
}

// A leaked database password is found, and the response says how to replace it.
func TestPasswordsOfDatabasesAreMatched(t *testing.T) {
	t.Parallel()
	b := coretest.NewStaticRole(t, nil)
	first := b.ReadStatic()
	b.Must(b.Root, engine.VerbWrite, "db/rotate-role/app", "")
	second := b.ReadStatic()
	for _, test := range []struct{ rules, value, want string }{
		{`path "db/*" { capabilities = ["read", "update"] }`, second.Password, "kept db/static-creds/app#password@2:current, replaced by rotate-role/app"},
		{`path "db/*" { capabilities = ["read", "update"] }`, first.Password, "kept db/static-creds/app#previous.password@2:grace"},
		{`path "db/*" { capabilities = ["read", "update"] }`, coretest.RootPassword, "kept db/config/pg#password@0:current hidden, replaced by rotate-root/pg"},
		{`path "db/static-creds/app" { capabilities = ["read"] }`, second.Password, "kept db/static-creds/app#password@2:current"},
		{`path "db/static-creds/app" { capabilities = ["read"] }`, coretest.RootPassword, "kept"},
		{"", second.Password, "kept"},
		{`path "db/*" { capabilities = ["read"] }`, "never-a-password-1", ""},
	} {
		got, _, _ := strings.Cut(b.NewScanner(test.rules).Find(test.value), " until ")
		if got != test.want {
			t.Errorf("with %q: %q, want %q", test.rules, got, test.want)
		}
	}
	b.Must(b.Root, engine.VerbWrite, "db/rotate-root/pg", "")
	if got := b.NewScanner(`path "db/*" { capabilities = ["read"] }`).Find(coretest.RootPassword); got != "" {
		t.Errorf("after the password was replaced: %q", got)
	}
}
