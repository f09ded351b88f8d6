package core_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// anonymously reports whether a write without a token succeeds.
func anonymously(f coretest.Org, path, body string, args ...any) bool {
	_, err := f.Send(coretest.CallerAt("192.0.2.7"), write, path, fmt.Sprintf(body, args...))
	return err == nil
}

func TestInvitationStaysUsedAcrossRestore(t *testing.T) {
	f := coretest.NewOrg(t)
	codes := map[string]any{}
	for _, name := range []string{"used", "open", "withdrawn", "replaced"} {
		codes[name] = coretest.Data(t, f.Must(f.Root, write, "auth/userpass/invite/"+name, `{}`))["code"]
	}
	accepts := func(name string) bool {
		return anonymously(f, "auth/userpass/invitation/"+name, `{"code": %q, "password": "a-long-password"}`, codes[name])
	}
	image := f.Snapshot()
	if !accepts("used") {
		t.Fatal("a new invitation does not work")
	}
	f.Must(f.Root, engine.VerbDelete, "auth/userpass/users/withdrawn", "")
	f.AdminWrite("auth/userpass/invite/replaced", `{}`)
	f.Restore(image)
	for name := range codes {
		if got := accepts(name); got != (name == "open") {
			t.Errorf("the invitation of %s works: %v", name, got)
		}
	}
	f.Login("userpass", "used", `{"password": "a-long-password"}`)

	f.Must(f.Root, engine.VerbDelete, "sys/auth/userpass", "")
	f.Restore(image)
	if accepts("used") {
		t.Error("the invitation returns with its auth method")
	}
	f.LoginAnn()
}

func TestUsedSecretIDDoesNotReturnWithItsMount(t *testing.T) {
	f := coretest.NewOrg(t)
	f.AdminWrite("sys/auth/apps", `{"type": "approle"}`)
	logins := map[int]string{}
	for uses := range 2 {
		role := fmt.Sprint("auth/apps/role/r", uses)
		f.AdminWrite(role, `{"secret_id_num_uses": %d}`, uses)
		logins[uses] = fmt.Sprintf(`{"role_id": %q, "secret_id": %q}`, coretest.Data(t, f.Must(f.Root, read, role+"/role-id", ""))["role_id"],
			coretest.Data(t, f.Must(f.Root, write, role+"/secret-id", `{}`))["secret_id"])
	}
	image := f.Snapshot()
	f.Must(coretest.CallerAt("192.0.2.7"), write, "auth/apps/login", logins[1])
	f.Must(f.Root, engine.VerbDelete, "sys/auth/apps", "")
	f.Restore(image)
	for uses, body := range logins {
		if got := anonymously(f, "auth/apps/login", "%s", body); got != (uses == 0) {
			t.Errorf("the secret id with num_uses=%d works: %v", uses, got)
		}
	}
}

func TestMFACodeStaysUsedAcrossRestore(t *testing.T) {
	f := coretest.NewOrgWithMFA(t, "")
	phone, id := f.Enroll("userpass/ann"), f.BeginMFA()
	image := f.Snapshot()
	f.ValidateMFA(id, phone.Code(0), "")
	f.Restore(image)
	f.ValidateMFA(id, phone.Code(1), "no login is pending")
	f.ValidateMFA(f.BeginMFA(), phone.Code(0), "used already")
	f.ValidateMFA(f.BeginMFA(), phone.Code(1), "")
}

