package main

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"maps"
	"math/big"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/internal/museum"
)

// trustKey makes the auth methods trust the fixture's key. Its certificates are valid on any date.
func (c *collector) trustKey() {
	from, until := time.Unix(0, 0), time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	ca := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "machines"}, NotBefore: from, NotAfter: until,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign, SubjectKeyId: []byte{1}}
	issue := func(template *x509.Certificate) []byte {
		der, err := x509.CreateCertificate(rand.Reader, template, ca, c.key.Public(), c.key)
		c.Fail(err)
		return der
	}
	serials := map[string]*big.Int{"web": big.NewInt(2), "revoked": big.NewInt(3)}
	for name, serial := range serials {
		c.Certificates[name] = issue(&x509.Certificate{SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: from, NotAfter: until,
			DNSNames: []string{name + ".museum"}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	}
	crl, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: from, NextUpdate: until,
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: serials["revoked"], RevocationTime: from}}}, ca, c.key)
	c.Fail(err)
	caPEM, publicKeys := encodePEM("CERTIFICATE", issue(ca)), []string{josetest.PEM(c.key.Public())}
	c.Write("root", "auth/hosts/certs/web", object{"certificate": caPEM, "allowed_dns_sans": "*.museum", "token_policies": "reader"})
	c.Write("root", "auth/hosts/crls/revoked", object{"crl": encodePEM("X509 CRL", crl)})
	c.Write("root", "auth/amazon/config/certificate/region", object{"aws_public_cert": caPEM, "type": "identity"})
	c.Write("root", "auth/pods/config", object{"disable_token_review": true, "pem_keys": publicKeys})
	c.Write("root", "auth/services/config", object{"jwt_validation_pubkeys": publicKeys, "bound_issuer": "museum"})
}

func encodePEM(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

// logins creates the records that logins write, such as certificate chains, EC2 nonces and shared tokens.
func (c *collector) logins() {
	for _, mount := range slices.Sorted(maps.Keys(museum.Logins)) {
		c.KeepToken(mount, museum.Logins[mount](c.Session))
		c.expect(mount, "secret/data/app/db", nil, appSecret)
		if mount != "hosts" && mount != "pods" { // their renewals need a client certificate and the Kubernetes API
			c.expect(mount, "auth/token/renew-self", object{}, `{"policies": ["reader"]}`)
		}
	}
	museum.Logins["pods"](c.Session) // a second holder, so the token survives one revocation
	c.expect("pods", "auth/token/revoke-self", object{}, `{}`)
	c.expect("pods", "secret/data/app/db", nil, appSecret)
	replay := c.EC2Login("another nonce")
	c.expectRejected("", replay.Path, replay.Body, denied)
}

// user creates a userpass user with an entity, and keeps a token under the same name.
func (c *collector) user(name, policies string) {
	password := "password of " + name
	c.Write("root", "auth/people/users/"+name, object{"password": password, "token_policies": policies})
	c.Write("root", "identity/entity/name/"+name, object{})
	c.Write("root", "identity/entity-alias", object{"canonical_id": name, "mount_accessor": "people", "name": name})
	c.KeepToken(name, c.Write("", "auth/people/login/"+name, object{"password": password}))
}

// passwords covers a login, an invitation and a lockout.
func (c *collector) passwords() {
	right, wrong := object{"password": "correct horse"}, object{"password": "wrong"}
	c.KeepToken("ada", c.Write("", "auth/people/login/ada", right))
	c.expect("", "auth/people/login/ada", right, `{"policies": ["reader"]}`)
	c.expectRejected("", "auth/people/login/ada", wrong, invalid)

	code := c.Field(c.Write("root", "auth/people/invite/di", object{}), "code")
	c.expect("", "auth/people/invitation/di", object{"code": code, "password": "chosen after the upgrade"}, `{}`)

	c.Write("root", "auth/people/users/locked", right)
	for range 5 {
		c.Fail(c.Compare(museum.Exhibit{Path: "auth/people/login/locked", Body: wrong, Refused: invalid}))
	}
	c.expectRejected("", "auth/people/login/locked", right, denied)
}

// suspensions leaves one user suspended, and reinstates another, whose batch token must stay revoked.
func (c *collector) suspensions() {
	password := object{"password": "left the company"}
	c.KeepToken("bob", c.Write("", "auth/people/login/bob", password))
	c.Write("root", "sys/identity/off/bob", object{})
	c.expectRejected("bob", "secret/data/app/db", nil, badToken)
	c.expectRejected("", "auth/people/login/bob", password, denied)

	c.Write("root", "auth/people/users/ed", object{"password": password["password"], "token_policies": "reader", "token_type": "batch"})
	c.KeepToken("ed", c.Write("", "auth/people/login/ed", password))
	c.Write("root", "sys/identity/off/ed", object{})
	c.delete("sys/identity/off/ed")
	c.expectRejected("ed", "secret/data/app/db", nil, badToken)
}

// mfa comes late, because a pending login and an MFA proof expire within minutes. It uses no TOTP code: that would
// make the codes of all earlier dates invalid.
func (c *collector) mfa() {
	c.Values["TOTP URL"] = c.Field(c.Write("root", "identity/mfa/method/totp/admin-generate", object{"method_id": "app", "entity_id": "cy"}), "url")
	c.Values["pending login"] = c.Field(c.Write("", "auth/people/login/cy", object{"password": "by a group"}), "mfa_requirement.mfa_request_id")
	c.expect("", "auth/people/login/cy", object{"password": "by a group"}, `{"mfa_requirement": {}}`)

	c.policy("with-mfa", `path "secret/data/app/*" {
  capabilities = ["read"]
  mfa_methods  = ["app"]
}`)
	c.user("fay", "with-mfa")
	c.KeepToken("fay without MFA", c.Write("", "auth/people/login/fay", object{"password": "password of fay"}))
	publicKey, err := x509.MarshalPKIXPublicKey(c.key.Public())
	c.Fail(err)
	c.Write("fay", "sys/mfa/self/app/passkeys/"+museum.PasskeyID, object{"name": "laptop", "public_key": publicKey})
	c.ProvePasskey("fay")
	c.expect("fay", "secret/data/app/db", nil, appSecret)
	c.expectRejected("fay without MFA", "secret/data/app/db", nil, denied)
}
