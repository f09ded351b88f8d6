package cert

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// certificateList is a CRL of version 1 or 2 (RFC 5280, section 5.1). x509.ParseRevocationList rejects version 1, which is
// OpenSSL's default, and pkix.CertificateList loses the encoding of the issuer.
type certificateList struct {
	Content struct {
		Version    int `asn1:"optional"`
		Algorithm  pkix.AlgorithmIdentifier
		Issuer     asn1.RawValue
		ThisUpdate time.Time
		NextUpdate time.Time `asn1:"optional"`
		// Rest is the revoked certificates, or the extensions if there are none. As an optional field of its own type, a malformed
		// list could pass for a missing one.
		Rest asn1.RawValue `asn1:"optional"`
	}
	Algorithm pkix.AlgorithmIdentifier
	Signature asn1.BitString
}

// maxCRLs bounds the CRLs in one file.
const maxCRLs = 64

var errCRL = engine.Invalid("the field \"crl\" must have 1 to 64 complete CRLs in PEM or in base64-encoded DER, and no certificate or key")

// parseCRLs returns all CRLs of a file, or an error: a skipped CRL would let its certificates log in.
func parseCRLs(file string) (all []revoked, _ error) {
	der, ok := decodeCRLs(file)
	if !ok || len(der) == 0 {
		return nil, errCRL
	}
	for len(der) > 0 {
		var crl certificateList
		var entries []pkix.RevokedCertificate
		rest, err := asn1.Unmarshal(der, &crl)
		if next := crl.Content.Rest; err == nil && next.FullBytes != nil && next.Class == asn1.ClassUniversal {
			_, err = asn1.Unmarshal(next.FullBytes, &entries)
		}
		if err != nil || len(all) == maxCRLs {
			return nil, errCRL
		}
		r := revoked{Issuer: crl.Content.Issuer.FullBytes}
		for _, e := range entries {
			r.Serials = append(r.Serials, e.SerialNumber.String())
		}
		slices.Sort(r.Serials)
		all, der = append(all, r), rest
	}
	return all, nil
}

// decodeCRLs returns the concatenated DER of a file. Each PEM block is decoded on its own, because pem.Decode skips one that is
// damaged, or follows a byte-order mark.
func decodeCRLs(file string) (der []byte, ok bool) {
	const begin, end = "-----BEGIN", "-----END"
	text := string(textfile.PEM([]byte(file)))
	parts := strings.Split(text, begin)
	if len(parts) == 1 {
		der, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
		return der, err == nil
	}
	// A zero byte means that a part of the file is UTF-16.
	if strings.Count(text, end) != len(parts)-1 || strings.Contains(text, "\x00") {
		return nil, false
	}
	for _, part := range parts[1:] {
		block, _ := pem.Decode([]byte(begin + strings.ReplaceAll(part, "\ufeff", "")))
		if block == nil {
			return nil, false
		}
		der = append(der, block.Bytes...)
	}
	return der, true
}
