package externalca

import (
	"crypto"
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

type object = map[string]any

const (
	shop     = "certificates/web/shop"
	shopData = "data/web/shop"
	day      = 24 * time.Hour
)

// A world is a mount with an ACME CA and a DNS webhook, all on one fake clock. Unlike Pebble, the CA validates at once, and can be made to
// misbehave. It accepts a TXT record only after a minute, and verifies no signature. Its proxy allows five requests a second, and rejects
// others in HTML, as ZeroSSL's does.
type world struct {
	*testmount.Mount
	t         *testing.T
	url, cert string
	proxy     *proxy

	mu         sync.Mutex // guards the fields below; tests use them between requests
	requests   []string   // the first segments of their paths
	sent       map[string]signedRequest
	thumbprint string
	orders     []*caOrder
	published  map[string]time.Time // by "FQDN VALUE"
	lifetime   time.Duration
	window     object // of renewal information
	// intercept may change a response before it is sent, and forge a certificate before it is signed.
	intercept func(kind string, r *response)
	forge     func(*x509.Certificate)
	// refuse has the responses that replace requests, by their kind.
	refuse map[string]*response
}

type signedRequest struct {
	header struct {
		KID string
		JWK *jose.JSONWebKey
	}
	payload object
}

type response struct {
	status int
	header http.Header
	body   any // an object, or a chain in PEM
}

func problem(status int, kind string) *response {
	return &response{status, http.Header{"Content-Type": {"application/problem+json"}}, object{"type": "urn:ietf:params:acme:error:" + kind, "detail": "why"}}
}

type caOrder struct {
	names    []string
	statuses []string // of the authorizations
	chain    string
}

// newWorld has the account "ca" and the role "web" for example.com. directory is "directory", or "ari" for a CA with renewal information.
func newWorld(t *testing.T, directory string) *world {
	backend := New(time.Now)
	w := &world{Mount: testmount.New(t, backend), t: t, sent: map[string]signedRequest{}, published: map[string]time.Time{},
		refuse: map[string]*response{}, lifetime: 90 * day}
	w.proxy = &proxy{next: w, mount: w.Mount, interval: time.Second / 5, burst: 5}
	backend.cas.clock = w.proxy
	server := httptest.NewTLSServer(w.proxy)
	t.Cleanup(server.Close)
	w.url, w.cert = server.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	w.Write("config/acme-account/ca", object{"directory_url": w.url + "/" + directory, "trusted_ca": w.cert}).OK()
	w.Write("config/dns/webhook/dns", w.webhook(nil)).OK()
	w.Write("role/web", `{"acme_account_name": "ca", "allowed_domains": "example.com", "allowed_domain_options": "bare_domains,subdomains,wildcards"}`).OK()
	return w
}

func merged(fields, changes object) object {
	maps.Copy(fields, changes)
	return fields
}

func (w *world) webhook(changes object) object {
	return merged(object{"identifiers": "example.com,*.example.com", "url": w.url + "/dns", "tls_ca": w.cert, "username": "u", "password": "secret"}, changes)
}

func (w *world) ServeHTTP(to http.ResponseWriter, r *http.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var (
		body struct{ Protected, Payload, Action, FQDN, Value string }
		q    signedRequest
	)
	_ = json.NewDecoder(r.Body).Decode(&body) // some requests have none
	for text, into := range map[string]any{body.Protected: &q.header, body.Payload: &q.payload} {
		decoded, _ := base64.RawURLEncoding.DecodeString(text)
		_ = json.Unmarshal(decoded, into) // a POST-as-GET has no payload
	}
	parts := strings.Split(r.URL.Path[1:]+"//", "/")
	kind := strings.Replace(parts[0], "dns", body.Action, 1)
	w.requests, w.sent[kind] = append(w.requests, kind), q
	out := w.refuse[kind]
	if out == nil {
		out = &response{http.StatusOK, http.Header{"Content-Type": {"application/json"}}, object{}}
		_, password, _ := r.BasicAuth()
		if parts[0] != "dns" {
			w.serveACME(parts, q, out)
		} else if password != "secret" {
			out.status = http.StatusUnauthorized
		} else if kind == "present" {
			w.published[body.FQDN+" "+body.Value] = w.Now()
		} else {
			delete(w.published, body.FQDN+" "+body.Value)
		}
		if w.intercept != nil {
			w.intercept(kind, out)
		}
	}
	maps.Copy(to.Header(), out.header)
	to.Header().Set("Replay-Nonce", "nonce")
	to.WriteHeader(out.status)
	text, isText := out.body.(string)
	if !isText {
		text = testmount.JSON(out.body)
	}
	_, _ = io.WriteString(to, text) // the client may be gone
}

func (w *world) serveACME(path []string, q signedRequest, out *response) {
	n, _ := strconv.Atoi(path[1])
	i, _ := strconv.Atoi(path[2])
	switch path[0] {
	case "directory", "ari":
		out.body = object{"newNonce": w.url + "/nonce", "newAccount": w.url + "/new-account", "newOrder": w.url + "/new-order", "revokeCert": w.url + "/revoke",
			"renewalInfo": map[string]string{"ari": w.url + "/window"}[path[0]], "meta": object{"profiles": object{"short": ""}}}
	case "new-account":
		sum, _ := q.header.JWK.Thumbprint(crypto.SHA256) // the engine's keys all have one
		w.thumbprint, out.body = base64.RawURLEncoding.EncodeToString(sum), object{"orders": w.url + "/orders/0"}
		out.header.Set("Location", w.url+"/account")
	case "new-order":
		o := &caOrder{}
		for _, id := range q.payload["identifiers"].([]any) {
			o.names, o.statuses = append(o.names, id.(object)["value"].(string)), append(o.statuses, "pending")
		}
		w.orders = append(w.orders, o)
		out.header.Set("Location", fmt.Sprint(w.url, "/order/", len(w.orders)-1))
	case "orders": // one on each page
		if n < len(w.orders) {
			out.body = object{"orders": []string{fmt.Sprint(w.url, "/order/", n)}}
			out.header["Link"] = []string{"<" + w.url + `/directory>;rel="index"`, fmt.Sprint("<", w.url, "/orders/", n+1, `>;rel="next"`)}
		}
	case "finalize":
		w.orders[n].chain = w.sign(q.payload["csr"].(string), n)
		fallthrough
	case "order":
		out.body = w.describeOrder(n)
	case "challenge":
		sum := sha256.Sum256(fmt.Append(nil, "token-", n, "-", i, ".", w.thumbprint))
		since, ok := w.published["_acme-challenge."+strings.TrimPrefix(w.orders[n].names[i], "*.")+". "+base64.RawURLEncoding.EncodeToString(sum[:])]
		w.orders[n].statuses[i] = map[bool]string{true: "valid", false: "invalid"}[ok && w.Now().Sub(since) >= time.Minute]
	case "authorization":
		name, wildcard := strings.CutPrefix(w.orders[n].names[i], "*.")
		status := w.orders[n].statuses[i]
		out.body = object{"status": status, "identifier": object{"type": "dns", "value": name}, "wildcard": wildcard, "challenges": []object{
			{"type": "dns-01", "status": status, "token": fmt.Sprint("token-", n, "-", i), "url": fmt.Sprint(w.url, "/challenge/", n, "/", i)}}}
	case "certificate":
		out.body = w.orders[n].chain
		out.header = http.Header{"Content-Type": {"application/pem-certificate-chain"}, "Link": {"<" + w.url + `/alternate>;rel="alternate"`}}
	case "window":
		out.body = object{"suggestedWindow": w.window}
	}
}

func (w *world) describeOrder(n int) object {
	o, status := w.orders[n], "ready"
	var identifiers, authorizations []any
	for i, name := range o.names {
		identifiers = append(identifiers, object{"type": "dns", "value": name})
		authorizations = append(authorizations, fmt.Sprint(w.url, "/authorization/", n, "/", i))
	}
	for _, worse := range []string{"pending", "invalid"} {
		if slices.Contains(o.statuses, worse) {
			status = worse
		}
	}
	if o.chain != "" {
		status = "valid"
	}
	return object{"status": status, "identifiers": identifiers, "authorizations": authorizations, "finalize": fmt.Sprint(w.url, "/finalize/", n),
		"certificate": fmt.Sprint(w.url, "/certificate/", n)}
}

// sign returns a chain whose leaf has the serial number 01:N.
func (w *world) sign(encoded string, n int) string {
	der, _ := base64.RawURLEncoding.DecodeString(encoded)
	csr, err := x509.ParseCertificateRequest(der)
	if err != nil {
		w.t.Error(err)
		return ""
	}
	leaf := &x509.Certificate{SerialNumber: big.NewInt(int64(256 + n)), DNSNames: csr.DNSNames, PublicKey: csr.PublicKey, NotBefore: w.Now(),
		NotAfter: w.Now().Add(w.lifetime)}
	if w.forge != nil {
		w.forge(leaf)
	}
	if der, err = x509.CreateCertificate(nil, leaf, &x509.Certificate{}, leaf.PublicKey, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))); err != nil {
		w.t.Error(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})) + w.cert
}

