package pki

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certdiff"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// leafFields are common to all requests for a leaf certificate.
type leafFields struct {
	issuerRef
	Role string `path:"role" optional:"true" doc:"name of the role"`
	nameFields
	lifetimeFields
	formats
	RemoveRoots engine.Bool `json:"remove_roots_from_chain" doc:"leave self-signed CAs out of ca_chain"`
	Renewer     engine.Text `json:"renewer" doc:"program that will renew the certificate, for the expiry inventory"`
	Instance    engine.Text `json:"instance" doc:"identifies the server that gets the certificate, if several share a login and the names"`
	_           struct{}    `accept:"issuer_ref,name"`
}

type issueRequest struct {
	leafFields
	KeyType engine.Text `json:"key_type" doc:"rsa, ec or ed25519, if the role's key_type is any"`
	KeyBits engine.Int  `json:"key_bits" doc:"size of the key, if the role's key_type is any"`
}

type signRequest struct {
	leafFields
	CSR engine.Text `json:"csr" limit:"1MiB" doc:"certificate signing request in PEM, or DER in base64"`
}

type verbatimRequest struct {
	signRequest
	usageFields
	signatureOptions
}

// issued is the response with a certificate.
type issued struct {
	Certificate string   `json:"certificate" secret:"true" doc:"the certificate; with format pem_bundle also the key and the chain"`
	IssuingCA   string   `json:"issuing_ca" doc:"certificate of the issuer"`
	Chain       []string `json:"ca_chain,omitempty" doc:"certificates of the issuer and its parents"`
	Serial      string   `json:"serial_number" doc:"serial number, in hex with colons"`
	Expiration  int64    `json:"expiration" doc:"expiry, in seconds since 1970"`
	AuthorityID string   `json:"authority_key_id,omitempty" doc:"key identifier of the issuer"`
	exportedKey
}

// respond formats a certificate. key is nil unless it is to be returned.
func (f formats) respond(certificate *x509.Certificate, chain [][]byte, removeRoots bool, key crypto.Signer) (out *issued, err error) {
	out = &issued{IssuingCA: f.encode(certificateBlock, chain[0]), Serial: serialOf(certificate.SerialNumber).colons(),
		Expiration: certificate.NotAfter.Unix(), AuthorityID: colonHex(certificate.AuthorityKeyId)}
	if key != nil {
		if out.exportedKey, err = f.export(key); err != nil {
			return nil, err
		}
	}
	if removeRoots {
		chain = withoutRoots(chain)
	}
	out.Chain = f.chain(chain)
	out.Certificate = f.bundle(out.PrivateKey, f.encode(certificateBlock, certificate.Raw), out.Chain...)
	return out, nil
}

func withoutRoots(chain [][]byte) [][]byte {
	return slices.DeleteFunc(slices.Clone(chain), func(der []byte) bool {
		ca, err := x509.ParseCertificate(der)
		return err == nil && selfSigned(ca)
	})
}

func issueRoutes() (all []engine.Route) {
	for _, prefix := range []string{"", "issuer/{issuer_ref}/"} {
		route := func(path, summary string) engine.Route {
			r := writeRoute(prefix+path, summary)
			r.Parallel = true
			return r
		}
		all = append(all,
			engine.NewRoute(route("issue/{role}", "Generate a private key, and issue a certificate for it"), issue),
			engine.NewRoute(route("sign/{role}", "Issue a certificate for a CSR"), sign),
			engine.NewRoute(route("sign-verbatim", "Issue a certificate with whatever names a CSR has"), signVerbatim),
			engine.NewRoute(route("sign-verbatim/{role}", "Issue a certificate with whatever names a CSR has, and the lifetime of a role"), signVerbatim))
	}
	return all
}

const maxRenewerBytes, maxInstanceBytes = 64, 256

// begin validates what all requests have, and returns the role and the issuer.
func (q *leafFields) begin(c *engine.Call) (r *role, i *issuer, err error) {
	if len(q.Renewer) > maxRenewerBytes || !printable(string(q.Renewer)) {
		return nil, nil, engine.Invalid("renewer must be one line of at most %d bytes", maxRenewerBytes)
	}
	if len(q.Instance) > maxInstanceBytes || !printable(string(q.Instance)) {
		return nil, nil, engine.Invalid("instance must be one line of at most %d bytes", maxInstanceBytes)
	}
	if err := q.formats.check(); err != nil {
		return nil, nil, err
	}
	r = unrestrictedRole()
	if q.Role != "" {
		if r, err = sharedRole(c, q.Role); err != nil {
			return nil, nil, err
		}
	}
	i, err = signingIssuer(c, cmp.Or(q.IssuerRef, string(r.IssuerRef)))
	return r, i, err
}

