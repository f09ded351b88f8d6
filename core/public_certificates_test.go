package core_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/externalca"
	"github.com/conclave-secrets/conclave/internal/testkit/testacme"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A publicCA is a cluster with a role "web" that orders from Pebble.
type publicCA struct {
	coretest.Usage
	ca   *testacme.CA
	zone *testacme.Zone
}

const shopCertificate = "public/certificates/web/shop"

func newPublicCA(t *testing.T) publicCA {
	t.Parallel()
	zone, err := testacme.StartZone("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ca, err := testacme.StartCA("127.0.0.1:0", zone.Nameserver)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ca.Stop()
		if zone.Stop() != nil {
			t.Error("the zone does not stop")
		}
	})
	p := publicCA{coretest.Usage{Harness: coretest.NewWith(t, map[string]engine.Backend{"pki-external-ca": externalca.New(time.Now)})}, ca, zone}
	p.RaiseLevel()
	p.Write("sys/mounts/public", `{"type": "pki-external-ca"}`)
	p.Write("public/config/acme-account/pebble", p.json(ca.Account()))
	p.Write("public/config/dns/webhook/zone", p.json(zone.Provider()))
	p.Write("public/role/web", `{"acme_account_name": "pebble", "allowed_domains": "example.com", "allowed_domain_options": "bare_domains,subdomains,wildcards"}`)
	return p
}

func (p publicCA) json(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		p.T.Fatal(err)
	}
	return string(text)
}

func (p publicCA) text(path string) string {
	return coretest.DataJSON(p.T, p.Must(p.Root, engine.VerbRead, path, ""))
}

// await advances cluster time from step to step, until the status of the certificate has a text.
func (p publicCA) await(want string) {
	p.T.Helper()
	testwait.Contains(p.T, "the certificate's status", want, func() string {
		status := p.text(shopCertificate)
		if !strings.Contains(status, want) {
			p.Advance(max(p.nextStepIn(status), 0) + time.Millisecond)
		}
		return status
	})
}

// nextStepIn returns the cluster time that is left until the next step in a certificate's status.
func (p publicCA) nextStepIn(status string) time.Duration {
	p.T.Helper()
	var fields struct {
		Next time.Time `json:"next_step"`
	}
	if err := json.Unmarshal([]byte(status), &fields); err != nil {
		p.T.Fatalf("%s: %v", status, err)
	}
	return fields.Next.Sub(p.Now())
}

// awaitIdle waits until no step is due, such as the removal of an order's DNS records after its certificate is stored.
func (p publicCA) awaitIdle() {
	p.T.Helper()
	testwait.For(p.T, "no step is due", func(context.Context) error {
		left := p.nextStepIn(p.text(shopCertificate))
		if left > time.Minute {
			return nil
		}
		p.Advance(time.Millisecond)
		return fmt.Errorf("the next step is in %v", left)
	})
}

// wantIssued waits for a version, verifies it for a host name, and checks how many orders the CA has got in all.
func (p publicCA) wantIssued(version, orders int32, host string) {
	p.T.Helper()
	p.await(fmt.Sprintf(`"version":%d`, version))
	data := coretest.Data(p.T, p.Must(p.Root, engine.VerbRead, "public/data/web/shop", ""))
	pair, err := tls.X509KeyPair([]byte(data["full_chain"].(string)), []byte(data["private_key"].(string)))
	between := x509.NewCertPool()
	if err == nil {
		between.AppendCertsFromPEM([]byte(data["ca_chain"].(string)))
		_, err = pair.Leaf.Verify(x509.VerifyOptions{DNSName: host, Roots: p.ca.Roots, Intermediates: between})
	}
	if err != nil || p.ca.Orders.Load() != orders || p.ca.Finalized.Load() != version {
		p.T.Fatalf("version %d: %d orders, %d certificates, %v", version, p.ca.Orders.Load(), p.ca.Finalized.Load(), err)
	}
}

func (p publicCA) intercept(f func(http.ResponseWriter, *http.Request, http.HandlerFunc)) {
	p.ca.Intercept.Store(&f)
}

