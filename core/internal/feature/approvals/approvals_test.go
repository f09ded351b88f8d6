package approvals_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

var approvalID = regexp.MustCompile(`approval approve (\w+)`)

// waitsFor returns the id in the error of a held request.
func waitsFor(t *testing.T, err error) string {
	t.Helper()
	var e *core.Error
	if !errors.As(err, &e) || !e.NeedsApproval || !approvalID.MatchString(e.Hint) {
		t.Fatalf("got %v, want a request that waits", err)
	}
	return approvalID.FindStringSubmatch(e.Hint)[1]
}

func repeating(c core.Caller) core.Caller {
	c.Holding = core.HeldRepeated
	return c
}

func TestApprovalsOpenOneRequestOnce(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.Ann.Reason = "INC-7"
	id, wrapping := b.WantPending(b.Ann, read, "secret/data/a", "")
	if e := b.Audit.Last(); e.Outcome != audit.OutcomeDenied || e.Path != "secret/data/a" {
		t.Errorf("to ask is recorded as %+v", e)
	}
	coretest.WantText(t, coretest.DataJSON(t, b.Must(b.Bob, read, "sys/control-group/requests", "")), `"reason":"INC-7"`, `"waits_for_caller":true`,
		`"request_path":"secret/data/a"`, `"name":"ann"`)
	coretest.WantText(t, coretest.DataJSON(t, b.Must(b.LoginAs("sso", "eve"), read, "sys/control-group/requests", "")), `"requests":[]`)
	for _, c := range []core.Caller{b.Bob, b.Bob, b.Dan} { // none, one, and the same one again are too few
		if _, err := b.Send(wrapping, write, "sys/wrapping/unwrap", ""); !strings.Contains(fmt.Sprint(err), "Request needs further approval") {
			t.Fatalf("too early: %v", err)
		}
		b.Approve(id, c)
	}
	coretest.WantText(t, coretest.DataJSON(t, b.Must(b.Ann, write, "sys/control-group/request", fmt.Sprintf(`{"accessor": %q}`, id))),
		`"approved":true`, `"entity_name":"dan"`)
	b.MustFail(wrapping, write, "sys/wrapping/rewrap", "")
	b.WantPending(b.Ann, read, "secret/data/a", "") // another request does not share these approvals

	coretest.WantText(t, coretest.DataJSON(t, b.Must(wrapping, write, "sys/wrapping/unwrap", "")), `"k":"v"`)
	if e := b.Audit.Last(); e.Path != "secret/data/a" || e.Operation != "read" || e.Outcome != audit.OutcomeOK ||
		e.Reason != "INC-7" || e.Auth.Entity != b.EntityID(b.Ann) || e.Rule.Policy != "guarded" {
		t.Errorf("it is recorded as %+v", e)
	}
	used := ""
	for _, e := range b.Audit.Entries {
		if e.Path == "sys/control-group/use" {
			used += string(e.Request.JSON)
		}
	}
	coretest.WantText(t, used, "sso/bob, sso/dan", id)
	if b.Unwrap(wrapping) {
		t.Error("it opens twice")
	}
	coretest.WantReason(t, b.Vote(b.Ann, "request", id), conclavev1.Reason_REASON_NOT_FOUND)
}

func TestNobodyApprovesHisOwnRequest(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.AdminWrite("sys/auth/other", `{"type": "provider"}`)
	b.AdminWrite("identity/entity-alias", `{"canonical_id": "ann", "mount_accessor": "other", "name": "anna"}`)
	id, _ := b.WantPending(b.Ann, read, "secret/data/a", "")
	orphan := coretest.CallerOf(b.Must(b.Ann, write, "auth/token/create-orphan", "").Auth)
	for who, c := range map[string]core.Caller{"she": b.Ann, "her other login": b.LoginAs("other", "anna"),
		"her child":  coretest.CallerOf(b.Must(b.Ann, write, "auth/token/create", "").Auth),
		"her orphan": orphan, "root": b.Root, "a stranger": b.LoginAs("sso", "eve")} {
		if b.Vote(c, "authorize", id) == nil {
			t.Errorf("%s approves", who)
		}
	}
	orphan.Holding = core.HeldWrapped // she could approve what it asks
	b.MustFail(orphan, read, "secret/data/a", "")
}

