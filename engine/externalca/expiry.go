package externalca

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// persistent is after how many failed steps a failure is worth an alert: about five minutes.
const persistent = 6

// Expiring implements engine.Issuer. It reads all certificates, which are few. One that could never be obtained is due now.
func (b Backend) Expiring(c *engine.Call, q engine.ExpiryQuery) (found []engine.Expiry, more bool, _ error) {
	if q.Authorities {
		return nil, false, nil
	}
	for record, err := range engine.RecordsIn(c, engine.Path{certificateDir}) {
		if err != nil {
			return nil, false, err
		}
		id := idOf(record)
		x, err := id.load(c)
		if err != nil {
			return nil, false, err
		} else if x.Deleted {
			continue
		}
		e := engine.Expiry{Type: "certificate", Name: x.Identifiers[0], Path: "certificates/" + id.Role + "/" + id.Name, Owner: x.Owner, Renewer: "cluster"}
		if x.Rejections > 0 || x.Errors >= persistent {
			e.Failure = x.Failure
		}
		if v := x.Current; v != nil {
			e.Issued, e.Expires, e.RenewBy = v.Issued, v.Expires, v.Expires.Add(-min(v.Expires.Sub(v.RenewAt), v.Expires.Sub(v.Issued)/3)*3/4)
		} else if e.Failure == "" {
			continue
		} else {
			e.Expires = c.Wall(b.now)
		}
		if !e.Expires.Before(q.From) && e.Expires.Before(q.To) {
			found = append(found, e)
		}
	}
	slices.SortStableFunc(found, func(a, b engine.Expiry) int { return a.Expires.Compare(b.Expires) })
	return sliceops.First(found, q.Limit), len(found) > q.Limit, nil
}