// change runs a function while no request is served.
func (w *world) change(do func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	do()
}

// reject makes the requests of a kind get a response; nil serves them again.
func (w *world) reject(kind string, r *response) { w.change(func() { w.refuse[kind] = r }) }

// edit lets a function change the successful responses of a kind; nil ends that.
func (w *world) edit(kind string, do func(body object, r *response)) {
	w.change(func() {
		w.intercept = func(got string, r *response) {
			body, _ := r.body.(object)
			if got == kind && do != nil {
				do(body, r)
			}
		}
	})
}

func (w *world) wantRequests(kind string, want int) {
	w.t.Helper()
	if got := w.count(kind); got != want {
		w.t.Errorf("got %d requests of the kind %s, want %d", got, kind, want)
	}
}

func (w *world) count(kind string) (n int) {
	w.change(func() { n = strings.Count(" "+strings.Join(w.requests, "  ")+" ", " "+kind+" ") })
	return n
}

func (w *world) last(kind string) (q signedRequest) {
	w.change(func() { q = w.sent[kind] })
	return q
}

func (w *world) wantRecords(want int) {
	w.t.Helper()
	var got int
	w.change(func() { got = len(w.published) })
	if got != want {
		w.t.Errorf("got %d TXT records, want %d", got, want)
	}
}

