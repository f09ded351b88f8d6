package externalca

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

const (
	certificatesPath = "certificates/{role}"
	certificatePath  = certificatesPath + "/{name}"
	dataPath         = "data/{role}/{name}"

	certificateDir  = "certificate"
	revokedDir      = "revoked" // by serial number
	keptVersions    = 10
	maxIdentifiers  = 25
	maxCertificates = 1000 // of a mount
)

// A certificate is a set of names for which the cluster keeps a valid certificate.
type certificate struct {
	Identifiers []string `json:"identifiers"`
	Owner       string   `json:"owner"`
	Renew       bool     `json:"renew,omitempty"`   // a user wants a new version now
	Deleted     bool     `json:"deleted,omitempty"` // only Stale is left to remove
	Current     *version `json:"current,omitempty"`
	Order       *order   `json:"order,omitempty"`

	Stale    []txtRecord `json:"stale,omitempty"` // of an order that has ended
	Cleanups int         `json:"cleanups,omitempty"`

	Turn      uint64    `json:"turn"`                // of the valid wake-up
	Next      time.Time `json:"next"`                // its log time
	NotBefore time.Time `json:"not_before,omitzero"` // log time; only a user starts an order earlier

	Failure    string `json:"failure,omitempty"`
	Warning    string `json:"warning,omitempty"`
	Errors     int    `json:"errors,omitempty"`     // failed steps since the last version
	Rejections int    `json:"rejections,omitempty"` // abandoned orders since the last version
}

// A version describes the newest bundle. Its times are wall-clock times.
type version struct {
	Number      uint64    `json:"number"`
	Account     string    `json:"account"`
	Identifiers []string  `json:"identifiers"`
	Serial      string    `json:"serial"`
	RenewalID   string    `json:"renewal_id"`
	Issued      time.Time `json:"issued"`
	Expires     time.Time `json:"expires"`
	RenewAt     time.Time `json:"renew_at"`
	Revoked     bool      `json:"revoked,omitempty"`
}

// A bundle is the value of a version. It is a record, because a restore rolls back the versions of engine.Tx.
type bundle struct {
	Number  uint64        `json:"number"`
	Chain   []string      `json:"chain"` // in PEM, the leaf first
	Key     engine.Secret `json:"key"`
	Account string        `json:"account"`
}

func (b bundle) leaf() (*x509.Certificate, error) {
	if len(b.Chain) > 0 {
		if block, _ := pem.Decode([]byte(b.Chain[0])); block != nil {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, errors.New("reading a stored certificate: it is damaged")
}

func serialOf(c *x509.Certificate) string {
	return strings.ReplaceAll(fmt.Sprintf("% x", c.SerialNumber.Bytes()), " ", ":")
}

// wanted reports whether a new version is needed, whatever the time.
func (x *certificate) wanted() bool {
	return x.Current == nil || x.Renew || !sameNames(x.Current.Identifiers, x.Identifiers)
}

func sameNames(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

func (x *certificate) closeOrder() {
	if x.Order != nil {
		x.Stale, x.Order = slices.Concat(x.Stale, x.Order.Needed), nil
	}
	if len(x.Stale) == 0 {
		x.Stale = nil
	}
}

type certificateID struct {
	Role string `path:"role" doc:"name of the role"`
	Name string `path:"name" doc:"name of the certificate"`
}

func (id certificateID) record() engine.Path {
	return engine.Path{certificateDir, id.Role + ":" + id.Name}
}

// slot returns the record of a version, which replaces an older one. Slot 0 has a copy of the newest.
func (id certificateID) slot(n uint64) engine.Path {
	if n > keptVersions {
		n = (n-1)%keptVersions + 1
	}
	return engine.Path{"version", id.Role, id.Name, fmt.Sprint(n)}
}

func idOf(record string) (id certificateID) {
	id.Role, id.Name, _ = strings.Cut(record, ":")
	return id
}

// load returns a record with Deleted set if the certificate does not exist.
func (id certificateID) load(c *engine.Call) (*certificate, error) {
	if err := engine.CheckName("role", id.Role); err != nil {
		return nil, err
	}
	if err := engine.CheckName("certificate", id.Name); err != nil {
		return nil, err
	}
	x := &certificate{}
	found, err := engine.GetJSON(c, id.record(), x)
	x.Deleted = x.Deleted || !found
	return x, err
}

// need is load for a write, which must not fail with a 404.
func (id certificateID) need(c *engine.Call) (*certificate, error) {
	x, err := id.load(c)
	if err == nil && x.Deleted {
		return nil, engine.Invalid("there is no such certificate: order it first")
	}
	return x, err
}

func certificatesOf(c *engine.Call, role string) (names []string, _ error) {
	records, err := engine.RecordNames(c, engine.Path{certificateDir})
	for _, record := range records {
		if id := idOf(record); id.Role == role {
			if x, err := id.load(c); err != nil {
				return nil, err
			} else if !x.Deleted {
				names = append(names, id.Name)
			}
		}
	}
	return names, err
}

// allowed returns the role if it allows the names, and a DNS provider serves each.
func allowed(c *engine.Call, name string, identifiers []string) (*role, error) {
	_, r, err := roles.Need(c, name, "there is no such role: create it at role/NAME")
	if err != nil {
		return nil, err
	}
	all, err := providersIn(c)
	if err != nil {
		return r, err
	}
	if err := r.check(identifiers); err != nil {
		return r, err
	}
	return r, all.check(identifiers)
}

type roleName struct {
	Role string `path:"role" doc:"name of the role"`
}

type orderRequest struct {
	certificateID
	Identifiers engine.Strings `json:"identifiers" doc:"the DNS names, at most 25"`
}

type versionRequest struct {
	certificateID
	Version engine.Int `json:"version" doc:"number of the version; default: the newest"`
}

type revokeRequest struct {
	versionRequest
	Compromised engine.Bool `json:"key_compromise" doc:"tell the CA that the private key has leaked"`
}

func (b Backend) certificateRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: certificatesPath, Summary: "List the certificates of a role"},
			func(c *engine.Call, q *roleName) (*engine.ListAnswer, error) {
				names, err := certificatesOf(c, q.Role)
				if err == nil && names == nil {
					err = &engine.NotFoundError{What: "certificate"}
				}
				return &engine.ListAnswer{Keys: names}, err
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: certificatePath, Summary: "Show the state of a certificate and its order"},
			func(c *engine.Call, id *certificateID) (*status, error) {
				x, err := id.load(c)
				if err != nil || x.Deleted {
					return nil, cmp.Or[error](err, &engine.NotFoundError{What: "certificate"})
				}
				return x.status(), nil
			}),
		engine.WithExists(engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: certificatePath, Writes: true,
			Summary:     "Order a certificate, and keep it renewed",
			Description: "It returns at once. Writing the same names again orders nothing."}, orderCertificate),
			func(c *engine.Call, q *orderRequest) (bool, error) {
				x, err := q.load(c)
				return err == nil && !x.Deleted, err
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: certificatePath, Writes: true,
			Summary: "Delete a certificate with all its versions; it is not revoked"}, deleteCertificate),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: certificatePath + "/renew", Writes: true,
			Summary: "Order the next version now, or retry a failing order"},
			func(c *engine.Call, id *certificateID) (*status, error) {
				x, err := id.need(c)
				if err != nil {
					return nil, err
				}
				x.Renew = true
				return hurry(c, *id, x)
			}),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: certificatePath + "/revoke", Writes: true,
			Summary: "Revoke a version at the CA; the newest one is then replaced"}, b.revoke),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: dataPath, Summary: "Read a certificate with its chain and private key"}, readData),
	}
}

