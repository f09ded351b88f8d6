package pki

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/cached"
	"github.com/conclave-secrets/conclave/internal/plugin/fieldmask"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An issuer is a CA certificate. It can sign if the mount has its key.
type issuer struct {
	ID        string    `json:"id"`
	KeyID     string    `json:"key_id,omitempty"`
	DER       []byte    `json:"der"`
	Chain     [][]byte  `json:"chain"` // itself first
	RevokedAt time.Time `json:"revoked_at,omitzero"`
	// NegativeSerial keeps the record out of a cluster with nodes that cannot parse such a certificate.
	NegativeSerial bool `json:"negative_serial,omitempty"`
	// Reservation is set if a migration could not copy the key. See source.
	Reservation *reservation `json:"reservation,omitempty"`
	issuerSettings

	certificate *x509.Certificate
	chain       chainStatus // set by checkChain
}

type issuerSettings struct {
	Name         engine.Text    `json:"issuer_name" doc:"name by which paths and roles can refer to it"`
	LeafNotAfter engine.Text    `json:"leaf_not_after_behavior" doc:"if a certificate would outlive it: err (default), always_enforce_err, truncate or permit"`
	ManualChain  engine.Strings `json:"manual_chain" doc:"issuers that replace the computed chain, starting with self"`
	Usage        engine.Strings `json:"usage" doc:"what it may do: read-only, issuing-certificates, crl-signing, ocsp-signing; default: all"`
	CRLAlgorithm engine.Text    `json:"revocation_signature_algorithm" doc:"algorithm for CRLs, such as SHA384WithRSA; empty: the key's default"`
	urls
}

const (
	issuerDir = "issuer"

	usageRead  = "read-only"
	usageIssue = "issuing-certificates"
	usageCRL   = "crl-signing"
	usageOCSP  = "ocsp-signing"
)

func defaultIssuerSettings() issuerSettings {
	return issuerSettings{LeafNotAfter: "err", Usage: engine.Strings{usageCRL, usageIssue, usageOCSP, usageRead}}
}

// crlAlgorithms has Vault's names of the algorithms, in lower case.
var crlAlgorithms = map[string]x509.SignatureAlgorithm{"": 0,
	"sha256withrsa": x509.SHA256WithRSA, "sha384withrsa": x509.SHA384WithRSA, "sha512withrsa": x509.SHA512WithRSA,
	"sha256withrsapss": x509.SHA256WithRSAPSS, "sha384withrsapss": x509.SHA384WithRSAPSS, "sha512withrsapss": x509.SHA512WithRSAPSS,
	"ecdsawithsha256": x509.ECDSAWithSHA256, "ecdsawithsha384": x509.ECDSAWithSHA384, "ecdsawithsha512": x509.ECDSAWithSHA512,
	"pureed25519": x509.PureEd25519, "ed25519": x509.PureEd25519,
}

func (i *issuer) reference() (id, name string) { return i.ID, string(i.Name) }

func (i *issuer) put(c *engine.Call) error {
	if err := i.keepRevocation(c); err != nil {
		return err
	}
	return engine.PutJSON(c, engine.Path{issuerDir, i.ID}, i)
}

func (i *issuer) parse() (err error) {
	if i.certificate, err = x509.ParseCertificate(i.DER); err != nil {
		return fmt.Errorf("reading the certificate of an issuer: %w", err)
	}
	return nil
}

// authority identifies the issuer's subject and key. Issuers that share them, such as cross-signed ones, share a CRL.
func (i *issuer) authority() string {
	sum := sha256.Sum256(slices.Concat(i.certificate.RawSubject, i.certificate.RawSubjectPublicKeyInfo))
	return hex.EncodeToString(sum[:12])
}

func (i *issuer) signed(c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, i.certificate.RawSubject) && c.CheckSignatureFrom(i.certificate) == nil
}

// can reports whether the issuer has a key, and may use it for this.
func (i *issuer) can(usage string) bool { return i.KeyID != "" && slices.Contains(i.Usage, usage) }

