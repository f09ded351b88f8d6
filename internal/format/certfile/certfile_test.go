package certfile

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/smallstep/pkcs7"
	"software.sslmate.com/src/go-pkcs12"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// issued returns a key with its certificate, followed by that of its CA.
func issued() Contents {
	caKey, key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "ca"}, IsCA: true, BasicConstraintsValid: true}
	ca := must(x509.ParseCertificate(must(x509.CreateCertificate(rand.Reader, template, template, caKey.Public(), caKey))))
	leaf := must(x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{CommonName: "leaf"}}, ca, key.Public(), caKey))
	return Contents{Certificates: []*x509.Certificate{must(x509.ParseCertificate(leaf)), ca}, Keys: []crypto.Signer{key}}
}

func wantContents(t *testing.T, name string, file []byte, password string, want Contents) {
	t.Helper()
	got, err := Open(file, password)
	if err != nil || !bytes.Equal(must(got.PEM()), must(want.PEM())) {
		t.Errorf("%s: got %+v, %v; want %+v", name, got, err, want)
	}
}

func TestEveryFormatIsReadInBinaryAndInBase64(t *testing.T) {
	all := issued()
	leaf, ca, key := all.Certificates[0], all.Certificates[1], all.Keys[0]
	request := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, key))
	chain, p7 := Contents{Certificates: all.Certificates}, must(pkcs7.DegenerateCertificate(slices.Concat(leaf.Raw, ca.Raw)))
	for name, c := range map[string]struct {
		file []byte
		want Contents
	}{
		"a certificate":       {leaf.Raw, Contents{Certificates: all.Certificates[:1]}},
		"joined certificates": {slices.Concat(leaf.Raw, ca.Raw, []byte("\r\n")), chain},
		"a request":           {request, Contents{Requests: []*x509.CertificateRequest{must(x509.ParseCertificateRequest(request))}}},
		"PKCS #8":             {must(x509.MarshalPKCS8PrivateKey(key)), Contents{Keys: all.Keys}},
		"SEC 1":               {must(x509.MarshalECPrivateKey(key.(*ecdsa.PrivateKey))), Contents{Keys: all.Keys}},
		"a public key":        {leaf.RawSubjectPublicKeyInfo, Contents{PublicKeys: []crypto.PublicKey{key.Public()}}},
		"PKCS #7":             {p7, chain},
		"PKCS #7 in BER":      {slices.Concat([]byte{0x30, 0x80}, p7[4:], []byte{0, 0}), chain},
		"PKCS #12":            {must(all.PKCS12("secret")), all},
		"PKCS #12, CA first":  {must(pkcs12.LegacyRC2.Encode(key, ca, []*x509.Certificate{leaf}, "secret")), all},
		"a Java trust store":  {must(pkcs12.Modern2023.EncodeTrustStore(all.Certificates, "secret")), chain},
	} {
		text := base64.StdEncoding.EncodeToString(c.file)
		wantContents(t, name, c.file, "secret", c.want)
		wantContents(t, name+" in base64", []byte("\ufeff"+text[:64]+"\r\n  "+text[64:]+"\r\n"), "secret", c.want)
		if !IsPKCS12(c.file) && !bytes.Equal(PEM(c.file), must(c.want.PEM())) {
			t.Errorf("%s: PEM did not convert it", name)
		}
	}
}