type status struct {
	Identifiers []string  `json:"identifiers"`
	State       string    `json:"state" doc:"ordering, issued or failing"`
	Version     uint64    `json:"version" doc:"the newest version; 0: there is none yet"`
	Serial      string    `json:"serial_number,omitempty"`
	NotAfter    time.Time `json:"not_after,omitzero"`
	RenewAt     time.Time `json:"renew_at,omitzero"`
	Revoked     bool      `json:"revoked,omitempty" doc:"the newest version is revoked"`
	Owner       string    `json:"owner" doc:"who ordered it"`
	OrderURL    string    `json:"order_url,omitempty" doc:"the open order at the CA"`
	NextStep    time.Time `json:"next_step" doc:"when the cluster continues, in cluster time"`
	Failure     string    `json:"failure,omitempty" doc:"why the last attempt failed"`
	Warning     string    `json:"warning,omitempty"`
}

func (x *certificate) status() *status {
	s := &status{Identifiers: x.Identifiers, State: "issued", Owner: x.Owner, NextStep: x.Next, Failure: x.Failure, Warning: x.Warning}
	if x.Failure != "" {
		s.State = "failing"
	} else if x.Order != nil || x.wanted() {
		s.State = "ordering"
	}
	if v := x.Current; v != nil {
		s.Version, s.Serial, s.NotAfter, s.RenewAt, s.Revoked = v.Number, v.Serial, v.Expires, v.RenewAt, v.Revoked
	}
	if x.Order != nil {
		s.OrderURL = x.Order.URL
	}
	return s
}

// hurry takes a certificate's next step now. An open order continues.
func hurry(c *engine.Call, id certificateID, x *certificate) (*status, error) {
	x.NotBefore, x.Failure = time.Time{}, ""
	err := schedule(c, id, x, 0)
	return x.status(), err
}

func orderCertificate(c *engine.Call, q *orderRequest) (*status, error) {
	x, err := q.load(c)
	if err != nil {
		return nil, err
	}
	names, err := dnsNames("identifiers", q.Identifiers, maxIdentifiers)
	if err != nil {
		return nil, err
	}
	if _, err := allowed(c, q.Role, names); err != nil {
		return nil, err
	}
	if x.Deleted {
		if _, full, err := c.Records(engine.Path{certificateDir}, "", maxCertificates-1); err != nil {
			return nil, err
		} else if full {
			return nil, engine.Invalid("the mount has %d certificates already: delete some, or use another mount", maxCertificates)
		}
		x.Deleted, x.Owner = false, c.Caller.DisplayName
	} else if sameNames(names, x.Identifiers) {
		return x.status(), nil
	}
	x.Identifiers = names
	if x.Order != nil && !sameNames(names, x.Order.Identifiers) {
		x.closeOrder()
	}
	return hurry(c, q.certificateID, x)
}