// Approvals are re-evaluated when they are used, even if something changes just before the commit.
func TestApprovalsAreJudgedWhenTheyAreUsed(t *testing.T) {
	t.Parallel()
	type change struct {
		verb       engine.Verb
		path, body string
	}
	merge := func(b coretest.Approvals, to, from core.Caller) change {
		keep := coretest.Data(b.T, b.Must(b.Root, read, "identity/entity/id/"+b.EntityID(to), ""))["aliases"].([]any)[0].(map[string]any)["id"]
		return change{write, "identity/entity/merge",
			fmt.Sprintf(`{"to_entity_id": %q, "from_entity_ids": %q, "conflicting_alias_ids_to_keep": %q}`, b.EntityID(to), b.EntityID(from), keep)}
	}
	rule := func(text string) change {
		return change{write, "sys/policy/guarded", fmt.Sprintf(`{"policy": %q}`, text)}
	}
	for name, of := range map[string]func(coretest.Approvals) change{
		"leaves the group": func(coretest.Approvals) change {
			return change{write, "identity/group/name/judges", `{"member_entity_ids": "cat"}`}
		},
		"inner group goes": func(coretest.Approvals) change { return change{engine.VerbDelete, "identity/group/name/deputies", ""} },
		"switched off":     func(coretest.Approvals) change { return change{write, "sys/identity/off/bob", ""} },
		"disabled": func(coretest.Approvals) change {
			return change{write, "identity/entity/name/bob", `{"disabled": true}`}
		},
		"approvers are merged":  func(b coretest.Approvals) change { return merge(b, b.Bob, b.Dan) },
		"merged with the asker": func(b coretest.Approvals) change { return merge(b, b.Ann, b.Bob) },
		"the asker is off":      func(coretest.Approvals) change { return change{write, "sys/identity/off/ann", ""} },
		"her right goes":        func(coretest.Approvals) change { return rule(`path "secret/data/b" { capabilities = ["read"] }`) },
		"the rule demands three": func(coretest.Approvals) change {
			return rule(`path "secret/*" { capabilities = ["read"] ` + strings.Replace(coretest.TwoApprovers, "= 2", "= 3", 1) + `}`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := coretest.NewApprovals(t)
			id, wrapping := b.WantPending(b.Ann, read, "secret/data/a", "")
			b.Approve(id, b.Bob, b.Dan)
			c := of(b)
			b.Interleave(c.verb, c.path, c.body)
			if b.Unwrap(wrapping) || b.Ledger.BeforePropose != nil {
				t.Errorf("it opens, or never came to the commit: %v", b.Ledger.BeforePropose != nil)
			}
		})
	}
}