func (w *world) order(names string) *testmount.Reply {
	return w.Write(shop, object{"identifiers": names})
}

// issued is how long an order takes: the records propagate for a minute, and the CA is asked again a second after the validation.
const issued = 61 * time.Second

// obtain orders the first version.
func (w *world) obtain() *world {
	w.t.Helper()
	w.order("shop.example.com").OK()
	w.Advance(issued).OK()
	w.wantVersion(1, "shop.example.com")
	return w
}

// wantVersion checks that the newest version has a key that fits, and these names.
func (w *world) wantVersion(n int, names ...string) {
	w.t.Helper()
	w.Read(shop).Has("state=issued", fmt.Sprint("version=", n), "failure=", "order_url=")
	r := w.Read(shopData).Has(fmt.Sprint("version=", n), "ca_chain="+w.cert)
	pair, err := tls.X509KeyPair([]byte(r.Get("full_chain")), []byte(r.Get("private_key")))
	if err != nil || !slices.Equal(pair.Leaf.DNSNames, names) {
		w.t.Fatalf("version %d is not for %v and its key: %v", n, names, err)
	}
}

// wantFailure checks the state, and when the next step is.
func (w *world) wantFailure(text string, in time.Duration) {
	w.t.Helper()
	if got := w.Read(shop).Has("state=failing").Get("failure"); !strings.Contains(got, text) {
		w.t.Errorf("got the failure %q, want %q", got, text)
	}
	w.wantNext(in)
}

func (w *world) wantNext(in time.Duration) {
	w.t.Helper()
	if got := w.Read(shop).OK().Data.(*status).NextStep.Sub(w.Now()); got != in {
		w.t.Errorf("the next step is in %v, want %v", got, in)
	}
}