// revokedSince returns a snapshot after which access was revoked in many ways, and the secret a was deleted.
func revokedSince(f coretest.Org) []byte {
	f.AdminWrite("identity/mfa/method/totp", `{"method_name": "app"}`)
	f.Enroll("userpass/ann")
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "a,c"}`)
	f.AdminWrite("auth/userpass/users/bob", `{"password": "p"}`)
	f.AdminWrite("identity/group/name/ops", `{"policies": "b", "member_entity_ids": "userpass/ann"}`)
	f.AdminWrite("sys/auth/old", `{"type": "provider"}`)
	cy := f.Login("sso", "cy", `{}`)
	image := f.Snapshot()
	f.AdminWrite("auth/userpass/users/ann", `{"password": "new", "token_policies": "a"}`)
	f.AdminWrite("identity/group/name/ops", `{"remove_entities": "userpass/ann"}`)
	f.AdminWrite("identity/entity/id/"+cy.Token.EntityID, `{"disabled": true}`)
	f.AdminWrite("identity/mfa/method/totp/admin-destroy", `{"method_id": "app", "entity_id": "userpass/ann"}`)
	f.AdminWrite("identity/mfa/login-enforcement/ops", `{"mfa_method_ids": "app", "identity_group_ids": "ops"}`)
	f.AdminWrite("sys/rules", `{"text": %q}`, "rule \"office\" {\n paths = [\"secret/x\"]\n networks = [\"10.0.0.0/8\"]\n}")
	f.PutPolicy("c", `path "secret/data/c" { capabilities = ["deny"] }`)
	for _, path := range []string{"auth/userpass/users/bob", "sys/auth/old", "secret/metadata/a"} {
		f.Must(f.Root, engine.VerbDelete, path, "")
	}
	return image
}

func TestRestoreListsWhoRegainsAccess(t *testing.T) {
	f := coretest.NewOrg(t)
	image := revokedSince(f)
	want := []string{
		"auth-method auth/old/: was disabled and returns, with the credentials of the snapshot",
		"entity sso/cy: is no longer disabled",
		"member userpass/ann: is in the group ops again",
		"mfa-enforcement ops: is removed, so its logins need no MFA",
		"mfa-factor userpass/ann: a factor for app that was reset or replaced works again",
		"password userpass/ann: the old password works again",
		"policy c: gets its earlier rules back",
		"rule office: is removed",
		"user userpass/ann: regains the policies c",
		"user userpass/bob: was deleted and can log in again",
	}
	for _, dry := range []bool{true, false} {
		if got := f.RestoreChanges(image, core.RestoreOptions{DryRun: dry}); !slices.Equal(got, want) {
			t.Errorf("dry run %v: got\n%s\nwant\n%s", dry, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
		if anonymously(f, "auth/userpass/login/bob", `{"password": "p"}`) == dry {
			t.Errorf("dry run %v: bob logs in: %v", dry, dry)
		}
	}
	f.WantReadable(f.LoginAnn(), "abc")
	if got := f.RestoreChanges(image, core.RestoreOptions{DryRun: true}); len(got) > 0 {
		t.Errorf("the restored state differs from its snapshot: %q", got)
	}
}

func TestRestoreKeepsAccess(t *testing.T) {
	f := coretest.NewOrg(t)
	image := revokedSince(f)
	f.PutPolicy("make", `path "auth/token/create" { capabilities = ["update"] }`)
	f.AdminWrite("sys/auth/newer", `{"type": "provider"}`)
	chain := []*core.Auth{f.Login("newer", "dan", `{"token_policies": "a,make"}`)}
	for i := range 12 { // so that some child's key sorts before its parent's
		chain = append(chain, f.Must(coretest.CallerOf(chain[i]), write, "auth/token/create", `{}`).Auth)
	}
	if got := f.RestoreChanges(image, core.RestoreOptions{KeepAccess: true}); len(got) > 0 {
		t.Errorf("access returns: %q", got)
	}
	for _, path := range []string{"userpass/login/ann", "userpass/login/bob", "sso/login/cy", "old/login/x"} {
		if anonymously(f, "auth/"+path, `{"password": "p"}`) {
			t.Errorf("%s works again", path)
		}
	}
	f.WantReadable(f.Login("userpass", "ann", `{"password": "new"}`), "a")
	f.WantReadable(chain[12], "a")
	f.Must(coretest.CallerOf(chain[0]), write, "auth/token/revoke-self", "")
	f.WantReadable(chain[12], "")
}

// The current policies name the current paths, so mounts stay where they are.
func TestRestoreKeepsAccessOfMovedMounts(t *testing.T) {
	f := coretest.NewOrg(t)
	for _, name := range []string{"one", "two"} {
		f.AdminWrite("sys/mounts/"+name, `{"type": "kv"}`)
		f.AdminWrite(name+"/x", `{"k": %q}`, name)
	}
	image := f.Snapshot()
	f.Must(f.Root, engine.VerbDelete, "sys/mounts/two", "")
	f.AdminWrite("sys/remount", `{"from": "one", "to": "two"}`)
	f.AdminWrite("sys/mounts/two/tune", `{"options": {"version": "2"}}`)
	f.AdminWrite("two/data/x", `{"data": {"k": "overwritten"}}`)
	if got := f.RestoreChanges(image, core.RestoreOptions{KeepAccess: true}); len(got) != 1 || !strings.Contains(got[0], "moves to two-restored1/") {
		t.Errorf("changes: %q", got)
	}
	for path, want := range map[string]string{"two/data/x": "k:one", "two-restored1/x": "k:two"} {
		if got := fmt.Sprint(coretest.Data(t, f.Must(f.Root, read, path, ""))); !strings.Contains(got, want) {
			t.Errorf("%s has %s, want %s", path, got, want)
		}
	}
}
