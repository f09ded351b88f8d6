package agent

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/command/consumer"
)

// issue returns a certificate for www.example that lives for 90 minutes, its CA and its key.
func issue(t *testing.T, age time.Duration) (cert, ca, key string) {
	public, private, keyErr := ed25519.GenerateKey(rand.Reader)
	start := time.Now().Add(-age)
	root := &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}, IsCA: true, BasicConstraintsValid: true}
	caDER, caErr := x509.CreateCertificate(rand.Reader, root, root, public, private)
	certDER, certErr := x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: pkix.Name{CommonName: "www.example"},
		DNSNames: []string{"xn--bcher-kva.example"}, NotBefore: start, NotAfter: start.Add(90 * time.Minute)}, root, public, private)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(keyErr, caErr, certErr, err); err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return encode("CERTIFICATE", certDER), encode("CERTIFICATE", caDER), encode("PRIVATE KEY", keyDER)
}

// After a restart, the certificate in the file is reused, without the cluster, if it is what the template would get.
func TestCertificateReuse(t *testing.T) {
	cert, ca, key := issue(t, time.Minute)
	oldCert, oldCA, oldKey := issue(t, 61*time.Minute)
	const all = "{{ .Cert }}{{ .CA }}{{ .Data.Key }}"
	for what, c := range map[string]struct {
		file, parts, field string
		reused             bool
	}{
		"whole":              {cert + ca + key, all, "", true},
		"with other text":    {"key: " + key + "cert: " + cert, "key: {{ .Key }}cert: {{ .Cert }}", "alt_names=Bücher.example", true},
		"only a certificate": {cert, "{{ .Cert }}", "", true},
		"due":                {oldCert + oldCA + oldKey, all, "", false},
		"without the key":    {cert + ca, all, "", false},
		"another key":        {cert + ca + oldKey, all, "", false},
		"without the CA":     {cert + oldCA + key, all, "", false},
		"a further name":     {cert + ca + key, all, "ip_sans=192.0.2.1", false},
		"another name":       {cert + ca + key, all, "common_name=api.example", false},
		"cut short":          {cert[:len(cert)/2], all, "", false},
	} {
		path := filepath.Join(t.TempDir(), "out")
		if err := os.WriteFile(path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		a := &agent{consumer: consumer.New(""), Tell: func(_ bool, text string) { t.Errorf("%s: %s", what, text) }, config: Config{Once: true, Templates: []Template{{
			Path: path, Contents: strings.NewReplacer("FIELD", c.field, "PARTS", c.parts).Replace(
				`{{ with pkiCert "pki/issue/web" "common_name=www.example" "FIELD" }}PARTS{{ end }}`)}}}}
		a.cache = a.openCache()
		r, err := a.newRenderer()
		if err != nil {
			t.Fatal(err)
		}
		if _, reused := (query{fields: []string{"common_name=www.example", c.field}, keptIn: r.templates[0]}).reuseCertificate(); reused != c.reused {
			t.Errorf("%s: reused: %t", what, reused)
		} else if reused {
			if err := r.round(t.Context()); err != nil { // Tell reports a changed file
				t.Errorf("%s: %v", what, err)
			}
		}
	}
}
