package aws

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/aws/awstest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/engine"
)

type fields = authtest.Fields

var send, try, wants, pack = authtest.Send, authtest.Try, authtest.Wants, base64.StdEncoding.EncodeToString

const webRole = `{"bound_iam_principal_arn":"arn:aws:iam::123456789012:role/web","token_policies":"shop"}`

func configuration(sts string) authtest.Request {
	return authtest.Write("config/client", fmt.Sprintf(`{"sts_endpoint":%q,"iam_server_id_header_value":"conclave.test"}`, sts))
}

// A proof is what a client signs. Its zero value is an honest one of the role web.
type proof struct {
	key, url, body string
	age            time.Duration
	before, after  map[string]string // headers that are set before and after signing; "": removed
}

func (p proof) login(t *testing.T, role string) authtest.Request {
	t.Helper()
	body := []byte(cmp.Or(p.body, "Action=GetCallerIdentity&Version=2011-06-15"))
	r := httptest.NewRequest(http.MethodPost, cmp.Or(p.url, "https://sts.amazonaws.com/"), nil)
	set := func(headers map[string]string) {
		for name, value := range headers {
			r.Header.Set(name, value)
			if value == "" {
				r.Header.Del(name)
			}
		}
	}
	set(map[string]string{"Content-Type": "application/x-www-form-urlencoded; charset=utf-8", serverIDHeader: "conclave.test"})
	set(p.before)
	awstest.Sign(r, body, cmp.Or(p.key, "ASIAWEB"), "us-east-1", time.Now().Add(-p.age))
	set(p.after)
	headers, err := json.Marshal(r.Header)
	if err != nil {
		t.Fatal(err)
	}
	return send(t, "login", fields{"role": role, "iam_http_request_method": "POST", "iam_request_url": pack([]byte(r.URL.String())),
		"iam_request_body": pack(body), "iam_request_headers": pack(headers)})
}

