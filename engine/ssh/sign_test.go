package ssh

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

// A testCA is a mount with the CA key of seed 1.
type testCA struct {
	*testmount.Mount
	t       *testing.T
	backend *Backend
	userKey string
}

func newCA(t *testing.T) *testCA {
	b := New()
	ca := &testCA{Mount: testmount.New(t, b), t: t, backend: b}
	private, _ := testKey(t, 1)
	_, ca.userKey = testKey(t, 2)
	ca.Write("config/ca", object{"private_key": private}).OK()
	ca.role(nil)
	return ca
}

func merged(fields, changes object) object {
	maps.Copy(fields, changes)
	return fields
}

// role replaces the role "r", which allows all names unless changes limit it.
func (ca *testCA) role(changes object) *testmount.Reply {
	return ca.Write("roles/r", merged(object{"allow_user_certificates": true, "allow_host_certificates": true, "allowed_users": "*", "allowed_domains": "*"},
		changes))
}

func (ca *testCA) sign(changes object) *testmount.Reply {
	return ca.Write("sign/r", merged(object{"public_key": ca.userKey, "valid_principals": "ann"}, changes))
}

func (ca *testCA) parse(text string) ssh.PublicKey {
	ca.t.Helper()
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text))
	if err != nil {
		ca.t.Fatal(err)
	}
	return key
}

// certificate returns the certificate of a response, which must be valid now, and signed by the default CA key.
func (ca *testCA) certificate(r *testmount.Reply) *ssh.Certificate {
	ca.t.Helper()
	cert := ca.parse(r.Get("signed_key")).(*ssh.Certificate)
	checker := ssh.CertChecker{Clock: ca.Now, SupportedCriticalOptions: []string{"force-command", "source-address"}}
	err := checker.CheckCert(cert.ValidPrincipals[0], cert)
	if err != nil || issuerID(cert.SignatureKey) != issuerID(ca.parse(ca.Read("config/ca").Get("public_key"))) {
		ca.t.Errorf("the certificate is not valid, or is from another CA key: %v", err)
	}
	r.Has(fmt.Sprintf("serial_number=%x", cert.Serial))
	return cert
}

func TestACertificateLivesNoLongerThanItsRoleAllows(t *testing.T) {
	ca := newCA(t)
	ca.Info.DefaultTTL, ca.Info.MaxTTL = 3*time.Hour, 10*time.Hour
	for _, c := range []struct{ request, byDefault, longest, want time.Duration }{ // want 0: it is rejected
		{want: 3 * time.Hour},
		{byDefault: time.Hour, want: time.Hour},
		{longest: 2 * time.Hour, want: 2 * time.Hour},
		{byDefault: 11 * time.Hour, want: 10 * time.Hour},
		{request: 2 * time.Hour, byDefault: time.Hour, longest: 2 * time.Hour, want: 2 * time.Hour},
		{request: 2*time.Hour + time.Second, longest: 2 * time.Hour},
		{request: 10 * time.Hour, want: 10 * time.Hour},
		{request: 10*time.Hour + time.Second},
	} {
		ca.role(object{"ttl": c.byDefault.String(), "max_ttl": c.longest.String()}).OK()
		r := ca.sign(object{"ttl": c.request.String()})
		if c.want == 0 {
			r.Invalid("ttl is larger than maximum allowed")
		} else if cert, now := ca.certificate(r), ca.Now(); int64(cert.ValidBefore) != now.Add(c.want).Unix() || int64(cert.ValidAfter) != now.Unix()-30 {
			t.Errorf("%+v: it is valid from %d to %d, at %d", c, cert.ValidAfter, cert.ValidBefore, now.Unix())
		}
	}
	for backdating, want := range map[string]uint64{"0": uint64(ca.Now().Unix()), "700000h": 0} {
		ca.role(object{"not_before_duration": backdating}).OK()
		if got := ca.certificate(ca.sign(nil)).ValidAfter; got != want {
			t.Errorf("backdated by %s: got %d, want %d", backdating, got, want)
		}
	}
}