func TestUnusableFilesNameTheCause(t *testing.T) {
	all := issued()
	store := must(all.PKCS12("secret"))
	if _, err := Open(store, "other"); !errors.Is(err, ErrPassword) {
		t.Errorf("a wrong password: %v", err)
	}
	for want, file := range map[string][]byte{
		"not accepted here":    store,
		"no certificate":       all.Certificates[0].Raw[:100],
		"truncated or damaged": must(all.PEM())[:100],
		"encrypted":            []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----"),
		"PEM block 1":          []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"),
		"base64":               nil,
	} {
		if _, err := Parse(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := all.PKCS12("pässword"); err == nil {
		t.Error("a password that Java rejects was accepted")
	}
	all.Keys = issued().Keys
	if _, err := all.PKCS12("secret"); err == nil {
		t.Error("the key of another certificate was accepted")
	}
}

func TestLargePKCS7HasALimitedDepth(t *testing.T) {
	certificates := bytes.Repeat(issued().Certificates[0].Raw, 200)
	file := must(pkcs7.DegenerateCertificate(certificates))
	if got := len(must(Parse(file)).Certificates); got != 200 {
		t.Errorf("got %d certificates, want 200", got)
	}
	nested := []byte{5, 0}
	for range 40 {
		nested = must(asn1.Marshal(asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: nested}))
	}
	file = must(asn1.Marshal(asn1.RawValue{Tag: asn1.TagSequence, IsCompound: true, Bytes: slices.Concat(file[4:], nested)}))
	if _, err := Parse(file); !errors.Is(err, ErrFormat) {
		t.Errorf("40 levels: %v", err)
	}
}

func TestPKCS12HasALimitedCost(t *testing.T) {
	all := issued()
	file := must(pkcs12.Modern2023.WithIterations(0x010203).Encode(all.Keys[0], all.Certificates[0], nil, "secret"))
	wantContents(t, "66,051 iterations", file, "secret", Contents{Certificates: all.Certificates[:1], Keys: all.Keys})
	for _, at := range []func(s, sep []byte) int{bytes.Index, bytes.LastIndex} { // of the certificates, and of the MAC
		costly := bytes.Clone(file)
		costly[at(file, []byte{asn1.TagInteger, 3, 1, 2, 3})+2] = 0x7f
		if _, err := Open(costly, "secret"); err == nil || !strings.Contains(err.Error(), "iterations") {
			t.Errorf("8 million iterations: %v", err)
		}
	}
}

// runner returns a function that runs a program in a folder with the files all.pem and all.p12.
func runner(t *testing.T, program string, all Contents) func(args string) []byte {
	path, dir := testenv.Program(t, program), t.TempDir()
	for name, file := range map[string][]byte{"all.pem": must(all.PEM()), "all.p12": must(all.PKCS12("secret"))} {
		if err := os.WriteFile(filepath.Join(dir, name), file, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return func(args string) []byte {
		t.Helper()
		cmd := exec.Command(path, strings.Fields(args)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PASSWORD=secret")
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s %s: %v\n%s", program, args, err, out)
		}
		return out
	}
}

func TestOpenSSLReadsAndWritesTheSameFiles(t *testing.T) {
	all := issued()
	openssl, chain := runner(t, "openssl", all), Contents{Certificates: all.Certificates}
	for args, want := range map[string]Contents{
		"pkcs12 -in all.p12 -nodes -passin env:PASSWORD":           all,
		"pkcs12 -export -in all.pem -passout env:PASSWORD":         all,
		"pkcs12 -export -legacy -in all.pem -passout env:PASSWORD": all,
		"crl2pkcs7 -nocrl -certfile all.pem":                       chain,
		"crl2pkcs7 -nocrl -certfile all.pem -outform DER":          chain,
	} {
		wantContents(t, args, openssl(args), "secret", want)
	}
}

func TestJavaOpensPKCS12(t *testing.T) {
	all := issued()
	out := runner(t, "keytool", all)("-list -rfc -keystore all.p12 -storepass:env PASSWORD")
	if !bytes.Contains(out, []byte("PrivateKeyEntry")) {
		t.Errorf("keytool found no key:\n%s", out)
	}
	if HasAlias(must(all.PKCS12("secret"))) {
		t.Error("a new file has an alias")
	}
	store := filepath.Join(t.TempDir(), "java.p12")
	runner(t, "keytool", all)("-genkeypair -alias tomcat -keyalg EC -dname CN=a -storepass:env PASSWORD -keystore " + store)
	if !HasAlias(must(os.ReadFile(store))) {
		t.Error("keytool's file has no alias")
	}
	wantContents(t, "keytool", out, "", Contents{Certificates: all.Certificates})
}
