package reports_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/pki"
	"github.com/conclave-secrets/conclave/insight"
)

const day = coretest.Day

// putCertificate stores a certificate for a year that has the given time left.
func putCertificate(f coretest.Usage, name string, left time.Duration) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	c := &x509.Certificate{Subject: pkix.Name{CommonName: "www.example.com"}, NotBefore: f.Now().Add(left - 365*day), NotAfter: f.Now().Add(left)}
	der, err := x509.CreateCertificate(rand.Reader, c, c, key.Public(), key)
	if err != nil {
		f.T.Fatal(err)
	}
	f.Write("secret/data/"+name, fmt.Sprintf(`{"data": {"cert": %q, "key": "-----BEGIN PRIVATE KEY----- s3cret"}}`,
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
}

func expiries(f coretest.Usage, options string) (text string) {
	for _, e := range coretest.Insight[insight.Expiries](f, "expiry", options).Credentials.Rows {
		text += fmt.Sprintf("%s %s %s;", e.Path, e.Type, e.State)
	}
	return text
}

func raiseExpiry(f coretest.Usage) (text string) {
	if err := (reports.Keeper{Cluster: f.Pipeline, Now: f.Now}).AlertOnExpiry(f.T.Context()); err != nil {
		f.T.Fatal(err)
	}
	for _, a := range (&coretest.Alerts{Harness: f.Harness}).OpenAlerts() {
		text += fmt.Sprintf("%s %s %d;", a.Paths[0], a.Severity, a.Count)
	}
	return text
}

func wantEqual(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestStoredCredentialsExpire(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	putCertificate(f, "app/tls", 20*day)
	putCertificate(f, "app/managed", 20*day)
	putCertificate(f, "hr/payroll", -100*day)
	f.PutSecret("app/db", "s3cret-1")
	for name, date := range map[string]string{"stripe": f.Now().Add(90 * day).Format(time.DateOnly), "typo": "soon", "eternal": "never", "mail": ""} {
		f.Write("secret/data/app/"+name, `{"data": {"api_key": "s3cret-2"}}`)
		f.Write("secret/metadata/app/"+name, `{"custom_metadata": {"expires": "`+date+` "}}`)
	}
	f.Write("secret/metadata/app/managed", `{"custom_metadata": {"renewed_by": "cert-manager"}}`)
	f.Write("sys/insight/owners/secret/hr", `{"owner": "hr"}`)
	const tls, payroll = "secret/app/tls certificate expiring;", "secret/hr/payroll certificate expired;"
	wantEqual(t, expiries(f, ""), tls+payroll+"secret/app/managed certificate valid;secret/app/stripe api-key valid;")
	wantEqual(t, expiries(f, `{"within": "30d", "only": "unrenewed"}`), tls+payroll)
	wantEqual(t, expiries(f, `{"owner": "hr"}`), payroll)
	wantEqual(t, expiries(f, `{"below": "app/tls"}`), tls)
	wantEqual(t, expiries(f, `{"only": "undated"}`), "secret/app/mail api-key undated;secret/app/typo api-key undated;")
	f.WantError(f.Root, read, "sys/insight/expiry", `{"only": "x"}`, "attention")
	f.WantLines(coretest.Insight[insight.Detail](f, "secret/app/db", ""), "password password - undated")

	for n, c := range []struct {
		rules string
		want  []string
	}{
		{"other/* read", []string{"!secret/"}},
		{"secret/data/app/* read", []string{"app/tls", "www.example.com", "!payroll"}},
		{"secret/metadata/* read", []string{"payroll", "!www.example.com"}},
		{"secret/* read; secret/metadata/hr/* deny", []string{"app/tls", "!payroll"}},
	} {
		caller := f.CallerWith(fmt.Sprint("p", n), hcl("sys/insight/* read; "+c.rules))
		coretest.WantText(t, responseText(f.Harness, caller, read, "sys/insight/expiry", ""), c.want...)
	}

	f.PutRule("fresh", "secret/app/*", `min_validity = "30d"`, "must_expire = true")
	f.WantLines(coretest.Insight[insight.Bounds](f, "bounds", ""), "the field cert expires in less than 30 days", "the field password has no expiry",
		"!app/stripe", "!the field key")

	// An alert is raised once for each stage, and not for what expired long ago.
	wantEqual(t, raiseExpiry(f), "secret/app/tls medium 1;")
	before := f.Index()
	raiseExpiry(f)
	if f.Index() != before {
		t.Error("an unchanged inventory caused a commit")
	}
	f.Write("sys/alerts/id/1/acknowledge", "{}")
	wantEqual(t, raiseExpiry(f), "")
	f.Elapse(14 * day)
	coretest.WantText(t, raiseExpiry(f), "secret/app/tls high 1;", "secret/app/managed high 1;")
	coretest.WantText(t, expiries(f, ""), "secret/app/managed certificate renewal-failing;")
}

// A node of the last release cannot parse the checks of expiry.
func TestExpiryRulesNeedAllNodes(t *testing.T) {
	t.Parallel()
	r := coretest.NewResponderAtLevel7(t)
	r.WantError(r.Root, write, "sys/rules", coretest.RuleBody("fresh", "secret/*", "must_expire = true"), "upgrade all nodes")
	putCertificate(r.Usage, "tls", day)
	wantEqual(t, raiseExpiry(r.Usage), "secret/tls high 1;")
}

// A large cluster takes the names from the survey, and reads the secrets again.
func TestExpiryInALargeCluster(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	for i := range 1001 {
		f.PutSecret(fmt.Sprint("many/", i), "s3cret")
	}
	for i := range 5 {
		putCertificate(f, fmt.Sprint("app/", i), 20*day)
	}
	if !coretest.Insight[insight.Expiries](f, "expiry", "").Pending {
		t.Error("the inventory claims to be complete before a survey")
	}
	coretest.WantText(t, expiries(f, `{"below": "secret/app"}`), "secret/app/4 certificate expiring")
	if _, err := (reports.Keeper{Cluster: f.Pipeline, Now: f.Now}).Step(t.Context()); err != nil {
		t.Fatal(err)
	}
	putCertificate(f, "app/0", 300*day)
	coretest.WantText(t, expiries(f, ""), "secret/app/0 certificate valid", "secret/app/4 certificate expiring")
	wantEqual(t, raiseExpiry(f), "secret/ medium 1;")
}

// A busyIssuer has a CA, one certificate for a year, and very many for a day.
type busyIssuer struct{ coretest.TimeEngine }

func (busyIssuer) Expiring(c *engine.Call, q engine.ExpiryQuery) (found []engine.Expiry, more bool, _ error) {
	now := c.Now()
	all := []engine.Expiry{{Type: "ca-certificate", Path: "issuer/a", Expires: now.Add(100 * day), ActBy: now.Add(10 * day)}}
	if !q.Authorities {
		all = append(all, engine.Expiry{Type: "certificate", Path: "cert/long", List: "certs", Issued: now.Add(-345 * day), Expires: now.Add(20 * day)})
		for i := range 4000 {
			end := now.Add(time.Duration(i-2000) * 40 * time.Second)
			all = append(all, engine.Expiry{Type: "certificate", Path: fmt.Sprint("cert/", i), List: "certs", Issued: end.Add(-day), Expires: end})
		}
	}
	slices.SortFunc(all, func(a, b engine.Expiry) int { return a.Expires.Compare(b.Expires) })
	for _, e := range all {
		if !e.Expires.Before(q.From) && e.Expires.Before(q.To) {
			found = append(found, e)
		}
	}
	return found[:min(len(found), q.Limit)], len(found) > q.Limit, nil
}

func TestShortLivedCertificatesHideNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Usage{Harness: coretest.NewWith(t, map[string]engine.Backend{"diary": busyIssuer{}})}
	f.RaiseLevel()
	f.Write("sys/mounts/pki", `{"type": "diary"}`)
	coretest.WantText(t, expiries(f, `{"limit": 1000}`), "pki/issuer/a ca-certificate expiring", "pki/cert/long certificate expiring", "!expired")
	wantEqual(t, raiseExpiry(f), "pki/issuer/a medium 1;pki/ medium 1;")
	counts, err := reports.Keeper{Cluster: f.Pipeline, Now: f.Now}.CountExpiring(t.Context())
	wantEqual(t, fmt.Sprint(counts, err), "map[expiring:2] <nil>")
	denied := f.CallerWith("denied", hcl(allOfSys+"; pki/* deny"))
	coretest.WantText(t, responseText(f.Harness, denied, read, "sys/alerts/search", ""), "expiry", "!issuer/a", "!cert/long")
	for n, c := range [][]string{{"pki/certs/ list", "cert/long", "!issuer/a"}, {"pki/issuer/* read", "!cert/", "issuer/a", "!more"}} {
		caller := f.CallerWith(fmt.Sprint("p", n), hcl("sys/insight/* read; "+c[0]))
		coretest.WantText(t, responseText(f.Harness, caller, read, "sys/insight/expiry", `{"limit": 1000}`), c[1:]...)
	}
}

// The CA lasts for 400 days, but in 20 it can no longer issue for 380.
func TestCAAlertsBeforeItCannotIssue(t *testing.T) {
	t.Parallel()
	f := coretest.Usage{Harness: coretest.NewWith(t, map[string]engine.Backend{"pki": pki.New()})}
	f.RaiseLevel()
	f.Write("sys/mounts/pki", `{"type": "pki", "config": {"max_lease_ttl": "400d"}}`)
	f.Write("pki/root/generate/internal", `{"common_name": "Example CA", "ttl": "400d", "key_type": "ec"}`)
	f.Write("pki/roles/web", `{"allow_any_name": true, "ttl": "100d", "key_type": "ec"}`)
	wantEqual(t, raiseExpiry(f), "")
	f.Write("pki/roles/long", `{"allow_any_name": true, "ttl": "380d"}`)
	coretest.WantText(t, raiseExpiry(f), "pki/issuer/", "medium 1;")
	f.Write("pki/issue/web", `{"common_name": "job.example.com", "ttl": "1h"}`)
	f.WantLines(coretest.Insight[insight.Expiries](f, "expiry", ""), "Example CA", "too short-lived to issue", "job.example.com")
}
