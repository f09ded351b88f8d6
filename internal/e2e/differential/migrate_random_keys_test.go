package differential

import (
	"bytes"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
)

// An operation is something that an application does, and that works at Vault.
type operation struct {
	name  string
	paths []string // a finding at one of these explains why it fails
	works func(server) bool
}

// A company is a random set-up of PKI, SSH and transit at Vault.
type company struct {
	generator
	conclave   server
	operations []operation
	repairs    []func() // what the report advises
}

func (c *company) does(name string, works func(server) bool, paths ...string) {
	c.operations = append(c.operations, operation{name, paths, works})
}

func (c *company) maybe() bool { return c.IntN(2) == 0 }

// signedBy reports whether a CA has signed a certificate. Both are in PEM.
func signedBy(certificate, ca string) bool {
	var parsed []*x509.Certificate
	for _, text := range []string{certificate, ca} {
		if block, _ := pem.Decode([]byte(text)); block != nil {
			if one, err := x509.ParseCertificate(block.Bytes); err == nil {
				parsed = append(parsed, one)
			}
		}
	}
	return len(parsed) == 2 && parsed[0].CheckSignatureFrom(parsed[1]) == nil
}

// authority gives a mount a root, or an intermediate of another mount's root. key is empty if it cannot be exported.
func (c *company) authority(mount, parent string) (certificate, key string) {
	body := object{"common_name": mount + " CA", "key_type": "ec", "ttl": "240h", "key_name": "first"}
	if parent == "" {
		root := c.vault.write(mount+"/root/generate/"+c.one("internal", "exported"), body)
		return root.text("certificate"), root.text("private_key")
	}
	request := c.vault.write(mount+"/intermediate/generate/"+c.one("internal", "exported"), body)
	certificate = c.vault.write(parent+"/root/sign-intermediate", object{"csr": request.text("csr"), "ttl": "120h"}).text("certificate")
	c.vault.write(mount+"/intermediate/set-signed", object{"certificate": certificate})
	return certificate, request.text("private_key")
}

func (c *company) pki(mount, parent string) {
	v := c.vault
	v.write("sys/mounts/"+mount, object{"type": "pki"})
	if c.maybe() {
		v.write(mount+"/config/urls", object{"crl_distribution_points": v.address + "/v1/" + mount + "/crl"})
	}
	if c.maybe() {
		v.write(mount+"/config/auto-tidy", object{"enabled": true, c.one("tidy_cert_store", "tidy_expired_issuers"): true})
	}
	ca, key := c.authority(mount, parent)
	id := v.read(mount + "/config/issuers").text("default")
	issuer, request := mount+"/issuer/"+id, object{"common_name": "www.example.com", "ttl": "1h"}
	v.write(issuer, object{"issuer_name": "first"})
	for _, name := range []string{"a", "b"} {
		role := mount + "/roles/" + name
		v.write(role, object{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": c.one("ec", "ed25519"),
			"issuer_ref": c.one("default", "first", id), "no_store": name == "b" && c.maybe(), "generate_lease": name == "b" && c.maybe()})
		issue := func(s server) string { return s.try("POST", mount+"/issue/"+name, request).text("certificate") }
		c.does("issue with "+role, func(s server) bool { return issue(s) != "" }, role, issuer)
		c.does("issue under the old CA with "+role, func(s server) bool { return signedBy(issue(s), ca) }, role, issuer)
	}
	kept, revoked := v.write(mount+"/issue/a", request), v.write(mount+"/issue/a", request).text("serial_number")
	v.write(mount+"/revoke", object{"serial_number": revoked})
	path := mount + "/cert/" + kept.text("serial_number")
	c.does("read "+path, func(s server) bool { return signedBy(s.try("GET", path, nil).text("certificate"), ca) }, path)
	c.does("fetch the CA of "+mount, func(s server) bool {
		return signedBy(kept.text("certificate"), s.try("GET", issuer+"/json", nil).text("certificate"))
	})
	c.does("find a revocation in the CRL of "+mount, func(s server) bool { return inCRL(s.try("GET", issuer+"/crl", nil).text("crl"), revoked) }, issuer)
	c.repairs = append(c.repairs, func() {
		if key != "" {
			c.conclave.write(mount+"/keys/import", object{"pem_bundle": key})
			return
		}
		next := c.conclave.write(mount+"/root/generate/internal", object{"common_name": mount + " CA 2", "key_type": "ec", "ttl": "240h"}).text("issuer_id")
		c.conclave.write(mount+"/config/issuers", object{"default": next})
		role := c.conclave.read(mount + "/roles/a").Data
		role["issuer_ref"] = next
		c.conclave.write(mount+"/roles/a", role)
	})
}

