package integration_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/acme"
	"golang.org/x/crypto/ocsp"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/aws"
	"github.com/conclave-secrets/conclave/engine/ldap"
	"github.com/conclave-secrets/conclave/engine/pki"
	"github.com/conclave-secrets/conclave/engine/ssh"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/testkit/testdirectory"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testiam"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// movable is a cluster whose mounts have effects elsewhere.
type movable struct{ *coretest.Responder }

func movableOf(o *coretest.Harness, level uint64) movable {
	b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: level}}}
	if r, err := o.Ledger.Propose(o.T.Context(), b); err != nil || r.Code != fsm.Applied {
		o.T.Fatalf("%+v, %v", r, err)
	}
	return movable{&coretest.Responder{Harness: o, Caller: o.Root}}
}

func newMovable(t *testing.T, level uint64) movable {
	t.Parallel()
	return movableOf(coretest.NewWith(t, map[string]engine.Backend{"aws": aws.New(), "ldap": ldap.New(), "pki": pki.New(), "ssh": ssh.New()}), level)
}

// change checks that the preview and the response of a move or, with an empty to, a disable have the texts.
func (m movable) change(from, to string, texts ...string) string {
	m.T.Helper()
	kind, verb, path, body := "move", engine.VerbWrite, "sys/remount", fmt.Sprintf(`{"from": %q, "to": %q}`, from, to)
	if to == "" {
		kind, verb, path, body = "delete", engine.VerbDelete, "sys/mounts/"+from, ""
	}
	var preview struct {
		Controls []struct{ Kind, Name, Detail string }
	}
	if err := m.Do(m.T.Context(), engine.VerbRead, "sys/controls/dependents", map[string]any{"mount": from, "change": kind, "to": to}, &preview); err != nil {
		m.T.Fatal(err)
	}
	var previewed []string
	for _, c := range preview.Controls {
		previewed = append(previewed, c.Kind+" "+c.Name+": "+c.Detail)
	}
	warnings := m.Must(m.Caller, verb, path, body).Warnings
	if !slices.Equal(previewed, warnings) {
		m.T.Errorf("the preview has %q, and the response %q", previewed, warnings)
	}
	all := strings.Join(warnings, "\n")
	coretest.WantText(m.T, all, texts...)
	return all
}

// await runs the undoer until a condition holds. Cluster time passes only while the undoer has nothing to do.
func (m movable) await(what string, done func() bool) {
	m.T.Helper()
	ctx, stop := context.WithTimeout(m.T.Context(), testwait.Timeout)
	defer stop()
	var log strings.Builder
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		pace := duties.Pace{Look: time.Millisecond, First: time.Millisecond, Most: 20 * time.Millisecond}
		duties.NewUndoer(m.Pipeline, m.Now, slog.New(slog.NewTextHandler(&log, nil)), pace).Run(ctx)
	}()
	err := testwait.Poll(ctx, func(context.Context) error {
		for ctx.Err() == nil {
			if done() {
				return nil
			}
			if !m.settled() {
				break
			}
			m.Advance(10 * time.Second)
		}
		return errors.New("the condition does not hold")
	})
	stop()
	<-ended
	if err != nil {
		m.T.Fatalf("waiting for %s: %v: %.600s", what, err, &log)
	}
}

func (m movable) look(read func(*upkeep.Tx) (bool, error)) (is bool) {
	if err := m.Pipeline.Look(m.T.Context(), func(t *upkeep.Tx) (err error) { is, err = read(t); return err }); err != nil {
		m.T.Fatal(err)
	}
	return is
}

// settled reports whether no revocation or wake-up is due.
func (m movable) settled() bool {
	return !m.look(func(t *upkeep.Tx) (bool, error) { return txn.Any(t.View.Keys(fsm.Effects, nil)) })
}

// purged reports whether every disabled mount is gone.
func (m movable) purged() bool {
	return m.look(func(t *upkeep.Tx) (bool, error) {
		table, err := t.Leases.Mounts.Table()
		return err == nil && len(table.ByID) == len(table.ByPath), err
	})
}

func (m movable) enableAWS(path string) *testiam.Server {
	s := testiam.New(m.T, m.Now)
	m.Write("sys/mounts/"+path, `{"type": "aws", "config": {"default_lease_ttl": "24h"}}`)
	m.Write(path+"/config/root", s.Config())
	m.Write(path+"/config/root", `{"max_retries": 0}`)
	for _, role := range []string{"ci", "other"} {
		m.Write(path+"/roles/"+role, `{"credential_type": "iam_user", "policy_arns": "arn:aws:iam::aws:policy/read"}`)
	}
	return s
}

