package reports_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/findings"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// hcl expands rules such as "sys/* read,list; secret/* deny".
func hcl(rules string) (text string) {
	for rule := range strings.SplitSeq(rules, "; ") {
		fields := append(strings.SplitN(rule, " ", 3), "")
		text += fmt.Sprintf("path %q {\ncapabilities = [\"%s\"]\n%s\n}\n", fields[0], strings.ReplaceAll(fields[1], ",", `", "`), fields[2])
	}
	return text
}

// responseText returns the data of a response, or its error.
func responseText(o *coretest.Harness, c core.Caller, verb engine.Verb, path, body string) string {
	o.T.Helper()
	r, err := o.Send(c, verb, path, body)
	if err != nil {
		return err.Error()
	}
	raw, err := engine.MarshalJSON(r.Data)
	if err != nil {
		o.T.Fatal(err)
	}
	return string(raw)
}

const allOfSys = "sys/* create,read,update,patch,delete,list,sudo; sys/wrapping/links read,update,sudo"

// No route of sys or findings names a secret that the caller is denied, and all do for a caller without a rule for it.
func TestDenyHoldsOnEveryReport(t *testing.T) {
	t.Parallel()
	g := &coretest.Alerts{Harness: coretest.NewWith(t, map[string]engine.Backend{"findings": findings.Backend{}})}
	g.RaiseLevel()
	g.NewLeader(g.Pipeline)
	r := &coretest.Responder{Harness: g.Harness, Caller: g.Root}
	r.Write("sys/auth/approle", `{"type": "approle"}`)
	r.Write("sys/mounts/findings", `{"type": "findings"}`)
	r.PutSecret("app/db", "s3cret-Kq83jd92")
	r.PutSecret("hr/payroll", "s3cret-Kq83jd92")
	r.Write("sys/insight/owners/secret/hr/payroll", `{"owner": "payroll team"}`)
	r.PutRule("strict", "secret/*", "unique = true", "min_length = 40")
	r.PutException("strict", "secret/hr/payroll", `"until": "30d", "checks": "min_length"`)
	r.Write("sys/alerts/honey", `{"secret_path": "secret/hr/payroll"}`)
	r.Write("findings/report/repo", `{"findings": [{"id": "0123456789abcdef", "rule": "x", "place": {"path": "a.env"}, "risk": {"score": 90, "word": "high"},
		"store": {"state": "current", "path": "secret/hr/payroll", "field": "password"}}]}`)
	web := r.NewApp("web", hcl("secret/* read"))
	r.ReadSecret(web, "app/db")
	r.ReadSecret(web, "hr/payroll")
	r.Must(web, read, "secret/metadata/hr/payroll", "")
	r.ReadSecret(coretest.CallerOf(r.Write("sys/partners/acme", `{"paths": ["secret/data/*"], "until": "10h", "purpose": "audit", "sponsor": "ann"}`).Auth),
		"hr/payroll")
	if _, err := r.Pipeline.Serve(t.Context(), web, core.Request{Verb: read, Path: "secret/data/hr/payroll", WrapTTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	g.RunJobs()
	for _, w := range []incident.Wish{{Secret: "secret/app/db"}, {Secret: "secret/hr/payroll"}, {Identity: "approle/web"}} {
		r.Open(w)
	}

	paths := []string{"sys/insight/secret/app/db", "sys/insight/secret/hr/payroll", "sys/insight/secret/secret/data/hr/payroll",
		"sys/insight/access/hr/payroll",
		"sys/insight/identity/approle/web", "sys/rules/explain/secret/hr/payroll", "sys/incidents/1", "sys/incidents/2", "sys/incidents/3", "sys/alerts/id/1",
		"sys/partners/acme/report", "findings/search", "findings/finding/repo/0123456789abcdef"}
	revealing := append(slices.Clone(paths), "sys/insight/old", "sys/insight/copies", "sys/insight/changed", "sys/insight/bounds",
		"sys/insight/owners", "sys/rules",
		"sys/incidents", "sys/alerts/search", "sys/alerts/honey", "sys/wrapping/links")
	routes, err := sys.Backend{}.Routes(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, route := range routes { // so a future report is covered too; the audit log is exempt
		if route.Verb == read && !strings.Contains(route.Path, "{") && !strings.HasPrefix(route.Path, "audit") && !strings.HasPrefix(route.Path, "internal/") {
			paths = append(paths, "sys/"+route.Path)
		}
	}
	auditor := r.CallerWith("auditor", hcl(allOfSys+"; findings/* read; other/* deny"))
	for _, path := range revealing {
		if got := responseText(r.Harness, auditor, read, path, ""); !strings.Contains(got, "payroll") || strings.Contains(got, "withheld") {
			t.Errorf("%s without a rule for the secret: %s", path, got)
		}
	}
	for n, pattern := range []string{"secret/*", "secret/data/hr/*", "secret/metadata/hr/*", "secret/metadata/hr/", "secret/+/hr/+", "secret/metadata/"} {
		c := r.CallerWith(fmt.Sprint("denied-", n), hcl(allOfSys+"; findings/* read; "+pattern+" deny"))
		for _, path := range paths {
			if got := responseText(r.Harness, c, read, path, ""); strings.Contains(got, "payroll") {
				t.Errorf("%s despite a deny on %s: %s", path, pattern, got)
			}
		}
	}

	c := r.CallerWith("not-hr", hcl(allOfSys+"; secret/+/hr/* deny"))
	coretest.WantText(t, responseText(r.Harness, c, read, "sys/insight/old", ""), "secret/app/db", `"withheld":true`)
	coretest.WantText(t, responseText(r.Harness, c, read, "sys/insight/copies", ""), "!secret/app/db")
	coretest.WantText(t, responseText(r.Harness, c, read, "sys/insight/bounds", `{"below": "secret"}`), "secret/app/db", "!also in", `"looked_at":1,`)
	coretest.WantText(t, responseText(r.Harness, c, write, "sys/alerts/id/1/acknowledge", "{}"), "honeytoken (denied)", "!payroll")
	for _, q := range [][2]string{
		{"sys/insight/owners/secret/hr", `{"owner": "me"}`}, {"sys/alerts/honey", `{"secret_path": "secret/hr/other"}`},
		{"sys/alerts/honey/unmark", `{"secret_path": "secret/data/hr/payroll"}`}, {"sys/incidents/2/close", `{"note": "done"}`},
		{"sys/rules/exceptions/strict", `{"path": "secret/hr/*", "reason": "r", "owner": "o", "until": "1d"}`},
	} {
		r.WantError(c, write, q[0], q[1], "your policies deny")
	}
	const reads = "permission denied: this request amounts to read on secret/data/"
	r.WantError(c, write, "sys/partners/acme/token", "", reads)
	r.WantError(c, write, "sys/partners/mine", `{"paths": ["secret/data/h*"], "until": "1h", "purpose": "p", "sponsor": "s"}`, reads)
	r.Must(c, write, "sys/partners/mine", `{"paths": ["secret/data/app/*"], "until": "1h", "purpose": "p", "sponsor": "s"}`)
	r.WantError(c, engine.VerbPatch, "sys/partners/mine", `{"paths": ["secret/data/+/payroll"]}`, reads)

	// A rule with a higher precedence overrides the deny, as it does for a read.
	team := r.CallerWith("team", hcl("sys/* read; secret/* deny; secret/data/app/* read; secret/metadata/app/* read,list"))
	coretest.WantText(t, responseText(r.Harness, team, read, "sys/insight/old", ""), "secret/app/db", "!payroll")

	// Stored paths of the old mount stay hidden after a move.
	r.Write("sys/remount", `{"from": "secret", "to": "moved"}`)
	c = r.CallerWith("after", hcl("sys/* read; findings/* read; secret/data/hr/* deny; moved/data/hr/* deny"))
	for _, path := range paths {
		if got := responseText(r.Harness, c, read, path, ""); strings.Contains(got, "secret/hr/payroll") ||
			strings.Contains(got, "/data/hr/payroll") || strings.Contains(got, "moved/hr") {
			t.Errorf("%s after a move: %s", path, got)
		}
	}
}

// The leader's survey is shared, so one caller's deny must hide rows from that caller alone.
func TestDenyHoldsOnTheStoredSurvey(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("hr/payroll", "s3cret-Kq83jd92")
	f.PutSecret("app/guess", "s3cret-Kq83jd92")
	f.PutRule("strict", "secret/*", "unique = true")
	for from := 0; from <= 1000; from += 100 { // too many policies for a live survey
		var names []string
		for n := range 100 {
			names = append(names, fmt.Sprint("p", from+n))
		}
		putOldPolicies(f.Harness, hcl("other read"), names...)
	}
	if _, err := (reports.Keeper{Cluster: f.Pipeline, Now: f.Now}).Step(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := f.CallerWith("not-hr", hcl("sys/* read; secret/data/hr/* deny"))
	for question, left := range map[string]string{"old": "guess", "changed": "guess", "copies": "!guess", "bounds": "!guess", "secret/app/guess": "!also in"} {
		coretest.WantText(t, responseText(f.Harness, c, read, insight.Mount+question, ""), "surveyed_at", "!payroll", left)
		coretest.WantText(t, responseText(f.Harness, f.Root, read, insight.Mount+question, ""), "payroll", "guess")
	}
}

func TestDenyHidesPoliciesAndAccounts(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret")
	web := f.NewApp("web", hcl("secret/+/app/* read"))
	f.ReadSecret(web, "app/db")
	f.FlushUsage()
	for n, test := range []struct {
		deny, hidden string
		questions    []string
	}{
		{"sys/policies/*", "secret/+/app/*", []string{"holders", "unused", "access/app/db", "secret/app/db"}},
		{"sys/policies/acl/web", "narrower_policy\":\"path", []string{"identity/approle/web"}},
		{"auth/approle/role/w*", `"who":"approle/web"`, []string{"holders", "access/app/db", "active"}},
		{"auth/approle/role/", "approle/web", []string{"holders", "piles"}},
	} {
		c := f.CallerWith(fmt.Sprint("case-", n), hcl("sys/* read; "+test.deny+" deny"))
		for _, question := range test.questions {
			coretest.WantText(t, responseText(f.Harness, f.Root, read, insight.Mount+question, `{"for": 0}`), test.hidden)
			coretest.WantText(t, responseText(f.Harness, c, read, insight.Mount+question, `{"for": 0}`), `"now"`, "!"+test.hidden)
		}
	}
	c := f.CallerWith("no-lookup", hcl(allOfSys+"; auth/token/* deny"))
	_, token := f.CreateToken(`{"display_name": "job", "policies": ["web"]}`)
	for _, body := range []string{`{"accessor": "` + token.Token.Accessor + `"}`, `{"token": "` + string(token.Text) + `"}`, `{"identity": "token/job"}`} {
		f.Write("sys/incidents/bearer", body)
		f.WantError(c, write, "sys/incidents/bearer", body, "your policies deny")
	}
}

// A copy that the responder is denied neither shows nor delays the rotation, and it keeps the incident open.
func TestIncidentWithADeniedCopy(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponder(t)
	r.PutSecret("hr/payroll", r.Vendor.Passwords[len(r.Vendor.Passwords)-1])
	r.Caller = r.CallerWith("responder", hcl(allOfSys+"; secret/rotate/* update; secret/data/hr/* deny"))
	before := r.Version()
	i := r.Run(r.Open(incident.Wish{Secret: "secret/app/api"}).ID)
	coretest.WantText(t, fmt.Sprintf("%+v", i), "!payroll", "Target:(denied)", "policies deny")
	coretest.WantText(t, fmt.Sprintf("%+v", r.Load(i.ID)), "Target:secret/hr/payroll")
	if r.Version() != before+1 || i.Left() == 0 {
		t.Errorf("version %d after %d, with %d steps left", r.Version(), before, i.Left())
	}
	n := slices.IndexFunc(i.Steps, func(s incident.Step) bool { return s.Target == "(denied)" })
	r.WantError(r.Caller, write, fmt.Sprintf("%s/steps/%d", i.Path(), n+1), `{"state": "skipped"}`, "your policies deny")
}

func TestBrowseRespectsADeniedListing(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.Write("sys/mounts/flat", `{"type": "kv"}`)
	for _, name := range []string{"app/db", "hr/db", "hr/inner/db"} {
		f.PutSecret(name, "canary")
		f.Write("flat/"+name, `{"password": "canary"}`)
	}
	const denied = "permission denied: your policies deny listing this directory"
	c := f.CallerWith("some", hcl("secret/data/* read; secret/metadata/hr/ deny; flat/* read; flat/hr/ deny"))
	all := f.CallerWith("all", hcl("secret/data/* read; secret/metadata/* deny"))
	for _, test := range [][2]string{
		{f.Browse(c, engine.VerbList, "secret/browse/", ""), "app/"},
		{f.Browse(c, engine.VerbList, "secret/browse/", "?search=db"), "app/db#host#password"},
		{f.Browse(c, engine.VerbList, "secret/browse/", "hr"), denied},
		{f.Browse(c, engine.VerbList, "secret/browse/", "hr?search=db"), denied},
		{f.Browse(c, engine.VerbList, "secret/browse/", "hr/inner"), "db"},
		{f.Browse(c, read, "secret/browse/", "hr/db"), "readable#host#password"},
		{f.Browse(c, write, "flat/", "?search=db"), "app/db#password"},
		{f.Browse(all, engine.VerbList, "secret/browse/", "?search=db"), denied},
	} {
		if test[0] != test[1] {
			t.Errorf("got %q, want %q", test[0], test[1])
		}
	}
}

func TestInvitationsStayWithinThePermissionsOnTheUser(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	f.AdminWrite("auth/userpass/users/admin", `{"password": "p"}`)
	const policies = `{"token_policies": "a"}`
	for n, test := range []struct {
		rules, user, body string
		allowed           bool
	}{
		{"@* update; @users/admin* deny", "admin", "", false},
		{"@* update; @users/admin* deny", "ADMIN", "", false},
		{"@* update; @users/admin* deny", "ann", policies, true},
		{"@* update", "new", "", false},
		{"@* create,update", "new", policies, true},
		{"@* create,update; @users/admin* deny", "admin2", "", false},
		{"@* update; @users/+/password deny", "ann", "", false},
		{"@* update; @users/+/policies deny", "ann", policies, false},
		{"@* update; @users/ann deny", "ann", "", true},
		{"@* update; @users/ann deny", "ann", `{"token_ttl": "1h"}`, false},
		{`@* update; @users/* create,update denied_parameters = { password = [] }`, "ann", "", false},
		{`@* update; @users/* create,update denied_parameters = { password = [] }`, "new", "", false},
		{`@* update; @users/* create allowed_parameters = { password = [], token_policies = ["b"] }`, "new", policies, false},
		{`@* update; @users/* create allowed_parameters = { password = [], token_policies = ["a"] }`, "new",
			`{"token_policies": "a", "valid_for": "1h"}`, true},
		{"@* update; @users/* update required_reason = true", "ann", "", false},
		{"@invite/* update", "new", policies, true},
		{"@invite/* update", "ann", "", false},
		{"@invite/* update; @users/new* deny", "new", "", false},
		{"@invite/* update; @users/+/password update", "ann", "", true},
	} {
		c := f.CallerWith(fmt.Sprint("case-", n), hcl(strings.ReplaceAll(test.rules, "@", "auth/userpass/")))
		name := strings.Replace(test.user, "new", fmt.Sprint("new", n), 1)
		if _, err := f.Send(c, write, "auth/userpass/invite/"+name, test.body); test.allowed && err != nil || !test.allowed && !coretest.IsDenied(err) {
			t.Errorf("%s invites %s with %q: %v, want allowed: %v", test.rules, name, test.body, err, test.allowed)
		}
	}
}

func TestPasswordChangeCanBeDisabled(t *testing.T) {
	t.Parallel()
	f := coretest.NewResponderAtLevel7(t)
	const user, change = "auth/userpass/users/shared", "auth/userpass/password/shared"
	f.Write("sys/auth/userpass", `{"type": "userpass"}`)
	f.Write(user, `{"password": "p"}`)
	f.WantError(f.Root, write, user, `{"disable_password_change": true}`, "upgrade all nodes first")
	f.RaiseLevel()
	f.Write(user, `{"disable_password_change": true}`)
	f.Write(user, `{"token_ttl": "1h", "password": "q"}`)
	coretest.WantText(t, responseText(f.Harness, f.Root, read, user, ""), `"disable_password_change":true`)
	f.WantError(core.Caller{}, write, change, `{"password": "wrong", "new_password": "long enough"}`, "invalid username or password")
	f.WantError(core.Caller{}, write, change, `{"password": "q", "new_password": "long enough"}`, "may not change its own password")
	f.Write(user, `{"disable_password_change": false}`)
	f.Must(core.Caller{}, write, change, `{"password": "q", "new_password": "long enough"}`)
}

func TestUncoveringABuiltInMountWarns(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"identity", "identity/team"} {
		f := coretest.NewUsage(t)
		f.Write("sys/mounts/kv", `{"type": "kv"}`)
		f.Write("sys/mounts/other", `{"type": "kv"}`)
		hide := func(from string) { // as a release without entities allowed
			err := f.Pipeline.Commit(t.Context(), func(tx *upkeep.Tx) error {
				return tx.Leases.Mounts.Change(from, func(row *storev1.Mount) error { row.Path = path + "/"; return nil })
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		f.PutPolicy("team", hcl("identity/* read,update"))
		f.PutPolicy("narrow", hcl("identity/team/db read; identity/entity/* deny"))
		const warning = "policy team: identity/* then grants access to the built-in identity/ (entities and groups)"
		hide("kv/")
		coretest.WantText(t, strings.Join(f.Write("sys/remount", `{"from": "other", "to": "second"}`).Warnings, "\n"), "!built-in")
		coretest.WantText(t, responseText(f.Harness, f.Root, read, "sys/controls/dependents", `{"change": "move", "to": "team", "mount": "`+path+`"}`),
			"built-in identity/")
		got := strings.Join(f.Write("sys/remount", `{"from": "`+path+`", "to": "team"}`).Warnings, "\n")
		coretest.WantText(t, got, warning)
		if strings.Count(got, "built-in") != 1 {
			t.Errorf("want one such warning in\n%s", got)
		}
		hide("team/")
		coretest.WantText(t, strings.Join(f.Must(f.Root, engine.VerbDelete, "sys/mounts/"+path, "").Warnings, "\n"), warning)
	}
}

// putOldPolicies stores policies as a release before 0.4.0 did.
func putOldPolicies(o *coretest.Harness, text string, names ...string) {
	o.T.Helper()
	err := o.Pipeline.Commit(o.T.Context(), func(t *upkeep.Tx) error {
		for _, name := range names {
			if err := t.Tx.PutNamed(txn.SpacePolicy, &storev1.Policy{Name: name, Text: text}, name); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		o.T.Fatal(err)
	}
}

func TestWidenedPoliciesAreReportedUntilWrittenAgain(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	check := func(want ...string) {
		t.Helper()
		coretest.WantText(t, responseText(f.Harness, f.Root, read, "sys/controls/check", ""), want...)
	}
	f.PutPolicy("current", hcl("* read,update"))
	check(`"widened_policies":[]`)

	auditor := hcl("sys/* read; secret/data/hr/* deny")
	f.Write("sys/auth/staff", `{"type": "userpass"}`)
	putOldPolicies(f.Harness, auditor, "auditor")
	putOldPolicies(f.Harness, hcl("auth/staff/+/{{identity.entity.name}} update"), "self-service")
	putOldPolicies(f.Harness, hcl("sys/incidents* update"), "responder")
	putOldPolicies(f.Harness, hcl("secret/* read,update,list; sys/insight/* read; sys/insight/safeguards deny; "+
		"auth/staff/* update; auth/staff/invite/* deny"), "unaffected")
	want := []string{`"auditor"`, "sys/insight", "auth/staff/invite (added in a57c83e2)", "; sys/incidents (added in 0.4.0)\"", "!unaffected", "!current"}
	check(want...)
	f.Write("sys/remount", `{"from": "secret", "to": "moved"}`) // it rewrites the policy auditor, which is not a review
	check(want...)
	f.PutPolicy("auditor", auditor)
	check("!sys/insight", `"responder"`)
}

func TestDenyHoldsOnActs(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	act := core.Act{Path: "sys/metrics/others", Like: "sys/metrics", Capability: policy.CapabilityRead}
	for n, rules := range []string{"sys/metrics/others read", "sys/* read; sys/metrics deny"} {
		if _, err := o.Pipeline.Permit(t.Context(), o.CallerWith(fmt.Sprint("case-", n), hcl(rules)), act); n == 0 && err != nil ||
			n == 1 && !coretest.IsDenied(err) {
			t.Errorf("%s: %v", rules, err)
		}
	}
	hides, err := o.Pipeline.PermitReport(t.Context(), o.CallerWith("not-hr", hcl("sys/* read; secret/data/hr/* deny")), act)
	if err != nil || !hides("secret/metadata/hr/payroll") || !hides("sys/insight/secret/secret/hr/payroll") ||
		hides("secret/data/app/db") || hides("sys/health") {
		t.Errorf("the wrong paths are hidden, or: %v", err)
	}
}
