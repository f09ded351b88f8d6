package integration_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/policy"
)

// newControlledMount has each kind of control on secret/, and one of each kind elsewhere.
func newControlledMount(t *testing.T) cluster {
	c := newCluster(t)
	c.AdminWrite("sys/mounts/other", `{"type": "kv"}`)
	for _, mount := range []string{"secret", "other"} {
		c.policy(mount, denies, mount+"/data/a", "sys/leases/lookup/"+mount+"/*")
		c.rule(mount, mount+"/a")
		c.quota(mount, mount)
		c.partner(mount, mount+"/data/a", "sso/"+mount)
		c.AdminWrite("sys/alerts/honey", `{"secret_path": "%s/bait"}`, mount)
	}
	return c
}

func TestAMoveCarriesOrNamesEachControl(t *testing.T) {
	c := newControlledMount(t)
	c.policy("grants", grants, "secret/data/1", "secret/data/2", "secret/data/3", "secret/data/4", "secret/data/5", "secret/data/6")
	c.policy("ready", denies, "secret/data/a", "new/data/a")
	c.policy("wild", `["read"], required_reason = true`, "s*")
	c.rule("ready", "new/b", "secret/b")
	c.quota("wild", "sec*")
	c.policy("templated", denies, "sec{{identity.entity.name}}/a")
	for _, exception := range [][2]string{{"secret", "1s"}, {"secret", "1d"}, {"other", "1d"}} {
		c.AdminWrite("sys/rules/exceptions/"+exception[0], `{"path": "%s/a", "checks": "max_age", "until": %q, "reason": "r", "owner": "ann"}`, exception[0],
			exception[1])
	}
	c.Advance(time.Minute)
	want := []string{
		"policy grants: these grants do not extend to new/: secret/data/1, secret/data/2, secret/data/3, secret/data/4, secret/data/5, and 1 more",
		"+policy secret: extended to new/ for secret/data/a (deny), sys/leases/lookup/secret/* (deny);",
		"policy templated: not carried along",
		"policy wild: not carried along, so add rules for new/ yourself: s* (required_reason)",
		"+rule secret: extended to new/a;", "rule secret: the exception 2 does not extend to new/a",
		"+quota secret: moves to new", "quota wild: sec* does not cover new",
		"partner secret: secret/data/a does not extend to new/"}
	preview := func(to string) []string {
		return c.findings(c.send(read, "sys/controls/dependents", `{"mount": "secret", "change": "move", "to": "`+to+`"}`), "controls")
	}
	c.compare("the preview", preview("new"), want)
	c.compare("the preview of no move", preview("secret"), nil)
	for i := range want {
		want[i] = strings.TrimPrefix(want[i], "+")
	}
	c.move("secret", "new", want...)
	coretest.WantText(t, c.Field("sys/policies/acl/secret", "policy"), `"new/data/a"`, `"sys/leases/lookup/new/*"`, `"secret/data/a"`, `!"sys/new`)
	coretest.WantText(t, c.Field("sys/quotas/rate-limit/secret", "path"), "new")
	c.dangling("policy ready: no mount serves secret/data/a (deny)", "policy templated: no mount serves",
		"partner secret: no mount serves secret/data/a", "quota wild: no mount serves sec*")
}

func TestADeletionNamesWhatStaysBehind(t *testing.T) {
	c := newControlledMount(t)
	c.policy("wild", denies, "+/data/a")
	c.rule("two", "other/b", "secret/a")
	c.change(remove, "sys/mounts/secret", "", "policy secret: secret/data/a (deny) stays", "rule secret: secret/a stays", "rule two: secret/a stays",
		"quota secret: secret stays", "partner secret: secret/data/a stays", "mount secret/: its honeytokens (1) are deleted")
	c.dangling("policy secret: no mount serves secret/data/a (deny)", "rule secret: no mount serves secret/a", "rule two: no mount serves secret/a",
		"partner secret: no mount serves secret/data/a", "quota secret: no mount serves secret")
	c.change(write, "sys/mounts/secret", `{"type": "kv", "options": {"version": "2"}}`)
	c.dangling()
	c.rule("sys", "sys/a")
	c.dangling("rule sys: no mount serves sys/a")
	c.AdminWrite("sys/mounts/plain", `{"type": "kv"}`)
	c.change(remove, "sys/mounts/plain", "")
}

func TestAConversionCarriesOrNamesEachControl(t *testing.T) {
	c := newCluster(t)
	c.AdminWrite("sys/mounts/kv", `{"type": "kv"}`)
	c.policy("deny", denies, "kv/prod/*", "kv/config")
	c.policy("fields", `["update"], denied_parameters = { "k" = [] }`, "kv/a")
	c.quota("all", "kv")
	c.quota("folder", "kv/prod")
	c.quota("ready", "kv/data/prod")
	c.change(write, "sys/mounts/kv/tune", `{"options": {"version": "2"}}`, "policy deny: extended to the kv 2 paths of kv/ for kv/prod/* (deny)",
		"policy fields: extended", "policy fields: denies the new paths of kv/a (denied_parameters)", "quota folder: moves to kv/data/prod")
	c.dangling()
	blocks, err := policy.Blocks(c.Field("sys/policies/acl/fields", "policy"))
	if last := blocks[len(blocks)-1]; err != nil || len(blocks) != 8 || last.Pattern != "kv/destroy/a" || !slices.Equal(last.Restrictions, []string{"deny"}) {
		t.Errorf("got %+v, %v", blocks, err)
	}
	c.policy("deny", denies, "kv/prod/*", "kv/config", "kv/data/a")
	c.dangling("policy deny: no mount serves kv/prod/* (deny)")
	coretest.WantText(t, strings.Join(c.findings(c.Must(c.Root, read, "sys/controls/check", ""), "dangling"), ""), "!kv/config")
}

