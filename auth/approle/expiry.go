package approle

import (
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

var _ engine.Issuer = Backend{}

const (
	// shortLived is the longest TTL of the secret IDs that Expiring omits. Automation issues those for each start of a machine.
	shortLived = 7 * 24 * time.Hour
	// maxExamined limits how many secret IDs Expiring reads, because they are not ordered by expiry.
	maxExamined = 5000
)

var errExaminedEnough = errors.New("the limit of examined secret IDs is reached")

// Expiring implements engine.Issuer. A newer secret ID of the role may belong to another machine, so it does not hide an older one.
func (Backend) Expiring(c *engine.Call, q engine.ExpiryQuery) (found []engine.Expiry, more bool, _ error) {
	if q.Authorities {
		return nil, false, nil
	}
	examined := 0
	err := eachLongLivedRole(c, func(name string, r *role) error {
		return eachStoredSecret(c, r.UID, func(s *secret) error {
			if examined++; examined > maxExamined {
				return errExaminedEnough
			}
			if time.Duration(s.TTL) > shortLived && !s.Expires.Before(q.From) && s.Expires.Before(q.To) {
				found = append(found, engine.Expiry{Type: credential.TypeSecretID, Name: s.Accessor, Path: "role/" + name,
					List: "role/" + name + "/secret-id", Issued: s.Created, Expires: s.Expires})
			}
			return nil
		})
	})
	more = errors.Is(err, errExaminedEnough)
	if err != nil && !more {
		return nil, false, err
	}
	slices.SortStableFunc(found, func(a, b engine.Expiry) int { return a.Expires.Compare(b.Expires) })
	return found[:min(len(found), q.Limit)], more || len(found) > q.Limit, nil
}

// eachLongLivedRole visits the roles that can issue secret IDs which are not short-lived.
func eachLongLivedRole(c *engine.Call, visit func(name string, r *role) error) error {
	return eachRole(c, func(name string, r *role) error {
		if r.SecretTTL > 0 && time.Duration(r.SecretTTL) <= shortLived {
			return nil
		}
		return visit(name, r)
	})
}
