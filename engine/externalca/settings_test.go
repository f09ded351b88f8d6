package externalca

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

type check struct {
	changes object
	want    string // "": it is accepted
}

func padded(text string, size int) string { return text + strings.Repeat("x", size-len(text)) }

func numbered(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprint("n", i, ".example.com"))
	}
	return names
}

func TestAccountsAreChecked(t *testing.T) {
	w := newWorld(t, "directory")
	const mailbox = "ops@example.com"
	for _, c := range []check{
		{object{"directory_url": "http://127.0.0.1/directory"}, "directory_url must"},
		{object{"directory_url": "https:///directory"}, "directory_url must"},
		{object{"directory_url": "https://%"}, "directory_url must"},
		{object{"directory_url": "https://ann:secret@127.0.0.1/"}, "directory_url must"},
		{object{"directory_url": padded(w.url+"/directory/", 2048)}, ""},
		{object{"directory_url": padded(w.url+"/directory/", 2049)}, "directory_url must"},
		{object{"trusted_ca": "x"}, "trusted_ca must"},
		{object{"trusted_ca": padded(w.cert, 64<<10)}, ""},
		{object{"trusted_ca": padded(w.cert, 64<<10+1)}, "trusted_ca must"},
		{object{"email_contacts": slices.Repeat([]string{padded(mailbox, 254)}, 10)}, ""},
		{object{"email_contacts": slices.Repeat([]string{mailbox}, 11)}, "email_contacts must"},
		{object{"email_contacts": padded(mailbox, 255)}, "email_contacts must"},
		{object{"email_contacts": "Ops <" + mailbox + ">"}, "email_contacts must"},
		{object{"email_contacts": "ops"}, "email_contacts must"},
		{object{"eab_kid": "k"}, "needs both"},
		{object{"eab_key": "a2V5"}, "needs both"},
		{object{"eab_kid": "k", "eab_key": "!"}, "needs both"},
		{object{"eab_kid": padded("", 2045), "eab_key": "a+/=\n"}, ""},
		{object{"eab_kid": padded("", 2046), "eab_key": "a+/=\n"}, "needs both"},
		{object{"key_type": "ec-384"}, ""},
		{object{"key_type": "dsa"}, "key_type must"},
	} {
		if w.Write("config/acme-account/a", merged(object{"directory_url": w.url + "/directory", "trusted_ca": w.cert}, c.changes)).Accepted(c.want) {
			q := w.last("new-account").payload
			if q["termsOfServiceAgreed"] != true || (q["externalAccountBinding"] != nil) != (c.changes["eab_kid"] != nil) {
				t.Errorf("got the registration %.200v", q)
			}
			w.Delete("config/acme-account/a").OK()
		}
	}
}

func TestAnAccountKeepsItsKeyAndItsCA(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "directory")
	const path = "config/acme-account/ca"
	w.Read(path).Has("account_url="+w.url+"/account", "key=")
	w.Write(path, object{"directory_url": w.url + "/ari"}).Invalid("cannot change")
	w.Write(path, object{"key_type": "ec-384"}).Invalid("cannot change")
	w.Write(path, object{"trusted_ca": w.cert}).OK()
	w.wantRequests("account", 0)
	w.reject("account", problem(http.StatusBadRequest, "invalidContact"))
	w.Write(path, object{"email_contacts": "ops@example.com"}).Outside("invalidContact")
	w.reject("account", nil)
	w.Write(path, object{"email_contacts": "ops@example.com"}).OK()
	if got := fmt.Sprint(w.last("account").payload["contact"]); got != "[mailto:ops@example.com]" {
		t.Errorf("got the contacts %s", got)
	}
	w.obtain().wantRequests("new-account", 1)
	w.Delete(path).Invalid("the role web uses this account")

	w.edit("new-account", func(_ object, r *response) { r.header.Del("Location") })
	w.Write("config/acme-account/new", object{"directory_url": w.url + "/directory", "trusted_ca": w.cert}).Outside("did not return the account's URL")
	w.Write(path, object{"trusted_ca": "", "email_contacts": ""}).Outside("not signed by the CA in trusted_ca")
}

func TestRolesAndOrdersAreChecked(t *testing.T) {
	w := newWorld(t, "directory")
	for _, c := range []check{
		{object{"acme_account_name": "missing"}, "names no account"},
		{object{"allowed_domains": ""}, "1 to 100 DNS names"},
		{object{"allowed_domains": numbered(100)}, ""},
		{object{"allowed_domains": numbered(101)}, "1 to 100 DNS names"},
		{object{"allowed_domains": "example.com,192.0.2.1"}, "name 2 of allowed_domains"},
		{object{"allowed_domains": "example.com.."}, "not a DNS name"},
		{object{"allowed_domains": "example.com" + strings.Repeat("\u00ad", 506) + "m"}, ""}, // soft hyphens are dropped
		{object{"allowed_domains": "example.com" + strings.Repeat("\u00ad", 506) + "mm"}, "not a DNS name"},
		{object{"allowed_domains": "*.example.com"}, "takes no *"},
		{object{"allowed_domain_options": "globs"}, "allowed_domain_options takes"},
		{object{"allowed_domain_options": slices.Repeat([]string{wildcards}, 4)}, "allowed_domain_options takes"},
		{object{"profile": padded("", 128)}, ""},
		{object{"profile": padded("", 129)}, "at most 128"},
		{object{"csr_generate_key_type": "dsa"}, "csr_generate_key_type must"},
		{nil, ""},
	} {
		w.Delete("role/r").OK()
		w.Write("role/r", merged(object{"acme_account_name": "ca", "allowed_domains": "Example.com."}, c.changes)).Accepted(c.want)
	}
	w.Read("role/r").Has(`allowed_domains=["example.com"]`, `allowed_domain_options=["bare_domains","subdomains"]`, "csr_generate_key_type=ec-256")

	w.Write("certificates/missing/c", `{"identifiers": "example.com"}`).Invalid("no such role")
	w.Write("certificates/web/a:b", `{"identifiers": "example.com"}`).Invalid("name")
	w.Read("data/web/a:b").Invalid("name")
	w.order("example.com,example.org").Invalid("does not allow name 2")
	w.order(strings.Join(numbered(26), ",")).Invalid("1 to 25")
	w.Write("config/dns/webhook/dns", `{"identifiers": "*.example.com"}`).OK()
	w.order("example.com").Invalid("no DNS provider serves name 1")
}

