package cert

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// constraints are what readers see of a role. roleRequest says what each means.
type constraints struct {
	engine.TokenSettings
	Certificate engine.Text    `json:"certificate"`
	DisplayName engine.Text    `json:"display_name"`
	Names       engine.Strings `json:"allowed_names"`
	CommonNames engine.Strings `json:"allowed_common_names"`
	Hosts       engine.Strings `json:"allowed_dns_sans"`
	Emails      engine.Strings `json:"allowed_email_sans"`
	URIs        engine.Strings `json:"allowed_uri_sans"`
	Units       engine.Strings `json:"allowed_organizational_units"`
	Extensions  engine.Strings `json:"required_extensions"`
	Shown       engine.Strings `json:"allowed_metadata_extensions"`
}

type role struct {
	constraints
	auth.Made
}

var roles = engine.Records[role]{What: "role", Path: "certs", Dir: "certs", Fold: auth.FoldName}

type roleName struct {
	Name string `path:"name" doc:"name of the role"`
}

// roleRequest has the fields that change a role; nil: not sent.
type roleRequest struct {
	roleName
	auth.TokenFields
	Certificate *engine.Text    `json:"certificate" limit:"1MiB" doc:"trusted CA certificates, or the client certificates themselves, in PEM"`
	DisplayName *engine.Text    `json:"display_name" doc:"name of the tokens; the default is that of the role"`
	Names       *engine.Strings `json:"allowed_names" doc:"patterns, one of which the common name, a DNS name or a mail address must match"`
	CommonNames *engine.Strings `json:"allowed_common_names" doc:"patterns, one of which the common name must match; * stands for anything"`
	Hosts       *engine.Strings `json:"allowed_dns_sans" doc:"patterns, one of which a DNS name must match"`
	Emails      *engine.Strings `json:"allowed_email_sans" doc:"patterns, one of which a mail address must match"`
	URIs        *engine.Strings `json:"allowed_uri_sans" doc:"patterns, one of which a URI must match"`
	Units       *engine.Strings `json:"allowed_organizational_units" doc:"patterns, one of which an organizational unit must match"`
	Extensions  *engine.Strings `json:"required_extensions" doc:"OID:PATTERN for each extension that must be there with such a text"`
	Shown       *engine.Strings `json:"allowed_metadata_extensions" doc:"OIDs of extensions whose texts become metadata of the token"`
	OCSP        engine.Bool     `json:"ocsp_enabled" doc:"must be false; write revocation lists to crls/"`
	_           struct{}        `accept:"ocsp_ca_certificates,ocsp_servers_override,ocsp_fail_open,ocsp_query_all_servers,ocsp_max_retries,ocsp_this_update_max_age"`
	_           struct{}        `refuse:"allowed_organizations" why:"use allowed_organizational_units, or an authority for each organization"`
}

func showRole(_ *engine.Call, _ string, r *role) (*constraints, error) {
	r.TokenSettings = auth.Shown(r.TokenSettings)
	return &r.constraints, nil
}

type deleteRoleRequest struct {
	roleName
	auth.RemoveRequest
}

func deleteRole(c *engine.Call, q *deleteRoleRequest, name string, r *role) error {
	q.EndTokens(c, name)
	if r == nil {
		return nil
	}
	return recordIssuers(c, name, nil)
}

func updateRole(c *engine.Call, q *roleRequest, name string, r *role) (*role, error) {
	if q.OCSP {
		return nil, engine.Invalid("ocsp_enabled must be false: write revocation lists to crls/, or use certificates that expire soon")
	}
	if r == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		if err := checkCapacity(c, roles); err != nil {
			return nil, err
		}
		r = &role{Created: c.Now()}
	}
	engine.Set(&r.Certificate, q.Certificate)
	engine.Set(&r.DisplayName, q.DisplayName)
	if r.DisplayName == "" {
		r.DisplayName = engine.Text(name)
	}
	for to, sent := range map[*engine.Strings]*engine.Strings{&r.Names: q.Names, &r.CommonNames: q.CommonNames, &r.Hosts: q.Hosts,
		&r.Emails: q.Emails, &r.URIs: q.URIs, &r.Units: q.Units, &r.Extensions: q.Extensions, &r.Shown: q.Shown} {
		engine.Set(to, sent)
		if len(*to) > 256 || slices.ContainsFunc(*to, func(s string) bool { return len(s) > 1024 }) {
			return nil, engine.Invalid("a list has at most 256 elements of 1024 bytes")
		}
	}
	if err := q.Apply(&r.TokenSettings); err != nil {
		return nil, err
	}
	if err := r.check(); err != nil {
		return nil, err
	}
	return r, recordIssuers(c, name, r)
}

