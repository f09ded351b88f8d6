package credential

import (
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// The types of credentials. They are those of engine.Expiry, and some that have no expiry of their own.
const (
	TypeCertificate    = "certificate"
	TypeCA             = "ca-certificate"
	TypeTrustStore     = "trust-store"
	TypeSSHCertificate = "ssh-certificate"
	TypeSSHKey         = "ssh-key"
	TypePrivateKey     = "private-key"
	TypeJWT            = "jwt"
	TypeAPIKey         = "api-key"
	TypePassword       = "password"
	TypeSecretID       = "secret-id"
)

// A Typed is a recognised credential. It holds nothing secret.
type Typed struct {
	Field   string // as Value.Name
	Type    string
	Subject string // of a certificate
	// Issued and Expires are what the credential states; zero: it states none. No signature is verified.
	Issued, Expires time.Time
}

const (
	// maxChain is the longest chain. More CA certificates are a trust store, in which an expired one is usual and harmless.
	maxChain = 5
	// maxTyped limits the credentials of one secret.
	maxTyped = 100
	// maxEncoded is the size above which a value is not parsed as a JWT, an SSH certificate, DER or base64.
	maxEncoded = 64 << 10
)

// Recognize returns the credentials among a secret's values with their types, sorted by field.
func Recognize(secret map[string][]byte) (all []Typed) {
	for _, field := range slices.Sorted(maps.Keys(secret)) {
		value := secret[field]
		if len(value) > 1 && len(value) <= maxEncoded && value[0] == 0x30 && value[1] >= 0x80 { // a DER sequence
			if c, err := x509.ParseCertificate(value); err == nil && len(all) < maxTyped {
				all = append(all, ofCertificate(field, c))
				continue
			}
		}
		if text, err := textfile.Decode(value); err == nil {
			value = text
		}
		walk(field, field, parse(value), func(name, key, text string) {
			if len(all) == maxTyped {
				return
			}
			if t := recognize(name, key, strings.TrimSpace(text)); t.Type != "" {
				all = append(all, t)
			}
		})
	}
	return all
}

var (
	tokenName = lazyregexp.New(`(?i)token|key|(?:^|[^a-z])pat$|(?:client|app|api).?secret`)
	// tokenPrefix has the prefixes with which common providers mark their keys.
	tokenPrefix = lazyregexp.New(`^(?:gh[pousr]_|github_pat_|glpat-|xox[abpr]-|[sr]k_(?:live|test)_|sk-|npm_|pypi-|AIza|SG\.|dop_v1_|hv[sb]\.)[\w.-]{16,}$`)
)

func recognize(name, key, text string) Typed {
	if strings.HasPrefix(text, "LS0tLS1CRUdJTi") && len(text) <= maxEncoded { // PEM in base64, as Kubernetes stores it
		if plain, err := base64.StdEncoding.DecodeString(text); err == nil {
			text = string(plain)
		}
	}
	for _, read := range []func(name, text string) Typed{ofPEM, ofSSH, ofJWT} {
		if t := read(name, text); t.Type != "" {
			return t
		}
	}
	kind, texts := classify(key, text)
	switch {
	case kind == PrivateKey && strings.Contains(text, "OPENSSH PRIVATE KEY"), strings.HasPrefix(text, "PuTTY-User-Key-File-"):
		return Typed{Field: name, Type: TypeSSHKey}
	case kind == PrivateKey:
		return Typed{Field: name, Type: TypePrivateKey}
	case len(text) < 1000 && tokenPrefix.MatchString(text):
		return Typed{Field: name, Type: TypeAPIKey}
	case !(Value{Kind: kind, Text: texts[0]}).IsCredential():
		return Typed{}
	case tokenName.MatchString(key):
		return Typed{Field: name, Type: TypeAPIKey}
	}
	return Typed{Field: name, Type: TypePassword}
}

// ofPEM describes a chain in any order by its leaf. It expires with its first certificate to expire.
func ofPEM(name, text string) Typed {
	if !strings.Contains(text, "-----BEGIN CERTIFICATE-----") {
		return Typed{}
	}
	var chain []*x509.Certificate
	for block, rest := pem.Decode(textfile.PEM([]byte(text))); block != nil && len(chain) <= maxChain; block, rest = pem.Decode(rest) {
		if c, err := x509.ParseCertificate(block.Bytes); err == nil {
			chain = append(chain, c)
		}
	}
	leaf := slices.IndexFunc(chain, func(c *x509.Certificate) bool { return !c.IsCA })
	switch {
	case chain == nil:
		return Typed{}
	case leaf < 0 && len(chain) > maxChain:
		return Typed{Field: name, Type: TypeTrustStore}
	}
	first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	if leaf < 0 {
		return ofCertificate(name, first)
	}
	t := ofCertificate(name, chain[leaf])
	t.Expires = first.NotAfter
	return t
}

func ofCertificate(name string, c *x509.Certificate) Typed {
	t := Typed{Field: name, Type: TypeCertificate, Subject: c.Subject.CommonName, Issued: c.NotBefore, Expires: c.NotAfter}
	if t.Subject == "" && len(c.DNSNames) > 0 {
		t.Subject = c.DNSNames[0]
	}
	t.Subject = clipped(t.Subject)
	if c.IsCA {
		t.Type = TypeCA
	}
	return t
}

func ofSSH(name, text string) Typed {
	if len(text) > maxEncoded || !strings.Contains(text, "-cert-v01@openssh.com ") {
		return Typed{}
	}
	key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text))
	c, is := key.(*ssh.Certificate)
	if err != nil || !is {
		return Typed{}
	}
	return Typed{Field: name, Type: TypeSSHCertificate, Subject: clipped(strings.Join(c.ValidPrincipals, ",")),
		Issued: unix(int64(c.ValidAfter)), Expires: unix(int64(c.ValidBefore))}
}