func inCRL(text, serial string) bool {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return false
	}
	crl, err := x509.ParseRevocationList(block.Bytes)
	return err == nil && slices.ContainsFunc(crl.RevokedCertificateEntries, func(e x509.RevocationListEntry) bool {
		return fmt.Sprintf("%x", e.SerialNumber.Bytes()) == strings.ReplaceAll(serial, ":", "")
	})
}

// sshKey returns a new key pair in OpenSSH's formats.
func sshKey(t *testing.T) (public, private string) {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		t.Fatal(err)
	}
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(ssh.MarshalAuthorizedKey(signer.PublicKey())), string(pem.EncodeToMemory(block))
}

func (c *company) ssh(mount string) {
	v, config := c.vault, mount+"/config/ca"
	public, private := sshKey(v.t)
	user, _ := sshKey(v.t)
	v.write("sys/mounts/"+mount, object{"type": "ssh"})
	v.write(config, object{"public_key": public, "private_key": private})
	for _, name := range []string{"a", "b"} {
		role, principal := mount+"/roles/"+name, c.one("ubuntu", "ubuntu", "")
		v.write(role, object{"key_type": "ca", "allow_user_certificates": true, "allowed_users": "ubuntu", "default_user": principal,
			"allow_empty_principals": principal == "", "ttl": "10m"})
		signer := func(s server) []byte {
			signed, _, _, _, _ := ssh.ParseAuthorizedKey([]byte(s.try("POST", mount+"/sign/"+name, object{"public_key": user}).text("signed_key")))
			if certificate, ok := signed.(*ssh.Certificate); ok {
				return ssh.MarshalAuthorizedKey(certificate.SignatureKey)
			}
			return nil
		}
		c.does("sign with "+role, func(s server) bool { return signer(s) != nil }, role, config)
		c.does("sign under the old CA with "+role, func(s server) bool { return bytes.Equal(signer(s), []byte(public)) }, role, config)
	}
	role := mount + "/roles/otp"
	if c.maybe() {
		v.write(role, object{"key_type": "otp", "default_user": "ubuntu", "cidr_list": "127.0.0.0/8"})
		c.does("get a password from "+role, func(s server) bool { return s.try("POST", mount+"/creds/otp", object{"ip": "127.0.0.1"}).ok() }, role)
	}
	c.repairs = append(c.repairs, func() {
		if c.maybe() {
			c.conclave.write(config, object{"public_key": public, "private_key": private})
		} else {
			c.conclave.write(mount+"/issuers", object{"key_type": "ed25519"})
		}
	})
}

