package pki

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// defaults are what the reference "default" stands for. Every change of the set of issuers or keys writes this record, so that
// concurrent changes conflict.
type defaults struct {
	Issuer       string `json:"issuer,omitempty"`
	Key          string `json:"key,omitempty"`
	FollowLatest bool   `json:"follow_latest,omitempty"`
}

const defaultRef = "default"

var defaultsPath = engine.Path{"config", "defaults"}

func loadDefaults(tx engine.Tx) (d defaults, err error) {
	_, err = engine.GetJSON(tx, defaultsPath, &d)
	return d, err
}

// referenced is an issuer or a key.
type referenced[R any] interface {
	*R
	reference() (id, name string)
}

// find resolves an id, a name or "default"; nil: there is none.
func find[R any, P referenced[R]](tx engine.Tx, dir, ref string, byDefault func(defaults) string) (*R, error) {
	if ref == "" || ref == defaultRef {
		d, err := loadDefaults(tx)
		if err != nil || byDefault(d) == "" {
			return nil, err
		}
		return load[R](tx, dir, byDefault(d))
	}
	if err := engine.CheckName(dir, ref); err != nil {
		return nil, err
	}
	if r, err := load[R](tx, dir, ref); err != nil || r != nil {
		return r, err
	}
	all, err := loadAll[R](tx, dir)
	for _, r := range all {
		if _, name := P(r).reference(); name == ref {
			return r, nil
		}
	}
	return nil, err
}

// checkName checks that the name of r, if it has one, refers to nothing else.
func checkName[R any, P referenced[R]](field string, r P, all []*R) error {
	id, name := r.reference()
	switch {
	case name == "":
		return nil
	case name == defaultRef:
		return engine.Invalid("%s cannot be \"default\", which is reserved", field)
	}
	for _, other := range all {
		if otherID, otherName := P(other).reference(); otherID != id && (otherName == name || otherID == name) {
			return engine.Invalid("%s is already in use: choose another", field)
		}
	}
	return engine.CheckName(field, name)
}

// maxAuthorities limits a mount's issuers, and its keys, so that one commit can change them all.
const maxAuthorities = 64

func checkRoom[R any](what string, all []*R) error {
	if len(all) >= maxAuthorities {
		return engine.Invalid("the mount has %d %s, which is the limit: delete expired ones, or use another mount", maxAuthorities, what)
	}
	return nil
}

// authorities are all issuers and keys of a mount, for requests that change them.
type authorities struct {
	c *engine.Call
	defaults
	issuers []*issuer
	keys    []*caKey
}

func loadAuthorities(c *engine.Call) (a *authorities, err error) {
	a = &authorities{c: c}
	if a.defaults, err = loadDefaults(c); err != nil {
		return nil, err
	}
	if a.keys, err = loadAll[caKey](c, keyDir); err != nil {
		return nil, err
	}
	a.issuers, err = loadIssuers(c)
	return a, err
}