var jwtAlgorithms = []jose.SignatureAlgorithm{jose.HS256, jose.HS384, jose.HS512, jose.RS256, jose.RS384, jose.RS512, jose.ES256, jose.ES384, jose.ES512,
	jose.PS256, jose.PS384, jose.PS512, jose.EdDSA}

// ofJWT reads only the times, because the other claims may be confidential.
func ofJWT(name, text string) Typed {
	if text = strings.TrimPrefix(text, "Bearer "); len(text) > maxEncoded || !strings.HasPrefix(text, "eyJ") {
		return Typed{}
	}
	var claims struct {
		Issued  jwt.NumericDate `json:"iat"`
		Expires jwt.NumericDate `json:"exp"`
	}
	token, err := jwt.ParseSigned(text, jwtAlgorithms)
	if err != nil || token.UnsafeClaimsWithoutVerification(&claims) != nil {
		return Typed{}
	}
	return Typed{Field: name, Type: TypeJWT, Issued: unix(int64(claims.Issued)), Expires: unix(int64(claims.Expires))}
}

// unix returns zero for the values that stand for "always" and "never", and for years that RFC 3339 cannot express.
func unix(seconds int64) time.Time {
	const year9999 = 253_370_764_800
	if seconds <= 0 || seconds >= year9999 {
		return time.Time{}
	}
	return time.Unix(seconds, 0).UTC()
}

func clipped(s string) string { return strings.ToValidUTF8(s[:min(len(s), MaxName)], "") }

// The keys of a secret's custom metadata with which users state what its values do not show.
const (
	ExpiresKey = "expires"    // see ParseExpiry
	RenewerKey = "renewed_by" // what replaces it before it expires
	// Never is the value of ExpiresKey for a credential that does not expire.
	Never = "never"
)

// ParseExpiry reads a date, which means its start in UTC, or a time in RFC 3339.
func ParseExpiry(text string) (time.Time, bool) {
	for _, layout := range []string{time.DateOnly, time.RFC3339} {
		if t, err := time.Parse(layout, strings.TrimSpace(text)); err == nil && !unix(t.Unix()).IsZero() {
			return t.UTC(), true
		}
	}
	return time.Time{}, false
}