// fixture reads a file that OpenSSL has made, with "cms -sign -nodetach -stream" for the documents.
func fixture(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestContract(t *testing.T) {
	sts, write := awstest.Start(t), authtest.Write
	unknown, foreign := proof{key: "AKIANOBODY"}, proof{key: "ASIAFOREIGN"}
	authtest.Test(t, authtest.Spec{
		Backend: &Backend{},
		Prepare: []authtest.Request{configuration(sts.URL), write("role/web", webRole),
			write("role/vm", `{"auth_type":"ec2","bound_account_id":"123456789012"}`),
			write("config/sts/1", `{"sts_role":"arn"}`), write("config/tidy/"+denyList, `{}`),
			send(t, "config/certificate/dsa", fields{"aws_public_cert": fixture(t, "dsa.crt")}),
			send(t, "login", fields{"role": "vm", "pkcs7": fixture(t, "dsa.pkcs7"), "nonce": "swordfish"})},
		Good:    proof{}.login(t, "web"),
		Wrong:   []authtest.Request{unknown.login(t, "web"), foreign.login(t, "web")},
		Unknown: []authtest.Request{unknown.login(t, "ops"), foreign.login(t, "ops")},
		Secrets: []string{"swordfish", awstest.Session},
		Requests: []authtest.Request{send(t, "login", fields{"role": "vm", "pkcs7": fixture(t, "dsa.pkcs7"), "nonce": "swordfish"}),
			authtest.Read("config/client"), authtest.Delete("config/client"), configuration(sts.URL), // again, so that no later login asks Amazon
			authtest.Read("config/identity"), write("config/identity",
				`{"iam_alias":"full_arn","ec2_alias":"image_id","iam_metadata":"default","ec2_metadata":""}`),
			authtest.List("role"), authtest.List("roles"), authtest.Read("role/web"), write("role/web", webRole), authtest.Delete("role/vm"),
			authtest.List("config/certificate"), authtest.List("config/certificates"), authtest.Read("config/certificate/dsa"),
			authtest.Delete("config/certificate/dsa"),
			send(t, "config/certificate/rsa", fields{"aws_public_cert": fixture(t, "rsa.crt"), "type": "identity"}),
			write("config/sts/1", `{"sts_role":"arn"}`), authtest.List("config/sts"), authtest.Read("config/sts/1"), authtest.Delete("config/sts/1"),
			write("config/tidy/"+denyList, `{}`), authtest.List("config/tidy"), authtest.Read("config/tidy/" + denyList), authtest.Delete("config/tidy/" + denyList),
			authtest.List("identity-accesslist"), authtest.Read("identity-accesslist/i-1"), authtest.Delete("identity-accesslist/i-1")},
	})
}

func mount(t *testing.T, sts string) *authtest.Mount {
	m := authtest.NewMount(t, &Backend{}, nil)
	m.Must(t, authtest.Dice(1), configuration(sts), authtest.Write("role/web", webRole))
	return m
}

func TestPrincipals(t *testing.T) {
	m := mount(t, awstest.Start(t).URL)
	l := m.Must(t, authtest.Dice(1), proof{}.login(t, "")).Login
	if got := fmt.Sprint(l.Alias, " ", l.DisplayName, " ", l.Metadata[keyPrincipal], " ",
		l.By); got != "AROAWEB aws-web arn:aws:iam::123456789012:role/web web" {
		t.Errorf("got %s", got)
	}
	for words, p := range map[string]proof{"bound_iam_principal_arn": {key: "ASIADB"}, "not in bound": {key: "ASIAFOREIGN"},
		"neither a user": {key: "ASIAFEDERATED"},
		"too old":        {age: time.Hour}, "unknown": {key: "AKIANOBODY"},
		"the signature": {before: map[string]string{serverIDHeader: "other.test"}, after: map[string]string{serverIDHeader: "conclave.test"}}} {
		wants(t, fmt.Sprint(p), try(m, p.login(t, "web")), "denied", words)
	}
	m.Must(t, authtest.Dice(1), send(t, "role/web", fields{"bound_iam_principal_arn": "arn:aws:iam::123456789012:user/staff/*"}))
	wants(t, "a user below a path", try(m, proof{key: "AKIAANN"}.login(t, "web")), "ok", "")
	wants(t, "a renewal after the role has changed", authtest.Renew(t, m, &Backend{}, l), "invalid", "bound_iam_principal_arn")
}

func TestIdentity(t *testing.T) {
	m, dice := mount(t, awstest.Start(t).URL), authtest.Dice(1)
	m.Must(t, dice, send(t, "role/vm", fields{"auth_type": "ec2", "bound_account_id": "123456789012", "role_id": "id-of-vm"}),
		send(t, "config/certificate/rsa", fields{"aws_public_cert": fixture(t, "rsa.crt")}))
	drawn := authtest.Data(t, m.Must(t, dice, authtest.Read("role/web")))["role_id"]
	m.Must(t, authtest.Dice(2), authtest.Write("role/web", webRole)) // the id stays
	iam, ec2 := proof{}.login(t, "web"), send(t, "login", fields{"role": "vm", "pkcs7": fixture(t, "rsa.pkcs7"), "nonce": "n"})
	for _, c := range []struct {
		config string
		login  authtest.Request
		want   string
	}{
		{`{}`, iam, "AROAWEB map[]"},
		{`{}`, ec2, "i-1 map[]"},
		{`{"iam_alias":"full_arn","iam_metadata":""}`, iam, "arn:aws:sts::123456789012:assumed-role/web/i-1 map[role:web]"},
		{`{"iam_alias":"canonical_arn"}`, iam, "arn:aws:iam::123456789012:role/web map[role:web]"},
		{`{"iam_alias":"role_id","iam_metadata":["client_user_id","inferred_entity_id"]}`, iam, fmt.Sprint(drawn, " map[client_user_id:AROAWEB role:web]")},
		{`{"ec2_alias":"image_id","ec2_metadata":"default"}`, ec2, "ami-1 map[account_id:123456789012 auth_type:ec2 role:vm]"},
		{`{"ec2_alias":"role_id","ec2_metadata":"instance_id"}`, ec2, "id-of-vm map[instance_id:i-1 role:vm]"},
	} {
		l := m.Must(t, dice, authtest.Write("config/identity", c.config), c.login).Login
		now, err := m.Standing(t, &Backend{}, l)
		if err != nil {
			t.Fatalf("a renewal after %s: %v", c.config, err)
		}
		if got, renewed := fmt.Sprint(l.Alias, " ", l.Vouched), fmt.Sprint(now.Alias, " ", now.Vouched); got != c.want || renewed != c.want {
			t.Errorf("after %s: %s, and %s at a renewal; want %s", c.config, got, renewed, c.want)
		}
	}
	wants(t, "the nonce belongs to the instance, whatever its alias is",
		try(m, send(t, "login", fields{"role": "vm", "pkcs7": fixture(t, "rsa.pkcs7"), "nonce": "other"})), "denied", "nonce")
	for field, value := range (fields{"iam_alias": "image_id", "ec2_alias": "full_arn", "iam_metadata": "ami_id", "ec2_metadata": "something invalid"}) {
		wants(t, field, try(m, send(t, "config/identity", fields{field: value})), "invalid", field)
	}
}

// A caller chooses neither the action, nor the host, nor the form of the response (CVE-2020-16250), and cannot replay what was signed for
// another service.
func TestOnlyGetCallerIdentityIsPassedOn(t *testing.T) {
	sts := awstest.Start(t)
	m := mount(t, sts.URL)
	type set = map[string]string
	for name, p := range map[string]proof{
		"another action": {body: "Action=AssumeRoleWithWebIdentity&Version=2011-06-15"},
		"two actions":    {body: "Action=GetCallerIdentity&Version=2011-06-15&Action=GetSessionToken"},
		"a query":        {url: "https://sts.amazonaws.com/?Action=GetSessionToken"}, "a path": {url: "https://sts.amazonaws.com/x"},
		"another host": {url: "https://sts.test/"}, "a bucket": {url: "https://sts.s3-us-west-2.amazonaws.com/"},
		"JSON as answer": {before: set{"Accept": "application/json"}}, "JSON as body": {before: set{"Content-Type": "application/x-amz-json-1.1"}},
		"no server id": {before: set{serverIDHeader: ""}}, "another server id": {before: set{serverIDHeader: "other.test"}},
		"an unsigned server id": {before: set{serverIDHeader: ""}, after: set{serverIDHeader: "conclave.test"}},
		"no signature":          {after: set{"Authorization": "Bearer x"}},
	} {
		wants(t, name, try(m, p.login(t, "web")), "denied", "")
	}
	for _, twice := range []any{fields{"Authorization": []string{"a", "b"}}, fields{"Authorization": "a", "authorization": "b"}} {
		wants(t, "two values", try(m, send(t, "login", fields{"iam_request_headers": twice})), "invalid", "one value")
	}
	if n := sts.Asked.Load(); n != 0 {
		t.Errorf("STS was asked %d times", n)
	}
	for region, want := range map[string]string{"eu-west-1": "sts.eu-west-1.amazonaws.com", "us-gov-west-1": "sts.us-gov-west-1.amazonaws.com",
		"cn-north-1": "sts.cn-north-1.amazonaws.com.cn", "s3-us-west-2": "sts.amazonaws.com", "s3": "sts.amazonaws.com"} {
		if got := (&config{ClientRegion: true}).endpoint(region); got != "https://"+want+"/" {
			t.Errorf("for %s: %s", region, got)
		}
	}
}

func TestAnswersThatAreNoIdentity(t *testing.T) {
	const identity = `<GetCallerIdentityResponse><GetCallerIdentityResult><Arn>arn:aws:sts::123456789012:assumed-role/web/x</Arn><UserId>A</UserId>` +
		`<Account>123456789012</Account></GetCallerIdentityResult></GetCallerIdentityResponse>`
	for body, want := range map[string]string{identity: "ok", `{"Subject":"` + identity + `"}`: "unavailable",
		"<Other>" + identity + "</Other>": "unavailable", "": "unavailable"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Accept") != "" {
				t.Error("a header that nobody has signed is passed on")
			}
			fmt.Fprint(w, body)
		}))
		wants(t, body, try(mount(t, server.URL), proof{after: map[string]string{"Accept": "application/json"}}.login(t, "web")), want, "")
		server.Close()
	}
}