func TestPrincipalsStayWithinTheRole(t *testing.T) {
	const own, missing, denied, empty = "{{identity.entity.name}}", "{{identity.entity.id}}", "not a valid value", "empty valid principals"
	many := func(n int) (names []string) {
		for i := range n {
			names = append(names, fmt.Sprintf("u%03d", i))
		}
		return names
	}
	users := object{"allowed_users": "root, " + missing + "," + own, "allowed_users_template": true}
	bare := object{"allowed_domains": "example.com," + own + ".hosts", "allowed_domains_template": true, "allow_bare_domains": true}
	below := merged(maps.Clone(bare), object{"allow_bare_domains": false, "allow_subdomains": true})
	for _, c := range []struct {
		role                          object
		kind, name, sent, want, error string
	}{
		{role: users, name: "ann", want: "ann"},
		{role: users, name: "ann", sent: "root,ann,root", want: "ann,root"},
		{role: users, name: "ann", sent: "bob", error: denied},
		{role: users, name: "ann", sent: missing, error: denied},
		{role: users, error: empty},
		{role: users, name: "a,root", sent: "root", error: "contains a comma"},
		{role: object{"allowed_users": own}, name: "ann", sent: "ann", error: denied},
		{role: object{"allowed_users": "ann,*"}, sent: "bob", error: denied},
		{role: object{"default_user": "guest"}, want: "guest"},
		{role: object{"default_user": "guest"}, sent: "bob", want: "bob"},
		{role: object{"default_user": "guest", "allowed_users": "ann"}, error: denied},
		{role: object{"default_user": own, "default_user_template": true}, name: "ann", want: "ann"},
		{sent: strings.Join(many(256), ","), want: strings.Join(many(256), ",")},
		{sent: strings.Join(many(257), ","), error: "256 principals at most"},
		{sent: strings.Repeat("n", 255), want: strings.Repeat("n", 255)},
		{sent: strings.Repeat("n", 256), error: "at most 255 bytes"},
		{sent: "a\x00b", error: "control character"},
		{role: object{"allow_user_certificates": false}, sent: "ann", error: "cert_type 'user' is not allowed"},
		{role: object{"allow_host_certificates": false}, kind: "host", sent: "a", error: "cert_type 'host' is not allowed"},
		{kind: "robot", sent: "a", error: "either 'user' or 'host'"},
		{kind: "host", sent: "any.example.org", want: "any.example.org"},
		{role: bare, kind: "host", name: "web", want: "web.hosts"},
		{role: bare, kind: "host", name: "web", sent: "example.com", want: "example.com"},
		{role: bare, kind: "host", sent: "a.example.com", error: denied},
		{role: bare, kind: "host", name: "w?b", error: "treats as a wildcard"},
		{role: below, kind: "host", sent: "*.example.com", want: "*.example.com"},
		{role: below, kind: "host", sent: "example.com", error: denied},
		{role: below, kind: "host", name: "web", error: empty},
	} {
		ca := newCA(t)
		ca.Identity = map[string]string{"identity.entity.name": c.name}
		ca.role(c.role).OK()
		if r := ca.sign(object{"cert_type": c.kind, "valid_principals": c.sent}); r.Accepted(c.error) {
			if cert := ca.certificate(r); strings.Join(cert.ValidPrincipals, ",") != c.want ||
				cert.CertType != map[string]uint32{"": ssh.UserCert, "host": ssh.HostCert}[c.kind] {
				t.Errorf("%.200v: got %.200v of type %d", c, cert.ValidPrincipals, cert.CertType)
			}
		}
	}
	newCA(t).Write("sign/missing", nil).Invalid("no such role")
}

