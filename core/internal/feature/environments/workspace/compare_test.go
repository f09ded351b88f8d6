package workspace_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// The warnings of a write are only as good as its view, so that of an environment's secret is confirmed.
func TestAKVWriteWarnsOfLostVariablesOnACurrentView(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.Write("secret/data/shop/staging/app", `{"data": {"HOST": "db", "PORT": "5432"}}`)
	confirmed := false
	w.Ledger.BeforeReadIndex = func() { confirmed = true }
	reply := w.Write("secret/data/shop/staging/app", `{"data": {"HOST": "db"}}`)
	if want := "shop/staging loses the variables PORT."; !slices.Contains(reply.Warnings, want) || !confirmed {
		t.Errorf("the warnings are %q, want %q; confirmed: %v", reply.Warnings, want, confirmed)
	}
}

func TestAKVWriteOutsideEnvironmentsWaitsForNoQuorum(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.Write("secret/data/team/mail/key", `{"data": {"key": "1"}}`)
	w.Ledger.BeforeReadIndex = func() { t.Error("it has confirmed its view") }
	w.Write("secret/data/team/mail/key", `{"data": {"other": "2"}}`)
}

func TestEndingInheritanceNamesTheLostVariables(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.set("staging:SMTP_HOST=mail", "staging:QUEUE=jobs", "production:QUEUE=own")
	w.change(w.ann, inherit("production", "shop/staging"))
	change := inherit("production", "")
	change.DryRun = true
	equal(t, fmt.Sprint(w.change(w.ann, change).Notes), "[shop/production loses the variables SMTP_HOST.]")
}

func TestUnreadableSecretIsNotTakenForAbsent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.set("development:SMTP_PASSWORD=development", "staging:HOST=db")
	w.change(w.ann, inherit("staging", "shop/development"))
	w.PutPolicy("narrow", `path "secret/data/shop/+/variables" { capabilities = ["read"] }`)
	w.Write("auth/approle/role/web", `{"token_policies": "narrow"}`)
	reader := w.user("reader", "narrow")
	w.want(reader, "staging", "HOST=db SMTP_PASSWORD=development")

	const mail = `{"data": {"SMTP_PASSWORD": "staging"}}`
	coretest.WantText(t, fmt.Sprint(w.Write("secret/data/shop/staging/mail", mail).Warnings), "no longer read shop/staging", "approle/web")
	coretest.WantText(t, w.resolved(reader, "staging"), "shop/staging has a secret that you may not read", "!mail", "!SMTP")
	w.Must(w.Root, engine.VerbDelete, "secret/data/shop/staging/mail", "")
	w.want(reader, "staging", "HOST=db SMTP_PASSWORD=development")

	warnings := w.Must(w.ann, write, "secret/data/shop/staging/mail", mail).Warnings
	coretest.WantText(t, fmt.Sprint(warnings), "1 that you may not see", "!approle/web")
}

func TestEffectsHaveNoNameThatTheCallerMayNotRead(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.change(w.ann, inherit("staging", "shop/development"))
	w.set("development:PORT=1", "development:HOST=a", "staging:HIDDEN={{conclave:PORT}}")
	narrow := w.user("nat", "roles/shop/development/developer")
	for edit, want := range map[string]string{
		"development:PORT=2": `[{"environment":"shop/development","changed":["PORT"]}]`,
		"development:HOST":   `[{"environment":"shop/development","lost":["HOST"]},{"environment":"shop/staging","hidden":true}]`,
	} {
		got, err := json.Marshal(w.change(narrow, edits(edit)).Effects)
		if err != nil || string(got) != want {
			t.Errorf("%s: got %s, %v", edit, got, err)
		}
	}
}

func TestServicesThatAChangeCreatesDoNotConflict(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.set("development/api:PORT=1", "development/web:PORT=2", "development/shared:REGION=eu")
	copied := w.change(w.ann, environments.Change{Copy: &environments.Copy{From: "development", To: "staging"}})
	coretest.WantText(t, fmt.Sprint(copied.Notes), "only with --service", "!remove", "!stops")
	shadowing := w.change(w.ann, edits("staging/api:REGION=us"))
	coretest.WantText(t, fmt.Sprint(shadowing.Notes), "shop/staging/api then has its own REGION")
}

func TestApproverSeesTheCurrentEffects(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.set("production:HOST=a")
	lead := w.user("lead", "roles/shop/developer")
	w.Write("identity/group/name/leads", `{"add_entities": "userpass/lead"}`)
	w.Write("sys/projects/shop/protection/production", `{"approvers": "leads"}`)
	id := w.change(w.ann, edits("production:HOST")).Request
	w.change(w.ann, inherit("staging", "shop/production"))
	request := must[environments.Request](w, lead, read, environments.RequestsPath+id, "")
	equal(t, fmt.Sprint(request.Notes), "[shop/staging loses the variables HOST.]")
	equal(t, len(request.Effects), 2)
}

func TestDeletionsOfWhatApplicationsRead(t *testing.T) {
	t.Parallel()
	const first = `{"versions": [1]}`
	for _, route := range []struct {
		verb       engine.Verb
		path, body string
	}{{engine.VerbDelete, "data/", ""}, {engine.VerbDelete, "metadata/", ""}, {write, "delete/", first}, {write, "destroy/", first}} {
		for secret, want := range map[string]string{
			"team/mail":                 "stops the readers of shop/production: MAIL refers to",
			"shop/production/variables": "stops the readers of shop/production: the environment shop/production has lost its variables",
			"shop/production/db":        "shop/production loses the variables HOST",
		} {
			w := newWorld(t)
			w.Write("secret/data/team/mail", `{"data": {"key": "1"}}`)
			w.Write("secret/data/team/unused", `{"data": {"key": "1"}}`)
			w.Write("secret/data/shop/production/db", `{"data": {"host": "db"}}`)
			w.change(w.Root, edits("production:MAIL={{conclave:team/mail#key}}"))
			about := must[environments.Dependents](w, w.Root, read, environments.ReferencesPath+"secret/"+secret, "")
			coretest.WantText(t, fmt.Sprint(about.DeletionWarnings), want)

			w.Write("sys/security-profile", `{"profile": "strict"}`)
			w.Must(w.Root, route.verb, "secret/"+route.path+"team/unused", route.body)
			path := "secret/" + route.path + secret
			_, err := w.Send(w.Root, route.verb, path, route.body)
			coretest.WantText(t, fmt.Sprint(err), "the strict security profile rejects this", want, "deletions:"+path)
			w.want(w.Root, "production", "HOST=db MAIL=1")

			w.Write("sys/security-profile", `{"profile": "standard"}`)
			coretest.WantText(t, fmt.Sprint(w.Must(w.Root, route.verb, path, route.body).Warnings), want)
		}
	}
}
