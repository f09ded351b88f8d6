package pki

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type searchRequest struct {
	Name    engine.Text     `json:"name" doc:"a common name or alternative name, exactly; empty: all"`
	Role    engine.Text     `json:"role" doc:"only certificates of this role"`
	Within  engine.Duration `json:"expires_within" doc:"only certificates that expire within this time"`
	Expired engine.Bool     `json:"include_expired" doc:"also certificates that have expired"`
	After   engine.Text     `json:"after" doc:"the value of next in the previous page"`
	Limit   engine.Int      `json:"limit" doc:"maximum number of certificates; default: 100, at most 1000"`
}

type summary struct {
	Serial     string    `json:"serial_number" doc:"serial number"`
	Name       string    `json:"name" doc:"common name, or else the first alternative name"`
	Names      []string  `json:"names" doc:"all names"`
	Role       string    `json:"role" doc:"role by which it was issued"`
	Owner      string    `json:"owner" doc:"who requested it"`
	Renewer    string    `json:"renewer" doc:"what renews it; empty: nothing is known to"`
	IssuerID   string    `json:"issuer_id" doc:"id of its issuer"`
	Issued     time.Time `json:"issued" doc:"when it was issued"`
	NotAfter   time.Time `json:"not_after" doc:"when it expires"`
	State      string    `json:"state" doc:"valid, expired or revoked; a search also has issuer-revoked and issuer-expired, for any CA in its chain"`
	ReplacedBy string    `json:"replaced_by,omitempty" doc:"serial number of its replacement, in the status of an early renewal"`
	Ambiguous  bool      `json:"ambiguous,omitempty" doc:"its requester has a newer certificate, but that may be for another server"`
	Instance   string    `json:"instance,omitempty" doc:"where its renewer runs"`
	Account    string    `json:"acme_account,omitempty" doc:"id of the ACME account that ordered it"`
}

func (r *certificate) summary(now time.Time) summary {
	state := "valid"
	if r.revoked() {
		state = "revoked"
	} else if now.After(r.parsed.NotAfter) {
		state = "expired"
	}
	return summary{Serial: r.serial().colons(), Name: mainName(r.parsed), Names: searchNames(r.parsed), Role: r.Role, Owner: r.Owner, Renewer: r.Renewer,
		IssuerID: r.IssuerID, Issued: r.Issued, NotAfter: r.parsed.NotAfter, State: state, Instance: r.Instance, Account: r.Account}
}

// summaryWithChain is summary with a state that also considers the certificate's chain.
func (r *certificate) summaryWithChain(h *chains) (summary, error) {
	out := r.summary(wall(h.c))
	switch s, err := h.statusOf(r); {
	case err != nil || s == nil || out.State != "valid":
		return out, err
	case s.revoked != nil:
		out.State = "issuer-revoked"
	case s.expired():
		out.State = "issuer-expired"
	}
	return out, nil
}

type searchResult struct {
	Certificates []summary `json:"certificates" doc:"certificates, the earliest expiry first"`
	Next         string    `json:"next" doc:"send it as after to get the next page; empty: this is the last"`
}

// maxExamined limits the certificates that one request reads.
const maxExamined = 5000

// maxSearched is the same for a search, for which a user waits.
const maxSearched = 2000

func searchRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(listRoute("certs", "List the serial numbers of all certificates"), listCertificates),
		engine.NewRoute(readRoute("certs/search", "Find certificates by name, role and expiry"), search),
	}
}

func listCertificates(c *engine.Call, q *engine.PageRequest) (*engine.ListAnswer, error) {
	page := engine.PageRequest{After: engine.Text(strings.NewReplacer(":", "", "-", negativeMark).Replace(string(q.After))), Limit: q.Limit}
	out, err := page.List(c, engine.Path{certificateDir}, "certificate")
	for i, name := range out.Keys {
		out.Keys[i] = serial(name).colons()
	}
	return out, err
}

// indexFor returns the index of a name as a user typed it, or of all certificates for "".
func indexFor(name engine.Text) (index, error) {
	text := strings.ToLower(strings.TrimSpace(string(name)))
	if ascii, ok := asciiName(text); ok && !isASCII(text) {
		text = ascii
	}
	switch {
	case text == "":
		return byExpiry, nil
	case len(text) > maxURLBytes || !printable(text):
		return nil, engine.Invalid("name is too long, or has a control character")
	}
	return byName(text), nil
}

func search(c *engine.Call, q *searchRequest) (*searchResult, error) {
	x, err := indexFor(q.Name)
	if err != nil {
		return nil, err
	}
	now, start, limit := wall(c), position(q.After), int(min(cmp.Or(max(q.Limit, 0), 100), 1000))
	if !q.Expired {
		start = max(start, positionAt(now))
	}
	out, examined, h := &searchResult{Certificates: []summary{}}, 0, chainsOf(c)
	for r, err := range x.after(c, start) {
		if err != nil {
			return nil, err
		}
		if q.Within > 0 && r.parsed.NotAfter.After(now.Add(time.Duration(q.Within))) {
			break
		}
		if examined++; examined > maxSearched || len(out.Certificates) == limit {
			out.Next = string(start)
			break
		}
		start = r.position()
		if q.Role == "" || r.Role == string(q.Role) {
			s, err := r.summaryWithChain(h)
			if err != nil {
				return nil, err
			}
			out.Certificates = append(out.Certificates, s)
		}
	}
	return out, nil
}

