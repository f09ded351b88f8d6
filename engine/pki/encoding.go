package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"math/big"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
)

// PEM block types.
const (
	certificateBlock = "CERTIFICATE"
	csrBlock         = "CERTIFICATE REQUEST"
	crlBlock         = "X509 CRL"
)

// maxPEMBytes limits a CSR, a key or a bundle.
const maxPEMBytes = 256 << 10

// toPEM has no final newline, as in Vault.
func toPEM(block string, der []byte) string {
	return strings.TrimSpace(string(pem.EncodeToMemory(&pem.Block{Type: block, Bytes: der})))
}

// pemFile returns certificates as the contents of a file.
func pemFile(certificates ...[]byte) (file []byte) {
	for _, der := range certificates {
		file = append(file, pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der})...)
	}
	return file
}

// formats is how a response encodes certificates and keys.
type formats struct {
	Format           engine.Text `json:"format" doc:"pem (default), der (in base64), or pem_bundle, which adds the key and the chain to the certificate"`
	PrivateKeyFormat engine.Text `json:"private_key_format" doc:"pkcs8; default: PKCS #1 for RSA keys, SEC 1 for EC keys"`
}

func (f formats) check() error {
	switch {
	case !slices.Contains([]engine.Text{"", "pem", "der", "pem_bundle"}, f.Format):
		return engine.Invalid("format must be pem, der or pem_bundle")
	case !slices.Contains([]engine.Text{"", "pem", "der", "pkcs8"}, f.PrivateKeyFormat):
		return engine.Invalid("private_key_format must be der, pem or pkcs8")
	}
	return nil
}

func (f formats) encode(block string, der []byte) string {
	if f.Format == "der" {
		return base64.StdEncoding.EncodeToString(der)
	}
	return toPEM(block, der)
}

func (f formats) chain(certificates [][]byte) []string {
	out := []string{}
	for _, der := range certificates {
		out = append(out, f.encode(certificateBlock, der))
	}
	return out
}

// bundle returns main, and for the format pem_bundle also the key before it and the chain after it.
func (f formats) bundle(key, main string, chain ...string) string {
	if f.Format != "pem_bundle" {
		return main
	}
	return strings.TrimSpace(strings.Join(append([]string{key, main}, chain...), "\n"))
}

// An exportedKey is a private key in a response.
type exportedKey struct {
	PrivateKey     string `json:"private_key,omitempty" secret:"true" doc:"the private key; it is returned only this once"`
	PrivateKeyType string `json:"private_key_type,omitempty" doc:"rsa, ec or ed25519"`
}

func (f formats) export(key crypto.Signer) (exportedKey, error) {
	spec, err := specOf(key.Public())
	if err != nil {
		return exportedKey{}, err
	}
	var block string
	var der []byte
	switch k := key.(type) {
	case *rsa.PrivateKey:
		block, der = "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(k)
	case *ecdsa.PrivateKey:
		block = "EC PRIVATE KEY"
		der, err = x509.MarshalECPrivateKey(k)
	}
	if block == "" || f.PrivateKeyFormat == "pkcs8" {
		block = "PRIVATE KEY"
		der, err = x509.MarshalPKCS8PrivateKey(key)
	}
	return exportedKey{f.encode(block, der), spec.Type}, err
}

// A bundle is the contents of a field.
type bundle struct {
	certificates []*x509.Certificate
	keys         []crypto.Signer
	csrs         []*x509.CertificateRequest
}

// parseBundle reads a field in PEM, or with DER or PKCS #7 in base64.
func parseBundle(field string, text engine.Text) (bundle, error) {
	if len(text) > maxPEMBytes {
		return bundle{}, &engine.TooLargeError{What: field, Bytes: len(text), Limit: maxPEMBytes}
	}
	all, err := certfile.Parse([]byte(text))
	return bundleOf(field, all, err)
}

