package conformance_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/policyholders"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/access/widening"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A reader is the API for the upgrade check, which only reads.
type reader struct {
	steps.API
	w      *world
	caller core.Caller
	query  url.Values
	// earlier makes the report of holders that of 0.6.0. lacks is a route that the server does not have.
	earlier bool
	lacks   string
}

func (r reader) Using(o steps.Options) steps.Client {
	r.query = o.Query
	return r
}

func reasonOf(err error) conclavev1.Reason {
	if e, ok := errors.AsType[*core.Error](err); ok {
		return e.Reason
	}
	return conclavev1.Reason_REASON_UNSPECIFIED
}

func (reader) Missing(err error) bool { return reasonOf(err) == conclavev1.Reason_REASON_NOT_FOUND }

func (reader) Refusal(err error) steps.Refusal {
	if reasonOf(err) == conclavev1.Reason_REASON_DENIED {
		return steps.Denied
	}
	if reasonOf(err) == conclavev1.Reason_REASON_INVALID {
		return steps.Invalid
	}
	return steps.Other
}

func (r reader) send(verb engine.Verb, path string, out any) error {
	body := fields{}
	for name := range r.query {
		body[name] = r.query.Get(name)
	}
	if path == r.lacks {
		path = "sys/no-such-route"
	}
	reply, err := r.w.Send(r.caller, verb, path, r.w.json(body))
	if err != nil {
		return err
	}
	if reply.Missing {
		return &core.Error{Reason: conclavev1.Reason_REASON_NOT_FOUND}
	}
	return json.Unmarshal([]byte(coretest.DataJSON(r.w.T, reply)), out)
}

func (r reader) Read(path string, out any) error {
	err := r.send(read, path, out)
	if report, is := out.(*insight.Holders); is && r.earlier {
		report.Kinds = nil
		report.Holders.Rows = slices.DeleteFunc(report.Holders.Rows, func(h insight.Holding) bool {
			return h.Kind == "token role" || h.Kind == "entity without a login" || strings.Contains(h.Who, "/map/") || strings.HasSuffix(h.Who, "/config")
		})
	}
	return err
}

func (r reader) List(path string) ([]string, error) {
	var list struct{ Keys []string }
	if err := r.send(engine.VerbList, path+"/", &list); err != nil && !r.Missing(err) {
		return nil, err
	}
	return list.Keys, nil
}

// widened is a policy that has gained routes since 0.4.0, whose feature level is 8.
const widened = `path "sys/*" { capabilities = ["read", "sudo"] }`

func (r reader) checkUpgrade(want assessment.Verdict, words ...string) {
	r.w.T.Helper()
	report, err := widening.CheckUpgrade(r, 8, catalogue.Builtin(catalogue.Limits{}).Backend)
	r.w.must(err)
	if report.Assessment.Verdict != want {
		r.w.T.Errorf("the verdict is %s, want %s: %+v", report.Assessment.Verdict, want, report.Assessment)
	}
	var who []string
	for _, change := range report.Changes {
		who = append(who, change.Who...)
	}
	coretest.WantText(r.w.T, fmt.Sprint(who, report.Assessment.NotExamined), words...)
}

// inQuietEntry is inEntry for a world whose own users are not affected by an upgrade.
func inQuietEntry(t *testing.T, path string, f fixture, test func(*world)) {
	inEntry(t, path, f, func(w *world) {
		w.PutPolicy("ann", `path "auth/token/create/ci" { capabilities = ["update"] }`)
		w.PutPolicy("default", `path "auth/token/lookup-self" { capabilities = ["read"] }`)
		reader{w: w, caller: w.Root}.checkUpgrade(assessment.Passed)
		w.PutPolicy("wide", widened)
		test(w)
	})
}