func (c *company) transitKey(name string) {
	v, key, kind := c.vault, "transit/keys/"+name, c.one("aes256-gcm96", "aes128-gcm96", "chacha20-poly1305", "ed25519", "ecdsa-p256")
	signs, text := strings.HasPrefix(kind, "e"), base64.StdEncoding.EncodeToString([]byte(name))
	derived, context := !signs && c.maybe(), ""
	if derived {
		context = text
	}
	v.write(key, object{"type": kind, "derived": derived, "convergent_encryption": derived && c.maybe(), "exportable": c.IntN(4) > 0,
		"allow_plaintext_backup": c.maybe(), "auto_rotate_period": c.one("0", "720h")})
	produce := func(s server) string {
		if signs {
			return s.try("POST", "transit/sign/"+name, object{"input": text}).text("signature")
		}
		return s.try("POST", "transit/encrypt/"+name, object{"plaintext": text, "context": context}).text("ciphertext")
	}
	accepts := func(s server, output string) bool {
		if signs {
			return s.try("POST", "transit/verify/"+name, object{"input": text, "signature": output}).Data["valid"] == true
		}
		return s.try("POST", "transit/decrypt/"+name, object{"ciphertext": output, "context": context}).text("plaintext") == text
	}
	old, mac := produce(v), v.write("transit/hmac/"+name, object{"input": text}).text("hmac")
	for range c.IntN(3) {
		v.write(key+"/rotate", nil)
	}
	c.does("read old data of "+key, func(s server) bool { return accepts(s, old) }, key)
	c.does("verify an HMAC of "+key, func(s server) bool {
		return s.try("POST", "transit/verify/"+name, object{"input": text, "hmac": mac}).Data["valid"] == true
	}, key)
	c.does("write new data with "+key, func(s server) bool {
		output := produce(s)
		if output != "" && !accepts(v, output) {
			s.t.Errorf("%s has another key under the name %s", s.name, name)
		}
		return output != ""
	}, key)
	if c.maybe() {
		c.repairs = append(c.repairs, func() { v.write(key+"/config", object{"exportable": true, "allow_plaintext_backup": true}) })
	}
}

// working returns the operations that work at a server.
func (c *company) working(s server) (names []string) {
	for _, o := range c.operations {
		if o.works(s) {
			names = append(names, o.name)
		}
	}
	return names
}

// Real requests are the oracle. The dry run names whatever works before a migration and not after it, and later runs break nothing
// that works, also after the advised repairs.
func TestRandomSetUpsWithKeys(t *testing.T) {
	t.Parallel()
	for seed := range uint64(*setUps) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			p := newPair(t)
			c := &company{Rand: rand.New(rand.NewPCG(seed, 1)), vault: p.vault, conclave: p.conclave}
			c.pki("root", "")
			c.pki("team/pki", c.one("root", "root", ""))
			c.ssh("ssh")
			c.ssh("team/ssh")
			p.vault.write("sys/mounts/transit", object{"type": "transit"})
			for i := range 5 {
				c.transitKey(fmt.Sprint("key", i))
			}
			before, plan := c.working(p.vault), p.migration("--dry-run")
			first, after := p.migration(), c.working(p.conclave)
			if first.code != plan.code {
				t.Errorf("the dry run exits with %d, and the run with %d:\n%s", plan.code, first.code, first)
			}
			for _, o := range c.operations {
				if !slices.Contains(before, o.name) {
					t.Errorf("Vault cannot %s", o.name)
				} else if !slices.Contains(after, o.name) && !slices.ContainsFunc(o.paths, func(path string) bool { return plan.names(path) }) {
					t.Errorf("Conclave cannot %s, which the dry run omits:\n%s", o.name, plan)
				}
			}
			counts := []int{len(before), len(after)}
			for round, args := range [][]string{nil, {"--overwrite"}, nil, {"--overwrite"}, {"--overwrite", "--prune", "--yes"}} {
				if round == 2 {
					for _, repair := range c.repairs {
						repair()
					}
					after = c.working(p.conclave)
				}
				r, now := p.migration(args...), c.working(p.conclave)
				if broken := slices.DeleteFunc(after, func(name string) bool { return slices.Contains(now, name) }); len(broken) > 0 {
					t.Errorf("after round %d %v, Conclave can no longer %q:\n%s", round, args, broken, r)
				}
				after, counts = now, append(counts, len(now))
			}
			t.Logf("operations that work at Vault, and after each run: %v", counts)
			if len(after) <= counts[1] {
				t.Error("the repairs have had no effect")
			}
		})
	}
}
