package incidents

import (
	"errors"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// findStillValid sets StillValid from the current state. It scans all credentials, so evaluations do not call it.
func (e *evaluation) findStillValid(c *core.Call) error {
	if !e.Open() || e.Drill {
		return nil
	}
	r := &issued.Report{}
	target, unresolved, err := e.revoked(c)
	if err != nil {
		return err
	}
	target.Since = e.Since
	if target.Keys != nil || target.Roles != nil {
		found, err := revoke.Find(&c.Leases, target)
		if err != nil {
			return err
		}
		*r = found.Report
		e.adviseOnServices(r.Left)
		for _, path := range found.Sent {
			switch {
			case slices.ContainsFunc(e.Scope.Secrets, func(s insight.Secret) bool { return s.Path == path }):
			case len(r.Left) >= issued.MaxItems:
				r.More++
			default:
				r.Left = append(r.Left, issued.Item{Kind: issued.SentSecret, Path: path, Why: "a sync, rotator or connection that is now stopped " +
					"has sent it, and it has no step: replace it at the provider, or open an incident for it"})
			}
		}
	}
	r.Revoked, r.NotListed = nil, append(r.NotListed, unresolved...)
	for _, s := range e.Scope.Secrets {
		if m, _ := e.table.Find(s.Path); m != nil && (s.Ends.IsZero() || s.Ends.After(e.tx.WallTime(e.tx.Now))) {
			if d := m.Manifest.Exported(); d != nil {
				r.Left = append(r.Left, issued.Item{Kind: d.Name, Path: s.Path, Until: s.Ends, Why: d.Advice})
			}
		}
	}
	e.StillValid = r
	return nil
}

// adviseOnServices replaces the advice that names a flag of a suspension.
func (e *evaluation) adviseOnServices(left []issued.Item) {
	step := slices.IndexFunc(e.Steps, func(s incident.Step) bool { return s.Kind == incident.RevokeIssued && s.Unapproved() })
	for n, item := range left {
		switch {
		case item.Why != issued.WhyService:
		case step >= 0 && !item.Issued.Before(e.Since):
			left[n].Why = fmt.Sprintf("a service credential: replace it, and then revoke it with 'conclave incident run %d --approve %d'", e.ID, step+1)
		default:
			left[n].Why = "a service credential: replace it if it may have leaked too"
		}
	}
}

// revoked returns the identities, tokens and roles of the steps that revoke.
func (e *evaluation) revoked(c *core.Call) (target revoke.Target, unresolved []issued.Item, _ error) {
	for _, s := range e.Steps {
		switch m, name := e.table.Find(s.Target); {
		case s.Unapproved():
		case s.Kind == incident.Freeze:
			keys, err := ofIdentity(c, e.table, &bearerRequest{Identity: engine.Text(s.Target), Unseen: true}, &incident.Bearer{})
			target.Keys = append(target.Keys, keys...)
			if errors.As(err, new(*engine.InvalidError)) || hasReason(err, conclavev1.Reason_REASON_NOT_FOUND) {
				unresolved = append(unresolved, issued.Item{Kind: "credential", Path: s.Target, Why: "this name no longer matches one identity"})
			} else if err != nil {
				return target, nil, err
			}
		case s.Kind == incident.RevokeToken:
			if key, ok, err := tokens.KeyPrefix(e.tx.Barrier, s.Target); err != nil {
				return target, nil, err
			} else if ok {
				target.Keys = append(target.Keys, issuer.TokenKey(key))
			}
		case s.Kind == incident.RevokeLeases && m != nil:
			role := revoke.Role{Mount: m.ID, Name: name, Before: e.tx.Now()}
			if s.HasRevoked() {
				role.Before = s.Stamp.At
			}
			target.Roles = append(target.Roles, role)
		}
	}
	return target, unresolved, nil
}

// maskedReport keeps an entry for each pending lease, because steps wait for them.
func maskedReport(f deny.Filter, whole *issued.Report) *issued.Report {
	if whole == nil {
		return nil
	}
	r, hidden := *whole, func(i issued.Item) bool {
		return f.Request(i.Path) || f.Mentions(i.Path) || i.Kind == issued.SentSecret && f.Secret(i.Path)
	}
	r.Left = without(f.Disclosures(r.Left), hidden)
	r.Stopped, r.NotListed, r.Pending = without(r.Stopped, hidden), without(r.NotListed, hidden), slices.Clone(r.Pending)
	r.More += len(whole.Left) - len(r.Left)
	for n, id := range r.Pending {
		if f.Lease(id) {
			r.Pending[n] = deny.Mask
		}
	}
	return &r
}
