package externalca

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testacme"
)

// The tests of whole orders against Pebble are in core/public_certificates_test.go and internal/e2e/process.

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stock fills a mount. No route reaches the addresses, because TestRoutes makes no external call.
func stock(t testing.TB, s *enginetest.Store) {
	key, err := generateKey(t.Context(), defaultKeyType)
	must(t, err)
	signer, err := parseKey(key)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"shop.example.com"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, signer.Public(), signer)
	must(t, err)
	b := &bundle{Number: 1, Chain: []string{string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))}, Key: key, Account: "ca"}
	tx, id, names := s.Begin(enginetest.Mount), certificateID{"web", "shop"}, []string{"shop.example.com"}
	a := &account{Directory: "https://127.0.0.1:1/dir", KeyType: defaultKeyType, URL: "https://127.0.0.1:1/1", Key: key}
	r := &role{Account: "ca", Domains: []string{"example.com"}, Options: []string{subdomains}, KeyType: defaultKeyType}
	served := providerSettings{Identifiers: []string{"*.example.com"}}
	must(t, errors.Join(putBundle(tx, id, b), accounts.Put(tx, "ca", a), accounts.Put(tx, "spare", a), roles.Put(tx, "web", r), roles.Put(tx, "spare", r),
		rfc2136Providers.Put(tx, "p", &rfc2136{providerSettings: served}), route53Providers.Put(tx, "p", &route53Zone{providerSettings: served}),
		webhookProviders.Put(tx, "p", &webhook{providerSettings: served}),
		engine.PutJSON(tx, id.record(), certificate{Identifiers: names, Current: &version{Number: 1, Identifiers: names}})))
	must(t, tx.Commit())
}

func TestRoutes(t *testing.T) {
	ask := enginetest.Asking
	asks := []enginetest.Ask{
		ask(engine.VerbWrite, "config/acme-account/new", `{"directory_url": "https://127.0.0.1:1/dir", "eab_kid": "k", "eab_key": "a2V5"}`),
		ask(engine.VerbWrite, "config/acme-account/ca", `{"trusted_ca": ""}`),
		ask(engine.VerbWrite, "config/dns/rfc2136/q", `{"identifiers": "example.com", "nameserver": "127.0.0.1", "tsig_key_name": "k", "tsig_secret": "a2V5"}`),
		ask(engine.VerbWrite, "config/dns/aws-route53/q",
			`{"identifiers": "example.com", "hosted_zone_id": "Z", "access_key_id": "A", "secret_access_key": "s", "endpoint": "http://127.0.0.1:1"}`),
		ask(engine.VerbWrite, "config/dns/webhook/q", `{"identifiers": "example.com", "url": "http://127.0.0.1:1", "username": "u", "password": "p"}`),
		ask(engine.VerbWrite, "role/new", `{"acme_account_name": "ca", "allowed_domains": "example.com"}`),
		ask(engine.VerbWrite, "certificates/web/new", `{"identifiers": "new.example.com"}`),
		ask(engine.VerbWrite, "certificates/web/shop/renew", ""),
		ask(engine.VerbWrite, "certificates/web/shop/revoke", `{"key_compromise": true}`),
		ask(engine.VerbRead, "data/web/shop", ""),
	}
	for _, one := range []string{"config/acme-account/spare", "config/dns/rfc2136/p", "config/dns/aws-route53/p", "config/dns/webhook/p", "role/spare",
		"certificates/web/shop"} {
		asks = append(asks, ask(engine.VerbRead, one, ""), ask(engine.VerbDelete, one, ""), ask(engine.VerbList, one[:strings.LastIndex(one, "/")], ""))
	}
	enginetest.TestRoutes(t, New(time.Now), enginetest.RouteOptions{Prepare: stock}, asks...)
}

func TestNamesStayWithinTheRole(t *testing.T) {
	for options, names := range map[string]map[string]bool{
		"bare_domains subdomains": {"Example.COM.": true, "a.b.example.com": true, "bücher.example.com": true, "*.example.com": false, "badexample.com": false,
			"example.com.evil.org": false, "evil.org,a.example.com": false, "a*.example.com": false, "a..example.com": false, ".example.com": false,
			"a b.example.com": false, "evil.org\x00.example.com": false, "192.0.2.1": false, "": false, "*.": false, strings.Repeat("a", 64) + ".example.com": false},
		"subdomains":           {"example.com": false},
		"wildcards":            {"*.example.com": true, "*.a.example.com": false, "a.example.com": false, "*.*.example.com": false},
		"wildcards subdomains": {"*.a.example.com": true, "*.com": false},
	} {
		for name, want := range names {
			typed, err := dnsNames("identifiers", []string{name}, 1)
			if err == nil {
				err = (&role{Domains: []string{"example.com"}, Options: strings.Fields(options)}).check(typed)
			}
			if (err == nil) != want {
				t.Errorf("%q with %s: %v", name, options, err)
			}
		}
	}
}