func TestBoundsThatCannotBeChecked(t *testing.T) {
	m := mount(t, awstest.Start(t).URL)
	for name, value := range (fields{"bound_vpc_id": "v", "bound_subnet_id": "s", "bound_iam_role_arn": "a",
		"bound_iam_instance_profile_arn": "a", "role_tag": "t",
		"inferred_entity_type": "ec2_instance", "resolve_aws_unique_ids": true, "bound_ami_id": "ami-1", "bound_region": "eu-west-1", "auth_type": "ec2"}) {
		wants(t, name, try(m, send(t, "role/web", fields{name: value})), "invalid", "")
	}
	for _, arn := range []string{"", "*", "arn:aws:iam::*:role/web", "arn:aws:iam::123456789012:role/path/web", "arn:aws:iam::123456789012:role/*web"} {
		wants(t, arn, try(m, send(t, "role/web", fields{"bound_iam_principal_arn": arn})), "invalid", "")
	}
	wants(t, "an image alone", try(m, send(t, "role/vm", fields{"auth_type": "ec2", "bound_ami_id": "ami-1"})), "invalid", "any AWS customer")
}

func TestInstanceDocuments(t *testing.T) {
	m := mount(t, awstest.Start(t).URL)
	m.Must(t, authtest.Dice(1), send(t, "role/ami-1", fields{"auth_type": "ec2", "bound_account_id": "123456789012"}))
	login := func(pkcs7 string) error { return try(m, send(t, "login", fields{"pkcs7": pkcs7, "nonce": "n"})) }
	for _, kind := range []string{"dsa", "rsa"} {
		good := fixture(t, kind+".pkcs7")
		wants(t, kind+" without its certificate", login(good), "denied", "no known certificate") // the RSA fixture includes its own certificate
		m.Must(t, authtest.Dice(1), send(t, "config/certificate/"+kind, fields{"aws_public_cert": pack([]byte(fixture(t, kind+".crt")))}))
		wants(t, kind, login(good), "ok", "")
		raw := unpack(engine.Text(good))
		wants(t, "another instance", login(pack(bytes.Replace(raw, []byte(`"i-1"`), []byte(`"i-2"`), 1))), "denied", "")
		for n := 1; n < len(raw); n++ {
			if parsePKCS7(raw[:n]) != nil {
				t.Fatalf("%d of %d bytes are read", n, len(raw))
			}
		}
		raw[len(raw)-10] ^= 1
		wants(t, "another signature", login(pack(raw)), "denied", "no known certificate")
	}
	wants(t, "a role for principals", try(m, send(t, "login", fields{"role": "web", "pkcs7": fixture(t, "rsa.pkcs7")})), "denied", "auth_type")
	for _, bound := range []string{"bound_region", "bound_ami_id", "bound_ec2_instance_id", "bound_account_id"} {
		m.Must(t, authtest.Dice(1), send(t, "role/ami-1", fields{bound: "other"}))
		wants(t, bound, login(fixture(t, "rsa.pkcs7")), "denied", bound)
		m.Must(t, authtest.Dice(1), send(t, "role/ami-1", fields{bound: "", "bound_account_id": "123456789012"}))
	}
}