func (i *issuer) signer(tx engine.Tx) (crypto.Signer, error) {
	k, err := load[caKey](tx, keyDir, i.KeyID)
	if err != nil {
		return nil, err
	}
	if k == nil {
		return nil, fmt.Errorf("the key of the issuer %s is missing", i.ID)
	}
	key, err := k.signer()
	return deterministic{key}, err
}

func loadIssuers(tx engine.Tx) ([]*issuer, error) {
	all, err := loadAll[issuer](tx, issuerDir)
	if err != nil {
		return nil, err
	}
	for _, i := range all {
		if err := i.parse(); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func findIssuer(tx engine.Tx, ref string) (*issuer, error) {
	i, err := find[issuer](tx, issuerDir, ref, func(d defaults) string { return d.Issuer })
	if err != nil || i == nil {
		return nil, err
	}
	return i, i.parse()
}

// issuerID returns the ID of the issuer with a name, or "".
func issuerID(tx engine.Tx, ref string) (string, error) {
	i, err := findIssuer(tx, ref)
	if err != nil || i == nil {
		return "", err
	}
	return i.ID, nil
}

func needIssuer(c *engine.Call, ref string) (*issuer, error) {
	i, err := findIssuer(c, ref)
	switch {
	case err != nil || i != nil:
		return i, err
	case cmp.Or(ref, defaultRef) == defaultRef:
		return nil, engine.Invalid("the mount has no default issuer: create a CA with 'conclave pki init', or choose one at %sconfig/issuers", c.Mount.Path)
	}
	return nil, engine.Invalid("unable to find PKI issuer for reference: list the issuers at %sissuers", c.Mount.Path) // Terraform matches the first part
}

// sharedIssuer is needIssuer for issuance. Requests share the slices of the default issuer, so the caller must not change them.
func sharedIssuer(c *engine.Call, ref string) (*issuer, error) {
	if cmp.Or(ref, defaultRef) != defaultRef {
		return needIssuer(c, ref)
	}
	var shared *issuer
	d, err := loadDefaults(c)
	if err == nil && d.Issuer != "" {
		shared, err = cached.Get[issuer](c, engine.Path{issuerDir, d.Issuer})
	}
	if err != nil {
		return nil, err
	}
	if shared == nil {
		return needIssuer(c, ref) // for its error
	}
	own := *shared
	return &own, own.parse()
}

type issuerRef struct {
	IssuerRef string `path:"issuer_ref" optional:"true" doc:"id or name of the issuer, or default"`
}

type issuerEntry struct {
	Name       string    `json:"issuer_name" doc:"name of the issuer"`
	IsDefault  bool      `json:"is_default" doc:"whether it is the default issuer"`
	KeyID      string    `json:"key_id" doc:"id of its key; empty: it cannot sign"`
	Serial     string    `json:"serial_number" doc:"serial number of its certificate"`
	CommonName string    `json:"common_name" doc:"common name of its certificate"`
	NotAfter   time.Time `json:"not_after" doc:"when it expires"`
	Problem    string    `json:"chain_problem,omitempty" doc:"which CA of its chain is revoked or has expired"`
	Broken     bool      `json:"chain_broken,omitempty" doc:"whether that problem keeps it from issuing"`
}

// publicIssuer is what anyone may read of an issuer.
type publicIssuer struct {
	ID          string   `json:"issuer_id" doc:"id of the issuer"`
	Name        string   `json:"issuer_name" doc:"name of the issuer"`
	Certificate string   `json:"certificate" doc:"its certificate"`
	Chain       []string `json:"ca_chain" doc:"its certificate, and those of its parents"`
}

func (i *issuer) public() *publicIssuer {
	out := &publicIssuer{ID: i.ID, Name: string(i.Name), Certificate: string(pemFile(i.DER))}
	for _, der := range i.Chain {
		out.Chain = append(out.Chain, string(pemFile(der)))
	}
	return out
}

type issuerInfo struct {
	publicIssuer
	KeyID        string   `json:"key_id" doc:"id of its key; empty: it cannot sign"`
	LeafNotAfter string   `json:"leaf_not_after_behavior" doc:"what happens if a certificate would outlive it"`
	ManualChain  []string `json:"manual_chain" doc:"issuers that replace the computed chain"`
	Usage        string   `json:"usage" doc:"what it may do, separated by commas"`
	CRLAlgorithm string   `json:"revocation_signature_algorithm" doc:"algorithm for CRLs; empty: the key's default"`
	Revoked      bool     `json:"revoked" doc:"whether it is revoked"`
	*revocationTime
	urls
}

func (i *issuer) info() *issuerInfo {
	out := &issuerInfo{publicIssuer: *i.public(), KeyID: i.KeyID, LeafNotAfter: string(i.LeafNotAfter), Usage: strings.Join(i.Usage, ","),
		CRLAlgorithm: string(i.CRLAlgorithm), Revoked: !i.RevokedAt.IsZero(), urls: i.urls}
	if len(i.ManualChain) > 0 {
		out.ManualChain = i.ManualChain
	}
	if out.Revoked {
		out.revocationTime = new(revocationTimeOf(i.RevokedAt))
	}
	return out
}

func issuerRoutes() []engine.Route {
	const one = "issuer/{issuer_ref}"
	list, patch, deleteAll := listRoute("issuers", "List the issuers"), writeRoute(one, "Change the given settings of an issuer"),
		deleteRoute("root", "Delete all issuers and keys")
	list.Open, list.Public, patch.Verb, deleteAll.Sudo = true, true, engine.VerbPatch, true
	return []engine.Route{
		engine.NewRoute(list, listIssuers),
		engine.NewRoute(readRoute(one, "Read an issuer and its settings"), func(c *engine.Call, q *issuerRef) (*issuerInfo, error) {
			i, err := needIssuer(c, q.IssuerRef)
			if err != nil {
				return nil, err
			}
			return i.info(), nil
		}),
		engine.OnFields(writeRoute(one, "Replace the settings of an issuer"), replaceIssuerSettings),
		engine.OnFields(patch, updateIssuer),
		engine.NewRoute(deleteRoute(one, "Delete an issuer; its key stays"), deleteIssuer),
		engine.NewRoute(deleteAll, deleteAuthorities),
	}
}

func listIssuers(c *engine.Call, _ *none) (*listing[issuerEntry], error) {
	d, err := loadDefaults(c)
	if err != nil {
		return nil, err
	}
	all, err := loadIssuers(c)
	if err != nil {
		return nil, err
	}
	h := chainsOf(c)
	for _, i := range all {
		if _, err := h.status(i); err != nil {
			return nil, err
		}
	}
	return listingOf("issuer", all, func(i *issuer) (string, issuerEntry) {
		return i.ID, issuerEntry{string(i.Name), i.ID == d.Issuer, i.KeyID, serialOf(i.certificate.SerialNumber).colons(), i.certificate.Subject.CommonName,
			i.certificate.NotAfter, h.statuses[i.ID].problem(), h.statuses[i.ID].broken()}
	})
}

type issuerReplacement struct {
	issuerSettings
	updateFields
}

func replaceIssuerSettings(c *engine.Call, ref string, apply func(*issuerReplacement)) (*issuerInfo, error) {
	i, err := needIssuer(c, ref)
	if err != nil {
		return nil, err
	}
	q := issuerReplacement{issuerSettings: defaultIssuerSettings()}
	apply(&q)
	if _, err := fieldmask.Apply(c, engine.Path{issuerDir, i.ID}, q.mask(), &q.issuerSettings); err != nil {
		return nil, err
	}
	return updateIssuer(c, i.ID, func(s *issuerSettings) { *s = q.issuerSettings })
}

func updateIssuer(c *engine.Call, ref string, apply func(*issuerSettings)) (*issuerInfo, error) {
	i, err := needIssuer(c, ref)
	if err != nil {
		return nil, err
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	apply(&i.issuerSettings)
	if err := checkName("issuer_name", i, a.issuers); err != nil {
		return nil, err
	}
	if err := i.checkSettings(); err != nil {
		return nil, err
	}
	if err := i.urls.check(); err != nil {
		return nil, err
	}
	if err := i.resolveManualChain(c); err != nil {
		return nil, err
	}
	a.replace(i)
	if err := a.store(); err != nil {
		return nil, err
	}
	return i.info(), updateCRL(c, i.authority())
}

func (i *issuer) checkSettings() error {
	i.LeafNotAfter = cmp.Or(i.LeafNotAfter, "err")
	i.Usage = sliceops.SortedSet(append(slices.Clone(i.Usage), usageRead))
	algorithm, known := crlAlgorithms[strings.ToLower(string(i.CRLAlgorithm))]
	family := map[x509.PublicKeyAlgorithm]string{x509.RSA: "RSA", x509.ECDSA: "ECDSA", x509.Ed25519: "Ed25519"}[i.certificate.PublicKeyAlgorithm]
	switch {
	case !slices.Contains([]engine.Text{"err", "always_enforce_err", "truncate", "permit"}, i.LeafNotAfter):
		return engine.Invalid("leaf_not_after_behavior must be err, always_enforce_err, truncate or permit")
	case slices.ContainsFunc(i.Usage, func(usage string) bool { return !slices.Contains(defaultIssuerSettings().Usage, usage) }):
		return engine.Invalid("usage may have only %s", strings.Join(defaultIssuerSettings().Usage, ", "))
	case slices.Contains(i.Usage, usageIssue) && !i.RevokedAt.IsZero():
		return engine.Invalid("the issuer is revoked, so its usage cannot have %s", usageIssue)
	case slices.Contains(i.Usage, usageCRL) && i.certificate.KeyUsage&x509.KeyUsageCRLSign == 0:
		return engine.Invalid("the issuer's certificate lacks the key usage CRLSign, so its usage cannot have %s", usageCRL)
	case !known || algorithm != 0 && !strings.Contains(algorithm.String(), family):
		return engine.Invalid("revocation_signature_algorithm is not an algorithm for the issuer's %s key", family)
	}
	return nil
}

// resolveManualChain replaces the references with ids, because names can change.
func (i *issuer) resolveManualChain(c *engine.Call) error {
	if len(i.ManualChain) > maxAuthorities {
		return engine.Invalid("manual_chain has more than %d issuers", maxAuthorities)
	}
	var ids engine.Strings
	for _, ref := range i.ManualChain {
		if ref == "self" {
			ref = i.ID
		}
		link, err := needIssuer(c, ref)
		if err != nil {
			return err
		}
		ids = append(ids, link.ID)
	}
	i.ManualChain = ids
	if len(ids) > 0 && ids[0] != i.ID {
		return engine.Invalid("manual_chain must start with the issuer itself: self")
	}
	return nil
}

func deleteIssuer(c *engine.Call, q *issuerRef) (*none, error) {
	i, err := findIssuer(c, q.IssuerRef)
	if err != nil || i == nil {
		return nil, err
	}
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	a.issuers = slices.DeleteFunc(a.issuers, func(other *issuer) bool { return other.ID == i.ID })
	if a.Issuer == i.ID {
		a.Issuer = ""
		c.Warn("That was the default issuer. Roles that use the default cannot issue until you choose another at config/issuers.")
	}
	if !i.RevokedAt.IsZero() {
		c.Warn("That issuer was revoked. If you import it again, revoke it again, or it may issue.")
	}
	if err := i.remove(c); err != nil {
		return nil, err
	}
	return nil, a.store()
}

func deleteAuthorities(c *engine.Call, _ *none) (*none, error) {
	a, err := loadAuthorities(c)
	if err != nil {
		return nil, err
	}
	for _, i := range a.issuers {
		if err := i.remove(c); err != nil {
			return nil, err
		}
	}
	for _, k := range a.keys {
		if err := c.DeleteRecord(engine.Path{keyDir, k.ID}); err != nil {
			return nil, err
		}
	}
	c.Warn("Deleted all issuers and keys of the mount. To delete one, use issuer/:issuer_ref or key/:key_ref.")
	return nil, engine.PutJSON(c, defaultsPath, defaults{FollowLatest: a.FollowLatest})
}
