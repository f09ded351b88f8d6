package cert

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"maps"
	"math/big"
	"slices"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// revoked is what one CRL says. Its signature and validity period are not checked: an administrator wrote it, and it can only
// deny logins.
type revoked struct {
	Issuer  []byte   `json:"issuer"`  // its name, in DER
	Serials []string `json:"serials"` // decimal, sorted as texts
}

// A list is the stored form of one or more CRLs, or of bare serial numbers.
type list struct {
	Issuer  []byte    `json:"issuer"` // of the first CRL
	Serials []string  `json:"serials"`
	More    []revoked `json:"more,omitempty"` // the other CRLs
	// AnyIssuer has serial numbers that are revoked whoever issued them, because Vault exports a CRL without its issuer.
	AnyIssuer []string `json:"any_issuer,omitempty"`
}

var crls = engine.Records[list]{What: "revocation list", Path: "crls", Dir: "crls", Fold: auth.FoldName}

type crlRequest struct {
	Name    string          `path:"name" doc:"name of the revocation list"`
	CRL     engine.Text     `json:"crl" limit:"16MiB" doc:"one or more CRLs, in PEM or in base64-encoded DER"`
	Serials *engine.Strings `json:"serials" limit:"1MiB" doc:"instead of crl: decimal serial numbers, which are revoked for every issuer"`
	_       struct{}        `refuse:"url" why:"fetch the list, and send it as crl"`
}

// maxSerials bounds a list, because each login reads it.
const maxSerials = 10_000

func updateCRL(c *engine.Call, q *crlRequest, _ string, old *list) (*list, error) {
	l, err := q.list()
	if err != nil {
		return nil, err
	}
	if len(l.serials()) > maxSerials {
		return nil, engine.Invalid("a revocation list has at most 10000 serial numbers: split it, and write each part under its own name")
	}
	if old != nil {
		return l, nil
	}
	return l, checkCapacity(c, crls)
}

func (q *crlRequest) list() (*list, error) {
	if (q.CRL == "") == (q.Serials == nil) {
		return nil, engine.Invalid("send either the field \"crl\" or the field \"serials\"")
	}
	if q.Serials == nil {
		all, err := parseCRLs(string(q.CRL))
		if err != nil {
			return nil, err
		}
		l := &list{Issuer: all[0].Issuer, Serials: all[0].Serials}
		l.More = append(l.More, all[1:]...)
		return l, nil
	}
	const maxDigits = 128
	l := &list{}
	for _, text := range *q.Serials {
		serial, ok := new(big.Int).SetString(text[:min(len(text), maxDigits)], 10)
		if !ok || len(text) > maxDigits {
			return nil, engine.Invalid("each of serials must be a decimal number of at most 128 digits")
		}
		l.AnyIssuer = append(l.AnyIssuer, serial.String())
	}
	slices.Sort(l.AnyIssuer)
	return l, nil
}

func (l *list) serials() []string {
	all := slices.Concat(l.Serials, l.AnyIssuer)
	for _, r := range l.More {
		all = append(all, r.Serials...)
	}
	return all
}

type crlResponse struct {
	Serials map[string]struct{} `json:"serials" doc:"the serial numbers, in decimal"`
}

func showCRL(_ *engine.Call, _ string, l *list) (*crlResponse, error) {
	out := &crlResponse{map[string]struct{}{}}
	for _, serial := range l.serials() {
		out.Serials[serial] = struct{}{}
	}
	return out, nil
}

// unrevoked returns the first of the chains in which neither a CRL nor a PKI mount has revoked a certificate; nil: there is none.
func unrevoked(c *engine.Call, chains [][]*x509.Certificate) ([]*x509.Certificate, error) {
	err := each(c, crls, func(_ string, l *list) bool {
		chains = slices.DeleteFunc(chains, func(chain []*x509.Certificate) bool { return slices.ContainsFunc(chain, l.has) })
		return len(chains) > 0
	})
	revokedHere := func(certificate *x509.Certificate) bool {
		_, revoked, failure := issued.Certified(c, certificate)
		err = cmp.Or(err, failure)
		return revoked
	}
	first := slices.IndexFunc(chains, func(chain []*x509.Certificate) bool { return !slices.ContainsFunc(chain, revokedHere) })
	if err != nil || first < 0 {
		return nil, err
	}
	return chains[first], nil
}

func (l *list) has(c *x509.Certificate) bool {
	serial := c.SerialNumber.String()
	in := func(r revoked) bool {
		_, found := slices.BinarySearch(r.Serials, serial)
		return found && bytes.Equal(r.Issuer, c.RawIssuer)
	}
	_, found := slices.BinarySearch(l.AnyIssuer, serial)
	return found || in(revoked{l.Issuer, l.Serials}) || slices.ContainsFunc(l.More, in)
}

// KeepRevocations implements manifest.RevocationKeeper. It does not ask whether a role trusts the CA, because a later one may. The list
// is named after its content, so it replaces no other.
func (Backend) KeepRevocations(c *engine.Call, disabled manifest.Change, all []*x509.Certificate) (manifest.Reference, error) {
	names, err := engine.RecordNames(c, engine.Path{crls.Dir})
	if err != nil || len(all) > maxSerials || len(names) >= maxRecords {
		return manifest.Reference{Kind: "roles", Path: roles.Path, Detail: fmt.Sprintf("the certificates that %s has revoked (%d) can log in again at each "+
			"that trusts its CA, because they do not fit into a revocation list here: delete those roles", disabled.From, len(all))}, err
	}
	l, byIssuer, sum := &list{}, map[string][]string{}, sha256.New()
	for _, one := range all {
		byIssuer[string(one.RawIssuer)] = append(byIssuer[string(one.RawIssuer)], one.SerialNumber.String())
		sum.Write(one.Raw)
	}
	for _, issuer := range slices.Sorted(maps.Keys(byIssuer)) {
		l.More = append(l.More, revoked{[]byte(issuer), slices.Sorted(slices.Values(byIssuer[issuer]))})
	}
	name := fmt.Sprintf("disabled-%x", sum.Sum(nil)[:8])
	return manifest.Reference{Kind: "revocation list", Path: crls.Path + "/" + name, Carried: true,
		Detail: fmt.Sprintf("gets the certificates that %s has revoked (%d), so that they still cannot log in", disabled.From, len(all)),
		Write:  func() error { return engine.PutJSON(c, crls.At(name), l) }}, nil
}
