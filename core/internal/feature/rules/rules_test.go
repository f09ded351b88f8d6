package rules_test

import (
	"encoding/csv"
	"encoding/json"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/oversight"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/evidence"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/sheet"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func explained(f coretest.Usage, path string) *insight.Explanation {
	f.T.Helper()
	out := &insight.Explanation{}
	if err := evidenceSource(f, f.Root)("sys/rules/explain/"+path, nil, out); err != nil {
		f.T.Fatal(err)
	}
	return out
}

func evidenceSource(f coretest.Usage, c core.Caller) evidence.Ask {
	return func(path string, query url.Values, out any) error {
		r, err := f.Pipeline.Serve(f.T.Context(), c, core.Request{Verb: engine.VerbRead, Path: path, Input: engine.Input{Query: query}})
		if err != nil {
			return err
		}
		text, err := engine.MarshalJSON(r.Data)
		if err != nil {
			return err
		}
		return json.Unmarshal(text, out)
	}
}

const (
	refusesShort = "min_length = 12\non_write = \"refuse\""
	shortData    = `{"data": {"password": "s3cret"}}`
	tooShort     = "the field password is shorter than 12 characters (rule long)"
)

func typedPut(f coretest.Usage, path, password string) (*conclavev1.PutSecretResponse, error) {
	return core.Send[*conclavev1.PutSecretResponse](f.T.Context(), f.Pipeline, f.Root, &conclavev1.PutSecretRequest{Path: path,
		Data: map[string]*conclavev1.Field{"password": {Kind: &conclavev1.Field_Text{Text: password}}}})
}

// No way of writing a version bypasses an enforcing rule, and each returns the warning of a warning rule.
func TestRulesJudgeEveryWrite(t *testing.T) {
	t.Parallel()
	for _, action := range []string{"refuse", "warn"} {
		f := coretest.NewUsage(t)
		f.Write("sys/mounts/old", `{"type": "kv", "options": {"version": "1"}}`)
		byPath := func(verb engine.Verb, path, body string) func() ([]string, error) {
			return func() ([]string, error) {
				r, err := f.Send(f.Root, verb, path, body)
				if err != nil {
					return nil, err
				}
				return r.Warnings, nil
			}
		}
		f.PutSecret("app/db", "s3cret")
		f.PutRule("long", "+/app/*", "min_length = 12", `on_write = "`+action+`"`)
		for way, send := range map[string]func() ([]string, error){
			"put":             byPath(write, "secret/data/app/db", shortData),
			"a new secret":    byPath(write, "secret/data/app/new", shortData),
			"patch":           byPath(engine.VerbPatch, "secret/data/app/db", shortData),
			"last of several": byPath(write, "secret/data/app/db", `{"data": {"a": "b"}, "later": [{"password": "s3cret"}]}`),
			"first of them":   byPath(write, "secret/data/app/db", `{"data": {"password": "s3cret"}, "later": [{"a": "b"}]}`),
			"kv 1":            byPath(write, "old/app/db", `{"password": "s3cret"}`),
			"message": func() ([]string, error) {
				r, err := typedPut(f, "app/db", "s3cret")
				return r.GetWarnings(), err
			},
			"rollback": func() ([]string, error) {
				r, err := core.Send[*conclavev1.RollbackSecretResponse](t.Context(), f.Pipeline, f.Root,
					&conclavev1.RollbackSecretRequest{Path: "app/db", Version: 1})
				return r.GetWarnings(), err
			},
		} {
			f.Write("secret/metadata/app/db", `{"max_versions": 100}`)
			if r := f.Write("secret/data/app/db", `{"data": {"password": "s3cret-and-long"}}`); r.Warnings != nil {
				t.Errorf("a long password gets %q", r.Warnings)
			}
			before := f.Index()
			warnings, err := send()
			if said := fmt.Sprint(warnings, err); (err != nil) != (action == "refuse") || (err != nil) != (f.Index() == before) ||
				!strings.Contains(said, tooShort) || strings.Contains(said, "s3cret") {
				t.Errorf("%s, %s: %s", action, way, said)
			}
		}
		f.PutSecret("elsewhere", "s3cret")
		f.Must(f.Root, engine.VerbDelete, "secret/data/app/db", "")
	}
}