// renewEarly makes the CA ask for the renewal of a version.
func (p publicCA) renewEarly(version int32) {
	p.intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if !strings.Contains(r.URL.Path, "renewalInfo") || p.ca.Orders.Load() > version {
			serve(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"suggestedWindow": {"start": "2001-01-01T00:00:00Z", "end": "2001-01-02T00:00:00Z"}}`)
	})
}

func TestPublicCertificateIsOrderedAndRenewed(t *testing.T) {
	p := newPublicCA(t)
	p.StartRevoker()
	const names = `{"identifiers": "example.com,*.example.com"}`
	p.Write(shopCertificate, names)
	p.wantIssued(1, 1, "www.example.com")
	snapshot := p.Snapshot()
	watch := p.Watch(p.Root, "public/data/web/shop", 0)
	watch.Next()
	coretest.WantText(t, coretest.DataJSON(t, p.Write(shopCertificate, names)), `"state":"issued"`)
	coretest.WantText(t, p.text("sys/insight/expiry"), shopCertificate, `"renewer":"cluster"`, `"state":"valid"`)

	p.renewEarly(1)
	p.wantIssued(2, 2, "example.com")
	if watch.Next().Gone {
		t.Error("the watch reports a deletion")
	}

	// A restore rolls back neither the versions nor the work.
	p.Write(shopCertificate+"/revoke", `{"key_compromise": true}`)
	p.Restore(snapshot)
	p.wantIssued(3, 3, "example.com")
	p.Write(shopCertificate+"/revoke", `{"version": 2}`)
	p.Write(shopCertificate+"/revoke", `{"version": 1}`)
	p.Write(shopCertificate, `{"identifiers": "bücher.example.com"}`)
	p.Write("sys/remount", `{"from": "public", "to": "moved"}`)
	p.Write("sys/remount", `{"from": "moved", "to": "public"}`)
	p.wantIssued(4, 4, "xn--bcher-kva.example.com")
	p.awaitIdle()
	if left, err := testacme.TXT(p.zone.Nameserver, "_acme-challenge.example.com"); left != nil || err != nil {
		t.Errorf("records are left behind: %v, %v", left, err)
	}
	coretest.WantText(t, p.Audit.Text()+p.text("public/config/acme-account/pebble")+p.text(shopCertificate), "!PRIVATE KEY", "!"+testacme.EABKey)
	p.WantError(p.Root, engine.VerbDelete, "public/role/web", "", "delete them first")
	snapshot = p.Snapshot()
	p.Must(p.Root, engine.VerbDelete, shopCertificate, "")
	p.Advance(48 * time.Hour)
	p.Restore(snapshot)
	p.renewEarly(4)
	p.wantIssued(5, 5, "xn--bcher-kva.example.com")
	coretest.WantText(t, coretest.DataJSON(t, p.Must(p.Root, read, "public/data/web/shop", `{"version": 2}`)), `"version":2`)
	p.Must(p.Root, engine.VerbDelete, shopCertificate, "")
	p.MustFail(p.Root, engine.VerbRead, "public/data/web/shop", "")
	p.Must(p.Root, engine.VerbDelete, "public/role/web", "")
}

// The CA acts on an order and on its finalization, but both responses are lost.
func TestLostResponsesCauseNoSecondOrder(t *testing.T) {
	p := newPublicCA(t)
	p.intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Path != testacme.OrderPath && !strings.HasPrefix(r.URL.Path, testacme.FinalizePath) {
			serve(w, r)
			return
		}
		lost := httptest.NewRecorder()
		serve(lost, r)
		if lost.Code < 300 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(http.StatusServiceUnavailable) // Pebble rejects some nonces on purpose
	})
	p.StartRevoker()
	p.Write(shopCertificate, `{"identifiers": "shop.example.com"}`)
	p.wantIssued(1, 1, "shop.example.com")
}

func TestFailingOrdersAreReportedAndPaused(t *testing.T) {
	p := newPublicCA(t)
	p.StartRevoker()
	p.Write("public/config/dns/webhook/zone", `{"password": "wrong"}`)
	p.Write(shopCertificate, `{"identifiers": "shop.example.com"}`)
	p.await("rejected the user name or the password")

	// This service accepts records, and publishes none.
	var calls atomic.Int32
	deaf := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { calls.Add(1) }))
	defer deaf.Close()
	admin := p.CallerWith("dns", `path "public/*" { capabilities = ["update"] }`)
	p.WantError(admin, write, "public/config/dns/webhook/zone", `{"url": "`+deaf.URL+`"}`, "send password again")
	p.Must(admin, write, "public/config/dns/webhook/zone", `{"url": "`+deaf.URL+`", "password": "p"}`)
	p.await("could not validate shop.example.com")
	failed := p.Now()
	coretest.WantText(t, p.text("sys/insight/expiry"), `"state":"renewal-failing"`)
	p.Write("public/config/dns/webhook/zone", p.json(p.zone.Provider()))
	p.wantIssued(1, 2, "shop.example.com")
	if pause := p.Now().Sub(failed); pause < 4*time.Minute || calls.Load() == 0 {
		t.Errorf("the second order ended after %v", pause)
	}

	p.Write("public/role/web", `{"allowed_domains": "example.org"}`)
	p.Write(shopCertificate+"/renew", "")
	p.await("the role does not allow")
	p.WantError(p.Root, write, "public/certificates/web/other", `{"identifiers": "example.org"}`, "no DNS provider")
	unbound := p.ca.Account()
	delete(unbound, "eab_kid")
	delete(unbound, "eab_key")
	p.WantError(p.Root, write, "public/config/acme-account/unbound", p.json(unbound), "externalAccountRequired")
	p.Write("public/config/acme-account/pebble", `{"email_contacts": "security@example.com"}`)
}

func TestACopyOrdersNothing(t *testing.T) {
	p := newPublicCA(t)
	p.Write(shopCertificate, `{"identifiers": "shop.example.com"}`)
	p.BecomeCopy()
	var requests atomic.Int32
	p.intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		requests.Add(1)
		serve(w, r)
	})
	p.StartRevoker()
	for range 50 {
		p.Advance(time.Hour)
		p.WantError(p.Root, write, "public/config/acme-account/second", p.json(p.ca.Account()), "is a copy")
	}
	if requests.Load() > 0 {
		t.Fatalf("the copy sent %d requests", requests.Load())
	}
	if _, err := core.Send[*conclavev1.AdoptResponse](t.Context(), p.Pipeline, p.Root, &conclavev1.AdoptRequest{}); err != nil {
		t.Fatal(err)
	}
	p.wantIssued(1, 1, "shop.example.com")
}