func (r *role) check() error {
	noOID := func(text string) bool { _, err := x509.ParseOID(text); return err != nil }
	switch {
	case len(r.Certificate) > 64<<10 || len(r.trusted()) == 0:
		return engine.Invalid("the field \"certificate\" must have certificates in PEM and no key, in at most 64 KiB")
	case len(r.DisplayName) > engine.MaxNameBytes:
		return engine.Invalid("display_name has more than 128 bytes")
	case len(r.Shown) > 32 || slices.ContainsFunc(r.Shown, noOID):
		return engine.Invalid("allowed_metadata_extensions must be at most 32 OIDs, such as 1.2.3.4")
	case slices.ContainsFunc(r.Extensions, func(s string) bool { oid, _, ok := strings.Cut(s, ":"); return !ok || noOID(oid) }):
		return engine.Invalid("each of required_extensions must be OID:PATTERN, such as 1.2.3.4:web-*")
	}
	return nil
}

// trusted returns the certificates of the role; none if its text has anything else.
func (r *role) trusted() (all []*x509.Certificate) {
	for block, rest := pem.Decode(certfile.PEM([]byte(r.Certificate))); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil
		}
		all = append(all, c)
	}
	return all
}

// A presentedChain is a caller's certificates, leaf first, at a point in time. A client can present certificates that are
// expensive to verify, so the result is shared by all roles that trust the same CAs.
type presentedChain struct {
	shown    []*x509.Certificate
	now      time.Time
	verified map[engine.Text][][]*x509.Certificate // by the certificate of a role
}

func newPresentedChain(shown []*x509.Certificate, now time.Time) presentedChain {
	return presentedChain{shown, now, map[engine.Text][][]*x509.Certificate{}}
}

// accepts returns the chains from the caller's certificate to one that the role trusts, or why there is none.
func (r *role) accepts(c presentedChain) (chains [][]*x509.Certificate, why string) {
	own := c.shown[0]
	if c.now.Before(own.NotBefore) || c.now.After(own.NotAfter) {
		return nil, "the certificate has expired, or is not valid yet"
	}
	chains, known := c.verified[r.Certificate]
	if !known {
		chains = c.chainsTo(r.trusted())
		c.verified[r.Certificate] = chains
	}
	if len(chains) == 0 {
		return nil, untrusted
	}
	if field := r.unmet(own); field != "" {
		return nil, "the certificate does not match " + field
	}
	return chains, ""
}

func (c presentedChain) chainsTo(trusted []*x509.Certificate) [][]*x509.Certificate {
	roots, between, rooted := x509.NewCertPool(), x509.NewCertPool(), false
	for _, t := range trusted {
		issued := slices.ContainsFunc(c.shown, func(s *x509.Certificate) bool { return bytes.Equal(s.RawIssuer, t.RawSubject) })
		// A trusted certificate that is not a CA matches only itself, byte for byte, because its key could sign any name. CAs that
		// follow it in the PEM are its chain, and are not trusted.
		if t.Equal(c.shown[0]) || issued && t.IsCA && trusted[0].IsCA {
			roots.AddCert(t)
			rooted = true
		}
	}
	if !rooted {
		return nil
	}
	for _, s := range c.shown[1:] {
		between.AddCert(s)
	}
	chains, err := c.shown[0].Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: c.now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	if err != nil {
		return nil // its text quotes the certificate
	}
	return chains
}

const untrusted = "the certificate is not for clients, or no valid chain leads from it to the role"

// unmet returns the first constraint that a certificate violates, or "".
func (r *role) unmet(c *x509.Certificate) string {
	common := []string{c.Subject.CommonName}
	for _, demand := range []struct {
		field            string
		patterns, values []string
	}{
		{"allowed_names", r.Names, slices.Concat(common, c.DNSNames, c.EmailAddresses)}, {"allowed_common_names", r.CommonNames, common},
		{"allowed_dns_sans", r.Hosts, c.DNSNames}, {"allowed_email_sans", r.Emails, c.EmailAddresses},
		{"allowed_uri_sans", r.URIs, sliceops.Strings(c.URIs)}, {"allowed_organizational_units", r.Units, c.Subject.OrganizationalUnit},
	} {
		if len(demand.patterns) > 0 && !slices.ContainsFunc(demand.values, func(v string) bool {
			return v != "" && slices.ContainsFunc(demand.patterns, func(p string) bool { return engine.Glob(p, v) })
		}) {
			return demand.field
		}
	}
	for _, demand := range r.Extensions {
		oid, pattern, _ := strings.Cut(demand, ":")
		if value, ok := extension(c, oid); !ok || !engine.Glob(pattern, value) {
			return "required_extensions"
		}
	}
	return ""
}

// extension returns the text of an extension; ok is false if there is none, or it is no text.
func extension(c *x509.Certificate, oid string) (text string, ok bool) {
	for _, e := range c.Extensions {
		if e.Id.String() == oid {
			_, err := asn1.Unmarshal(e.Value, &text)
			return text, err == nil
		}
	}
	return "", false
}
