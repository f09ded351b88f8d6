package pki

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An earlyRenewal asks the holders of some certificates to replace them now, as before a mass revocation. It is a rule and marks no
// certificate, so it takes effect at once however many match. Clients see it in ACME renewal information, and at cert/:serial.
type earlyRenewal struct {
	Name        string          `json:"name" doc:"name of the early renewal"`
	Started     time.Time       `json:"started" doc:"it covers the certificates that were issued before this time"`
	Authority   string          `json:"authority,omitempty" doc:"identifies the subject and key of the issuer"`
	IssuerID    string          `json:"issuer_id,omitempty" doc:"only certificates of this issuer"`
	Role        string          `json:"role,omitempty" doc:"only certificates of this role"`
	Domain      string          `json:"certificate_name,omitempty" doc:"only certificates with this name"`
	Serials     []serial        `json:"serial_numbers,omitempty" doc:"only these certificates"`
	Within      engine.Duration `json:"within" doc:"time over which clients spread their renewals"`
	Explanation string          `json:"explanation_url,omitempty" doc:"page that tells operators why"`
}

// earlyRenewals are one record, because each request for renewal information reads them all.
type earlyRenewals struct {
	All []*earlyRenewal `json:"all"`
	// LastStart is Started of the latest one, even if that has ended. It is zero below feature level 9.
	LastStart time.Time `json:"last_start,omitzero"`
}

// Times have whole seconds, and clocks cannot order the requests within one. So an early renewal starts at the next second, and a
// certificate whose request has read it counts as issued at that start. A further early renewal in that second starts just after it.

// issueTime returns when a new certificate counts as issued. It ignores a start that is further ahead, because a clock was wrong.
func (r earlyRenewals) issueTime(now time.Time) time.Time {
	if ahead := r.LastStart.Sub(now); ahead > 0 && ahead < 2*time.Second {
		return r.LastStart
	}
	return now
}

// nextStart returns a time after that of every certificate so far.
func (r earlyRenewals) nextStart(now time.Time) time.Time {
	if next, last := now.Add(time.Second), r.issueTime(now); next.After(last) {
		return next
	}
	return r.LastStart.Add(time.Nanosecond)
}

// addIssued is add for a certificate that this request has signed.
func (r *certificate) addIssued(c *engine.Call) error {
	renewals, err := loadEarlyRenewals(c)
	if err != nil {
		return err
	}
	r.Issued = renewals.issueTime(r.Issued)
	return r.add(c)
}

var earlyRenewalsPath = engine.Path{"config", "early-renewals"}

const maxEarlyRenewals, maxRenewalSerials = 32, 250

func loadEarlyRenewals(tx engine.Tx) (r earlyRenewals, err error) {
	_, err = engine.GetJSON(tx, earlyRenewalsPath, &r)
	return r, err
}

func (e *earlyRenewal) covers(r *certificate) bool {
	return r.Issued.Before(e.Started) && !r.parsed.IsCA && (e.Authority == "" || e.Authority == r.Authority) && (e.Role == "" || e.Role == r.Role) &&
		(e.Domain == "" || slices.ContainsFunc(searchNames(r.parsed), func(name string) bool { return byName(name)[1] == e.Domain })) &&
		(len(e.Serials) == 0 || slices.Contains(e.Serials, r.serial()))
}

// earlyRenewalOf returns the first early renewal that covers a certificate; nil: none does.
func earlyRenewalOf(tx engine.Tx, r *certificate) (*earlyRenewal, error) {
	renewals, err := loadEarlyRenewals(tx)
	if at := slices.IndexFunc(renewals.All, func(e *earlyRenewal) bool { return e.covers(r) }); at >= 0 {
		return renewals.All[at], nil
	}
	return nil, err
}

type renewalRef struct {
	Name string `path:"name" doc:"name of the early renewal, such as the number of an incident"`
}

func (q renewalRef) is(e *earlyRenewal) bool { return e.Name == q.Name }

func (q renewalRef) need(tx engine.Tx) (*earlyRenewal, error) {
	renewals, err := loadEarlyRenewals(tx)
	if at := slices.IndexFunc(renewals.All, q.is); at >= 0 {
		return renewals.All[at], nil
	}
	return nil, cmp.Or[error](err, &engine.NotFoundError{What: "early renewal"})
}

type renewalRequest struct {
	renewalRef
	IssuerRef   engine.Text     `json:"issuer_ref" doc:"only certificates of this issuer"`
	Role        engine.Text     `json:"role" doc:"only certificates of this role"`
	Domain      engine.Text     `json:"certificate_name" doc:"only certificates with this name"`
	Serials     engine.Strings  `json:"serial_numbers" limit:"1MiB" doc:"only these certificates"`
	All         engine.Bool     `json:"all" doc:"all certificates of the mount"`
	Within      engine.Duration `json:"within" doc:"time over which ACME clients spread their renewals; 0: at once"`
	Explanation engine.Text     `json:"explanation_url" doc:"page that tells operators why"`
}

