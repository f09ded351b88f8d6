package workspace_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func TestAnEnvironmentIsAViewOfItsFolder(t *testing.T) {
	w := newWorld(t)
	w.want(w.ann, "development", "")
	w.Write("secret/data/shop/development/mail/smtp", `{"data": {"smtp-host": "mx", "port": 25}}`)
	w.set("development:http_proxy=squid", "development:PORT=587", "development:URL=postgres://app:"+password+"@db")
	w.want(w.ann, "development", "PORT=587 SMTP_HOST=mx URL=postgres://app:s3cret-1@db http_proxy=squid")
	kv := func(name string) string {
		return coretest.DataJSON(t, w.Must(w.ann, read, "secret/data/shop/development/"+name, ""))
	}
	coretest.WantText(t, kv("mail/smtp"), `"port":587`)
	coretest.WantText(t, kv("variables"), password)
	coretest.WantText(t, coretest.DataJSON(t, w.Must(w.ann, read, "secret/metadata/shop/development/variables", "")), `"max_versions":100`)

	w.Must(w.ann, engine.VerbDelete, "secret/data/shop/development/mail/smtp", "")
	w.set("development:URL", "development:http_proxy")
	w.want(w.ann, "development", "")
	coretest.WantText(t, w.resolved(w.ann, "prod"), "has no environment prod", "production")
}

func TestOnlyASavedReferenceIsResolved(t *testing.T) {
	w := newWorld(t)
	literal := edits("development:LITERAL=" + password)
	literal.Edits[0].Literal = true
	w.change(w.ann, literal)
	w.set("development:A="+password, "development:OTHER=${A} {{ .Values.a }} shop/shared/db#password")
	w.Must(w.ann, engine.VerbPatch, "secret/data/shop/development/variables", `{"data": {"B": "`+password+`"}}`)
	w.want(w.ann, "development", "A=s3cret-1 B="+password+" LITERAL="+password+" OTHER=${A} {{ .Values.a }} shop/shared/db#password")
	coretest.WantText(t, fmt.Sprint(w.Must(w.ann, read, shop+"/development", "").Warnings), "stay text: B.")
	literal.Edits[0].Name = "B"
	w.change(w.ann, literal)
	equal(t, len(w.Must(w.ann, read, shop+"/development", "").Warnings), 0)
	equal(t, fmt.Sprint(must[environments.Resolved](w, w.ann, read, shop+"/development", "").Referenced), "[{s3cret-1 false}]")
	w.rejects(w.ann, shop, edits("development:C={{conclave:a#b"), "unterminated", "literal")

	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/development/variables", "")
	w.Write("secret/data/shop/development/variables", `{"data": {"A": "`+password+`"}}`)
	w.want(w.ann, "development", "A="+password)
}

func TestInheritance(t *testing.T) {
	w := newWorld(t)
	w.set("shared:A=shared", "shared:B=shared", "staging:B=staging")
	w.change(w.ann, inherit("staging", "shop/shared"))
	w.change(w.ann, inherit("development", "shop/staging"))
	w.want(w.ann, "development", "A=shared B=staging PASSWORD=s3cret-1")
	equal(t, w.cell(w.ann, "development", "A").Inherited, "shop/shared")
	equal(t, w.cell(w.ann, "staging", "B").Shadows, true)
	equal(t, fmt.Sprint(must[environments.Table](w, w.ann, read, shop, `{"environments": "shared"}`).Environments[0].Heirs), "[shop/staging]")
	w.rejects(w.ann, shop, inherit("shared", "shop/development"), "inherit from each other")
	w.rejects(w.ann, shop, inherit("shared", "bank/production"), "may not read the environment bank/production")
	w.rejects(w.ann, shop, edits("development:A"), "inherits A from shop/shared")

	bob := w.user("bob", "roles/shop/development/viewer,roles/shop/staging/viewer")
	coretest.WantText(t, w.resolved(bob, "development"), "permission denied: shop/staging inherits from shop/shared", "shop/shared/viewer")
	w.change(w.ann, inherit("staging", ""))
	w.want(bob, "development", "B=staging")
}