// user returns the lease of a new IAM user, and a function that reports whether AWS accepts its key.
func (m movable) user(s *testiam.Server, path string) (lease string, works func() bool) {
	r := m.Must(m.Root, engine.VerbRead, path, "")
	key := coretest.Data(m.T, r)
	return r.LeaseID, func() bool { return s.Accepts(fmt.Sprint(key["access_key"]), fmt.Sprint(key["secret_key"])) }
}

func TestIncidentsRevokeLeasesOfFormerPaths(t *testing.T) {
	for _, level := range []uint64{8, fsm.FeatureLevel} {
		for _, openFirst := range []bool{false, true} {
			for _, replaced := range []bool{false, true} {
				t.Run(fmt.Sprint(level, openFirst, replaced), func(t *testing.T) {
					m := newMovable(t, level)
					s := m.enableAWS("aws")
					_, before := m.user(s, "aws/creds/ci")
					_, otherRole := m.user(s, "aws/creds/other")
					var i *incident.Incident
					if openFirst {
						i = m.Open(incident.Wish{Secret: "aws/creds/ci"})
					}
					m.change("aws", "cloud")
					_, after := m.user(s, "cloud/creds/ci")
					otherMount := otherRole
					if replaced {
						_, otherMount = m.user(m.enableAWS("aws"), "aws/creds/ci")
					}
					if !openFirst {
						i = m.Open(incident.Wish{Secret: "cloud/creds/ci"})
					}
					m.Run(i.ID)
					m.await("the revocations", m.settled)
					if before() || after() || !otherRole() || !otherMount() {
						t.Errorf("valid: from before the move %v, after it %v, of another role %v, of another mount %v", before(), after(), otherRole(), otherMount())
					}
				})
			}
		}
	}
}

func TestLeasesHaveAliasesAfterMoves(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	s := m.enableAWS("aws")
	first, _ := m.user(s, "aws/creds/ci")
	m.change("aws", "middle")
	second, secondWorks := m.user(s, "middle/creds/ci")
	m.change("middle", "team/aws")
	foreign, _ := m.user(m.enableAWS("middle"), "middle/creds/ci")
	alias := func(id string) string { return "team/aws/" + id[strings.Index(id, "creds/"):] }
	wantListed := func(want ...string) {
		t.Helper()
		for how := range coretest.LeaseOrders {
			for _, prefix := range []string{"team", "team/aws", "team/aws/creds/ci"} {
				var got []string
				for _, l := range m.ListLeases(how, prefix, 0).Leases {
					got = append(got, l.Id)
				}
				if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
					t.Errorf("%s, below %s: got %q, want %q", how, prefix, got, want)
				}
			}
		}
	}
	wantListed(alias(first), alias(second))
	for _, id := range []string{first, alias(first), alias(second)} {
		m.Write("sys/leases/lookup", `{"lease_id": "`+id+`"}`)
	}
	m.MustFail(m.Root, engine.VerbWrite, "sys/leases/lookup", `{"lease_id": "`+alias(foreign)+`"}`)

	m.Write("sys/leases/revoke/"+alias(second), "")
	left, err := core.Send[*conclavev1.RemainingLeasesResponse](t.Context(), m.Pipeline, m.Root,
		&conclavev1.RemainingLeasesRequest{Prefix: "team/aws/creds", GrantedUntil: m.Index()})
	if err != nil || left.Waiting != 1 || left.Ending != 1 {
		t.Errorf("remaining: %v, %v", left, err)
	}
	m.await("the revocation", m.settled)
	if secondWorks() {
		t.Error("a lease that was revoked by its alias still works")
	}
	m.Write("sys/leases/revoke-force/team/aws", "")
	wantListed()
	m.Write("sys/leases/lookup", `{"lease_id": "`+foreign+`"}`)
}

func TestTokensAreListedBelowTheirMovedAuthMethod(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	m.Write("sys/auth/old", `{"type": "userpass"}`)
	m.Write("auth/old/users/ann", `{"password": "correct horse battery"}`)
	ann := coretest.CallerOf(m.Must(core.Caller{}, engine.VerbWrite, "auth/old/login/ann", `{"password": "correct horse battery"}`).Auth)
	m.change("auth/old", "auth/new")
	m.MustFail(core.Caller{}, engine.VerbWrite, "auth/old/login/ann", `{"password": "correct horse battery"}`)
	listed := m.ListLeases("by id", "auth/new/login", 0).Leases
	if len(listed) != 1 {
		t.Fatalf("listed: %v", listed)
	}
	m.Write("sys/leases/revoke/"+listed[0].Id, "")
	if m.TokenValid(ann) {
		t.Error("the token is still valid")
	}
}