func TestApprovalsEnd(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	for name, end := range map[string]func(id string, wrapping core.Caller){
		"refused": func(id string, _ core.Caller) {
			if b.Vote(b.Cat, "withdraw", id) == nil || b.Vote(b.Cat, "refuse", id) != nil || b.Vote(b.Dan, "authorize", id) == nil {
				t.Error("a judge withdraws it, cannot refuse it, or approves it afterwards")
			}
		},
		"withdrawn": func(id string, _ core.Caller) {
			b.Must(b.Ann, write, "sys/control-group/withdraw", fmt.Sprintf(`{"accessor": %q}`, id))
		},
		"revoked":  func(id string, _ core.Caller) { b.AdminWrite("auth/token/revoke-accessor", `{"accessor": %q}`, id) },
		"too late": func(string, core.Caller) { b.Advance(4*time.Hour + time.Second) },
		"used at another node": func(_ string, wrapping core.Caller) {
			b.Ledger.BeforePropose = func() {
				if _, err := b.SendOnceTo(b.NewNode(), "", 0, wrapping, write, "sys/wrapping/unwrap", ""); err != nil {
					t.Error(err)
				}
			}
		},
		"used, and restored": func(_ string, wrapping core.Caller) {
			image := b.Snapshot()
			b.Must(wrapping, write, "sys/wrapping/unwrap", "")
			b.Restore(image)
		},
		"refused, and restored": func(id string, _ core.Caller) {
			image := b.Snapshot()
			b.Must(b.Cat, write, "sys/control-group/refuse", fmt.Sprintf(`{"accessor": %q}`, id))
			b.Restore(image)
		},
	} {
		id, wrapping := b.WantPending(b.Ann, read, "secret/data/a", "")
		b.Approve(id, b.Bob, b.Dan)
		end(id, wrapping)
		if b.Unwrap(wrapping) {
			t.Errorf("%s: it opens", name)
		}
	}
	b.AdminWrite("sys/config/control-group", `{"max_ttl": "1h"}`)
	if got := b.Must(b.Ann, read, "secret/data/a", "").Wrap.TTL; got != time.Hour {
		t.Errorf("it waits for %v", got)
	}
	_, wrapping := b.WantPending(b.Ann, read, "secret/data/a", "")
	b.PutPolicy("guarded", `path "secret/data/a" { capabilities = ["read"] }`)
	if b.Unwrap(wrapping) {
		t.Error("it opens without any approval once the rule is gone")
	}
}

func TestHeldWriteIsDoneOnceAsItWasSent(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	id, wrapping := b.WantPending(b.Ann, write, "secret/data/a", `{"data": {"k": "hunter2"}, "options": {"cas": 1}}`)
	coretest.WantText(t, coretest.DataJSON(t, b.Must(b.Bob, read, "sys/control-group/requests", "")), `"cas":1`, `"data":"(hidden)"`, "!hunter2")
	b.Approve(id, b.Bob, b.Cat)
	coretest.WantText(t, b.Field("secret/data/a", "data"), "k:v")
	for range 2 { // the response was lost
		r, err := b.SendOnce("key", wrapping, write, "sys/wrapping/unwrap", `{"data": {"k": "other"}}`)
		if err != nil {
			t.Fatal(err)
		}
		coretest.WantText(t, coretest.DataJSON(t, r), `"version":2`)
	}
	coretest.WantText(t, b.Field("secret/data/a", "data"), "k:hunter2")
}

// A multi-commit request consumes its approvals in the first commit, and continues.
func TestHeldRequestOfSeveralCommits(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.PutPolicy("guarded", `path "sys/*" { capabilities = ["read", "update", "sudo"] `+coretest.TwoApprovers+` }`)
	eve := b.LoginAs("sso", "eve")
	id, wrapping := b.WantPending(b.Ann, write, "sys/identity/off/eve", "")
	b.Approve(id, b.Bob, b.Cat) // approving needs no approval, although the rule matches
	coretest.WantText(t, coretest.DataJSON(t, b.Must(wrapping, write, "sys/wrapping/unwrap", "")), `"ended_tokens":1`)
	if b.TokenValid(eve) || b.Unwrap(wrapping) {
		t.Error("eve is still there, or it opens twice")
	}
}