type renewalPage struct {
	renewalRef
	After engine.Text `json:"after" doc:"the value of next in the previous page"`
}

type renewalStatus struct {
	earlyRenewal
	searchResult
}

type renewalRevocation struct {
	renewalPage
	Pending engine.Bool `json:"include_pending" doc:"also revoke certificates that are not replaced, which breaks their users"`
	reasonField
}

type renewalRevoked struct {
	Revoked int    `json:"revoked" doc:"certificates that this request revoked"`
	Pending int    `json:"pending" doc:"certificates that it left valid, because they are not replaced"`
	Next    string `json:"next" doc:"send it as after to continue; empty: done"`
}

func renewalRoutes() []engine.Route {
	const one = "early-renewals/{name}"
	return []engine.Route{
		engine.NewRoute(listRoute("early-renewals", "List the early renewals"), func(c *engine.Call, _ *none) (*listing[*earlyRenewal], error) {
			renewals, err := loadEarlyRenewals(c)
			if err != nil {
				return nil, err
			}
			return listingOf("early renewal", renewals.All, func(e *earlyRenewal) (string, *earlyRenewal) { return e.Name, e })
		}),
		engine.NewRoute(writeRoute(one, "Ask the holders of certificates to renew them now"), startEarlyRenewal),
		engine.NewRoute(readRoute(one, "List the certificates of an early renewal, and their replacements"), readEarlyRenewal),
		engine.NewRoute(revocationRoute(one+"/revoke", "Revoke the certificates of an early renewal that are replaced"), revokeReplaced),
		engine.NewRoute(deleteRoute(one, "End an early renewal"), func(c *engine.Call, q *renewalRef) (*none, error) {
			renewals, err := loadEarlyRenewals(c)
			if err != nil {
				return nil, err
			}
			renewals.All = slices.DeleteFunc(renewals.All, q.is)
			return nil, engine.PutJSON(c, earlyRenewalsPath, renewals)
		}),
	}
}

func startEarlyRenewal(c *engine.Call, q *renewalRequest) (*earlyRenewal, error) {
	renewals, err := loadEarlyRenewals(c)
	if err != nil {
		return nil, err
	}
	x, err := indexFor(q.Domain)
	switch err := cmp.Or(engine.CheckName("early renewal", q.Name), err); {
	case err != nil:
		return nil, err
	case slices.ContainsFunc(renewals.All, q.is):
		return nil, engine.Invalid("an early renewal has this name already: delete it, or choose another name")
	case len(renewals.All) >= maxEarlyRenewals:
		return nil, engine.Invalid("the mount has %d early renewals, which is the limit: delete those that are done", maxEarlyRenewals)
	case bool(q.All) != (q.IssuerRef == "" && q.Role == "" && len(x) == 1 && len(q.Serials) == 0):
		return nil, engine.Invalid("choose the certificates with issuer_ref, role, certificate_name or serial_numbers, or else set all")
	case len(q.Serials) > maxRenewalSerials:
		return nil, engine.Invalid("serial_numbers has more than %d: choose the certificates by issuer or role", maxRenewalSerials)
	case q.Explanation != "" && !absoluteURL(string(q.Explanation)):
		return nil, engine.Invalid("explanation_url must be an absolute URL")
	}
	e := &earlyRenewal{Name: q.Name, Started: renewals.nextStart(wall(c)), Role: string(q.Role), Within: q.Within, Explanation: string(q.Explanation)}
	unknown := "" // a field that may be mistyped
	if len(x) > 1 {
		e.Domain, unknown = x[1], "certificate_name"
	}
	if q.Role != "" {
		if r, err := roles.Get(c, e.Role); err != nil {
			return nil, err
		} else if r == nil {
			unknown = "role"
		}
	}
	if q.IssuerRef != "" {
		i, err := needIssuer(c, string(q.IssuerRef))
		if err != nil {
			return nil, err
		}
		e.IssuerID, e.Authority = i.ID, i.authority()
	}
	for _, text := range q.Serials {
		s, err := parseSerial(text)
		if err != nil {
			return nil, err
		}
		if r, err := findCertificate(c, s); err != nil {
			return nil, err
		} else if r == nil {
			return nil, engine.Invalid("no certificate has the serial number %s", s.colons())
		}
		e.Serials = append(e.Serials, s)
	}
	e.Serials = sliceops.SortedSet(e.Serials)
	if unknown != "" {
		// Otherwise a typing error would look like a leak that is dealt with. A deleted role may still have certificates.
		found := false
		if _, err := new(renewalPage).page(c, e, maxBatchReads, func(*certificate, succession) bool { found = true; return false }); err != nil {
			return nil, err
		} else if !found {
			return nil, engine.Invalid("found no certificate with this %s: check it with 'conclave pki list'", unknown)
		}
	}
	all := append(renewals.All, e)
	slices.SortFunc(all, func(a, b *earlyRenewal) int { return cmp.Compare(a.Name, b.Name) })
	if renewals = (earlyRenewals{all, e.Started}); checkStorable(c, renewals) != nil {
		renewals.LastStart = time.Time{}
	}
	return e, engine.PutJSON(c, earlyRenewalsPath, renewals)
}