// A copy of a document is useless without the nonce of the instance's first login.
func TestNonces(t *testing.T) {
	key, m, dice := josetest.KeyFor("RS256"), mount(t, awstest.Start(t).URL), authtest.Dice(1)
	own := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, own, own, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	m.Must(t, dice,
		send(t, "config/certificate/c", fields{"type": "identity", "aws_public_cert": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))}))
	for name, more := range map[string]string{"vm": "bound_region", "moving": "allow_instance_migration", "once": "disallow_reauthentication"} {
		m.Must(t, dice, send(t, "role/"+name, fields{"auth_type": "ec2", "bound_account_id": "1", more: "true"}))
	}
	login := func(role, id string, day int, nonce any) authtest.Request {
		document := fmt.Appendf(nil, `{"accountId":"1","region":"true","instanceId":%q,"pendingTime":"2026-01-0%dT00:00:00Z"}`, id, day)
		signature, err := key.Sign(rand.Reader, digestOf(crypto.SHA256, document), crypto.SHA256)
		if err != nil {
			t.Fatal(err)
		}
		body := fields{"role": role, "identity": pack(document), "signature": pack(signature)}
		if nonce != nil {
			body["nonce"] = nonce
		}
		return send(t, "login", body)
	}
	drawn := authtest.Data(t, m.Must(t, authtest.Dice(2), login("vm", "i-1", 2, nil)))["nonce"]
	for i, c := range []struct {
		role, id string
		day      int
		nonce    any
		refused  string
	}{
		{"vm", "i-1", 2, drawn, ""}, {"vm", "i-1", 2, nil, "nonce"}, {"vm", "i-1", 2, "", "nonce"}, {"vm", "i-1", 3, "new", "nonce"},
		{"vm", "i-1", 1, drawn, "older"}, {"moving", "i-1", 3, "new", "another role"},
		{"vm", "i-2", 1, "", ""}, {"vm", "i-2", 1, "", "only once"}, {"once", "i-3", 1, "n", ""}, {"once", "i-3", 1, "n", "only once"},
		{"moving", "i-4", 1, "n", ""}, {"moving", "i-4", 1, "new", "nonce"}, {"moving", "i-4", 2, "new", ""}, {"moving", "i-4", 2, "n", "nonce"},
	} {
		wants(t, fmt.Sprint("step ", i), try(m, login(c.role, c.id, c.day, c.nonce)), map[bool]string{true: "ok", false: "denied"}[c.refused == ""], c.refused)
	}
	m.Must(t, dice, authtest.Delete("identity-accesslist/i-3"), login("once", "i-3", 1, "n"))
}