func TestOptionsAndExtensionsStayWithinTheRole(t *testing.T) {
	forced, source := object{"force-command": "id", "source-address": "10.0.0.0/8"}, object{"source-address": "10.0.0.1"}
	personal, pty := object{"login": "{{identity.entity.name}}", "permit-pty": ""}, object{"permit-pty": ""}
	for _, c := range []struct {
		role, request object
		want, error   string
	}{
		{role: object{"default_critical_options": forced}, want: "map[force-command:id source-address:10.0.0.0/8] map[]"},
		{role: object{"default_critical_options": forced}, request: object{"critical_options": source}, want: "map[source-address:10.0.0.1] map[]"},
		{role: object{"default_critical_options": forced, "allowed_critical_options": "source-address"}, request: object{"critical_options": source},
			want: "map[force-command:id source-address:10.0.0.1] map[]"},
		{role: object{"allowed_critical_options": "force-command"}, request: object{"critical_options": source}, error: "some critical_options"},
		{request: object{"extensions": pty}, error: "some extensions"},
		{role: object{"allowed_extensions": "*"}, request: object{"extensions": pty}, want: "map[] map[permit-pty:]"},
		{role: object{"allowed_extensions": "a,permit-pty", "default_extensions": personal}, request: object{"extensions": pty}, want: "map[] map[permit-pty:]"},
		{role: object{"allowed_extensions": "*", "default_extensions": personal}, want: "map[] map[login:{{identity.entity.name}} permit-pty:]"},
		{role: object{"default_extensions": personal, "default_extensions_template": true}, want: "map[] map[login:ann permit-pty:]"},
		{role: object{"allowed_extensions": "*"}, request: object{"extensions": object{"a": strings.Repeat("x", 48<<10)}}, error: "larger than the limit"},
	} {
		ca := newCA(t)
		ca.Identity = map[string]string{"identity.entity.name": "ann"}
		ca.role(c.role).OK()
		r := ca.sign(c.request)
		if c.error != "" {
			r.Fails(c.error)
		} else if cert := ca.certificate(r.Warns()); fmt.Sprint(cert.CriticalOptions, cert.Extensions) != c.want {
			t.Errorf("%v: got %v %v, want %s", c.role, cert.CriticalOptions, cert.Extensions, c.want)
		}
	}
	ca := newCA(t)
	ca.role(object{"default_extensions": personal, "default_extensions_template": true}).OK()
	if got := ca.certificate(ca.sign(nil).Warns("the extension login is omitted")).Extensions; len(got) != 1 {
		t.Errorf("without an identity: got %v", got)
	}
	ca.Caller.EntityID = "entity"
	ca.sign(nil).Invalid("no value for identity.entity.name")
}

func TestOnlyTheRoleLetsARequestChooseTheKeyID(t *testing.T) {
	ca := newCA(t)
	hash := fmt.Sprintf("%x", sha256.Sum256(ca.parse(ca.userKey).Marshal()))
	free, longest := object{"allow_user_key_ids": true}, strings.Repeat("n", 1024)
	for _, c := range []struct {
		role              object
		sent, want, error string
	}{
		{want: "vault-ann-" + hash},
		{sent: "mine", error: "not allowed by role"},
		{role: object{"key_id_format": "{{role_name}} {{token_display_name}} {{public_key_hash}}"}, want: "r ann " + hash},
		{role: free, sent: longest, want: longest},
		{role: free, sent: longest + "n", error: "at most 1024 bytes"},
		{role: free, sent: "a\nAccepted publickey", error: "no control character"},
	} {
		ca.role(c.role).OK()
		if r := ca.sign(object{"key_id": c.sent}); r.Accepted(c.error) && ca.certificate(r).KeyId != c.want {
			t.Errorf("got the key id %s, want %s", ca.certificate(r).KeyId, c.want)
		}
	}
}