// candidates iterates over the certificates after a position that e may cover, from the smallest source that has them all.
func (e *earlyRenewal) candidates(tx engine.Tx, start position) iter.Seq2[*certificate, error] {
	switch {
	case len(e.Serials) == 0 && e.Domain == "":
		return byExpiry.after(tx, start)
	case len(e.Serials) == 0:
		return index{"name", e.Domain}.after(tx, start)
	}
	return func(yield func(*certificate, error) bool) {
		var all []*certificate
		for _, s := range e.Serials {
			if r, err := findCertificate(tx, s); err != nil {
				yield(nil, err)
				return
			} else if r != nil && r.position() > start {
				all = append(all, r)
			}
		}
		slices.SortFunc(all, func(a, b *certificate) int { return cmp.Compare(a.position(), b.position()) })
		for _, r := range all {
			if !yield(r, nil) {
				return
			}
		}
	}
}

// page calls visit with the unexpired certificates that an early renewal covers and their replacements, until visit returns false or
// about reads records are read. It returns where to continue; "": it has seen all.
func (q *renewalPage) page(c *engine.Call, e *earlyRenewal, reads int, visit func(*certificate, succession) (more bool)) (next string, _ error) {
	start, counted, more := max(position(q.After), positionAt(wall(c))), &countingTx{Tx: c}, true
	h := chainsOf(c)
	for r, err := range e.candidates(counted, start) {
		if err != nil {
			return "", err
		}
		if !more || counted.reads > reads {
			return string(start), nil
		}
		start = r.position()
		if e.covers(r) {
			replacement, err := r.replacement(counted, h, e.Started)
			if err != nil {
				return "", err
			}
			more = visit(r, replacement)
		}
	}
	return "", nil
}

// countingTx counts the records that are read, because each becomes a guard of the batch.
type countingTx struct {
	engine.Tx
	reads int
}

func (t *countingTx) Record(path engine.Path) ([]byte, error) {
	t.reads++
	return t.Tx.Record(path)
}

func readEarlyRenewal(c *engine.Call, q *renewalPage) (*renewalStatus, error) {
	e, err := q.need(c)
	if err != nil {
		return nil, err
	}
	out := &renewalStatus{*e, searchResult{Certificates: []summary{}}}
	out.Next, err = q.page(c, e, maxExamined, func(r *certificate, replacement succession) bool {
		s := r.summary(wall(c))
		s.Ambiguous = replacement.ambiguous
		if replacement.by != nil {
			s.ReplacedBy = replacement.by.serial().colons()
		}
		out.Certificates = append(out.Certificates, s)
		return true
	})
	return out, err
}

func revokeReplaced(c *engine.Call, q *renewalRevocation) (*renewalRevoked, error) {
	reason, err := reasonField{cmp.Or(q.Reason, "superseded")}.code()
	if err != nil {
		return nil, err
	}
	e, err := q.need(c)
	if err != nil {
		return nil, err
	}
	issuers, err := loadIssuers(c)
	if err != nil {
		return nil, err
	}
	out, elsewhere := &renewalRevoked{}, ""
	var due []*certificate
	out.Next, err = q.page(c, e, maxBatchReads, func(r *certificate, replacement succession) bool {
		switch source := sourceOf(issuers, r.Authority); {
		case r.revoked():
		case source != "":
			out.Pending, elsewhere = out.Pending+1, source
		case replacement.by != nil || bool(q.Pending):
			due = append(due, r)
		default:
			out.Pending++
		}
		return len(due) < (maxBatchWrites-maxAuthorities)/2 // a revocation is two writes
	})
	if err != nil {
		return nil, err
	}
	out.Revoked = len(due)
	if err := revokeAll(c, reason, due...); err != nil {
		return nil, err
	}
	if elsewhere != "" {
		c.Warn("Certificates of a CA whose key has stayed at the source of the migration count as pending. Revoke them at %srevoke.", elsewhere)
	}
	auditMassRevocation(c, e, out)
	return out, nil
}