// bundleOf converts the result of reading a field.
func bundleOf(field string, all certfile.Contents, err error) (b bundle, _ error) {
	switch {
	case errors.Is(err, certfile.ErrFormat):
		return b, engine.Invalid("%s has no PEM data, and no certificate, CSR or key in base64; on the command line, name a file as @FILE", field)
	case errors.Is(err, certfile.ErrPassword):
		return b, engine.Invalid("cannot read %s: %v: send it in the field password", field, err)
	case err != nil:
		return b, engine.Invalid("cannot read %s: %v", field, err)
	case len(all.PublicKeys) > 0:
		return b, engine.Invalid("%s has a public key, which is not a valid certificate, CSR or private key", field)
	}
	return bundle{all.Certificates, all.Keys, all.Requests}, nil
}

// parseCertificate reads the leaf of a chain, or else its lowest CA. PKCS #7 has no order.
func parseCertificate(field string, text engine.Text) (*x509.Certificate, error) {
	b, err := parseBundle(field, text)
	if err != nil {
		return nil, err
	}
	if len(b.certificates) == 0 {
		return nil, engine.Invalid("%s has a private key or a CSR instead of a certificate", field)
	}
	if at := slices.IndexFunc(b.certificates, func(c *x509.Certificate) bool { return !c.IsCA }); at >= 0 {
		return b.certificates[at], nil
	}
	at := slices.IndexFunc(b.certificates, func(ca *x509.Certificate) bool {
		return !slices.ContainsFunc(b.certificates, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawIssuer, ca.RawSubject) && !bytes.Equal(c.RawSubject, ca.RawSubject)
		})
	})
	return b.certificates[max(at, 0)], nil
}

// parseCSR reads the field csr.
func parseCSR(text engine.Text) (*x509.CertificateRequest, error) {
	b, err := parseBundle("csr", text)
	if err != nil {
		return nil, err
	}
	if len(b.csrs) != 1 {
		return nil, engine.Invalid("csr must have exactly one certificate signing request")
	}
	return b.csrs[0], checkCSR(b.csrs[0])
}

// checkCSR checks that the key is strong, and that the sender has it.
func checkCSR(csr *x509.CertificateRequest) error {
	if _, err := specOf(csr.PublicKey); err != nil {
		return err
	}
	if csr.CheckSignature() != nil {
		return engine.Invalid("the CSR's signature is invalid: generate it again")
	}
	return nil
}

// A serial is a serial number in lower-case hex, with whole bytes and no separators.
type serial string

// maxSerialBytes leaves room for imported certificates that exceed the 20 bytes of RFC 5280.
const maxSerialBytes = 32

// negativeMark precedes a negative serial number. A minus sign would be a separator in the path of a CRL entry.
const negativeMark = "n"

func serialOf(n *big.Int) serial {
	if n.Sign() < 0 {
		return serial(negativeMark + hex.EncodeToString(n.Bytes()))
	}
	return serial(cmp.Or(hex.EncodeToString(n.Bytes()), "00"))
}

// parseSerial accepts hex with colons, hyphens or neither, as Vault and OpenSSL print it.
func parseSerial(text string) (serial, error) {
	digits := strings.NewReplacer(":", "", "-", "").Replace(strings.TrimSpace(text))
	n, ok := new(big.Int).SetString(digits, 16)
	if !ok || len(digits) > 2*maxSerialBytes {
		return "", engine.Invalid("a serial number is hexadecimal, such as 1f:a0:3c")
	}
	if strings.HasPrefix(strings.TrimSpace(text), "-") {
		n.Neg(n)
	}
	return serialOf(n), nil
}

func (s serial) number() *big.Int {
	n, _ := new(big.Int).SetString(strings.Replace(string(s), negativeMark, "-", 1), 16)
	return n
}

// colons returns the form that clients expect.
func (s serial) colons() string {
	if digits, negative := strings.CutPrefix(string(s), negativeMark); negative {
		return "-" + serial(digits).colons()
	}
	var pairs []string
	for pair := range slices.Chunk([]byte(s), 2) {
		pairs = append(pairs, string(pair))
	}
	return strings.Join(pairs, ":")
}

func colonHex(p []byte) string { return serial(hex.EncodeToString(p)).colons() }