// A write that was evaluated before a rule was added, or under an exception that has since expired, does not commit.
func TestRulesMeetWrites(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Interleave(write, "sys/rules", coretest.RuleBody("long", "secret/app/*", refusesShort))
	f.WantError(f.Root, write, "secret/data/app/db", shortData, tooShort)

	f.PutException("long", "secret/app/db", `"until": "1h"`)
	f.PutSecret("app/db", "s3cret-1")
	f.WantError(f.Root, write, "secret/data/app/other", shortData, tooShort)
	f.Interleave(engine.VerbDelete, "sys/rules/exceptions/long/1", "")
	f.WantError(f.Root, write, "secret/data/app/db", shortData, tooShort)

	f.PutException("long", "secret/app/db", `"until": "1h"`)
	f.Ledger.BeforePropose = func() { f.State().Advance(time.Hour) }
	f.WantError(f.Root, write, "secret/data/app/db", shortData, tooShort)

	f.PutException("long", "secret/app/*", `"until": "1h"`)
	f.Must(f.Root, engine.VerbDelete, "sys/rules/rule/long", "")
	f.PutSecret("app/db", "s3cret-2")
	image := f.Snapshot()
	f.PutRule("long", "secret/app/*", refusesShort)
	f.WantError(f.Root, write, "secret/data/app/db", shortData, tooShort)
	f.WantLines(explained(f, "app/db"), "long min_length broken", "2 long secret/app/db all ended 20", "3 long secret/app/* all ended by")
	f.Restore(image)
	f.PutSecret("app/db", "s3cret-3")
}

// A secret's existing violations do not block replacing a value, and rejections do not let a writer guess it.
func TestRulesRefuseOnlyWhatCanBeMended(t *testing.T) {
	t.Parallel()
	o, _, rotator := coretest.NewVendor(t)
	f := coretest.Usage{Harness: o}
	f.RaiseLevel()
	f.Write("secret/rotators/app/api", rotator)
	f.Write("secret/data/app/db", `{"data": {"password": "s3cret", "api_key": "leaked"}}`)
	coretest.WantText(t, f.PutRule("long", "secret/app/*", `fields = ["password", "*key"]`, "min_length = 30", "must_be_dynamic = true",
		"must_have_owner = true", `on_write = "refuse"`),
		`"secrets":2,"broken":2`, "cannot check must_have_owner on write")
	f.ReadSecret(f.Root, "app/db")
	f.Write("secret/rotate/app/api", "")
	if f.VendorKey() == "first" {
		t.Error("the rule has kept the secret from being rotated")
	}
	fresh := strings.Repeat("x", 30)
	coretest.WantText(t, fmt.Sprint(f.Write("secret/data/app/db", `{"data": {"password": "s3cret", "api_key": "`+fresh+`"}}`).Warnings),
		"field password", "must be dynamic", "!api_key")
	f.WantError(f.Root, write, "secret/data/app/new", `{"data": {"a": "b"}}`, "must be dynamic")

	blind := f.CallerWith("blind", `path "secret/data/app/*" { capabilities = ["update", "patch"] }`)
	coretest.WantText(t, fmt.Sprint(f.Must(blind, engine.VerbPatch, "secret/data/app/db", `{"data": {"api_key": "y`+fresh+`"}}`).Warnings), "!password")
	for _, verb := range []engine.Verb{write, engine.VerbPatch} {
		f.WantError(blind, verb, "secret/data/app/db", shortData, "field password is shorter")
	}
	f.Must(f.Root, engine.VerbDelete, "secret/data/app/db", "")
	f.Write("secret/data/app/db", `{"data": {"password": "`+fresh+`"}}`)
}