func TestAMountHasAThousandCertificatesAtMost(t *testing.T) {
	w := newWorld(t, "directory")
	tx := w.Store.Begin(w.Info.ID)
	for i := range maxCertificates - 1 {
		must(t, engine.PutJSON(tx, certificateID{"web", fmt.Sprint(i)}.record(), certificate{}))
	}
	must(t, tx.Commit())
	w.order("a.example.com").OK()
	w.order("b.example.com").OK()
	w.Write(shop+"2", `{"identifiers": "example.com"}`).Invalid("1000 certificates already")
}

func TestProvidersAreChecked(t *testing.T) {
	w := newWorld(t, "directory")
	for kind, c := range map[string]struct {
		valid    object
		checks   []check
		defaults []string
	}{
		"webhook": {w.webhook(nil), []check{
			{object{"identifiers": "a b"}, "not a DNS name"},
			{object{"propagation_delay": "1h"}, ""},
			{object{"propagation_delay": "3601s"}, "from 1s to 1h"},
			{object{"password": "\n"}, "password must have"},
			{object{"password": padded("", 4096)}, ""},
			{object{"password": padded("", 4097)}, "password must have"},
			{object{"url": "http://dns.example.com"}, "clear text"},
			{object{"username": padded("", 64<<10-len(w.url+"/dns"+w.cert))}, ""},
			{object{"username": padded("", 64<<10+1-len(w.url+"/dns"+w.cert))}, "at most 64 KiB"},
		}, []string{"propagation_delay=60", "password="}},
		"rfc2136": {object{"identifiers": "example.com", "nameserver": "[::1]", "tsig_key_name": "k", "tsig_secret": "a2V5"}, []check{
			{object{"nameserver": ""}, "HOST or HOST:PORT"},
			{object{"nameserver": "a]b"}, "HOST or HOST:PORT"},
			{object{"nameserver": "a/b"}, "HOST or HOST:PORT"},
			{object{"nameserver": padded("", 257) + ":53"}, ""},
			{object{"nameserver": padded("", 258) + ":53"}, "HOST or HOST:PORT"},
			{object{"tsig_key_name": ""}, "tsig_key_name must"},
			{object{"tsig_algorithm": "hmac-md5"}, "tsig_algorithm must"},
			{object{"tsig_secret": `"a2V5"`}, "in base64"},
		}, []string{"nameserver=[::1]:53", "tsig_algorithm=hmac-sha256", "tsig_secret="}},
		"aws-route53": {object{"identifiers": "example.com", "hosted_zone_id": "/hostedzone/Z", "access_key_id": "A", "secret_access_key": "s"}, []check{
			{object{"hosted_zone_id": "a/b"}, "hosted_zone_id"},
			{object{"endpoint": padded("https://", 2048)}, ""},
			{object{"endpoint": padded("https://", 2049)}, "at most 2048"},
			{object{"endpoint": "http://aws.example.com"}, "clear text"},
		}, []string{"hosted_zone_id=Z", "region=us-east-1", "endpoint=https://route53.amazonaws.com"}},
	} {
		path := "config/dns/" + kind + "/p"
		for _, check := range append(c.checks, check{}) {
			w.Delete(path).OK()
			w.Write(path, merged(merged(object{}, c.valid), check.changes)).Accepted(check.want)
		}
		w.Read(path).Has(c.defaults...)
	}
}

func TestAProvidersCredentialIsNotSentElsewhere(t *testing.T) {
	w := newWorld(t, "directory")
	const path = "config/dns/webhook/dns"
	w.Write(path, `{"username": "other"}`).OK()
	w.Write(path, `{"tls_ca": ""}`).Denied("send password again")
	w.Write(path, w.webhook(object{"url": w.url + "/dns/2", "password": "secret\r\n"})).OK()
	w.Write(path, object{"url": w.url + "/dns/3"}).Denied("send password again")
	w.Sudo = true
	w.Write(path, object{"url": w.url + "/dns/3"}).OK()
	w.obtain().Delete(path).OK()
	if left, err := w.Store.Begin(w.Info.ID).Record(credentialPath(webhookProviders, "dns")); left != nil || err != nil {
		t.Errorf("the credential outlives its provider (%v)", err)
	}
}