// Expiring implements engine.Issuer.
func (*Backend) Expiring(c *engine.Call, q engine.ExpiryQuery) (found []engine.Expiry, more bool, _ error) {
	h := chainsOf(c)
	cas, err := expiringIssuers(h, q)
	if err != nil || q.Authorities {
		return sliceops.First(cas, q.Limit), len(cas) > q.Limit, err
	}
	examined := 0
	for r, err := range byExpiry.after(c, positionAt(q.From)) {
		if err != nil {
			return nil, false, err
		}
		if r.parsed.NotAfter.After(q.To) {
			break
		}
		if examined++; len(found) == q.Limit || examined > q.Limit+maxExamined {
			more = true
			break
		}
		if r.revoked() || r.parsed.IsCA { // a CA is listed by the mount that has its key
			continue
		}
		if next, err := r.replacement(c, h, time.Time{}); err != nil {
			return nil, false, err
		} else if next.by != nil {
			continue
		}
		e, err := r.expiry(h)
		if err != nil {
			return nil, false, err
		}
		found = append(found, e)
	}
	found = append(cas, found...)
	if len(found) > q.Limit { // CAs matter most, so they stay
		found, more = found[:q.Limit], true
	}
	slices.SortStableFunc(found, byExpiryTime)
	return found, more, nil
}

func byExpiryTime(a, b engine.Expiry) int { return a.Expires.Compare(b.Expires) }

// expiry describes a certificate, which is of use only as long as its chain is.
func (r *certificate) expiry(h *chains) (engine.Expiry, error) {
	e := engine.Expiry{Type: "certificate", Name: mainName(r.parsed), Path: "cert/" + r.serial().colons(), List: "certs", Expires: r.parsed.NotAfter,
		Issued: r.Issued, Owner: r.Owner, Renewer: r.Renewer}
	switch s, err := h.statusOf(r); {
	case err != nil:
		return e, err
	case s == nil || !e.Expires.After(s.now):
	case s.problem() != "":
		e.Failure = s.problem()
	case s.first.NotAfter.Before(e.Expires):
		e.ActBy = s.first.NotAfter
	}
	end := cmp.Or(e.ActBy, e.Expires)
	if r.Renewer != "" {
		e.RenewBy = end.Add(-end.Sub(r.Issued) / 10) // agents renew at up to 90 % of the lifetime
	}
	return e, nil
}

// expiringIssuers returns the issuers in use and their parents, if they expire or become too short-lived for one of their roles in
// the period. One that cannot issue because of its chain is in every query for CAs. A former root counts while it is needed.
func expiringIssuers(h *chains, q engine.ExpiryQuery) (found []engine.Expiry, _ error) {
	issuers, err := loadIssuers(h.c)
	if err != nil {
		return nil, err
	}
	lifetimes, err := issuersInUse(h.c, issuers)
	if err != nil {
		return nil, err
	}
	for _, i := range issuers {
		lifetime, used := lifetimes[i]
		if !used || i.KeyID == "" || !i.can(usageIssue) && i.RevokedAt.IsZero() {
			if needed, err := i.isNeededRoot(h.c, q, lifetimes); err != nil {
				return nil, err
			} else if !needed {
				continue
			}
			lifetime = 0
		}
		all, err := i.expiries(h, issuers)
		if err != nil {
			return nil, err
		}
		for _, e := range all {
			if lifetime > 0 {
				e.ActBy = e.Expires.Add(-lifetime)
			}
			due := !e.Expires.Before(q.From) && !e.Expires.Add(-lifetime).After(q.To) || e.Failure != "" && q.Authorities
			if due && !slices.ContainsFunc(found, func(other engine.Expiry) bool { return other.Path == e.Path && other.Name == e.Name }) {
				found = append(found, e)
			}
		}
	}
	slices.SortStableFunc(found, byExpiryTime)
	return found, nil
}

// expiries describes an issuer, and each parent that expires before it does.
func (i *issuer) expiries(h *chains, issuers []*issuer) ([]engine.Expiry, error) {
	s, errStatus := h.status(i)
	parents, err := i.parents()
	if err := cmp.Or(errStatus, err); err != nil {
		return nil, err
	}
	own := engine.Expiry{Type: "ca-certificate", Name: mainName(i.certificate), Path: "issuer/" + i.ID, Issued: i.certificate.NotBefore,
		Expires: i.certificate.NotAfter}
	if own.Expires.After(s.now) {
		own.Failure = s.problem()
	}
	all := []engine.Expiry{own}
	for _, ca := range append(parents, s.first) { // the latter may be known only to another mount
		// Without a lifetime it gets the longest notice, because replacing a parent takes long.
		e := engine.Expiry{Type: own.Type, Name: mainName(ca), Path: own.Path, Expires: ca.NotAfter}
		if at := slices.IndexFunc(issuers, func(other *issuer) bool { return other.certificate.Equal(ca) }); at >= 0 {
			e.Path = "issuer/" + issuers[at].ID
		}
		if e.Expires.Before(own.Expires) {
			all = append(all, e)
		}
	}
	return all, nil
}

// issuersInUse returns the default issuer and those that roles name, each with the longest default lifetime of its roles.
func issuersInUse(c *engine.Call, issuers []*issuer) (map[*issuer]time.Duration, error) {
	all, err := loadAll[role](c, roles.Dir)
	if err != nil {
		return nil, err
	}
	d, err := loadDefaults(c)
	if err != nil {
		return nil, err
	}
	lifetimes := map[*issuer]time.Duration{}
	for _, i := range issuers {
		if i.ID == d.Issuer {
			lifetimes[i] = 0
		}
		for _, r := range all {
			if ref := r.IssuerRef; ref == engine.Text(i.ID) || ref == i.Name || ref == defaultRef && i.ID == d.Issuer {
				lifetimes[i] = max(lifetimes[i], min(cmp.Or(time.Duration(r.TTL), c.Mount.DefaultTTL), cmp.Or(time.Duration(r.MaxTTL), c.Mount.MaxTTL)))
			}
		}
	}
	return lifetimes, nil
}