func TestForgottenPathsAreNamed(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	m.user(m.enableAWS("p0"), "p0/creds/ci")
	for i := range 9 {
		if got := m.change(fmt.Sprint("p", i), fmt.Sprint("p", i+1)); got != "" {
			t.Errorf("move %d: %s", i+1, got)
		}
	}
	m.change("p9", "p10", "path p1/: leases that were issued there do not follow, because only the last eight")
}

func (m movable) enableCA() {
	m.Write("sys/mounts/pki", `{"type": "pki"}`)
	m.Write("pki/root/generate/internal", `{"common_name": "CA", "key_type": "ec"}`)
	m.Write("pki/roles/web", `{"allow_any_name": true, "key_type": "ec", "ttl": "24h"}`)
}

func (m movable) issue(mount string) (*x509.Certificate, string) {
	m.T.Helper()
	data := coretest.Data(m.T, m.Write(mount+"/issue/web", `{"common_name": "a.example.com"}`))
	block, _ := pem.Decode([]byte(fmt.Sprint(data["certificate"])))
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		m.T.Fatal(err)
	}
	return c, fmt.Sprint(data["serial_number"])
}

// fetch sends a request without a token, and returns nil unless that succeeds.
func (m movable) fetch(method, address, kind string, body []byte) []byte {
	if code, answer := m.SendHTTP(core.Caller{}, method, address, kind, string(body)); code == http.StatusOK {
		return []byte(answer)
	}
	return nil
}

// wantRevoked follows the URLs in a certificate, as a verifier does.
func (m movable) wantRevoked(c *x509.Certificate) {
	m.T.Helper()
	ca, err := x509.ParseCertificate(m.fetch("GET", c.IssuingCertificateURL[0], "", nil))
	if err != nil || c.CheckSignatureFrom(ca) != nil {
		m.T.Fatalf("%s does not have the issuer: %v", c.IssuingCertificateURL, err)
	}
	crl, err := x509.ParseRevocationList(m.fetch("GET", c.CRLDistributionPoints[0], "", nil))
	if err != nil || crl.CheckSignatureFrom(ca) != nil ||
		!slices.ContainsFunc(crl.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(c.SerialNumber) == 0 }) {
		m.T.Errorf("%s does not list the certificate: %v", c.CRLDistributionPoints, err)
	}
	request, err := ocsp.CreateRequest(c, ca, nil)
	if err != nil {
		m.T.Fatal(err)
	}
	for _, answer := range [][]byte{m.fetch("POST", c.OCSPServer[0], "application/ocsp-request", request),
		m.fetch("GET", c.OCSPServer[0]+"/"+url.QueryEscape(base64.StdEncoding.EncodeToString(request)), "", nil)} {
		if r, err := ocsp.ParseResponse(answer, ca); err != nil || r.Status != ocsp.Revoked {
			m.T.Errorf("%s does not report the revocation: %v", c.OCSPServer, err)
		}
	}
}

func TestAMovedCAKeepsItsURLsWorking(t *testing.T) {
	urls := func(base string) string {
		return fmt.Sprintf(`{"issuing_certificates": "%[1]s/ca", "crl_distribution_points": "%[1]s/crl", "ocsp_servers": "%[1]s/ocsp", "enable_templating": %v}`,
			base, base[0] == '{')
	}
	const at = "http://ca.example.com/v1/pki"
	for name, c := range map[string]struct{ path, base, rewritten string }{
		"mount": {"config/urls", at, "config/urls"}, "issuer": {"issuer/default", at, "issuer/"}, "template": {"config/urls", "{{cluster_aia_path}}", "config/cluster"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMovable(t, fsm.FeatureLevel)
			m.enableCA()
			m.Write("pki/config/cluster", `{"path": "https://proxy.example.com/ca", "aia_path": "`+at+`"}`)
			m.Write("pki/"+c.path, urls(c.base))
			old, oldSerial := m.issue("pki")
			if got := m.change("pki", "team/ca", "URLs pki/"+c.rewritten, "rewritten to http://ca.example.com/v1/team/ca", "path pki/: the CRL, OCSP",
				"https://proxy.example.com/ca stay as they are", "'conclave pki renew' the new --mount"); strings.Contains(got, "{{") {
				t.Errorf("a template needs no change: %s", got)
			}
			fresh, freshSerial := m.issue("team/ca")
			for _, serial := range []string{oldSerial, freshSerial} {
				m.Write("team/ca/revoke", `{"serial_number": "`+serial+`"}`)
			}
			m.wantRevoked(old)
			m.MustFail(m.Root, engine.VerbWrite, "pki/issue/web", `{"common_name": "a.example.com"}`)
			m.MustFail(m.Root, engine.VerbRead, "pki/roles/web", "")

			coretest.WantText(t, fmt.Sprint(m.Write("sys/mounts/pki", `{"type": "pki"}`).Warnings), "no longer reach the mount that is now at team/ca/")
			m.wantRevoked(fresh)
			m.change("pki", "")
			if m.fetch("GET", at+"/ca", "", nil) != nil {
				t.Error("the CA is served again at a path that another mount has taken")
			}
			m.change("team/ca", "", "CA team/ca/issuers: certificates stay valid")
		})
	}
}