// Whatever is sent as pkcs7, nothing panics, and no other document has the signature.
func FuzzPKCS7(f *testing.F) {
	raw, key := unpack(engine.Text(fixture(f, "rsa.pkcs7"))), (&certificate{PEM: fixture(f, "rsa.crt")}).key()
	f.Add(raw)
	f.Add(bytes.Repeat([]byte{0x30, 0x80}, 1000))
	document := parsePKCS7(raw).document
	f.Fuzz(func(t *testing.T, p []byte) {
		if s := parsePKCS7(p); s != nil && s.by(key) && !bytes.Equal(s.document, document) {
			t.Fatalf("%q passes", s.document)
		}
	})
}

// Settings without effect are returned as they were written, because Terraform compares them.
func TestUnusedSettings(t *testing.T) {
	m := mount(t, awstest.Start(t).URL)
	m.Must(t, authtest.Dice(1), send(t, "config/client", fields{"endpoint": "https://ec2.test"}), send(t, "config/sts/1", fields{"sts_role": "arn"}),
		send(t, "config/tidy/identity-whitelist", fields{"disable_periodic_tidy": true}), send(t, "role/vm", fields{"auth_type": "ec2", "bound_account_id": "1"}))
	for _, c := range [][3]string{{"config/client", "endpoint", "https://ec2.test"}, {"config/sts/1", "sts_role", "arn"},
		{"config/tidy/identity-accesslist", "safety_buffer", "259200"}, {"role/vm", "resolve_aws_unique_ids", "true"}} {
		if got := authtest.Data(t, m.Must(t, authtest.Dice(1), authtest.Request{Verb: engine.VerbRead, Path: c[0]}))[c[1]]; fmt.Sprint(got) != c[2] {
			t.Errorf("%s has %s %v, want %s", c[0], c[1], got, c[2])
		}
	}
	wants(t, "no role", try(m, send(t, "config/sts/2", fields{})), "invalid", "sts_role")
	wants(t, "another list", try(m, send(t, "config/tidy/other", fields{})), "invalid", "roletag-denylist")
}
