package rights_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// policyOf expands rules such as "pki/* read,update; pki/revoke update required_reason = true".
func policyOf(rules string) (text string) {
	for rule := range strings.SplitSeq(rules, "; ") {
		parts := append(strings.SplitN(rule, " ", 3), "")
		text += fmt.Sprintf("path %q { capabilities = [\"%s\"] %s }\n", parts[0], strings.ReplaceAll(parts[1], ",", `", "`), parts[2])
	}
	return text
}

// rotator returns the settings of a rotator whose service accepts every password.
func rotator(t *testing.T) string {
	service := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(service.Close)
	return fmt.Sprintf(`{"url": %q, "username": "conclave", "password": "hook password", "rotation_period": "720h", "grace_period": "1h"}`, service.URL)
}

// wantDecision checks that a request succeeds, or, unless words is empty, that it is denied with them.
func wantDecision(t *testing.T, what string, err error, words string) {
	t.Helper()
	if words == "" && err != nil || words != "" && (!coretest.IsDenied(err) || !strings.Contains(err.Error(), words)) {
		t.Errorf("%s: got %v, want %q", what, err, words)
	}
}

// The rules for what a shortcut amounts to restrict it, but a missing grant does not.
func TestShortcutsObeyRestrictions(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "one")
	const detailed, status = "secret/detailed-metadata/app", "secret/rotation"
	f.Write("secret/rotators/app/db", rotator(t))
	for _, c := range []struct{ rules, path, reason, want string }{
		{"secret/detailed-metadata/* list", detailed, "", ""},
		{"secret/* read,list", detailed, "", ""},
		{"secret/* read,list; secret/metadata/other/* deny", detailed, "", ""},
		{"secret/* read,list; secret/metadata/app/sub/* deny", detailed, "", ""},
		{"secret/* read,list; secret/metadata/app/* deny", detailed + "/", "", "amounts to"},
		{"secret/* read,list; secret/metadata/+/db deny", detailed, "", "amounts to read on secret/metadata/app/+"},
		{"secret/* read,list; secret/metadata/* list", detailed, "", "amounts to read"},
		{"secret/* list; secret/metadata/* list", detailed, "", ""},
		{"secret/detailed-metadata/* list; secret/metadata/* deny", detailed, "", "amounts to"},
		{"secret/detailed-metadata/* list; secret/* deny", detailed, "", ""},
		{"secret/* read,list; secret/metadata/* read,list required_reason = true", detailed, "", "amounts to"},
		{"secret/* read,list; secret/metadata/* read,list required_reason = true", detailed, "ticket 1", ""},
		{`secret/* read,list; secret/metadata/* read,list mfa_methods = ["totp"]`, detailed, "", "requires MFA"},
		{"secret/* list; secret/metadata/* deny", status, "", "amounts to list on secret/metadata/*"},
		{"secret/rotation/* list; secret/metadata/* deny", status, "", ""},
		{"+/rotation/* list; secret/metadata/* deny", status, "", ""},
	} {
		caller := f.CallerWith("tested", policyOf(c.rules))
		caller.Reason = c.reason
		_, err := f.Send(caller, engine.VerbList, c.path, "")
		wantDecision(t, c.rules, err, c.want)
	}
}

// A shortcut waits for the approvals of what it amounts to, and then runs once.
func TestShortcutsWaitForApprovals(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.PutPolicy("guarded", policyOf("secret/* create,read,update; secret/data/a read,update "+coretest.TwoApprovers))
	b.Must(b.Root, engine.VerbWrite, "secret/data/a", `{"data": {"password": "first"}}`)
	b.Must(b.Root, engine.VerbWrite, "secret/rotators/a", rotator(t))
	stored := func() string { return coretest.DataJSON(t, b.Must(b.Root, engine.VerbRead, "secret/data/a", "")) }
	id, wrapping := b.WantPending(b.Ann, engine.VerbWrite, "secret/rotate/a", "")
	b.Approve(id, b.Bob)
	b.MustFail(wrapping, engine.VerbWrite, "sys/wrapping/unwrap", "")
	coretest.WantText(t, stored(), `"password":"first"`)
	b.Approve(id, b.Cat)
	b.Must(wrapping, engine.VerbWrite, "sys/wrapping/unwrap", "")
	coretest.WantText(t, stored(), `"version":3`)
	b.MustFail(wrapping, engine.VerbWrite, "sys/wrapping/unwrap", "")
}