// Reads from other networks are reported, or denied by address. The rule can be fixed from anywhere.
func TestRulesOfNetworks(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret-1")
	web := f.NewApp("web", coretest.ReadAppPolicy)
	far := web
	far.Address = netip.MustParseAddr("203.0.113.9")
	f.PutRule("near", "secret/app/*", `networks = ["10.0.0.0/8"]`)
	f.ReadSecret(far, "app/db")
	f.Elapse(time.Minute)
	f.ReadSecret(web, "app/db")
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "approle/web has read it from 203.0.113.0/24")
	f.Elapse(31 * coretest.Day)
	web = f.LoginApp("web")
	far.Token = web.Token
	f.ReadSecret(web, "app/db")
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "near 1 0 0 0")

	watch := f.Watch(far, "secret/data/app/db", 0)
	watch.Next()
	f.PutRule("near", "secret/app/*", `networks = ["10.1.2.3"]`, `on_read = "refuse"`)
	if err := watch.Wait(); !coretest.IsDenied(err) {
		t.Errorf("the watch ends with %v", err)
	}
	f.ReadSecret(web, "app/db")
	for _, address := range []netip.Addr{far.Address, netip.MustParseAddr("10.1.2.4"), {}} {
		c := core.Caller{Token: web.Token, Address: address}
		f.WantError(c, read, "secret/data/app/db", "", "the rule near")
		f.WantError(c, read, "secret/data/app/db/", "", "")
		if _, err := core.Send[*conclavev1.GetSecretResponse](t.Context(), f.Pipeline, c,
			&conclavev1.GetSecretRequest{Path: "app/db"}); !coretest.IsDenied(err) {
			t.Errorf("a message from %v: %v", address, err)
		}
	}
	f.ReadSecret(core.Caller{Token: web.Token, Address: netip.MustParseAddr("::ffff:10.1.2.3")}, "app/db")
	f.WantError(f.Root, write, "sys/rules", coretest.RuleBody("other", "secret/+/db", `networks = ["192.0.2.0/24"]`, `on_read = "refuse"`),
		"no client could read there")
	f.PutException("near", "secret/app/db", `"until": "10m", "checks": "networks"`)
	f.ReadSecret(far, "app/db")
	f.Elapse(10 * time.Minute)
	f.WantError(far, read, "secret/data/app/db", "", "the rule near")
	f.Must(f.Root, engine.VerbDelete, "sys/rules/rule/near", "")
	f.ReadSecret(far, "app/db")
}