func TestOnlyKeysThatTheRoleAllowsAreSigned(t *testing.T) {
	ca := newCA(t)
	p384, err := ecdsa.GenerateKey(elliptic.P384(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	for lengths, allowed := range map[string]bool{`{"ec": [256, 384]}`: true, `{"ecdsa-sha2-nistp384": 0}`: true, `{"ec": 256, "rsa": 384}`: false,
		`{"ecdsa-sha2-nistp256": 384}`: false} {
		ca.Write("roles/r", `{"allow_user_certificates": true, "allowed_users": "*", "allowed_user_key_lengths": `+lengths+`}`).OK()
		want := map[bool]string{false: "type or size of key"}[allowed]
		ca.sign(object{"public_key": authorized(t, p384.Public())}).Accepted(want)
		ca.Write("issue/r", object{"valid_principals": "ann", "key_type": "ec", "key_bits": 384}).Accepted(want)
	}
	ca.role(nil).OK()
	padded := func(size int) string {
		return strings.TrimSpace(ca.userKey) + " " + strings.Repeat("c", size-len(ca.userKey))
	}
	ca.sign(object{"public_key": padded(16<<10 + 1)}).Fails("larger than the limit")
	for key, want := range map[string]string{padded(16 << 10): "", strings.Fields(ca.userKey)[1]: "", " \n": "missing public_key",
		base64.StdEncoding.EncodeToString([]byte("no key")): "not one SSH public key", strings.Fields(ca.userKey)[1] + "!": "not one SSH public key"} {
		ca.sign(object{"public_key": key}).Accepted(want)
	}
}

func TestAnIssuedKeyBelongsToItsCertificate(t *testing.T) {
	ca := newCA(t)
	seen := map[string]bool{}
	for _, c := range []struct {
		kind        string
		bits        int
		want, error string
	}{
		{kind: "ed25519", want: ssh.KeyAlgoED25519},
		{kind: "ssh-ed25519", want: ssh.KeyAlgoED25519},
		{kind: "ec", want: ssh.KeyAlgoECDSA256},
		{kind: "ecdsa-sha2-nistp521", bits: 256, want: ssh.KeyAlgoECDSA521},
		{bits: 2048, want: ssh.KeyAlgoRSA},
		{kind: "ec", bits: 224, error: "256, 384 or 521"},
		{kind: "dsa", error: "key_type must be"},
	} {
		r := ca.Write("issue/r", object{"valid_principals": "ann", "key_type": c.kind, "key_bits": c.bits})
		if !r.Accepted(c.error) {
			continue
		}
		signer, err := ssh.ParsePrivateKey([]byte(r.Get("private_key")))
		key := ca.certificate(r).Key
		if err != nil || issuerID(signer.PublicKey()) != issuerID(key) || key.Type() != c.want || seen[issuerID(key)] {
			t.Errorf("%+v: got a key of type %s that is not new, or not the certificate's (%v)", c, key.Type(), err)
		}
		seen[issuerID(key)] = true
	}
	for bits, want := range map[int]int{0: 4096, 3072: 3072, 4096: 4096, 8192: 8192} {
		if spec, err := specOf("rsa", engine.Int(bits)); spec.bits != want || err != nil {
			t.Errorf("got %+v, %v; want %d bits", spec, err, want)
		}
	}
	ca.Write("issue/r", object{"key_type": "ed25519"}).Invalid("empty valid principals")
}

func TestRolesAreChecked(t *testing.T) {
	ca := newCA(t)
	for _, c := range []struct {
		changes object
		want    string
	}{
		{object{"key_type": "CA", "allow_empty_principals": "", "algorithm_signer": "rsa-sha2-256"}, ""},
		{object{"allow_user_certificates": "", "allow_host_certificates": false}, "set allow_user_certificates"},
		{object{"ttl": "1h", "max_ttl": "1h"}, ""},
		{object{"ttl": "61m", "max_ttl": "1h"}, "longer than max_ttl"},
		{object{"allowed_user_key_lengths": object{"dsa": 1024}}, "allowed_user_key_lengths must be"},
		{object{"allowed_domains": "a,{{name}}", "allowed_domains_template": true}, "malformed"},
	} {
		ca.role(c.changes).Accepted(c.want)
	}
	ca.role(object{"allowed_users": "{{name}}"}).Warns("unless you set allowed_users_template")
	ca.Write("roles/r", `{"ttl": 5, "update_fields": "ttl"}`).OK()
	ca.Read("roles/r").Has("allowed_users={{name}}", "ttl=5", "key_type=ca", "algorithm_signer=default", "default_extensions={}")
	ca.role(object{"default_extensions": object{"permit-pty": ""}, "allow_subdomains": ""}).OK()
	ca.Read("roles/r").Has(`default_extensions={"permit-pty":""}`, "default_critical_options={}", "allowed_user_key_lengths={}")
	ca.Write("roles/ann@example.com", `{"allow_user_certificates": true}`).Warns()
	ca.List("roles").Has(`key_info={"ann@example.com":{"key_type":"ca"},"r":{"key_type":"ca"}}`)
}
