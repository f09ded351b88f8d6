package workspace_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

const protection = "sys/projects/shop/protection/"

// withProtection protects production. lea and max approve its changes, and only lea may read it.
func withProtection(t *testing.T) (w *world, lea, max core.Caller) {
	w = newWorld(t)
	w.set("production:A=old")
	lea, max = w.user("lea", "roles/shop/viewer"), w.user("max", "default")
	id := func(c core.Caller) any {
		return coretest.Data(t, w.Must(c, read, "auth/token/lookup-self", ""))["entity_id"]
	}
	w.Write("identity/group/name/leads", fmt.Sprintf(`{"member_entity_ids": "%s,%s"}`, id(lea), id(max)))
	w.Write(protection+"production", `{"approvers": "Leads"}`)
	return w, lea, max
}

func (w *world) vote(c core.Caller, route, id string) {
	w.T.Helper()
	w.Must(c, write, "sys/control-group/"+route, `{"accessor": "`+id+`"}`)
}

func applying(id string) string { return environments.RequestsPath + id + "/apply" }

func TestAChangeRequest(t *testing.T) {
	w, lea, max := withProtection(t)
	change := edits("production:A=s3cret-new", "production:B=1", "staging:B=1")
	change.Reason, change.DryRun = "TICKET-7", true
	equal(t, w.change(w.ann, change).Needs, "1 of leads")
	change.DryRun = false
	id := w.change(w.ann, change).Request
	equal(t, w.change(w.ann, change).Request, id)
	w.want(w.ann, "production", "A=old")
	w.want(w.ann, "staging", "")
	listed := coretest.DataJSON(t, w.Must(max, read, "sys/control-group/requests", ""))
	coretest.WantText(t, listed, id, `"change"`, "shop/production, shop/staging", "production: A changed", "TICKET-7")

	shown := func(c core.Caller, options string) string {
		return coretest.DataJSON(t, w.Must(c, read, environments.RequestsPath+id, options))
	}
	equal(t, w.audited(func() { coretest.WantText(t, shown(lea, `{"values": true}`), `"old"`, "s3cret-new") }) != "", true)
	if text := listed + shown(lea, "") + shown(max, `{"values": true}`); strings.Contains(text, "s3cret") || strings.Contains(text, `"old"`) {
		t.Fatal(text)
	}
	coretest.WantText(t, shown(max, `{"values": true}`), "are not shown, because you may not read it")
	w.MustFail(w.user("bob", "roles/shop/developer"), read, environments.RequestsPath+id, "")

	w.rejects(w.ann, applying(id), "", "waits for the approval of 1 of leads")
	w.vote(max, "authorize", id)
	w.set("staging:UNRELATED=1")
	w.rejects(max, applying(id), "", "only the requester")
	equal(t, must[environments.Result](w, w.ann, write, applying(id), "").Applied, true)
	coretest.WantText(t, w.Audit.Text(), "approved by userpass/max")
	w.want(w.ann, "production", "A=s3cret-new B=1")
	w.want(w.ann, "staging", "B=1 UNRELATED=1")
	last := must[environments.History](w, w.ann, read, shop+"/production/history", "").Events[0]
	equal(t, fmt.Sprint(last.Reason, last.Approvers), "TICKET-7[userpass/max]")
	equal(t, w.cell(w.ann, "production", "A").Author, "userpass/ann")
	w.rejects(w.ann, applying(id), "", "no such change request")
}

func TestAChangeRequestFailsIfItsConditionsHaveChanged(t *testing.T) {
	t.Parallel()
	for want, meanwhile := range map[string]func(w *world, id string){
		"A in shop/production has changed since": func(w *world, _ string) { w.change(w.Root, edits("production:A=other")) },
		"A in shop/staging has changed since":    func(w *world, _ string) { w.set("staging:A=other") },
		"may not write":                          func(w *world, _ string) { w.ann = w.user("ann", "roles/shop/viewer") },
		"no such change request": func(w *world, _ string) {
			w.Write("sys/identity/off/userpass/ann", "{}")
			w.Must(w.Root, engine.VerbDelete, "sys/identity/off/userpass/ann", "")
			w.ann = w.login("ann")
		},
		"has rejected": func(w *world, id string) { w.vote(w.login("max"), "refuse", id) },
		"waits for":    func(w *world, _ string) { w.Write("sys/identity/off/userpass/lea", "{}") },
		"approvals have changed": func(w *world, _ string) {
			w.Write(protection+"production", `{"approvers": "leads", "approvals": 2}`)
		},
	} {
		t.Run(want, func(t *testing.T) {
			w, lea, _ := withProtection(t)
			id := w.change(w.ann, edits("production:A=new", "staging:A=new")).Request
			w.vote(lea, "authorize", id)
			meanwhile(w, id)
			w.rejects(w.ann, applying(id), "", want)
			if strings.HasPrefix(want, "no such") {
				return
			}
			equal(t, must[environments.Request](w, w.ann, read, environments.RequestsPath+id, "").Outdated, strings.Contains(want, "since"))
		})
	}
}

func TestSendingAnApprovedChangeAgainAppliesIt(t *testing.T) {
	w, lea, _ := withProtection(t)
	w.vote(lea, "authorize", w.change(w.ann, edits("production:A=new")).Request)
	equal(t, w.change(w.ann, edits("production:A=other")).Applied, false)
	w.set("production:A=new")
	w.want(w.ann, "production", "A=new")
}