// The survey finds violations caused by time and by other secrets, and an exception expires automatically.
func TestRulesAreJudgedContinuously(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret-1")
	f.PutSecret("app/idle", "s3cret-2")
	f.PutSecret("other", "s3cret-1")
	f.Write("sys/insight/owners/secret/app/db", `{"owner": "ann"}`)
	coretest.WantText(t, f.PutRule("prod", "secret/app/*", `max_age = "90d"`, "unique = true", "must_have_owner = true", `max_unread = "100d"`),
		`"secrets":2,"broken":2`)
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "Rules apply to 2 of 3 secrets",
		"secret/app/db prod unique the value of the field password is also in 1 other secret ann",
		"secret/app/idle prod must_have_owner", "!max_age", "!max_unread")
	f.PutSecret("other", "s3cret-3")
	f.Elapse(95 * coretest.Day)
	f.ReadSecret(f.Root, "app/db")
	f.PutException("prod", "secret/app/db", `"until": "5d", "checks": "max_age"`)
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "prod 2 1 1 0", "secret/app/idle prod max_age it is 95 days old",
		"!secret/app/db prod max_age", "!max_unread")
	f.WantLines(coretest.Insight[insight.Summary](f, "summary", ""), "secrets in violation 1")
	f.WantLines(coretest.Insight[insight.Detail](f, "secret/app/db", ""), "prod max_age excepted", "exception 1 allows that", "!unique")
	f.Elapse(6 * coretest.Day)
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", `{"below": "app"}`), "prod 2 2 0 0", "secret/app/db prod max_age",
		"secret/app/idle prod max_unread nobody has read it for 100 days", "!secret/app/db prod max_unread")
	f.WantLines(explained(f, "secret/data/app/db"), "prod unique kept", "prod must_have_owner kept its owner is ann", "1 prod secret/app/db max_age ended")
	f.WantLines(explained(f, "app/missing"), "no secret at this path")
	f.WantLines(explained(f, "other"), "No rule applies")

	f.PutRule("rotated", "secret/+/db", "must_rotate = true", `networks = ["10.0.0.0/8"]`)
	coretest.WantText(t, f.PutRule("dynamic", "secret/app/*", "must_be_dynamic = true", `networks = ["192.0.2.0/24"]`),
		"contradicts the rule rotated", "both dynamic and rotated", "no address in common")
	coretest.WantText(t, f.PutRule("apart", "secret/+/cache", "must_be_dynamic = true"), "!contradicts")
	coretest.WantText(t, f.PutRule("slip", "secret/data/app/*", "unique = true")+f.PutRule("slip", "app/*", "unique = true"),
		"you probably mean secret/app/*", "is not in the mount of a secret engine")
	coretest.WantText(t, f.PutRule("one", "secret/other", "must_have_owner = true"), `"secrets":1,"broken":1`)
	before := f.Index()
	f.PutRule("one", "secret/other", "must_have_owner = true")
	f.Write("sys/rules", strings.Replace(coretest.RuleBody("dry", "*", "unique = true"), "{", `{"dry_run": true,`, 1))
	if f.Index() != before {
		t.Error("a dry run, or a rule that is there already, has written something")
	}
	for body, want := range map[string]string{
		`{"path": "secret/app/db", "reason": "x", "owner": "y"}`:                               "until",
		`{"path": "secret/app/db", "reason": "x", "owner": "y", "until": "400d"}`:              "within a year",
		`{"path": "secret/app/db", "reason": " ", "owner": "y", "until": "1d"}`:                "a reason and an owner",
		`{"path": "app/db", "reason": "x", "owner": "y", "until": "1d"}`:                       "does not apply",
		`{"path": "secret/app/db", "reason": "x", "owner": "y", "until": "1d", "checks": "x"}`: "no such check",
	} {
		f.WantError(f.Root, write, "sys/rules/exceptions/prod", body, want)
	}
}

// In a large cluster the lists are bounded, the counts are complete, and responses say what they omit.
func TestRulesInALargeCluster(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	f := coretest.NewUsage(t)
	for i := range 2300 {
		f.PutSecret(fmt.Sprint("app/", i), fmt.Sprint("s3cret-", i))
	}
	step := func() {
		if _, err := (oversight.Keeper{Cluster: f.Pipeline, Now: f.Now}).Step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	report := func() *evidence.Report {
		r, err := evidence.Gather(evidenceSource(f, f.Root), evidence.Find("soc2"), f.Now().Add(-coretest.Day), f.Now())
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	f.WantLines(report(), "the first inventory scan has not finished", "!No secret has changed")
	step()
	coretest.WantText(t, f.PutRule("long", "secret/app/*", "min_length = 11"), `"partial":true`)
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "have changed since that inventory scan")
	step()
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "long 2300 1000 0 0", "!have changed since")
	f.PutRule("long", "secret/app/*", "min_length = 12")
	step()
	f.WantLines(report(), "The list of violations is truncated after 1000 of 2300", "The list of changed secrets is truncated after 1000, and there may be more",
		"from an inventory scan that began")
}

type withLists struct{ *evidence.Report }

func (r withLists) Sheet() *sheet.Sheet { return r.WithLists() }