func deleteCertificate(c *engine.Call, id *certificateID) (*struct{}, error) {
	x, err := id.load(c)
	if err != nil || x.Deleted {
		return nil, err
	}
	for n := range uint64(keptVersions + 1) {
		if err := c.DeleteRecord(id.slot(n)); err != nil {
			return nil, err
		}
	}
	x.closeOrder()
	if x.Stale == nil {
		return nil, c.DeleteRecord(id.record())
	}
	return nil, schedule(c, *id, &certificate{Deleted: true, Stale: x.Stale, Turn: x.Turn}, 0)
}

// putBundle stages the newest version.
func putBundle(tx engine.Tx, id certificateID, b *bundle) error {
	if err := engine.PutJSON(tx, id.slot(0), b); err != nil {
		return err
	}
	return engine.PutJSON(tx, id.slot(b.Number), b)
}

// readBundle returns nil if there is no such version. Number 0 is the newest.
func readBundle(c *engine.Call, id certificateID, n uint64) (*bundle, error) {
	b := &bundle{}
	if found, err := engine.GetJSON(c, id.slot(n), b); err != nil || !found || n != 0 && b.Number != n {
		return nil, err
	}
	return b, nil
}

func aboutVersion(c *engine.Call, id certificateID, n uint64) (about aboutCertificate, _ error) {
	b, err := readBundle(c, id, n)
	if err != nil {
		return about, err
	}
	if b == nil {
		return about, engine.Invalid("the certificate has no such version: its status shows the newest")
	}
	_, a, err := accounts.Need(c, b.Account, "the account that ordered this version has been deleted")
	return aboutCertificate{*cmp.Or(a, &account{}), *b}, err
}

func (b Backend) revoke(c *engine.Call, q *revokeRequest) (*status, error) {
	x, err := q.need(c)
	if err != nil {
		return nil, err
	} else if x.Current == nil {
		return nil, engine.Invalid("the certificate has not been issued yet: delete it to stop its order")
	}
	// A handler that runs again must not revoke a version that was stored meanwhile.
	sent := engine.Memory[uint64](c)
	n := cmp.Or(*sent, uint64(q.Version), x.Current.Number)
	about, err := aboutVersion(c, q.certificateID, n)
	if err != nil {
		return nil, err
	}
	reason := acme.ReasonUnspecified
	if q.Compromised {
		reason = acme.ReasonKeyCompromise
	}
	c.Before(func(ctx context.Context) error {
		*sent = n
		return b.cas.revokeAtCA(ctx, about, reason)
	})
	leaf, err := about.bundle.leaf()
	if err == nil && services.Reached(c, levels.Outliving) {
		err = engine.PutJSON(c, engine.Path{revokedDir, serialOf(leaf)}, true)
	}
	if err != nil {
		return nil, err
	} else if n != x.Current.Number {
		return x.status(), nil
	}
	x.Current.Revoked, x.Renew = true, true
	return hurry(c, q.certificateID, x)
}

// noteRevocation has a certificate replaced at once if a restore has brought back a version that was revoked since.
func (x *certificate) noteRevocation(c *engine.Call) error {
	if x.Current == nil || x.Current.Revoked {
		return nil
	}
	mark, err := c.Record(engine.Path{revokedDir, x.Current.Serial})
	if mark != nil {
		x.Current.Revoked, x.Renew, x.NotBefore, x.Next = true, true, time.Time{}, c.Now()
	}
	return err
}

type data struct {
	Certificate string `json:"certificate" doc:"in PEM"`
	PrivateKey  string `json:"private_key" secret:"true" doc:"in PKCS #8 and PEM; each version has a new one"`
	CAChain     string `json:"ca_chain" doc:"the certificates of the issuers"`
	FullChain   string `json:"full_chain" doc:"certificate and ca_chain, as servers need them"`
	Serial      string `json:"serial_number"`
	Expiration  int64  `json:"expiration" doc:"in Unix seconds"`
	Version     uint64 `json:"version"`
}

// readData reads only the version, so that a watch reports nothing but new certificates.
func readData(c *engine.Call, q *versionRequest) (*data, error) {
	if err := engine.CheckName("role", q.Role); err != nil {
		return nil, err
	}
	if err := engine.CheckName("certificate", q.Name); err != nil {
		return nil, err
	}
	b, err := readBundle(c, q.certificateID, uint64(q.Version))
	if err != nil || b == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "issued certificate"})
	}
	leaf, err := b.leaf()
	if err != nil {
		return nil, err
	}
	return &data{Certificate: b.Chain[0], PrivateKey: string(b.Key), CAChain: strings.Join(b.Chain[1:], ""), FullChain: strings.Join(b.Chain, ""),
		Serial: serialOf(leaf), Expiration: leaf.NotAfter.Unix(), Version: b.Number}, nil
}