func TestFormerPathsShareRateLimits(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	m.enableCA()
	m.Write("sys/quotas/rate-limit/ca", `{"path": "pki/", "rate": 1, "interval": "1h"}`)
	m.change("pki", "ca")
	if m.fetch("GET", "/v1/pki/ca", "", nil) == nil || m.fetch("GET", "/v1/pki/ca", "", nil) != nil {
		t.Error("the former path does not serve exactly one request")
	}
}

func TestAMoveAtLevel8NamesDeadURLs(t *testing.T) {
	m := newMovable(t, 8)
	m.enableCA()
	m.Write("pki/config/urls", `{"crl_distribution_points": "http://h/v1/pki/crl"}`)
	m.change("pki", "ca", "stop working there, because a node runs an earlier release")
	if c, _ := m.issue("ca"); m.fetch("GET", c.CRLDistributionPoints[0], "", nil) == nil {
		t.Errorf("a new certificate names %s", c.CRLDistributionPoints)
	}
}

// A host watches ssh/trust with a policy for that path, as the agent does.
func TestHostsGetTheKRLOfAMovedMount(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	m.Write("sys/mounts/ssh", `{"type": "ssh"}`)
	m.Write("ssh/config/ca", `{"key_type": "ed25519"}`)
	m.Write("ssh/roles/ops", `{"key_type": "ca", "allow_user_certificates": true, "allowed_users": "ops", "default_user": "ops"}`)
	serial := coretest.Data(t, m.Write("ssh/issue/ops", `{"key_type": "ed25519"}`))["serial_number"]
	host := m.CallerWith("host", `path "ssh/trust" { capabilities = ["read"] }`)
	watch := m.Watch(host, "ssh/trust", 0)
	before := coretest.Data(t, watch.Next().Answer.(*core.Reply))["krl"]

	m.change("ssh", "hosts", "path ssh/: the paths from which hosts get the CA keys and the KRL keep working",
		"'conclave ssh setup-host' the new --mount")
	m.Write("hosts/revoke", fmt.Sprintf(`{"serial_number": %q}`, serial))
	watch.Next()
	want := base64.StdEncoding.EncodeToString(m.fetch("GET", "/v1/hosts/krl", "", nil))
	if got := coretest.Data(t, m.Must(host, engine.VerbRead, "ssh/trust", ""))["krl"]; got != want || got == before ||
		base64.StdEncoding.EncodeToString(m.fetch("GET", "/v1/ssh/krl", "", nil)) != want {
		t.Error("the former path does not have the new KRL")
	}
	m.MustFail(m.CallerWith("nobody", `path "x" { capabilities = ["read"] }`), engine.VerbRead, "ssh/trust", "")
	m.MustFail(m.Root, engine.VerbWrite, "ssh/issue/ops", `{"key_type": "ed25519"}`)
	m.change("hosts", "", "hosts keep the last CA keys and KRL")
}