// A report says what it lacks, and names are escaped in each of its formats.
func TestEvidence(t *testing.T) {
	t.Parallel()
	const name = `=HYPERLINK("x")<img src=x onerror='y'>`
	f := coretest.NewUsage(t)
	f.PutSecret("app/"+name, "s3cret")
	web := f.NewApp("web", coretest.ReadAppPolicy)
	f.ReadSecret(web, "app/"+name)
	for i := range 1001 {
		f.Write(fmt.Sprint("auth/approle/role/g", i), `{"token_policies": "web"}`)
	}
	f.Write("sys/partners/acme", `{"paths": "secret/data/lent/*", "until": "30d", "purpose": "orders", "sponsor": "ann"}`)
	quoted, _ := json.Marshal(name)
	f.Write("sys/insight/owners/secret/app", `{"owner": `+string(quoted)+`}`)
	f.PutRule("long", "secret/app/*", refusesShort, `max_age = "1h"`)
	f.Write("sys/rules/exceptions/long", `{"path": "secret/app/*", "checks": "max_age", "until": "1d", "reason": `+string(quoted)+`, "owner": "@ann"}`)
	f.Elapse(2 * time.Hour)
	for _, framework := range evidence.Names() {
		r, err := evidence.Gather(evidenceSource(f, f.Root), evidence.Find(framework), f.Now().Add(-180*coretest.Day), f.Now())
		if err != nil {
			t.Fatal(err)
		}
		f.WantLines(withLists{r}, "evidence, not an attestation", "approle/web application default web secret/data/app/*", "approle/g1000 application",
			"approle/g999 application", "token/root 1 token root *",
			"partner:acme secret/data/lent/*", "Not known yet", "Usage has been recorded only since", "covers the last 90 days",
			"lacks the audit logs", "long min_length", "@ann", "!is cut", "!s3cret")
		f.WantLines(r, "access-review.csv, 100", "!approle/g999", "over-privileged identities 0", "alerts 0", "exceptions in effect during the period 1")
		for _, c := range r.Controls {
			if len(c.Evidence)+len(c.Unmeasured) == 0 {
				t.Errorf("%s: %s has no evidence, and does not say so", framework, c.ID)
			}
		}
		s := r.WithLists()
		var page, table strings.Builder
		if s.HTML(&page) != nil || s.CSV(&table) != nil {
			t.Fatal("the report cannot be written")
		}
		coretest.WantText(t, page.String(), "!<img", "&lt;img src=x")
		lines, err := csv.NewReader(strings.NewReader(table.String())).ReadAll()
		coretest.WantText(t, fmt.Sprint(lines, err), " '"+name, " '@ann", "! =HYPER", "! @ann")
	}
	auditor := f.CallerWith("auditor", `path "sys/insight/bounds" { capabilities = ["read"] }`)
	r, err := evidence.Gather(evidenceSource(f, auditor), evidence.Find("pci"), f.Now().Add(-coretest.Day), f.Now())
	if err != nil {
		t.Fatal(err)
	}
	f.WantLines(r, "The report lacks the access review, because reading sys/insight/holders failed: permission denied",
		"This part is missing", "!There are no incidents", "long min_length")
	if _, err := evidence.Gather(evidenceSource(f, core.Caller{}), evidence.Find("pci"), f.Now().Add(-coretest.Day), f.Now()); err == nil {
		t.Error("there is a report for somebody who may read nothing")
	}
}

// A database role counts as a secret too, and a read that a rule denies creates no user.
func TestRulesForRoles(t *testing.T) {
	t.Parallel()
	b := coretest.NewPostgres(t)
	f := coretest.Usage{Harness: b.Harness}
	f.RaiseLevel()
	coretest.WantText(t, f.PutRule("near", "db/creds/*", "must_be_dynamic = true", `max_age = "1h"`, `networks = ["10.0.0.0/8"]`, `on_read = "refuse"`),
		`"secrets":1,"broken":0`)
	before := f.Index()
	f.WantError(f.Root, read, "db/creds/"+b.RoleName, "", "the rule near")
	if f.Index() != before {
		t.Error("a read that was refused has committed something")
	}
	f.Must(core.Caller{Token: f.Root.Token, Address: netip.MustParseAddr("10.1.2.3")}, read, "db/creds/"+b.RoleName, "")
}
