package cert

import (
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type loginRequest struct {
	Name engine.Text `json:"name" doc:"name of the role; the default is the first that accepts the certificate"`
}

// maxChain bounds the certificates that a caller may show.
const maxChain = 8

// Keys in the metadata of a token: the role, and the record of the certificates.
const (
	roleKey  = "cert_name"
	chainKey = "chain_sha256"
)

// A match is a role that accepts a certificate.
type match struct {
	name  string
	role  *role
	chain []*x509.Certificate // leaf first
}

func (b Backend) login(c *engine.Call, q *loginRequest) (*struct{}, error) {
	shown := c.Caller.Certificates
	if len(shown) == 0 {
		return nil, engine.Invalid("client certificate must be supplied: reconnect with one, directly to a node and not through a proxy that terminates TLS")
	}
	if len(shown) > maxChain {
		return nil, refused("the caller presented more than 8 certificates")
	}
	m, err := b.choose(c, string(q.Name))
	if err != nil {
		return nil, err
	}
	l, err := m.login(c)
	if err != nil {
		return nil, err
	}
	if l.Metadata[chainKey], err = keep(c, m.chain, c.Wall(b.now)); err != nil {
		return nil, err
	}
	if l.Issuers, _, err = issued.Certified(c, m.chain[0]); err != nil { // so that an incident of its requester revokes the token too
		return nil, err
	}
	c.Login(*l)
	return nil, nil
}

func refused(why string) error {
	return &auth.CredentialError{Kind: auth.Invalid, Text: "invalid certificate: no role accepts it", Why: why}
}

// choose finds the role for the caller. wanted is its name; "": any.
func (b Backend) choose(c *engine.Call, wanted string) (m match, err error) {
	var chains [][]*x509.Certificate
	caller, why := newPresentedChain(c.Caller.Certificates, c.Wall(b.now)), untrusted
	try := func(name string, r *role) (further bool) {
		found, whyNot := r.accepts(caller)
		if whyNot == "" && !auth.Admits(r.BoundCIDRs, c.Caller.Address) {
			whyNot = "the address is outside the role's bound CIDRs"
		}
		if whyNot == "" {
			m, chains = match{name: name, role: r}, found
		} else if whyNot != untrusted {
			why = whyNot
		}
		return whyNot != ""
	}
	if wanted == "" {
		err = each(c, roles, try)
	} else if name, r, findErr := roles.Find(c, wanted); r != nil {
		try(name, r)
	} else {
		err, why = findErr, "no such role"
	}
	if err != nil {
		return m, err
	}
	if m.role == nil {
		return m, refused(why)
	}
	if m.chain, err = unrevoked(c, chains); err == nil && m.chain == nil {
		err = refused("the certificate is revoked")
	}
	return m, err
}

func aliasOf(c *x509.Certificate) string {
	return cmp.Or(slices.Concat([]string{c.Subject.CommonName}, sliceops.Strings(c.URIs), c.DNSNames, c.EmailAddresses)...)
}

func (m match) login(c *engine.Call) (*engine.Login, error) {
	f, err := stored(c)
	if err != nil {
		return nil, err
	}
	own := m.chain[0]
	alias := aliasOf(own)
	if alias == "" { // all such certificates would be one identity
		return nil, refused("the certificate has neither a common name nor a URI, a DNS name or a mail address")
	}
	pairs := func(id []byte) string { return strings.ReplaceAll(fmt.Sprintf("% x", id), " ", ":") }
	metadata := auth.Metadata{roleKey: m.name, "common_name": own.Subject.CommonName, "serial_number": own.SerialNumber.String(),
		"subject_key_id": pairs(own.SubjectKeyId), "authority_key_id": pairs(own.AuthorityKeyId)}
	for _, oid := range m.role.Shown {
		if text, ok := extension(own, oid); ok {
			metadata[strings.ReplaceAll(oid, ".", "-")] = text
		}
	}
	if metadata.Check() != nil || len(alias) > 512 {
		return nil, refused("a name or an extension of the certificate has more than 512 bytes")
	}
	l := &engine.Login{DisplayName: auth.DisplayName(c.Mount, string(m.role.DisplayName)), Alias: alias, By: m.name,
		Metadata: metadata, Token: m.role.TokenSettings}
	if !f.Vouch {
		l.Vouched = map[string]string{roleKey: m.name}
	}
	return l, nil
}

func chainPath(hash string) engine.Path { return engine.Path{"chains", hash} }

// maxStoredChain is the maximum TTL of a stored chain. After that, the client must log in again.
const maxStoredChain = 10 * 365 * 24 * time.Hour

// keep stores a chain for renewals, unless it is there, and returns its hash.
func keep(tx engine.Tx, chain []*x509.Certificate, now time.Time) (string, error) {
	var der []byte
	for _, c := range chain {
		der = append(der, c.Raw...)
	}
	sum := sha256.Sum256(der)
	hash := hex.EncodeToString(sum[:])
	if kept, err := tx.Record(chainPath(hash)); err != nil || kept != nil {
		return hash, err
	}
	value, err := engine.EncodeJSON(der)
	if err != nil {
		return "", err
	}
	return hash, tx.PutExpiring(chainPath(hash), value, min(chain[0].NotAfter.Sub(now), maxStoredChain).Truncate(time.Hour)+2*time.Hour)
}

// Standing implements engine.Renewer. The certificate of the login must still be valid, trusted and not revoked.
func (b Backend) Standing(c *engine.Call, bearer engine.Bearer) (*engine.Login, error) {
	name, r, err := roles.Find(c, bearer.Metadata[roleKey])
	if err != nil {
		return nil, err
	}
	if r == nil || !r.Before(bearer) {
		return nil, auth.Gone("role")
	}
	var der []byte
	if _, err := engine.GetJSON(c, chainPath(bearer.Metadata[chainKey]), &der); err != nil {
		return nil, err
	}
	shown, err := x509.ParseCertificates(der)
	if err != nil || len(shown) == 0 {
		return nil, lapsed("the certificate has expired")
	}
	chain, err := b.recheck(c, r, shown)
	if err != nil {
		return nil, err
	}
	if err := b.checkBinding(c, r, bearer); err != nil {
		return nil, err
	}
	l, err := match{name, r, chain}.login(c)
	if err == nil {
		l.Metadata[chainKey] = bearer.Metadata[chainKey]
	}
	return l, err
}

func lapsed(why string) error {
	return engine.Invalid("%s", why+", so the token cannot be renewed: log in again")
}

// recheck returns the chain of certificates with which a login at the role would succeed now.
func (b Backend) recheck(c *engine.Call, r *role, shown []*x509.Certificate) ([]*x509.Certificate, error) {
	chains, why := r.accepts(newPresentedChain(shown, c.Wall(b.now)))
	if why != "" {
		return nil, lapsed(why)
	}
	chain, err := unrevoked(c, chains)
	if err == nil && chain == nil {
		err = lapsed("the certificate is revoked")
	}
	return chain, err
}

// checkBinding enforces disable_binding=false. The connection may have a newer certificate than the login had.
func (b Backend) checkBinding(c *engine.Call, r *role, bearer engine.Bearer) error {
	f, err := stored(c)
	if err != nil || !f.Bound || !bearer.Renewal {
		return err
	}
	shown := c.Caller.Certificates
	if len(shown) == 0 || len(shown) > maxChain || aliasOf(shown[0]) != bearer.Alias {
		return engine.Invalid("disable_binding is false, so a renewal needs a client certificate with the name of the login's: reconnect with one")
	}
	_, err = b.recheck(c, r, shown)
	return err
}