// allowedNames returns the names of the request, and of csr unless that is nil, if the role allows them all.
func (q *leafFields) allowedNames(c *engine.Call, r *role, csr *x509.CertificateRequest) (*names, error) {
	n, err := q.nameFields.parse()
	if err != nil {
		return nil, err
	}
	if csr != nil {
		if r.UseCSRCommonName {
			n.common = cmp.Or(csr.Subject.CommonName, n.common)
		}
		if r.SerialSource != "json" {
			n.serialNumber = cmp.Or(n.serialNumber, csr.Subject.SerialNumber)
		}
		if r.UseCSRSANs {
			n.useSANsOf(csr)
		}
	}
	n.literal = !bool(r.EnforceHostnames) || slices.Contains(r.CNValidations, "disabled")
	if err := n.normalize(bool(q.ExcludeCN)); err != nil {
		return nil, err
	}
	switch {
	case n.common == "" && bool(r.RequireCN):
		return nil, engine.Invalid("the common_name field is required, or must be provided in a CSR, unless the role has require_cn=false")
	case n.common == "" && n.alternatives() == 0:
		return nil, engine.Invalid("the request has no name: send common_name, alt_names, ip_sans or uri_sans")
	}
	return &n, r.checkNames(c, &n)
}

// warnOfDifferences says what a certificate lacks of the request's names, and of csr unless that is nil.
func (f *nameFields) warnOfDifferences(c *engine.Call, csr *x509.CertificateRequest, signed *x509.Certificate) {
	missing, common := f.missingIn(signed), strings.TrimSpace(string(f.CommonName))
	if csr != nil {
		if lacks := certdiff.Missing(signed, csr.Subject.Names, csr.Extensions); lacks != "" {
			c.Warn("The certificate lacks these parts of the CSR: %s.", lacks)
		}
		common = cmp.Or(csr.Subject.CommonName, common)
	}
	switch ascii, _ := asciiName(common); {
	case tooLong(signed.Subject.CommonName):
		c.Warn("The common name is longer than %d characters, which RFC 5280 forbids. Some clients may reject it.", maxCommonName)
	case tooLong(cmp.Or(ascii, common)) && signed.Subject.CommonName == "":
		c.Warn("The subject has no common name, because RFC 5280 limits it to %d characters. A role with enforce_hostnames=false keeps it.", maxCommonName)
		missing = sliceops.Remove(missing, "common_name")
	case !isASCII(common) && signed.Subject.CommonName == ascii && ascii != "" && ascii != common:
		c.Warn("The common name is converted to the ASCII form of a host name. A role with enforce_hostnames=false keeps it.")
		missing = sliceops.Remove(missing, "common_name")
	}
	if len(missing) > 0 {
		c.Warn("The names come from the CSR, so the certificate lacks the request's %s. See use_csr_common_name and use_csr_sans.", strings.Join(missing, ", "))
	}
}

// finish signs and stores a template that lacks only its times. One of csr and key is nil.
func (q *leafFields) finish(c *engine.Call, r *role, i *issuer, t *x509.Certificate, csr *x509.CertificateRequest, key crypto.Signer) (*issued, error) {
	if err := r.setValidity(c, q.lifetimeFields, t); err != nil {
		return nil, err
	}
	if err := i.limitValidity(c, t, i.LeafNotAfter); err != nil {
		return nil, err
	}
	signed, err := i.sign(c, t, r.signatureOptions)
	if err != nil {
		return nil, err
	}
	if !r.NoStore {
		record := newCertificate(c, i, signed)
		record.Role, record.Renewer, record.Instance = q.Role, string(q.Renewer), string(q.Instance)
		add := record.addForCaller
		if r.GenerateLease {
			add = record.addLeased
		}
		if err := add(c); err != nil {
			return nil, err
		}
	}
	if r.GenerateLease {
		if err := leaseCertificate(c, signed); err != nil {
			return nil, err
		}
	}
	auditIssued(c, signed, map[string]string{"role": q.Role})
	q.warnOfDifferences(c, csr, signed)
	return q.respond(signed, i.Chain, bool(q.RemoveRoots), key)
}

func issue(c *engine.Call, q *issueRequest) (*issued, error) {
	r, i, err := q.begin(c)
	if err != nil {
		return nil, err
	}
	n, err := q.allowedNames(c, r, nil)
	if err != nil {
		return nil, err
	}
	spec, err := newKeySpec(r.KeyType, r.KeyBits)
	if r.KeyType == anyKey {
		spec, err = newKeySpec(cmp.Or(q.KeyType, "ec"), q.KeyBits)
	}
	if err != nil {
		return nil, err
	}
	if r.KeyType != anyKey && (cmp.Or(q.KeyType, r.KeyType) != r.KeyType || cmp.Or(q.KeyBits, r.KeyBits) != r.KeyBits) {
		c.Warn("key_type and key_bits are ignored, because the role's key_type is %s instead of any.", r.KeyType)
	}
	key, err := spec.generate(c)
	if err != nil {
		return nil, err
	}
	t, err := r.templateFor(key.Public(), n)
	if err != nil {
		return nil, err
	}
	return q.finish(c, r, i, t, nil, key)
}

