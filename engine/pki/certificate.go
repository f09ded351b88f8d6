package pki

import (
	"cmp"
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
	// ReplacedBy is set only by ACME orders. See replacement.
	ReplacedBy serial    `json:"replaced_by,omitempty"`
	RevokedAt  time.Time `json:"revoked_at,omitzero"`
	Reason     int       `json:"reason,omitempty"` // RFC 5280, 5.3.1

	parsed *x509.Certificate
}

const certificateDir = "cert"

func newCertificate(c *engine.Call, i *issuer, signed *x509.Certificate) *certificate {
	return &certificate{DER: signed.Raw, IssuerID: i.ID, Authority: i.authority(), Issued: wall(c), Owner: c.Caller.DisplayName, parsed: signed}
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

// add stages a new certificate and its index entries. Reading its path guards that the serial number is unused.
func (r *certificate) add(tx engine.Tx) error {
	if old, err := tx.Record(r.path()); err != nil || old != nil {
		return cmp.Or(err, errors.New("a random serial number is in use: the source of randomness is broken"))
	}
	for _, path := range r.indexEntries() {
		if err := tx.PutRecord(path, indexValue); err != nil {
			return err
		}
	}
	return r.put(tx)
}

// indexValue is the value of a record whose path holds all of its information.
var indexValue = []byte{0}

func (r *certificate) indexEntries() []engine.Path {
	paths := []engine.Path{byExpiry.entry(r.parsed.NotAfter, r.serial())}
	for _, name := range searchNames(r.parsed) {
		paths = append(paths, byName(name).entry(r.parsed.NotAfter, r.serial()))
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

// maxSuccessors limits how many later certificates with the same main name replacement looks at.
const maxSuccessors = 32

// replacement returns a certificate that was issued from since on and has taken the place of r; nil: there is none. That is the one
// that an ACME client has named, or else a later one that is not revoked, and has the same role, owner and names.
func (r *certificate) replacement(tx engine.Tx, since time.Time) (*certificate, error) {
	for next, n := r, 0; next.ReplacedBy != "" && n < maxSuccessors; n++ {
		var err error
		if next, err = findCertificate(tx, next.ReplacedBy); err != nil || next == nil {
			return nil, err
		}
		if !next.Issued.Before(since) && !next.revoked() {
			return next, nil
		}
	}
	own := searchNames(r.parsed)
	if len(own) == 0 {
		return nil, nil
	}
	// A successor with the same lifetime expires no earlier than this.
	earliest := r.parsed.NotAfter.Add(max(since.Sub(r.Issued), 0))
	seen := 0
	for next, err := range byName(own[0]).after(tx, positionAt(earliest)) {
		if seen++; err != nil || seen > maxSuccessors {
			return nil, err
		}
		if next.Issued.After(r.Issued) && !next.Issued.Before(since) && !next.revoked() && next.Role == r.Role && next.Owner == r.Owner &&
			slices.Equal(slices.Sorted(slices.Values(searchNames(next.parsed))), slices.Sorted(slices.Values(own))) {
			return next, nil
		}
	}
	return nil, nil
}

// renewalTime is when clients usually renew: after two thirds of the lifetime.
func (r *certificate) renewalTime() time.Time {
	return r.parsed.NotAfter.Add(-r.parsed.NotAfter.Sub(r.Issued) / 3).Truncate(time.Second)
}
