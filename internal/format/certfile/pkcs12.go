package certfile

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// pkcs12Start matches the start of a file in hex: a sequence with the version 3 and content of the type "data" (RFC 7292, section 4).
var pkcs12Start = lazyregexp.New(`^30(..){1,5}02010330(..){1,5}06092a864886f70d010701`)

// IsPKCS12 reports whether a file is PKCS #12, in binary or in base64.
func IsPKCS12(file []byte) bool {
	der := binary(file)
	return pkcs12Start.Match(fmt.Appendf(nil, "%.32x", der))
}

// HasAlias reports whether the key in a PKCS #12 file has a name, as in every file that keytool has written. The attribute friendlyName
// of a key is outside the encrypted parts.
func HasAlias(file []byte) bool {
	const friendlyName = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x14"
	return bytes.Contains(binary(file), []byte(friendlyName))
}

// openPKCS12 reads a key with its certificates, or a trust store of Java. The key's certificate comes first.
func openPKCS12(der []byte, password string) (Contents, error) {
	if iterations(der, maxDepth) > maxIterations {
		return Contents{}, fmt.Errorf("it is a PKCS #12 file with more than %d iterations: export it again with fewer", maxIterations)
	}
	key, first, others, err := pkcs12.DecodeChain(der, password)
	if errors.Is(err, pkcs12.ErrIncorrectPassword) {
		return Contents{}, ErrPassword
	}
	if err != nil {
		if trusted, err := pkcs12.DecodeTrustStore(der, password); err == nil && len(trusted) > 0 {
			return Contents{Certificates: trusted}, nil
		}
		return Contents{}, fmt.Errorf("it is a PKCS #12 file of an unsupported kind (%v): convert it with 'openssl pkcs12 -nodes'", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return Contents{}, errors.New("its private key is not an RSA, EC or Ed25519 key")
	}
	return Contents{Certificates: ownFirst(signer, append([]*x509.Certificate{first}, others...)), Keys: []crypto.Signer{signer}}, nil
}

// maxIterations takes a few seconds. Common programs use 2,000 to 600,000 for each of three keys.
const maxIterations = 4_000_000

// iterations adds up the iteration counts outside the encrypted parts of a file. Each is an integer that follows its salt.
func iterations(der []byte, depth int) (sum int64) {
	for previous := 0; depth > 0; {
		var value asn1.RawValue
		rest, err := asn1.Unmarshal(der, &value)
		if err != nil {
			break
		}
		var count int64
		if value.IsCompound || value.Tag == asn1.TagOctetString {
			sum += iterations(value.Bytes, depth-1)
		} else if _, err := asn1.Unmarshal(value.FullBytes, &count); err == nil && previous == asn1.TagOctetString {
			sum += min(max(count, 0), maxIterations+1)
		}
		der, previous = rest, value.Tag
	}
	return sum
}

func owns(key crypto.Signer, certificate *x509.Certificate) bool {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(certificate.PublicKey)
}

// ownFirst returns the certificates without repetitions, and those of the key before the others.
func ownFirst(key crypto.Signer, certificates []*x509.Certificate) (sorted []*x509.Certificate) {
	for _, own := range []bool{true, false} {
		for _, certificate := range certificates {
			if owns(key, certificate) == own && !slices.ContainsFunc(sorted, certificate.Equal) {
				sorted = append(sorted, certificate)
			}
		}
	}
	return sorted
}

// PKCS12 encodes the only private key with its certificate and the other certificates. It uses AES-256 and HMAC-SHA-256, which
// OpenSSL 1.1.1, Java 12, Windows Server 2019 and their successors read.
func (c Contents) PKCS12(password string) ([]byte, error) {
	if len(c.Keys) != 1 || !slices.ContainsFunc(c.Certificates, func(own *x509.Certificate) bool { return owns(c.Keys[0], own) }) {
		return nil, errors.New("PKCS #12 needs exactly one private key, and its certificate")
	}
	if slices.ContainsFunc([]rune(password), func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, errors.New("the PKCS #12 password must be printable ASCII, because Java accepts no other")
	}
	chain := ownFirst(c.Keys[0], c.Certificates)
	file, err := pkcs12.Modern2023.Encode(c.Keys[0], chain[0], chain[1:], password)
	if err != nil {
		return nil, fmt.Errorf("encoding PKCS #12: %w", err)
	}
	return file, nil
}