func TestBadChangesChangeNothing(t *testing.T) {
	w := newWorld(t)
	ref := func(name string) string { return "{{conclave:shop/development/variables#" + name + "}}" }
	w.set("development:V0="+strings.Repeat("x", 600<<10), "development:D0=x", "staging:URL="+password)
	for i := 1; i <= environments.MaxDepth; i++ {
		w.set(fmt.Sprintf("development:D%d=%s", i, ref(fmt.Sprint("D", i-1))))
	}
	w.Write("secret/data/bank/db", `{"data": {"password": "s3cret-2"}}`)
	stale := edits("staging:A=1")
	stale.Revisions = map[string]string{"staging": "0123"}
	for want, change := range map[string]environments.Change{
		"form a cycle":                        edits("staging:OK=1", "development:A="+ref("B"), "development:B="+ref("A")),
		"has no field NONE":                   edits("staging:OK=1", "development:A="+ref("NONE")),
		"shop/none does not exist":            edits("development:A={{conclave:shop/none#a}}"),
		"may not read secret/bank/db":         edits("development:A={{conclave:bank/db#password}}"),
		"may not read secret/bank/none":       edits("development:A={{conclave:bank/none#password}}"),
		"may not read database/creds/app":     edits("development:A={{conclave:database/creds/app#password}}"),
		"not the path of a secret":            edits("development:A={{conclave:shop/../bank/db#password}}"),
		"8 references at most":                edits("development:A=" + ref("D8")),
		"expand to more than 1024 KiB":        edits("development:A=" + ref("V0") + ref("V0")),
		"refer to it (URL in shop/staging)":   edits("shared:PASSWORD"),
		"two edits of A":                      edits("staging:A=1", "staging:A=2"),
		"letters, digits, _":                  edits("staging:A B=1"),
		"has no variable A":                   edits("staging:A"),
		"has changed since you read it":       stale,
		"a change needs edits":                {},
		"has no environment qa":               edits("qa:A=1"),
		"a value can have 1024 KiB at most":   edits("staging:A=" + strings.Repeat("x", 1<<20+1)),
		"an environment is named PROJECT/ENV": inherit("staging", "shop"),
	} {
		w.rejects(w.ann, shop, change, want)
	}
	viewer := w.user("bob", "roles/shop/viewer,roles/shop/development/developer")
	w.rejects(viewer, shop, edits("development:A=1", "staging:A=1"), "may not write secret/shop/staging/variables")
}

