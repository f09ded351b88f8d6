package pki

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// This file decides whether a certificate is replaced. Revoking one that is not takes a server down, so any doubt counts as no.

// setHolder records who requests a certificate, if the cluster's feature level allows that. A display name is not enough: all
// AppRole logins share one, and so do all ACME accounts whose binding keys come from one administrator.
func (r *certificate) setHolder(c *engine.Call) {
	var who []string
	switch {
	case r.parsed.IsCA || r.Account == "" && r.Owner == "": // the latter was issued elsewhere
		return
	case r.Account != "":
		who = []string{"account", r.Account}
	case r.Instance != "":
		who = []string{"instance", r.Owner, r.Instance}
	default:
		who, r.Token = []string{"requester", r.Owner, cmp.Or(c.Caller.EntityID, c.Caller.TokenID)}, digest(c.Caller.TokenID)
	}
	r.Holder = digest(slices.Concat(who, []string{r.Role}, sortedNames(r))...)
	if checkStorable(c, &certificate{Holder: r.Holder}) != nil {
		r.Holder, r.Token, r.Instance = "", "", ""
	}
}

func digest(parts ...string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return hex.EncodeToString(sum[:12])
}

func sortedNames(r *certificate) []string { return slices.Sorted(slices.Values(searchNames(r.parsed))) }

const holderDir = "holder"

// maxSuccessors limits how many certificates one search for a replacement reads.
const maxSuccessors = 32

// siblings iterates over the other certificates with the same holder, role and names that expire after a position. It yields nil if it
// stops at the limit. For a certificate without a holder, the owner and the account have to do.
func (r *certificate) siblings(tx engine.Tx, start position) iter.Seq2[*certificate, error] {
	return func(yield func(*certificate, error) bool) {
		x, own, seen := index{holderDir, r.Holder}, sortedNames(r), 0
		if len(own) == 0 {
			return
		} else if r.Holder == "" {
			x = byName(searchNames(r.parsed)[0])
		}
		for other, err := range x.after(tx, start) {
			if seen++; err != nil || seen > maxSuccessors {
				yield(nil, err)
				return
			}
			if other.serial() != r.serial() && other.Role == r.Role && other.Owner == r.Owner && other.Account == r.Account &&
				slices.Equal(sortedNames(other), own) && !yield(other, nil) {
				return
			}
		}
	}
}

// A succession says what has taken the place of a certificate.
type succession struct {
	by *certificate // nil: nothing is known to
	// ambiguous means that there is a newer certificate, but that it may be that of another server with the same identity.
	ambiguous bool
}

// replacement looks for a usable certificate that has taken the place of r: the one that an ACME order has named, or else a later
// sibling. For an early renewal, since is its start, and the replacement must be newer. For the inventory it is zero.
func (r *certificate) replacement(tx engine.Tx, h *chains, since time.Time) (out succession, err error) {
	for next, n := r, 0; next.ReplacedBy != "" && n < maxSuccessors; n++ {
		if next, err = findCertificate(tx, next.ReplacedBy); err != nil {
			return out, err
		} else if next == nil {
			break
		}
		if usable, err := next.canReplace(r, h, since); err != nil || usable {
			return succession{by: next}, err
		}
	}
	// A replacement usually expires later. It expires earlier if the role's TTL was shortened.
	var all []*certificate
	for _, start := range []position{positionAt(r.parsed.NotAfter), positionAt(wall(h.c))} {
		for next, err := range r.siblings(tx, start) {
			if err != nil {
				return out, err
			} else if next == nil || !next.Issued.After(r.Issued) {
				continue
			}
			if usable, err := next.canReplace(r, h, since); err != nil {
				return out, err
			} else if !usable {
				continue
			} else if since.IsZero() && next.Token == r.Token {
				return succession{by: next}, nil
			}
			if all == nil {
				if all, err = collect(r.siblings(tx, positionAt(cmp.Or(since, wall(h.c))))); err != nil {
					return out, err
				}
			}
			switch {
			case next.renewsAnother(r, all):
			case since.IsZero() || !r.hasRival(next, all, since):
				return succession{by: next}, nil
			default:
				out.ambiguous = true
			}
		}
	}
	return out, nil
}

func collect(siblings iter.Seq2[*certificate, error]) (all []*certificate, _ error) {
	for r, err := range siblings {
		if err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// canReplace reports whether r is new enough to replace old, and is of use to its server.
func (r *certificate) canReplace(old *certificate, h *chains, since time.Time) (bool, error) {
	if r.Issued.Before(since) || r.revoked() || r.parsed.NotAfter.Before(wall(h.c)) && !r.parsed.NotAfter.After(old.parsed.NotAfter) {
		return false, nil
	}
	s, err := h.statusOf(r)
	return err == nil && (s == nil || !s.broken()), err
}

// renewsAnother reports whether r continues another certificate than old: its ACME order has named that, or its token has requested that.
func (r *certificate) renewsAnother(old *certificate, siblings []*certificate) bool {
	return slices.ContainsFunc(siblings, func(other *certificate) bool {
		return other != nil && (other.ReplacedBy == r.serial() || r.Token != old.Token && other.Token == r.Token && other.Issued.Before(r.Issued))
	})
}

// hasRival reports whether next may as well replace another certificate from before an early renewal. An ACME account or an instance is
// one server, but several may share a login or a token.
func (r *certificate) hasRival(next *certificate, siblings []*certificate, since time.Time) bool {
	return r.Account == "" && r.Instance == "" && slices.ContainsFunc(siblings, func(other *certificate) bool {
		return other == nil || other.Issued.Before(since) && !(other.revoked() && other.RevokedAt.Before(since)) &&
			(next.Token != r.Token || other.Token == r.Token)
	})
}