func TestRepeatedRequestFindsItsApprovals(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	get := func(c core.Caller, version uint64) error {
		_, err := core.Send[*conclavev1.GetSecretResponse](t.Context(), b.Pipeline, repeating(c), &conclavev1.GetSecretRequest{Path: "a", Version: version})
		return err
	}
	id := waitsFor(t, get(b.Ann, 0))
	b.Approve(id, b.Bob)
	if again := waitsFor(t, get(b.Ann, 0)); again != id {
		t.Errorf("it asks again, as %s", again)
	}
	b.Approve(id, b.Cat)
	waitsFor(t, get(b.Ann, 1)) // another request
	waitsFor(t, get(b.Dan, 0)) // by another user
	image := b.Snapshot()
	if err := get(b.LoginAs("sso", "ann"), 0); err != nil {
		t.Fatal(err)
	}
	b.Restore(image)
	id = waitsFor(t, get(b.Ann, 0))

	b.Approve(id, b.Bob, b.Cat)
	b.Ledger.BeforePropose = func() { // two nodes at once
		if _, err := core.Send[*conclavev1.GetSecretResponse](t.Context(), b.NewNode(), repeating(b.Ann), &conclavev1.GetSecretRequest{Path: "a"}); err != nil {
			t.Error(err)
		}
	}
	id = waitsFor(t, get(b.Ann, 0))

	b.Must(b.Bob, write, "sys/control-group/refuse", fmt.Sprintf(`{"accessor": %q, "reason": "not today"}`, id))
	coretest.WantText(t, fmt.Sprint(get(b.Ann, 0)), "sso/bob has rejected", "not today")
	b.Ann.Reason = "it is urgent"
	waitsFor(t, get(b.Ann, 0))

	put := func(key, value string) error {
		_, err := b.SendOnce(key, repeating(b.Ann), write, "secret/data/a", `{"data": {"k": "`+value+`"}}`)
		return err
	}
	b.Approve(waitsFor(t, put("1", "new")), b.Bob, b.Cat)
	waitsFor(t, put("2", "other"))
	if err := errors.Join(put("3", "new"), put("3", "new")); err != nil {
		t.Errorf("the approved write, and its retry: %v", err)
	}
	waitsFor(t, put("4", "new"))
	coretest.WantText(t, b.Field("secret/metadata/a", "current_version"), "2")
}

func TestNothingLeadsAroundAControl(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.AdminWrite("secret/data/dir/inner/x", `{"data": {"k": "v"}}`)
	b.PutPolicy("guarded", `path "secret/data/*" { capabilities = ["read"] required_reason = true `+coretest.TwoApprovers+` }
		path "secret/metadata/*" { capabilities = ["list", "scan"] `+coretest.TwoApprovers+` }
		path "secret/metadata/dir/inner/*" { capabilities = ["scan"] `+strings.Replace(coretest.TwoApprovers, "= 2", "= 3", 1)+` }
		path "secret/find/*" { capabilities = ["update"] }
		path "auth/token/create" { capabilities = ["update", "sudo"] `+strings.Replace(coretest.TwoApprovers, "identity",
		`controlled_capabilities = ["sudo"] identity`, 1)+` }`)
	b.Ann.Reason = "why not"
	coretest.WantReason(t, b.Watch(b.Ann, "secret/data/a", 0).Wait(), conclavev1.Reason_REASON_DENIED)
	b.MustFail(b.Ann, read, "secret/browse/a", "")
	if r, err := b.Send(b.Ann, engine.VerbList, "secret/browse", ""); err == nil {
		coretest.WantText(t, coretest.DataJSON(t, r), `!"a"`)
	}
	b.MustFail(b.Ann, write, "auth/token/create", `{"policies": "a"}`)
	b.MustFail(core.Caller{Token: b.Ann.Token, Reason: "why not"}, read, "secret/data/a", "")
	coretest.WantText(t, coretest.DataJSON(t, b.Must(b.Root, read, "sys/control-group/requests", "")), `"requests":[]`)

	id, wrapping := b.WantPending(b.Ann, engine.VerbScan, "secret/metadata/", "")
	b.Approve(id, b.Bob, b.Cat)
	coretest.WantText(t, coretest.DataJSON(t, b.Must(wrapping, write, "sys/wrapping/unwrap", "")), `"a"`, "!inner/x")
}

func TestOpenRequestsAreBounded(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	for range 50 {
		b.WantPending(b.Ann, read, "secret/data/a", "")
	}
	b.MustFail(b.Ann, read, "secret/data/a", "")
	b.WantPending(b.Bob, read, "secret/data/a", "")
	b.Advance(5 * time.Hour)
	b.WantPending(b.Ann, read, "secret/data/a", "")
}