func (r *role) templateFor(key crypto.PublicKey, n *names) (*x509.Certificate, error) {
	t, err := r.template(key)
	if err != nil {
		return nil, err
	}
	return t, n.setIn(t)
}

func sign(c *engine.Call, q *signRequest) (*issued, error) {
	r, i, err := q.begin(c)
	if err != nil {
		return nil, err
	}
	csr, err := parseCSR(q.CSR)
	if err != nil {
		return nil, err
	}
	if err := r.checkLeafCSR(csr); err != nil {
		return nil, err
	}
	n, err := q.allowedNames(c, r, csr)
	if err != nil {
		return nil, err
	}
	t, err := r.templateFor(csr.PublicKey, n)
	if err != nil {
		return nil, err
	}
	return q.finish(c, r, i, t, csr, nil)
}

var (
	oidKeyUsage         = asn1.ObjectIdentifier{2, 5, 29, 15}
	oidBasicConstraints = asn1.ObjectIdentifier{2, 5, 29, 19}
	// parentExtensions describe a certificate's issuer: its key identifier, CRL distribution points, and authority information access.
	parentExtensions = []asn1.ObjectIdentifier{{2, 5, 29, 35}, {2, 5, 29, 31}, {1, 3, 6, 1, 5, 5, 7, 1, 1}}
	// issuerExtensions are set by the issuer, so sign-verbatim does not copy them: also the subject's key identifier, basic constraints
	// and name constraints.
	issuerExtensions = append([]asn1.ObjectIdentifier{{2, 5, 29, 14}, oidBasicConstraints, {2, 5, 29, 30}}, parentExtensions...)
)

const keyCertSignBit = 5 // RFC 5280, 4.2.1.3

// checkLeafCSR rejects a CSR whose key the role does not allow, or that asks for a CA certificate.
func (r *role) checkLeafCSR(csr *x509.CertificateRequest) error {
	for _, e := range csr.Extensions {
		var constraints struct {
			IsCA bool `asn1:"optional"`
		}
		var usage asn1.BitString
		var err error
		if e.Id.Equal(oidBasicConstraints) {
			_, err = asn1.Unmarshal(e.Value, &constraints)
		} else if e.Id.Equal(oidKeyUsage) {
			_, err = asn1.Unmarshal(e.Value, &usage)
		}
		if err != nil || constraints.IsCA || usage.At(keyCertSignBit) == 1 {
			return engine.Invalid("the CSR asks for a CA certificate, which this path does not issue: remove CA:TRUE and keyCertSign, or use root/sign-intermediate")
		}
	}
	spec, err := specOf(csr.PublicKey)
	if err != nil {
		return err
	}
	return r.checkKey(spec)
}

// signVerbatim takes only the lifetime, the issuer, no_store and generate_lease from the role.
func signVerbatim(c *engine.Call, q *verbatimRequest) (*issued, error) {
	named, i, err := q.begin(c)
	if err != nil {
		return nil, err
	}
	r := unrestrictedRole()
	r.TTL, r.MaxTTL, r.NotAfter, r.Backdate, r.NoStore = named.TTL, named.MaxTTL, named.NotAfter, named.Backdate, named.NoStore
	r.GenerateLease = named.GenerateLease
	r.ServerFlag, r.usageFields, r.signatureOptions = false, q.usageFields, q.signatureOptions
	if q.KeyUsage == nil {
		r.KeyUsage = defaultKeyUsage
	}
	csr, err := parseCSR(q.CSR)
	if err != nil {
		return nil, err
	}
	if err := r.checkLeafCSR(csr); err != nil {
		return nil, err
	}
	t, err := r.template(csr.PublicKey)
	if err != nil {
		return nil, err
	}
	copyCSR(t, csr)
	return q.finish(c, r, i, t, csr, nil)
}

// copyCSR copies the subject and the extensions of a CSR, without checking them.
func copyCSR(t *x509.Certificate, csr *x509.CertificateRequest) {
	t.RawSubject = csr.RawSubject
	extensions, isPolicies := slices.Clone(csr.Extensions), func(e pkix.Extension) bool { return e.Id.Equal(oidCertificatePolicies) }
	if i := slices.IndexFunc(t.ExtraExtensions, isPolicies); i >= 0 && !slices.ContainsFunc(extensions, isPolicies) {
		extensions = append(extensions, t.ExtraExtensions[i]) // the role's, with their qualifiers
	}
	t.ExtraExtensions = slices.DeleteFunc(extensions, func(e pkix.Extension) bool {
		return slices.ContainsFunc(issuerExtensions, e.Id.Equal) || t.IsCA && e.Id.Equal(oidKeyUsage)
	})
}