func TestAnApplicationGetsAllVariablesOrNone(t *testing.T) {
	w := newWorld(t)
	w.set("staging:URL=" + password)
	machine := w.NewApp("web", `path "secret/data/shop/staging/*" { capabilities = ["read"] }`)
	equal(t, w.audited(func() {
		coretest.WantText(t, w.resolved(machine, "staging"), "permission denied: URL refers to shop/shared/db#password: you may not read secret/shop/shared/db")
	}), "read shop/shared/db denied approle/web")
	equal(t, w.audited(func() { coretest.WantText(t, w.resolved(machine, "production"), "permission denied") }),
		"read shop/production/variables denied approle/web")
	equal(t, w.resolved(machine, "none"), strings.ReplaceAll(w.resolved(machine, "production"), "production", "none"))

	w.Write("secret/data/shop/staging/cache", `{"data": {"url": "redis://"}}`)
	coretest.WantText(t, w.resolved(w.ann, "staging"), "URL: secret/shop/staging/cache#url and secret/shop/staging/variables#URL both set it")
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/staging/cache", "")
	w.Must(w.Root, engine.VerbDelete, "secret/data/shop/shared/db", "")
	_, err := w.Send(w.ann, read, shop+"/staging", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
	equal(t, w.cell(w.ann, "staging", "URL").Problem.Kind, environments.Dangling)
}

func TestATokenWithoutTheDefaultPolicyResolves(t *testing.T) {
	w := newWorld(t)
	w.set("staging:A=1")
	c, _ := w.CreateToken(`{"policies": ["roles/shop/staging/viewer"], "no_default_policy": true}`)
	w.want(c, "staging", "A=1")
	w.PutPolicy("closed", `path "sys/environments/*" { capabilities = ["deny"] }`)
	coretest.WantText(t, w.resolved(w.user("bob", "closed,roles/shop/viewer"), "staging"), "permission denied")
}

func TestConditionsApplyToEachPart(t *testing.T) {
	w := newWorld(t)
	w.set("staging:URL=" + password)
	w.PutPolicy("why", `path "secret/data/shop/shared/*" { capabilities = ["read"] required_reason = true }`)
	bob := w.user("bob", "why,roles/shop/viewer")
	if _, err := w.Send(bob, read, shop+"/staging", ""); !coretest.IsDenied(err) || !err.(*core.Error).NeedsReason {
		t.Fatal(err)
	}
	bob.Reason = "INC-1"
	w.want(bob, "staging", "URL=s3cret-1")

	w.Write("sys/quotas/rate-limit/shared", `{"path": "secret/data/shop/shared/db", "rate": 1, "interval": "1h"}`)
	w.want(bob, "staging", "URL=s3cret-1")
	coretest.WantText(t, w.resolved(bob, "staging")+w.resolved(bob, "staging"), "rate limit")
}

func TestEachPartIsAuditedAndCounted(t *testing.T) {
	w := newWorld(t)
	equal(t, w.audited(func() { w.set("staging:URL="+password, "staging:A=1", "development:A=1") }),
		"create shop/development/variables ok userpass/ann; create shop/staging/variables ok userpass/ann")
	i := slices.IndexFunc(w.Audit.Entries, func(e audit.Entry) bool { return e.Path == shop+"/staging" })
	equal(t, fmt.Sprint(string(w.Audit.Entries[i].Request.JSON), w.Audit.Entries[i].Request.Clear), `{"added":["URL","A"]}[added]`)
	bob := w.user("bob", "roles/shop/viewer")
	table := func(options string) func() { return func() { must[environments.Table](w, bob, read, shop, options) } }
	equal(t, w.audited(table("")), "")
	equal(t, w.audited(table(`{"values": true, "environments": "staging", "variables": "A"}`)), "read shop/staging/variables ok userpass/bob")
	both := "read shop/shared/db ok userpass/bob; read shop/staging/variables ok userpass/bob"
	equal(t, w.audited(table(`{"values": true, "variables": "URL"}`)), both)
	equal(t, w.audited(func() { w.resolved(bob, "staging") }), both)
	w.FlushUsage()
	readers := coretest.Insight[insight.Detail](w.Usage, "secret/secret/shop/shared/db", "").Readers
	if text := fmt.Sprint(readers); !strings.Contains(text, "userpass/bob") || strings.Contains(text, "userpass/ann") {
		t.Error(text)
	}
}

func TestAHoneytokenBehindAReferenceRaisesItsAlert(t *testing.T) {
	w := newWorld(t)
	w.set("staging:URL=" + password)
	w.Write("sys/alerts/honey", `{"secret_path": "secret/shop/shared/db"}`)
	must[environments.Table](w, w.ann, read, shop, "")
	index := w.Index()
	must[environments.Table](w, w.ann, read, shop, "")
	equal(t, w.Index(), index)
	w.resolved(w.ann, "staging")
	if w.Index() == index {
		t.Error("the read was not committed to the usage journal")
	}
}

func TestTheTableDescribesVariables(t *testing.T) {
	w := newWorld(t)
	change := edits("development:A=1", "staging:A=1", "production:A=2", "staging:B=", "staging:URL="+password)
	change.Edits[1].Comment = new("the first")
	w.change(w.ann, change)
	created := w.cell(w.ann, "staging", "A").Changed
	w.Elapse(time.Hour)
	w.Must(w.user("bob", "roles/shop/developer"), engine.VerbPatch, "secret/data/shop/staging/variables", `{"data": {"B": "2"}}`)
	for range 30 { // more versions than are ever searched
		w.set("staging:C=" + fmt.Sprint(w.Index()))
	}
	a, b := w.cell(w.ann, "staging", "A"), w.cell(w.ann, "staging", "B")
	equal(t, fmt.Sprint(a.Comment, a.Author, a.Changed, a.Value), fmt.Sprint("the first", "userpass/ann", created, nil))
	equal(t, b.Author == "userpass/bob" && b.Changed.Sub(created) >= time.Hour, true)
	groups := ""
	for _, e := range must[environments.Table](w, w.ann, read, shop, `{"variables": "A", "environments": "development,staging,production"}`).Environments {
		groups += e.Variables[0].Group
	}
	equal(t, groups, "AAB")
	equal(t, w.cell(w.ann, "shared", "PASSWORD").UsedBy.String(), "URL in shop/staging")
	cat := w.user("cat", "roles/shop/shared/viewer")
	equal(t, must[environments.Uses](w, cat, read, environments.ReferencesPath+"secret/shop/shared/db", "").String(), "1 that you may not read")
	equal(t, must[environments.Table](w, cat, read, shop, "").Environments[0].Closed, true)
	w.MustFail(w.user("dan", "default"), read, shop, "")
	w.MustFail(w.login("dan"), read, environments.ReferencesPath+"secret/shop/shared/db", "")
}

func TestAWatchFollowsEachPart(t *testing.T) {
	w := newWorld(t)
	w.set("staging:URL=" + password)
	w.change(w.ann, inherit("development", "shop/staging"))
	watch := w.Watch(w.ann, shop+"/development", 0)
	watch.Next()
	for _, change := range []func(){
		func() { w.Write("secret/data/shop/shared/db", `{"data": {"password": "s3cret-2"}}`) },
		func() { w.Must(w.Root, engine.VerbDelete, "secret/data/shop/shared/db", "") },
		func() { w.Write("secret/undelete/shop/shared/db", `{"versions": [2]}`) },
		func() { w.Write("sys/remount", `{"from": "secret", "to": "kv"}`) },
		func() { w.Write("sys/remount", `{"from": "kv", "to": "secret"}`) },
		func() { w.set("staging:A=1") },
		func() { w.Write("secret/data/shop/staging/new/secret", `{"data": {"n": "1"}}`) },
		func() { w.set("~development:A=2") },
	} {
		before := w.Index()
		change()
		if watch.Next().Index <= before {
			t.Fatal("an earlier change was reported")
		}
	}
}

func TestAMovedMount(t *testing.T) {
	w := newWorld(t)
	w.Write("sys/mounts/team", `{"type": "kv", "options": {"version": "2"}}`)
	w.Write("team/data/mail", `{"data": {"key": "k"}}`)
	w.change(w.Root, edits("staging:URL="+password, "development:KEY={{conclave:/team/data/mail#key}}"))
	w.want(w.Root, "development", "KEY=k")
	moved := w.Write("sys/remount", `{"from": "team", "to": "group"}`)
	coretest.WantText(t, fmt.Sprint(coretest.DataJSON(t, moved), moved.Warnings), "environments/shop/development")
	coretest.WantText(t, w.resolved(w.Root, "development"), "KEY refers to /team/data/mail#key", "if the mount was moved")

	w.Write("sys/remount", `{"from": "secret", "to": "kv"}`)
	w.Write("sys/mounts/secret", `{"type": "kv-v2"}`)
	w.want(w.ann, "staging", "URL=s3cret-1")

	for n := range 12 { // one move cannot rewrite the roles of all these
		w.Write(fmt.Sprint("sys/projects/other", n), `{"mount": "kv"}`)
	}
	coretest.WantText(t, fmt.Sprint(w.Write("sys/remount", `{"from": "kv", "to": "last"}`).Warnings), "sys/projects/shop mount=last/")
	w.Write("sys/mounts/kv", `{"type": "kv-v2"}`)
	coretest.WantText(t, w.resolved(w.ann, "staging"), "conclave api write sys/projects/shop mount=NEW")
	w.Write("sys/projects/shop", `{"mount": "last"}`)
	w.want(w.ann, "staging", "URL=s3cret-1")
}

func TestARestoreBringsReferencesBack(t *testing.T) {
	w := newWorld(t)
	w.set("staging:URL=" + password)
	image := w.Snapshot()
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/shop/staging/variables", "")
	w.set("development:URL=" + password)
	w.Restore(image)
	ann := w.login("ann")
	w.want(ann, "staging", "URL=s3cret-1")
	equal(t, w.cell(ann, "shared", "PASSWORD").UsedBy.String(), "URL in shop/staging")
}

func TestManySecrets(t *testing.T) {
	w := newWorld(t)
	for i := range 400 { // more than a batch could guard
		w.Write(fmt.Sprint("secret/data/shop/staging/s", i), fmt.Sprintf(`{"data": {"v%d": "1"}}`, i))
	}
	w.set("staging:V7=2", "staging:NEW=1")
	equal(t, strings.Count(w.resolved(w.ann, "staging"), "="), 401)
	var many []string
	for i := range environments.MaxEditedSecrets + 1 {
		many = append(many, fmt.Sprintf("staging:V%d=3", i))
	}
	w.rejects(w.ann, shop, edits(many...), "20 at most")
	w.set(many[1:]...)
}

func TestAnEarlierReleaseCanResolveButNotChange(t *testing.T) {
	w := worldOf(coretest.NewResponderAtLevel7(t).Usage)
	w.want(w.ann, "shared", "PASSWORD=s3cret-1")
	for _, change := range []environments.Change{edits("shared:A=1"), edits("~shared:A=1")} {
		w.rejects(w.ann, shop, change, "upgrade all nodes")
	}
	w.rejects(w.Root, "sys/projects/shop/protection/staging", `{"approvers": "leads"}`, "upgrade all nodes")
}

func TestARotationWaitsForThoseWhoReadThroughAReference(t *testing.T) {
	w := newWorld(t)
	revoked := w.rotator("shop/shared/db", "password", `, "grace_period": "1m", "wait_for_readers": "100h"`)
	w.set("staging:URL=" + password)
	machine := w.NewApp("web", `path "secret/data/shop/*" { capabilities = ["read"] }`)
	w.want(machine, "staging", "URL=s3cret-1")
	must[environments.Table](w, w.ann, read, shop, "") // she gets no value, and is not waited for
	w.Write("secret/rotate/shop/shared/db", "{}")
	waits := func() string {
		return fmt.Sprint(coretest.Data(t, w.Must(w.Root, read, "secret/rotation/shop/shared/db", ""))["late_readers"])
	}
	if text := waits(); !strings.Contains(text, "approle") || strings.Contains(text, "ann") || revoked() > 0 {
		t.Fatal(text)
	}
	if w.resolved(machine, "staging") == "URL=s3cret-1" || strings.Contains(waits(), "approle") {
		t.Fatal(waits())
	}
}