func canReadB(b coretest.Approvals, c core.Caller, want bool, when string) {
	b.T.Helper()
	if _, err := b.Send(c, read, "secret/data/b", ""); (err == nil) != want {
		b.T.Errorf("%s: %v, want that she reads: %v", when, err, want)
	}
}

func TestPolicyForATime(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges", "longest": "3d"}`)
	end := b.Now().Add(48 * time.Hour).Truncate(time.Second)
	id := b.RequestAccess(end.Format(time.RFC3339))
	b.Approve(id, b.Bob, b.Bob)
	canReadB(b, b.Ann, false, "with one approval")
	b.Approve(id, b.Dan)
	canReadB(b, b.Ann, true, "with two")
	canReadB(b, b.Bob, false, "somebody else")
	b.MustFail(b.Ann, write, "auth/token/create-orphan", `{"policies": "b"}`)
	child := coretest.CallerOf(b.Must(b.Ann, write, "auth/token/create", "").Auth)
	watcher := b.Watch(b.Ann, "secret/data/b", 0)
	watcher.Next()

	b.Advance(end.Sub(b.Now()) - time.Second)
	canReadB(b, child, true, "a second before")
	b.Ledger.BeforePropose = func() { b.Advance(time.Second) } // a write in flight
	b.MustFail(b.Ann, write, "secret/data/b", `{"data": {"k": "late"}}`)
	canReadB(b, b.Ann, false, "at its end")
	canReadB(b, child, false, "at its end")
	b.AdminWrite("secret/data/b", `{"data": {"k": "new"}}`)
	coretest.WantReason(t, watcher.Wait(), conclavev1.Reason_REASON_DENIED)
}

func TestPolicyForATimeEndsByACommand(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges"}`)
	before := b.Snapshot()
	id := b.RequestAccess("1h")
	b.Approve(id, b.Bob, b.Cat)
	given := b.Snapshot()
	b.Restore(before)
	canReadB(b, b.Ann, true, "after a restore")
	watcher := b.Watch(b.Ann, "secret/data/b", 0)
	watcher.Next()
	if b.Vote(b.LoginAs("sso", "eve"), "withdraw", id) == nil || b.Vote(b.Dan, "withdraw", id) != nil {
		t.Error("a stranger ends it, or a judge cannot")
	}
	coretest.WantReason(t, watcher.Wait(), conclavev1.Reason_REASON_DENIED)
	b.Restore(given)
	canReadB(b, b.Ann, false, "ended, and restored")
}

func TestPolicyIsGivenOnlyAsOffered(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	for _, offer := range []string{`{"approvers": "judges", "approvals": 0}`, `{}`, `{"approvers": "nobody"}`} {
		b.MustFail(b.Root, write, "sys/control-group/offers/b", offer)
	}
	b.MustFail(b.Root, write, "sys/control-group/offers/root", `{"approvers": "judges"}`)
	b.MustFail(b.Ann, write, "sys/control-group/offers/b", `{"approvers": "judges"}`)
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges", "askers": "judges", "longest": "1h"}`)
	for _, wish := range []string{`"policy": "c", "reason": "r", "until": "1h"`, `"policy": "b", "until": "1h"`, `"policy": "b", "reason": "r", "until": "2h"`,
		`"policy": "b", "reason": "r"`, `"policy": "b", "reason": "r", "until": "2001-01-01T00:00:00Z"`, `"policy": "b", "reason": "a\nb", "until": "1h"`} {
		b.MustFail(b.Ann, write, "sys/control-group/access", "{"+wish+"}")
	}
	b.MustFail(b.LoginAs("sso", "eve"), write, "sys/control-group/access", `{"policy": "b", "reason": "r", "until": "1h"}`)

	id := b.RequestAccess("1h")
	b.Approve(id, b.Bob)
	b.AdminWrite("sys/identity/off/bob", "")
	b.Must(b.Root, engine.VerbDelete, "sys/identity/off/bob", "")
	b.Approve(id, b.Cat)
	canReadB(b, b.Ann, false, "an approver was switched off meanwhile")
	b.Must(b.Root, engine.VerbDelete, "sys/control-group/offers/b", "")
	coretest.WantReason(t, b.Vote(b.Dan, "authorize", id), conclavev1.Reason_REASON_INVALID)
	canReadB(b, b.Ann, false, "the offer is gone")
}