func TestTheMostSpecificProviderServes(t *testing.T) {
	var all providers
	for _, pattern := range []string{"*.example.com", "*.eu.example.com", "a.eu.example.com"} {
		all = append(all, &webhook{Identifiers: []string{pattern}})
	}
	for name, want := range map[string]provider{"eu.example.com": all[0], "b.eu.example.com": all[1], "*.eu.example.com": all[1],
		"a.eu.example.com": all[2], "example.com": nil, "badexample.com": nil} {
		if got := all.of(name); got != want {
			t.Errorf("%s is served by %v", name, got)
		}
	}
}

// exercise adds and removes two values of one record, each twice. values returns what the provider has.
func exercise(t *testing.T, p provider, values func() string) {
	must(t, p.check())
	for _, step := range []struct {
		name, value string
		add         bool
		want        string
	}{{"example.com", "a", true, "a"}, {"*.example.com", "b", true, "a b"}, {"example.com", "a", false, "b"}, {"*.example.com", "b", false, ""}} {
		for range 2 {
			must(t, p.change(t.Context(), txtRecord{step.name, step.value}, step.add))
			if got := values(); got != step.want {
				t.Fatalf("after %+v the record has %q", step, got)
			}
		}
	}
}

func TestRFC2136(t *testing.T) {
	bind := testacme.StartBIND(t)
	p := &rfc2136{Nameserver: bind, KeyName: "Acme", Secret: testacme.TSIGSecret}
	p.Resolver = resolverOf(t, map[string]string{"_acme-challenge.shop.example.org.": "_acme-challenge.alias.example.com."})
	exercise(t, p, func() string {
		values, err := testacme.TXT(bind, "_acme-challenge.example.com")
		must(t, err)
		return strings.Join(slices.Sorted(slices.Values(values)), " ")
	})
	for _, name := range []string{"alias.example.com", "shop.example.org"} {
		for _, want := range [][]string{{"a"}, nil} {
			must(t, p.change(t.Context(), txtRecord{name, "a"}, want != nil))
			if got, err := testacme.TXT(bind, "challenges.example.net"); err != nil || !slices.Equal(got, want) {
				t.Errorf("the target of %s has %q, %v; want %q", name, got, err, want)
			}
		}
	}
	wantError(t, p.change(t.Context(), txtRecord{"example.org", "a"}, true), "in none of its zones, and is no CNAME")
	p.Secret = "d3Jvbmc="
	wantError(t, p.change(t.Context(), txtRecord{"example.com", "a"}, true), "tsig_secret")
}

func wantError(t *testing.T, err error, words string) {
	t.Helper()
	if !strings.Contains(userError(err), words) {
		t.Errorf("got %v, want %q", err, words)
	}
}

// The mock has one record. Like Route 53, it rejects a deletion of other values than it has, and a creation of what exists.
func TestRoute53(t *testing.T) {
	var mu sync.Mutex
	var stored []string
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		refuse := func(code string) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintf(w, "<ErrorResponse><Error><Code>%s</Code></Error></ErrorResponse>", code)
		}
		var batch struct {
			Changes []struct {
				Action string
				Values []string `xml:"ResourceRecordSet>ResourceRecords>ResourceRecord>Value"`
			} `xml:"ChangeBatch>Changes>Change"`
		}
		switch {
		case !strings.Contains(r.URL.Path, "/hostedzone/Z1/") || !strings.Contains(r.Header.Get("Authorization"), "Credential=AKIA/"):
			refuse("NoSuchHostedZone")
		case r.Method == http.MethodGet && !r.URL.Query().Has("name"):
			fmt.Fprint(w, "<R><ResourceRecordSets><ResourceRecordSet><Name>example.com.</Name><Type>NS</Type></ResourceRecordSet></ResourceRecordSets></R>")
		case r.Method == http.MethodGet:
			name, values := "_acme-challenge", stored
			if stored == nil { // the listing continues with the next record
				name, values = "mail", []string{`"other"`}
			}
			fmt.Fprintf(w, "<R><ResourceRecordSets><ResourceRecordSet><Name>%s.example.com.</Name><Type>TXT</Type><TTL>60</TTL><ResourceRecords>"+
				"<ResourceRecord><Value>%s</Value></ResourceRecord></ResourceRecords></ResourceRecordSet></ResourceRecordSets></R>",
				name, strings.Join(values, "</Value></ResourceRecord><ResourceRecord><Value>"))
		case xml.NewDecoder(r.Body).Decode(&batch) != nil:
			refuse("InvalidInput")
		}
		for _, c := range batch.Changes {
			if c.Action == "DELETE" && slices.Equal(c.Values, stored) {
				stored = nil
			} else if c.Action == "CREATE" && stored == nil && len(c.Values) > 0 {
				stored = c.Values
			} else {
				refuse("InvalidChangeBatch")
				return
			}
		}
	}))
	defer mock.Close()
	p := &route53Zone{Zone: "/hostedzone/Z1", KeyID: "AKIA", Secret: "s", Endpoint: mock.URL}
	p.Resolver = resolverOf(t, nil)
	exercise(t, p, func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.ReplaceAll(strings.Join(stored, " "), `"`, "")
	})
	p.Zone = "Z2"
	wantError(t, p.change(t.Context(), txtRecord{"example.com", "a"}, true), "NoSuchHostedZone")
}
