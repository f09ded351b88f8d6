package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
)

// A certificate is the record of one that was issued or revoked here.
type certificate struct {
	DER       []byte       `json:"der"`
	IssuerID  string       `json:"issuer_id"`
	Authority string       `json:"authority"` // see issuer.authority
	Issued    time.Time    `json:"issued"`
	Role      string       `json:"role,omitempty"`
	Owner     string       `json:"owner,omitempty"`   // the caller's display name, or the ACME account's
	Renewer   string       `json:"renewer,omitempty"` // see engine.Expiry
	Account   string       `json:"account,omitempty"` // the ACME account
	Issuers   origin.Chain `json:"issuers,omitempty"` // who requested it; see credentials.go
	// Holder is a digest of the requester, the role and the names. Token is a digest of the requester's token, unless an account or an
	// Instance identifies the server. See holder.go.
	Holder   string `json:"holder,omitempty"`
	Token    string `json:"token,omitempty"`
	Instance string `json:"instance,omitempty"`
	// NegativeSerial keeps the record out of a cluster with nodes that cannot parse such a certificate.
	NegativeSerial bool `json:"negative_serial,omitempty"`
	// ReplacedBy is set only by ACME orders. See replacement.
	ReplacedBy serial    `json:"replaced_by,omitempty"`
	RevokedAt  time.Time `json:"revoked_at,omitzero"`
	Reason     int       `json:"reason,omitempty"` // RFC 5280, 5.3.1

	parsed *x509.Certificate
}

const certificateDir = "cert"

func newCertificate(c *engine.Call, i *issuer, signed *x509.Certificate) *certificate {
	return &certificate{DER: signed.Raw, IssuerID: i.ID, Authority: i.authority(), Issued: wall(c), Owner: c.Caller.DisplayName,
		NegativeSerial: signed.SerialNumber.Sign() < 0, parsed: signed}
}

func (r *certificate) serial() serial { return serialOf(r.parsed.SerialNumber) }

func (r *certificate) revoked() bool { return !r.RevokedAt.IsZero() }

func (r *certificate) path() engine.Path { return engine.Path{certificateDir, string(r.serial())} }

func (r *certificate) put(tx engine.Tx) error { return engine.PutJSON(tx, r.path(), r) }

// findCertificate returns nil if there is none.
func findCertificate(tx engine.Tx, s serial) (*certificate, error) {
	r, err := load[certificate](tx, certificateDir, string(s))
	if err != nil || r == nil {
		return nil, err
	}
	if r.parsed, err = x509.ParseCertificate(r.DER); err != nil {
		return nil, fmt.Errorf("reading a stored certificate: %w", err)
	}
	return r, nil
}

// findSame returns the record of a certificate; nil: there is none, or another has its serial number.
func findSame(tx engine.Tx, sent *x509.Certificate) (*certificate, error) {
	if len(sent.SerialNumber.Bytes()) > maxSerialBytes {
		return nil, nil
	}
	r, err := findCertificate(tx, serialOf(sent.SerialNumber))
	if err != nil || r == nil || !sameContent(r.parsed, sent) {
		return nil, err
	}
	return r, nil
}

// add stages a new certificate and its index entries. Reading its path guards that the serial number is unused.
func (r *certificate) add(c *engine.Call) error {
	if old, err := c.Record(r.path()); err != nil {
		return err
	} else if old != nil {
		return errors.New("a random serial number is in use: the source of randomness is broken")
	}
	r.setHolder(c)
	for _, path := range r.indexEntries() {
		if err := c.PutRecord(path, indexValue); err != nil {
			return err
		}
	}
	return r.put(c)
}

// indexValue is the value of a record whose path holds all of its information.
var indexValue = []byte{0}

func (r *certificate) indexEntries() []engine.Path {
	paths := []engine.Path{byExpiry.entry(r.parsed.NotAfter, r.serial())}
	for _, name := range searchNames(r.parsed) {
		paths = append(paths, byName(name).entry(r.parsed.NotAfter, r.serial()))
	}
	if r.Holder != "" {
		paths = append(paths, index{holderDir, r.Holder}.entry(r.parsed.NotAfter, r.serial()))
	}
	return paths
}

// An index is a directory of serial numbers, sorted by expiry. Storage sorts by blinded names, so listing a directory reads all its
// children. An index therefore has a level each for the day, the minute and the second, and reading a range costs little more than
// its entries.
type index engine.Path

var byExpiry = index{"expiry"}

// byName shortens long names, which sign-verbatim does not limit, so that they fit in a key.
func byName(name string) index {
	return index{"name", strings.ReplaceAll(strings.ToValidUTF8(name[:min(len(name), maxNameBytes)], ""), "/", "%2f")}
}

const indexLayout = "20060102/1504/05"

func (x index) entry(expires time.Time, s serial) engine.Path {
	return slices.Concat(engine.Path(x), strings.Split(expires.UTC().Format(indexLayout), "/"), engine.Path{string(s)})
}

// A position is the path of an entry within its index, or a prefix of one. Positions sort as text.
type position string

func positionAt(t time.Time) position { return position(t.UTC().Format(indexLayout)) }

func (r *certificate) position() position {
	return positionAt(r.parsed.NotAfter) + "/" + position(r.serial())
}

// after iterates over the certificates that follow a position, the earliest expiry first. It stops after yielding an error.
func (x index) after(tx engine.Tx, start position) iter.Seq2[*certificate, error] {
	return func(yield func(*certificate, error) bool) { x.walk(tx, "", string(start), yield) }
}

func (x index) walk(tx engine.Tx, below, start string, yield func(*certificate, error) bool) (more bool) {
	dir := slices.Concat(engine.Path(x), strings.FieldsFunc(below, func(r rune) bool { return r == '/' }))
	for name, err := range engine.RecordsIn(tx, dir) {
		switch at := below + name; {
		case err != nil:
			yield(nil, err)
			return false
		case strings.HasSuffix(name, "/"):
			if (at > start || strings.HasPrefix(start, at)) && !x.walk(tx, at, start, yield) {
				return false
			}
		case at > start:
			if r, err := findCertificate(tx, serial(name)); (r != nil || err != nil) && (!yield(r, err) || err != nil) {
				return false
			}
		}
	}
	return true
}

// renewalTime is when clients usually renew: after two thirds of the lifetime.
func (r *certificate) renewalTime() time.Time {
	return r.parsed.NotAfter.Add(-r.parsed.NotAfter.Sub(r.Issued) / 3).Truncate(time.Second)
}