// Over HTTP a request is held as Vault clients expect.
func TestApprovalsOverHTTP(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	var held struct {
		Wrap struct{ Token, Accessor string } `json:"wrap_info"`
	}
	if _, answer := b.SendHTTP(b.Ann, "GET", "/v1/secret/data/a?version=1", "", ""); json.Unmarshal([]byte(answer), &held) != nil || held.Wrap.Token == "" {
		t.Fatal(answer)
	}
	for _, judge := range []core.Caller{b.Bob, b.Cat} {
		if code, answer := b.SendHTTP(b.Ann, "POST", "/v1/sys/wrapping/unwrap", "", `{"token": "`+held.Wrap.Token+`"}`); code != 400 {
			t.Errorf("too early: %d %s", code, answer)
		}
		b.Approve(held.Wrap.Accessor, judge)
	}
	b.AdminWrite("secret/data/a", `{"data": {"k": "newer"}}`)
	_, answer := b.SendHTTP(b.Ann, "POST", "/v1/sys/wrapping/unwrap", "", `{"token": "`+held.Wrap.Token+`"}`)
	coretest.WantText(t, answer, `"k":"v"`)
}

// A new token cannot escape a control by dropping the policy or the entity that imposes it.
func TestNewTokensKeepControls(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.PutPolicy("wide", `path "secret/+/*" { capabilities = ["read"] } path "auth/token/create*" { capabilities = ["update"] }`)
	b.PutPolicy("same", `path "secret/data/a" { capabilities = ["read"] }`)
	b.PutPolicy("apart", `path "secret/data/b*" { capabilities = ["read"] } path "secret/data/*" { capabilities = ["list"] }`)
	b.AdminWrite("auth/token/roles/any", `{"allowed_entity_aliases": "*"}`)
	eve := coretest.CallerOf(b.Login("sso", "eve", `{"token_policies": "guarded,wide,same,apart"}`))
	for _, path := range []string{"create", "create-orphan", "create/any"} {
		for policies, want := range map[string]bool{"wide": false, "same": false, "apart": true, "wide,guarded": true} {
			if _, err := b.Send(eve, write, "auth/token/"+path, `{"policies": "`+policies+`"}`); (err == nil) != want {
				t.Errorf("%s with %s: %v, want a token: %v", path, policies, err, want)
			}
		}
	}
	fay := coretest.CallerOf(b.Login("sso", "fay", `{"token_policies": "wide"}`))
	b.AdminWrite("identity/entity/id/"+b.EntityID(fay), `{"policies": "guarded"}`)
	b.Must(fay, write, "auth/token/create", `{"type": "batch"}`)
	b.MustFail(fay, write, "auth/token/create-orphan", `{}`)
	b.MustFail(fay, write, "auth/token/create/any", `{"entity_alias": "other"}`)
}

// The narrower policy is permanent, so it includes nothing from a temporary one.
func TestNarrowerPolicyLacksWhatWasForATime(t *testing.T) {
	t.Parallel()
	b := coretest.NewApprovals(t)
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges"}`)
	b.Approve(b.RequestAccess("1h"), b.Bob, b.Cat)
	f := coretest.Usage{Harness: b.Harness}
	f.Elapse(time.Minute)
	canReadB(b, b.Ann, true, "for a time")
	f.FlushUsage()
	coretest.WantText(t, coretest.Insight[insight.Identity](f, "identity/sso/ann", "").Narrower, "!secret/data/b")
}