func TestDisablingEndsTheGracePeriodOfARotator(t *testing.T) {
	t.Parallel()
	for _, outage := range []time.Duration{0, time.Hour, 8 * coretest.Day} {
		o, v, rotator := coretest.NewVendor(t)
		m := movableOf(o, fsm.FeatureLevel)
		m.Write("secret/rotators/app/api", rotator)
		m.Write("secret/rotate/app/api", "")
		want, down := []string{m.VendorKey()}, func(is bool) { v.Mu.Lock(); v.Down = is; v.Mu.Unlock() }
		down(outage > 0)
		m.change("secret", "", "rotation secret/app/api: ends now", "credential secret/app/api: stays valid at the provider")
		if outage > 0 {
			failures := strings.Count(m.Audit.Text(), "status 500")
			m.await("a failure", func() bool { return strings.Count(m.Audit.Text(), "status 500") > failures })
			m.Advance(outage)
			if m.purged() {
				t.Fatal("the mount is gone, although two keys are valid")
			}
			down(outage > coretest.Day)
			if v.Down {
				want = []string{"first", want[0]}
			}
		}
		m.await("the mount's removal", m.purged)
		if !slices.Equal(v.ValidPasswords(), want) {
			t.Errorf("after an outage of %v: valid are %q, want %q", outage, v.ValidPasswords(), want)
		}
	}
}

func TestDisablingDeletesThePreviousKeyOfAConnection(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	maps.Copy(m.Drivers, catalogue.Builtin(catalogue.Limits{}).Drivers)
	s := testiam.New(t, m.Now)
	s.AddUser("app")
	key := s.AddKey("app")
	m.Write("sys/connections/aws", s.Connection())
	m.Write("secret/data/app", fmt.Sprintf(`{"data": {"access_key": %q, "secret_key": %q}}`, key.ID, key.Secret))
	m.Write("secret/rotators/app", `{"connection": "aws", "rotation_period": "24h", "propagation_delay": 0}`)
	m.Write("secret/rotate/app", "")
	both := s.KeyIDs("app")
	m.Caller = m.CallerWith("limited", `path "sys/*" { capabilities = ["read", "delete", "sudo"] }
		path "secret/data/app" { capabilities = ["deny"] }`)
	if got := m.change("secret", "", "credential (denied)"); strings.Contains(got, "secret/app") {
		t.Errorf("a denied secret is named: %s", got)
	}
	m.MustFail(m.Root, engine.VerbDelete, "sys/connections/aws", "")
	m.await("the mount's removal", m.purged)
	if len(both) != 2 || len(s.KeyIDs("app")) != 1 || s.Accepts(key.ID, key.Secret) {
		t.Errorf("of the keys %q, %q are left", both, s.KeyIDs("app"))
	}
	m.Must(m.Root, engine.VerbDelete, "sys/connections/aws", "")
}

// Each case interrupts AWS at one step, so that the mount is disabled with something left to remove.
func TestDisablingAnAWSMountLeavesOnlyCurrentKeys(t *testing.T) {
	for name, c := range map[string]struct {
		path, action string
		fault        testfault.Fault
	}{
		"grace period":          {path: "rotate-role/app"},
		"a key's lost response": {"rotate-role/app", "CreateAccessKey", testfault.Truncated},
		"an unverified key":     {"rotate-role/app", "GetCallerIdentity", testfault.Failed},
		"the former root key":   {"config/rotate-root", "DeleteAccessKey", testfault.Failed},
		"an unfinished user":    {"creds/ci", "CreateUser", testfault.Truncated},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMovable(t, fsm.FeatureLevel)
			s := m.enableAWS("aws")
			s.AddUser("app")
			m.Write("aws/static-roles/app", `{"username": "app", "rotation_period": "24h", "propagation_delay": 0}`)
			count := func() (n int) {
				s.Change(func() { n = len(s.Users) + len(s.Keys) })
				return n
			}
			want := count()
			if c.action != "" {
				s.Fail(c.action, -1, c.fault)
			}
			_, err := m.Send(m.Root, engine.VerbWrite, "aws/"+c.path, "")
			if count() != want+1 {
				t.Fatalf("%d users and keys, want %d; the request: %v", count(), want+1, err)
			}
			s.Inject(nil)
			current := coretest.Data(t, m.Must(m.Root, engine.VerbRead, "aws/static-creds/app", ""))
			m.change("aws", "", "credential aws/static-creds/app: stays valid")
			m.await("the mount's removal", m.purged)
			if count() != want || !s.Accepts(fmt.Sprint(current["access_key"]), fmt.Sprint(current["secret_key"])) {
				t.Errorf("%d users and keys are left, want %d with the current key", count(), want)
			}
		})
	}
}