var uuid = lazyregexp.New(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// addIssuer adds a CA certificate, unless the mount has it already. id may be empty. store stages it.
func (a *authorities) addIssuer(certificate *x509.Certificate, id string, name engine.Text) (i *issuer, existed bool, err error) {
	if at := slices.IndexFunc(a.issuers, func(i *issuer) bool { return bytes.Equal(i.DER, certificate.Raw) }); at >= 0 {
		return a.issuers[at], true, nil
	}
	if !certificate.IsCA {
		return nil, false, engine.Invalid("the certificate with the serial number %s is not a CA certificate: have it signed with "+
			"basicConstraints=CA:true and keyUsage=keyCertSign,cRLSign, or remove it from the bundle",
			serialOf(certificate.SerialNumber).colons())
	}
	if a.keyFor(certificate.RawSubjectPublicKeyInfo) != nil && id == "" {
		if err := a.checkUnreserved(certificate.RawSubjectPublicKeyInfo, certificate.Subject.CommonName, ""); err != nil {
			return nil, false, err
		}
	}
	i = &issuer{DER: certificate.Raw, certificate: certificate, NegativeSerial: certificate.SerialNumber.Sign() < 0, issuerSettings: defaultIssuerSettings()}
	i.Name = name
	if certificate.KeyUsage&x509.KeyUsageCRLSign == 0 {
		i.Usage = sliceops.Remove(i.Usage, usageCRL)
	}
	i.ID = id
	if id == "" {
		if i.ID, err = auth.NewUUID(a.c.Rand); err != nil {
			return nil, false, err
		}
	} else if !uuid.MatchString(id) || slices.ContainsFunc(a.issuers, func(other *issuer) bool { return other.ID == id || string(other.Name) == id }) {
		return nil, false, engine.Invalid("issuer_id must be a UUID that no other issuer has")
	}
	if err := checkName("issuer_name", i, a.issuers); err != nil {
		return nil, false, err
	}
	if err := checkRoom("issuers", a.issuers); err != nil {
		return nil, false, err
	}
	a.issuers = append(a.issuers, i)
	if k := a.keyFor(certificate.RawSubjectPublicKeyInfo); k != nil && (a.Issuer == "" || a.FollowLatest) {
		a.Issuer = i.ID
	}
	return i, false, nil
}

// replace puts a changed issuer in the place of the stored one.
func (a *authorities) replace(changed *issuer) {
	a.issuers[slices.IndexFunc(a.issuers, func(i *issuer) bool { return i.ID == changed.ID })] = changed
}

// store links the issuers to their keys and parents, and stages them and the defaults.
func (a *authorities) store() error {
	for _, i := range a.issuers {
		if k := a.keyFor(i.certificate.RawSubjectPublicKeyInfo); k != nil && i.KeyID == "" {
			i.KeyID, a.Issuer = k.ID, cmp.Or(a.Issuer, i.ID)
			if err := updateCRL(a.c, i.authority()); err != nil {
				return err
			}
		}
	}
	if err := storeChains(a.c, a.issuers); err != nil {
		return err
	}
	return engine.PutJSON(a.c, defaultsPath, a.defaults)
}

// storeChains computes each issuer's chain, and stages the issuers.
func storeChains(c *engine.Call, all []*issuer) error {
	parents := map[*issuer]*issuer{}
	for _, i := range all {
		parents[i] = i.parent(all)
	}
	for _, i := range all {
		i.Chain = nil
		for _, id := range i.ManualChain {
			if at := slices.IndexFunc(all, func(other *issuer) bool { return other.ID == id }); at >= 0 {
				i.Chain = append(i.Chain, all[at].DER)
			}
		}
		seen := map[string]bool{} // CAs that cross-sign each other form a cycle
		for link := i; len(i.ManualChain) == 0 && link != nil && !seen[link.authority()]; link = parents[link] {
			i.Chain, seen[link.authority()] = append(i.Chain, link.DER), true
		}
		if err := i.put(c); err != nil {
			return err
		}
	}
	return nil
}

// parent returns the issuer that signed i; nil: i is a root, or its parent is not in the mount. Clients parse a chain as one path, so
// among equivalent parents it prefers one that is not revoked, then a root, then the one that expires last.
func (i *issuer) parent(all []*issuer) *issuer {
	if selfSigned(i.certificate) {
		return nil
	}
	signers := slices.DeleteFunc(slices.Clone(all), func(other *issuer) bool { return other == i || !other.signed(i.certificate) })
	if len(signers) == 0 {
		return nil
	}
	rank := func(i *issuer) (n int) {
		if i.RevokedAt.IsZero() {
			n += 2
		}
		if selfSigned(i.certificate) {
			n++
		}
		return n
	}
	return slices.MaxFunc(signers, func(a, b *issuer) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), a.certificate.NotAfter.Compare(b.certificate.NotAfter), cmp.Compare(a.ID, b.ID))
	})
}

func selfSigned(c *x509.Certificate) bool {
	return bytes.Equal(c.RawIssuer, c.RawSubject) && c.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) == nil
}