// The record that gives a login its policy is a holder before anybody has logged in, whichever release the server has.
func TestUpgradeCheckNamesTheRecordsOfEachAuthMethod(t *testing.T) {
	t.Parallel()
	for path, fixtures := range authFixtures() {
		for _, f := range fixtures {
			inQuietEntry(t, path, f, func(w *world) {
				w.grant("wide")
				name := w.access[0][strings.LastIndexByte(w.access[0], '/'):]
				for _, earlier := range []bool{false, true} {
					reader{w: w, caller: w.Root, earlier: earlier}.checkUpgrade(assessment.Failed, name+"] []")
				}
				coretest.WantText(w.T, coretest.DataJSON(w.T, w.Must(w.Root, read, "sys/controls/deletion/sys/policies/acl/wide", "")), name)
				if !slices.Contains(w.obtain().Auth.Token.Policies, "wide") {
					w.T.Error("the login does not get the policy")
				}
			})
		}
	}
}

func TestUpgradeCheckNamesEachKindOfHolder(t *testing.T) {
	t.Parallel()
	type holder struct{ path, body, name string }
	holders := map[policyholders.Kind]holder{
		policyholders.Accounts:   {"/auth/staff/role/staff", `{"groups_claim": "g", "group_policies": {"ops": "wide"}}`, "staff/staff"},
		policyholders.Mappings:   {"config", `{"organization": "acme", "token_policies": "wide"}`, "m/config"},
		policyholders.TokenRoles: {"/auth/token/roles/any", `{"allowed_policies_glob": "wi*"}`, "token/roles/any"},
		policyholders.Entities:   {"/identity/entity/name/newcomer", `{"policies": "wide"}`, "newcomer"},
		policyholders.Groups:     {"/identity/group/name/ops", `{"policies": "wide"}`, "ops"},
		policyholders.Tokens:     {"/auth/token/create", `{"policies": "wide", "display_name": "stored"}`, "stored"},
		policyholders.Approvals:  {"/sys/control-group/offers/wide", `{"approvers": "leads"}`, "whoever requests wide"},
	}
	for _, kind := range policyholders.Kinds() {
		h, has := holders[kind]
		if !has && kind != policyholders.BatchTokens && kind != policyholders.TemporaryAccess {
			t.Errorf("this test has no %s", kind)
		}
		if !has {
			continue
		}
		inQuietEntry(t, "auth/github/", gitHubLogin, func(w *world) {
			w.set("/identity/group/name/leads", `{}`)
			w.set(h.path, "%s", h.body)
			for _, earlier := range []bool{false, true} {
				reader{w: w, caller: w.Root, earlier: earlier}.checkUpgrade(assessment.Failed, h.name+"] []")
			}
		})
	}
}

func TestUpgradeCheckSaysWhatItCannotExamine(t *testing.T) {
	t.Parallel()
	inQuietEntry(t, "auth/github/", gitHubLogin, func(w *world) {
		w.set("/auth/token/create", `{"policies": "wide", "type": "batch"}`)
		reader{w: w, caller: w.Root}.checkUpgrade(assessment.NotExamined, "batch tokens", "wide")
		w.must(w.do(remove, "/sys/policies/acl/wide", ""))

		reader{w: w, caller: w.Root, lacks: "sys/insight/safeguards"}.checkUpgrade(assessment.NotExamined, "approval policies: the server's release")
		reader{w: w, caller: w.Root, lacks: policyholders.ReportPath}.checkUpgrade(assessment.NotExamined, "tokens: the server's release")

		auditor := w.CallerWith("audits", projects.AuditorText())
		reader{w: w, caller: auditor, earlier: true}.checkUpgrade(assessment.Failed, "token roles: you may not", "entities: you may not")
		limited := w.CallerWith("audits", projects.AuditorText()+`path "auth/staff/*" { capabilities = ["deny"] }`)
		reader{w: w, caller: limited}.checkUpgrade(assessment.Failed, "your policy audits may hide some")

		report, err := widening.CheckUpgrade(reader{w: w}, 1, nil)
		w.must(err)
		coretest.WantText(w.T, fmt.Sprint(report.Assessment), "not-examined", "feature level 1")
	})
}