func TestDisablingEndsTheGracePeriodOfADatabaseRole(t *testing.T) {
	t.Parallel()
	o, s := coretest.NewWebhookStaticRole(t, "")
	m := movableOf(o, 8)
	previous := m.StaticCredential(m.Root)
	m.Write("db/rotate-role/two", "")
	current := m.StaticCredential(m.Root)
	m.change("db", "", "rotation db/static-creds/two: ends now", "check that, because a node runs an earlier release")
	m.await("the mount's removal", m.purged)
	if s.Password(previous.Username) == previous.Password || s.Password(current.Username) != current.Password {
		t.Error("the valid password is not exactly the current one")
	}
}

func TestDisablingEndsTheGracePeriodOfAnLDAPRole(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	s := testdirectory.New(t, "a", "b")
	m.Write("sys/mounts/ldap", `{"type": "ldap"}`)
	m.Write("ldap/config", s.Config())
	m.Write("ldap/static-role/app", fmt.Sprintf(`{"username": "a", "dn": %q, "second_username": "b", "second_dn": %q, "rotation_period": "24h"}`,
		testdirectory.Person("a"), testdirectory.Person("b")))
	read := func() func() bool {
		c := coretest.Data(t, m.Must(m.Root, engine.VerbRead, "ldap/static-cred/app", ""))
		return func() bool { return s.Accepts(fmt.Sprint(c["dn"]), fmt.Sprint(c["password"])) }
	}
	previous := read()
	m.Write("ldap/rotate-role/app", "")
	current, overlapped := read(), previous()
	m.change("ldap", "", "rotation ldap/static-cred/app: ends now")
	m.await("the mount's removal", m.purged)
	if !overlapped || previous() || !current() {
		t.Errorf("valid: the previous password %v, before %v; the current one %v", previous(), overlapped, current())
	}
}

func TestSyncsAndRedirectsAreNamed(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	maps.Copy(m.Drivers, catalogue.Builtin(catalogue.Limits{}).Drivers)
	m.Write("sys/connections/to", testprovider.New(t, m.Now).Connection("github"))
	m.Write("sys/mounts/unrelated", `{"type": "kv"}`)
	m.Write("sys/syncs/ci", `{"source": "secret/app/", "connection": "to", "target": "acme/shop"}`)
	if got := m.change("unrelated", ""); got != "" {
		t.Errorf("nothing refers to the mount: %s", got)
	}
	m.change("secret", "team", "sync sys/syncs/ci: follows the mount, but is blocked unless its author may read team/app/")
	m.change("team", "", "sync sys/syncs/ci: stops, and its copies stay")

	m.Write("sys/auth/sso", `{"type": "jwt"}`)
	m.Write("auth/sso/role/staff", `{"role_type": "oidc", "user_claim": "sub", "allowed_redirect_uris": "https://h/v1/auth/sso/oidc/callback"}`)
	m.change("auth/sso", "auth/login", "role auth/sso/role/staff: the redirect URI https://h/v1/auth/sso/oidc/callback has the old path")
}

// A client that has the old directory and its account's old URL can order a certificate, and so can one that starts at the new path.
func TestACMEClientsOfAMovedCA(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	m.enableCA()
	m.Write("pki/config/cluster", `{"path": "https://ca.example.com/v1/pki"}`)
	m.Write("pki/config/acme", `{"enabled": true, "default_directory_policy": "role:web", "eab_policy": "not-required"}`)
	register := func(mount string) *acme.Client {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		c := &acme.Client{Key: key, DirectoryURL: "https://ca.example.com/v1/" + mount + "/acme/directory", HTTPClient: &http.Client{Transport: m}}
		if _, err := c.Register(t.Context(), &acme.Account{}, acme.AcceptTOS); err != nil {
			t.Fatal(err)
		}
		return c
	}
	old := register("pki")
	m.change("pki", "acme")
	restarted := &acme.Client{Key: old.Key, KID: old.KID, DirectoryURL: old.DirectoryURL, HTTPClient: old.HTTPClient}
	for c, mount := range map[*acme.Client]string{old: "pki", restarted: "pki", register("acme"): "acme"} {
		if o, err := c.AuthorizeOrder(t.Context(), acme.DomainIDs("a.example.com")); err != nil || !strings.HasPrefix(o.URI, "https://ca.example.com/v1/"+mount+"/acme/") {
			t.Errorf("at %s: %v, %v", c.DirectoryURL, o, err)
		}
	}
}

// RoundTrip sends a request to the HTTP API, in process.
func (m movable) RoundTrip(r *http.Request) (*http.Response, error) {
	w, served := httptest.NewRecorder(), httptest.NewRequest(r.Method, r.URL.String(), r.Body)
	served.Header = r.Header
	m.Handler().ServeHTTP(w, served)
	return w.Result(), nil
}