func TestNoRouteBypassesProtection(t *testing.T) {
	w, lea, _ := withProtection(t)
	w.PutPolicy("all", `path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "sudo"] }`)
	admin := w.user("bob", "all")
	const main = "shop/production/variables"
	for _, r := range []struct {
		verb       engine.Verb
		path, body string
	}{
		{write, "data/" + main, `{"data": {"A": "new"}}`},
		{write, "data/" + main + "/", `{"data": {"A": "new"}}`},
		{write, "data/shop/production/more", `{"data": {"B": "new"}}`},
		{write, "data/shop/production", `{"data": {"A": "new"}}`},
		{engine.VerbPatch, "data/" + main, `{"data": {"A": "new"}}`},
		{engine.VerbDelete, "data/" + main, ""},
		{engine.VerbDelete, "metadata/" + main, ""},
		{write, "metadata/" + main, `{"delete_version_after": "1s"}`},
		{write, "delete/" + main, `{"versions": [1]}`},
		{write, "undelete/" + main, `{"versions": [1]}`},
		{write, "destroy/" + main, `{"versions": [1]}`},
		{write, "rotators/" + main, `{"url": "http://127.0.0.1:1", "fields": "A"}`},
	} {
		_, err := w.Send(admin, r.verb, "secret/"+r.path, r.body)
		want := "waits for the approval of 1 of leads"
		if strings.HasPrefix(r.path, "data/") && r.verb != engine.VerbDelete {
			want = "could not see what this write changes"
		}
		coretest.WantText(t, fmt.Sprint(r.path, ": ", err), want)
	}
	w.want(admin, "production", "A=old")

	w.rejects(w.ann, shop, edits("production:URL="+password), "would bypass the approvers", "protect shop/shared' first")
	w.rejects(w.ann, shop, inherit("production", "shop/shared"), "would bypass the approvers")
	w.rejects(w.ann, shop, edits("~production:A=mine"), "no personal overrides")
	w.rejects(w.ann, protection+"production", `{"approvers": "leads"}`, "permission denied")
	w.MustFail(w.ann, engine.VerbDelete, protection+"production", "")
	w.Write(protection+"shared", `{"approvers": "leads"}`)
	id := w.change(w.ann, edits("production:URL="+password)).Request
	w.vote(lea, "authorize", id)
	w.Must(w.ann, write, applying(id), "")
	_, err := w.Send(w.Root, engine.VerbDelete, protection+"shared", "")
	coretest.WantText(t, fmt.Sprint(err), "shop/production is protected, and takes values from shop/shared")

	w.Write("sys/remount", `{"from": "secret", "to": "kv"}`)
	_, err = w.Send(admin, write, "kv/data/"+main, `{"data": {"A": "new"}}`)
	coretest.WantText(t, fmt.Sprint(err), "the environment is protected")
	w.Write("sys/projects/shop", `{"mount": "kv"}`)
	w.Must(w.Root, engine.VerbDelete, protection+"production", "")
	w.set("production:A=new")
	equal(t, w.change(w.ann, edits("shared:A=new")).Applied, false)
}

func TestProtectingChecksItsSettings(t *testing.T) {
	w, _, _ := withProtection(t)
	w.set("staging:URL="+password, "~staging:URL=mine")
	w.rejects(w.Root, protection+"staging", `{"approvers": "leads"}`, "protect shop/shared' first")
	w.rejects(w.Root, protection+"shared", `{"approvers": "nobody"}`, "there is no group")
	w.rejects(w.Root, protection+"shared", `{"approvers": "leads", "approvals": 17}`, "1 to 16 approvals")
	w.Write(protection+"shared", `{"approvers": "leads"}`)
	w.Write("secret/data/shop/common/mail", `{"data": {"key": "k"}}`)
	w.Write("secret/data/platform/mail", `{"data": {"key": "k"}}`)
	w.change(w.Root, edits("staging:KEY={{conclave:shop/common/mail#key}}"))
	w.rejects(w.Root, protection+"staging", `{"approvers": "leads"}`, "add-environment shop common")
	w.change(w.Root, edits("staging:KEY={{conclave:platform/mail#key}}"))
	coretest.WantText(t, fmt.Sprint(w.Write(protection+"staging", `{"approvers": "leads"}`).Warnings), "secret/platform/mail. Changes there reach it")
	w.change(w.Root, edits("staging:KEY"))
	w.want(w.ann, "staging", "URL=s3cret-1")

	w.Must(w.Root, engine.VerbDelete, "identity/group/name/leads", "")
	w.rejects(w.ann, shop, edits("staging:A=1"), "there is no such group")
}

func TestProtectionIsExplainedAndKeepsItsProject(t *testing.T) {
	w, _, _ := withProtection(t)
	explained := w.Write("sys/policies/explain", `{"policies": "roles/shop/developer", "capability": "update", "path": "secret/data/shop/production/a"}`)
	coretest.WantText(t, fmt.Sprint(explained.Warnings), "protected environment")
	w.Write("sys/projects/bank", "{}")
	w.Write("sys/projects/bank/protection/staging", `{"approvers": "leads"}`)
	_, err := w.Send(w.Root, engine.VerbDelete, "sys/projects/bank", "")
	coretest.WantText(t, fmt.Sprint(err), "staging is protected")
	w.Must(w.Root, engine.VerbDelete, "sys/projects/bank/protection/staging", "")
	w.Must(w.Root, engine.VerbDelete, "sys/projects/bank", "")
	equal(t, w.change(w.ann, edits("production:A=new")).Applied, false)
}