func TestAMoveOfAnAuthMethodNamesItsExemptions(t *testing.T) {
	c := newCluster(t)
	c.AdminWrite("sys/alerts/freeze", `{"exempt": "SSO/ann,staff/bob,secret/x"}`)
	c.policy("admin", denies, "sys/auth/sso", "sys/secret")
	c.move("auth/sso", "auth/new", "policy admin: extended to auth/new/ for sys/auth/sso (deny)", "freeze exemption SSO/ann: names the old path")
	c.move("secret", "new")
}

func TestAMoveThatCannotCarryItsControlsFails(t *testing.T) {
	fails := func(c cluster, to, want string) {
		t.Helper()
		if _, err := c.Send(c.Root, write, "sys/remount", `{"from": "secret", "to": "`+to+`"}`); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	c := newCluster(t)
	c.PutPolicy("full", `path "secret/a" { capabilities = ["deny"] } #`+strings.Repeat("x", policy.MaxText-60))
	fails(c, "new", "the policy full depends on this mount and cannot be extended")

	c = newCluster(t)
	for i := range 225 {
		c.policy(fmt.Sprintf("p%03d", i), denies, "secret/data/a")
	}
	fails(c, "new", "225 controls depend on this")
	c.Must(c.Root, remove, "sys/policies/acl/p224", "")
	got := c.Must(c.Root, write, "sys/remount", `{"from": "secret", "to": "new"}`).Warnings
	if len(got) != 101 || !strings.HasPrefix(got[99], "policy p099: extended") || !strings.HasPrefix(got[100], "also review: policy p100, policy p101") {
		t.Errorf("got %d warnings, the last of which is %.80s", len(got), got[len(got)-1])
	}
}

func TestGrantsThatWouldReachTheIdentityMountAreNamed(t *testing.T) {
	c := newOldCluster(t)
	c.policy("strict", denies, "secret/data/a")
	if _, err := c.Send(c.Root, write, "sys/remount", `{"from": "secret", "to": "identity"}`); err == nil || !strings.Contains(err.Error(), "cannot be carried") {
		t.Errorf("got %v", err)
	}
	c.Must(c.Root, remove, "sys/policies/acl/strict", "")
	c.AdminWrite("sys/remount", `{"from": "secret", "to": "identity/team"}`)
	c.policy("wide", grants, "identity/e*")
	c.policy("harmless", grants, "identity/x", "other/entity/*")
	c.policy("strict", denies, "identity/entity/*")
	const uncovered = "policy wide: identity/e* then grants access to the built-in identity/"
	c.compare("the preview", c.findings(c.send(read, "sys/controls/dependents", `{"mount": "identity/team", "change": "delete"}`), "controls"),
		[]string{uncovered})
	c.move("identity/team", "team", uncovered)
}

func TestAGlobalQuotaDependsOnNoMount(t *testing.T) {
	c := newCluster(t)
	c.quota("global", "")
	c.compare("the move", c.Must(c.Root, write, "sys/remount", `{"from": "secret", "to": "new"}`).Warnings, nil)
	c.compare("dangling", c.findings(c.Must(c.Root, read, "sys/controls/check", ""), "dangling"), nil)
}

func TestAFindingDoesNotQuoteAPolicyThatTheCallerMustNotRead(t *testing.T) {
	c := newCluster(t)
	c.policy("hidden", denies, "secret/data/merger")
	c.policy("open", denies, "secret/data/a")
	c.quota("hidden", "secret")
	caller := c.CallerWith("mover", `path "sys/*" { capabilities = ["read", "sudo"] } path "sys/policies/acl/hidden" { capabilities = ["deny"] }`)
	c.compare("the preview", c.findings(c.Must(caller, read, "sys/controls/dependents", `{"mount": "secret", "change": "delete"}`), "controls"),
		[]string{"policy hidden: it is affected, and your policies deny reading it", "policy open: secret/data/a", "quota hidden: secret stays"})
}

func TestWildcardsOfOldPoliciesAreReported(t *testing.T) {
	c := newOldCluster(t)
	for _, name := range []string{"old", "reviewed"} {
		c.policy(name, grants, "sys/s*", "identity/*")
	}
	c.policy("narrow", grants, "sys/syncs/*")
	c.RaiseLevel()
	c.policy("reviewed", grants, "sys/s*", "identity/*")
	got := c.findings(c.send(read, "sys/controls/check", ""), "widened_policies")
	c.compare("widened", got, []string{"identity/, sys/syncs (added in 0.4.0); sys/storage (added in a57c83e2); sys/storage (added in c3ef99d)"})
}
