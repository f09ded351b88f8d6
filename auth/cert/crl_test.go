package cert_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/cert"
	"github.com/conclave-secrets/conclave/auth/cert/certtest"
)

func derOf(text string) []byte {
	block, _ := pem.Decode([]byte(text))
	return block.Bytes
}

// version1 returns a CRL without a version and extensions that revokes c.
func version1(t *testing.T, c *x509.Certificate) string {
	algorithm, now := pkix.AlgorithmIdentifier{Algorithm: []int{1, 2, 840, 10045, 4, 3, 2}}, time.Now().UTC()
	der, err := asn1.Marshal([]any{[]any{algorithm, asn1.RawValue{FullBytes: c.RawIssuer}, now, []any{[]any{c.SerialNumber, now}}},
		algorithm, asn1.BitString{}})
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
}

func TestEveryCRLOfAFileCounts(t *testing.T) {
	other, own := root.Revoke(root.Issue(certtest.Named("db"))), between.Revoke(web)
	for name, file := range map[string]string{
		"version 1":                version1(t, web.Chain[0]),
		"DER":                      base64.StdEncoding.EncodeToString(derOf(own)) + "\n",
		"two in DER":               base64.StdEncoding.EncodeToString(append(derOf(other), derOf(own)...)),
		"the first of two":         own + "a comment\n" + other,
		"behind a byte-order mark": "\ufeff" + other + "\ufeff" + strings.ReplaceAll(own, "\n", "\r\n"),
		"on the other's last line": strings.TrimSpace(other) + own,
	} {
		m := trusting(t, cert.New(time.Now), nil)
		m.Must(t, dice, write("crls/a", fields{"crl": file}))
		if why(t, m, login(web, "")) != "the certificate is revoked" {
			t.Errorf("%s: the certificate is not revoked", name)
		}
	}
	m := trusting(t, cert.New(time.Now), nil)
	for name, file := range map[string]string{
		"empty": "", "blank": "\n", "truncated": other + own[:100], "without its beginning": other + own[30:],
		"damaged": strings.Replace(own, "\nM", "\n!", 1) + other, "with a certificate": other + root.PEM(), "too many": strings.Repeat(other, 65),
		"partly UTF-16": other + strings.Join(strings.Split(own, ""), "\x00"),
	} {
		authtest.Wants(t, name, authtest.Try(m, write("crls/a", fields{"crl": file})), "invalid", `"crl"`)
	}
}

func TestSerialsAreRevokedForEveryIssuer(t *testing.T) {
	m, serial := trusting(t, cert.New(time.Now), nil), web.Chain[0].SerialNumber.String()
	m.Must(t, dice, write("crls/a", fields{"serials": []string{}}))
	if why(t, m, login(web, "")) != "" {
		t.Error("an empty list revokes the certificate")
	}
	shown := authtest.Data(t, m.Must(t, dice, write("crls/a", fields{"serials": []string{"0" + serial}}), authtest.Read("crls/a")))
	if got := fmt.Sprint(shown["serials"]); got != "map["+serial+":map[]]" || why(t, m, login(web, "")) != "the certificate is revoked" {
		t.Errorf("the list has %s, and the certificate is not revoked", got)
	}
	for _, body := range []fields{{"serials": "4d:01"}, {"serials": strings.Repeat("1", 129)}, {"serials": strings.Repeat("1,", 10_001)},
		{"serials": "1", "crl": root.Revoke(web)}} {
		authtest.Wants(t, "a wrong list", authtest.Try(m, write("crls/a", body)), "invalid", "serial")
	}
}