// A role may shorten the retention of versions only if it may remove them. Other policies may, as in Vault.
func TestRetentionIsAuthorizedAsRemoval(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("sys/projects/shop", "")
	const path, destroys = "secret/metadata/shop/db", "amounts to update on secret/destroy/shop/db"
	f.PutSecret("shop/db", "one")
	f.PutPolicy("vault", policyOf("secret/metadata/shop/* update,patch; secret/destroy/* deny; secret/delete/* deny"))
	f.PutPolicy("careful", policyOf("secret/destroy/shop/* deny; secret/delete/shop/* deny"))
	as := func(policies string) core.Caller {
		c, _ := f.CreateToken(fmt.Sprintf(`{"policies": ["%s"]}`, strings.ReplaceAll(policies, " ", `", "`)))
		return c
	}
	for _, c := range []struct {
		policies   string
		verb       engine.Verb
		body, want string
	}{
		{"roles/shop/developer", engine.VerbWrite, `{"max_versions": 19}`, destroys},
		{"roles/shop/developer", engine.VerbWrite, `{"max_versions": "0"}`, destroys},
		{"roles/shop/developer", engine.VerbPatch, `{"max_versions": null}`, destroys},
		{"roles/shop/developer", engine.VerbWrite, `{"max_versions": 20, "custom_metadata": {"a": "b"}}`, ""},
		{"roles/shop/developer", engine.VerbPatch, `{"max_versions": 30}`, ""},
		{"roles/shop/developer", engine.VerbWrite, `{"delete_version_after": "1s"}`, ""}, // it may delete, which can be undone
		{"roles/shop/maintainer", engine.VerbWrite, `{"max_versions": 1}`, ""},
		{"roles/shop/maintainer careful", engine.VerbWrite, `{"max_versions": 1}`, destroys},
		{"roles/shop/maintainer careful", engine.VerbWrite, `{"delete_version_after": "1s"}`, "update on secret/delete/shop/db"},
		{"roles/shop/maintainer careful", engine.VerbWrite, `{"delete_version_after": 0}`, ""},
		{"vault", engine.VerbWrite, `{"max_versions": 1, "delete_version_after": "1s"}`, ""},
		{"vault roles/shop/developer", engine.VerbPatch, `{"max_versions": 1}`, ""},
	} {
		f.Write(path, `{"max_versions": 20, "delete_version_after": "24h"}`)
		_, err := f.Send(as(c.policies), c.verb, path, c.body)
		wantDecision(t, c.policies+" "+c.body, err, c.want)
	}
	_, err := core.Send[*conclavev1.PutMetadataResponse](t.Context(), f.Pipeline, as("roles/shop/developer"),
		&conclavev1.PutMetadataRequest{Path: "shop/new", MaxVersions: new(uint64(9)), DeleteVersionAfter: durationpb.New(0)})
	wantDecision(t, "gRPC", err, "update on secret/destroy/shop/new")

	f.PutPolicy("roles/admin", projects.Heading+"admin.\n"+policyOf("* read,update"))
	_, err = f.Send(as("roles/admin careful"), engine.VerbWrite, "secret/config", `{"max_versions": 9}`)
	wantDecision(t, "the mount's limit", err, "update on secret/destroy/*")
	f.Must(as("roles/admin"), engine.VerbWrite, "secret/config", `{"max_versions": 9}`)
}

// A wildcard in a policy from Vault grants a report only to those who may list the secrets in it.
func TestWildcardsFromVaultGrantNoMore(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "one")
	put := func(rules, more string) {
		f.Write("sys/policies/acl/moved", fmt.Sprintf(`{"policy": %q%s}`, policyOf(rules), more))
	}
	f.PutPolicy("reports", policyOf("sys/* read"))
	alone, _ := f.CreateToken(`{"policies": ["moved"]}`)
	both, _ := f.CreateToken(`{"policies": ["moved", "reports"]}`)
	const hint = "add a rule for sys/insight*"
	for _, c := range [][3]string{
		{"sys/* read", "", ""},
		{"sys/* read", `, "written_for_vault": true`, hint},
		{"sys/* read,list", "", hint}, // an edit keeps the setting
		{"* read,list", "", ""},
		{"sys/* read; secret/metadata/app/* list", "", hint},
		{"sys/* read; sys/insight/* read", "", ""},
		{"sys/* read", `, "written_for_vault": false`, ""},
	} {
		put(c[0], c[1])
		_, err := f.Send(alone, engine.VerbRead, "sys/insight/old", "")
		wantDecision(t, c[0]+c[1], err, c[2])
		f.Must(both, engine.VerbRead, "sys/insight/old", "")
		f.Must(alone, engine.VerbRead, "sys/mounts", "")
	}
}

// A deny at the path where Vault does the same holds for a wildcard, and a rule that names the route is enough.
func TestDeniesAtVaultsPathsHold(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("sys/auth/userpass", `{"type": "userpass"}`)
	f.Write("auth/userpass/users/ann", `{"cutover": true}`)
	f.Write("identity/group/name/ops", "")
	f.PutPolicy("offered", policyOf("secret/* read"))
	for _, c := range [][4]string{
		{"auth/userpass/users/ann/unlock", "", "sys/locked-users/*", "auth/userpass/users/+/unlock"},
		{"sys/control-group/offers/offered", `{"approvers": "ops", "approvals": 1}`, "identity/*", "sys/control-group/offers/*"},
		{"sys/members/transfer", "", "sys/step-down", "sys/members/*"},
		{"sys/members/remove", "", "sys/storage/raft/*", "sys/members/remove"},
		{"sys/clock/advance", "", "sys/leases/revoke-prefix/database/*", "sys/clock/*"},
	} {
		for grant, want := range map[string]string{"*": "amounts to update", c[3]: ""} {
			caller := f.CallerWith("tested", policyOf(grant+" update,sudo; "+c[2]+" deny"))
			var err error
			if strings.HasPrefix(c[0], "sys/members/") || strings.HasPrefix(c[0], "sys/clock/") {
				_, err = f.Pipeline.Permit(t.Context(), caller, core.Act{Path: c[0], Capability: policy.CapabilityUpdate, Sudo: true})
			} else {
				_, err = f.Send(caller, engine.VerbWrite, c[0], c[1])
			}
			wantDecision(t, c[0]+" with "+grant, err, want)
		}
	}
}
