package core

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/policy"
)

// This file counts requests for package usage.

// A deed is what the last run of a request has found out about it.
type deed struct {
	table    *mounts.Table
	plan     *plan
	token    *tokens.Token // nil: the caller is not known
	decision policy.Decision
	left     string // see tokens.Tx.Left
}

// noteLeft notes that the caller has come with a credential of somebody who was switched off. One who has a valid token only asks
// about such a credential.
func (d *deed) noteLeft(t *tokens.Tx) {
	if t.Who == nil {
		d.left = t.Left
	}
}

// maxUsedPath bounds a path that was refused, which the caller has chosen freely.
const maxUsedPath = 512

// place sets where the request went. All spellings of a secret's path count as one, or a slash at its end would hide a read.
// Below sys/ and auth/ a path may have a token or a password in it, so only the route is kept.
func (d *deed) place(act *usage.Act) {
	path, m := d.plan.access.Path, d.plan.mount
	if m == nil { // no route answers
		m, _ = d.table.Find(path)
	}
	switch route := d.plan.match.Route; {
	case m == nil && strings.HasPrefix(path, mounts.AuthPrefix):
		path = mounts.AuthPrefix + "…"
	case m == nil:
	case !m.KeepsItems() && route == nil:
		path = m.Path + "…"
	case !m.KeepsItems():
		path = m.Path + route.Path
	case route != nil:
		if !route.Verb.Lists() {
			path = rights.Canonical(m, path)
		}
		act.Mount, act.Within = m.ID, min(len(m.Path), len(path))
		act.Beside = act.Operation == usage.Read && m.ItemAt(path[act.Within:]) == ""
	}
	if act.Path = path; act.Outcome != usage.Done && len(path) > maxUsedPath || len(path) > fsm.MaxKeySize {
		act.Path, act.Mount, act.Within = "", "", 0
	}
}

// noteUse counts a request of somebody who is known, or a login, unless the cluster has failed to carry it out.
func (p *Pipeline) noteUse(k *keys, r *request, value any, refusal *Error) {
	d, end := &r.deed, endingOf(refusal)
	if d.plan == nil || end == endedFailed {
		return
	}
	act := usage.Act{Operation: d.plan.access.Capability.String(),
		Policy: d.decision.Policy, Pattern: d.decision.Pattern, Network: usage.NetworkOf(r.caller.Address)}
	reply, _ := value.(*Reply)
	left := d.left != "" && refusal != nil
	switch {
	case left:
		act.Operation = tokens.AfterLeaving
	case r.watch:
		act.Operation = usage.Watch
	case d.token == nil && reply != nil && reply.Auth != nil:
		d.token, act.Operation = reply.Auth.Token, usage.Login
	}
	if d.token == nil && !left || d.table == nil {
		return
	}
	switch {
	case reply != nil && reply.Waits, refusal != nil && refusal.NeedsApproval:
		act.Outcome = usage.Failed // nothing was given out, and to ask is no offence
	case end == endedDenied:
		act.Outcome = usage.Refused
	case end == endedRefused, reply != nil && reply.Missing:
		act.Outcome = usage.Failed
	}
	d.place(&act)
	if left {
		act.Who, act.Outcome = d.left, usage.Refused
		k.uses.Note(act, usage.Mark{}, r.caller.Address, p.views.clock.Monotonic(), func() usage.Bearer { return usage.Bearer{} })
		return
	}
	act.Who = d.token.Bearer(d.table)
	mark, from := usage.MarkOf(d.token.Key, d.token.Expires), r.caller.Address
	k.uses.Note(act, mark, from, p.views.clock.Monotonic(), func() usage.Bearer { return bearerOf(d.token) })
	if r.watch {
		r.told = p.noting(k, act, mark, from, bearerOf(d.token))
	}
}

// bearerOf names only the policies that count for good, because insight writes a narrower policy from them.
func bearerOf(t *tokens.Token) usage.Bearer {
	return usage.Bearer{Name: t.LogName(), Role: t.LoginRole(), Entity: t.EntityID, Policies: t.LastingPolicies()}
}

// noting returns a function that counts an act again. It keeps nothing else of the request, because a watch keeps it for days.
func (p *Pipeline) noting(k *keys, act usage.Act, mark usage.Mark, from netip.Addr, b usage.Bearer) func() {
	return func() { k.uses.Note(act, mark, from, p.views.clock.Monotonic(), func() usage.Bearer { return b }) }
}

// UsesCrowded tells whether CommitUses should be called before its time.
func (p *Pipeline) UsesCrowded() bool {
	k := p.gate.keys.Load()
	return k != nil && k.uses.Crowded()
}

// UsesLost counts the requests since the node was unsealed that it had no room to count.
func (p *Pipeline) UsesLost() uint64 {
	if k := p.gate.keys.Load(); k != nil {
		return k.uses.Lost()
	}
	return 0
}

// CommitUses adds what this node has gathered to the journal. now is the cluster's time. What is not committed stays for the next call.
func (p *Pipeline) CommitUses(ctx context.Context, now time.Time, haste usage.Haste) error {
	k, err := p.gate.open()
	if err != nil {
		return err
	}
	if p.writable != nil {
		if err := p.writable(); err != nil {
			return err
		}
	}
	at := usage.Moment{Cluster: now, Monotonic: p.views.clock.Monotonic()}
	news, repeats := k.uses.Take(at, haste)
	if left, err := p.commitUses(ctx, k, news, now, usage.Cut, usage.Append); err != nil {
		k.uses.Return(left, at, false)
		k.uses.Return(repeats, at, true)
		return err
	}
	left, err := p.commitUses(ctx, k, usage.Shelve(repeats), now, usage.CutBale, usage.AppendBale)
	if err != nil {
		k.uses.Return(left, at, true)
	}
	return err
}

// commitUses commits as many uses at a time as cut says. With an error it returns those that are left.
func (p *Pipeline) commitUses(ctx context.Context, k *keys, uses []usage.Use, now time.Time,
	cut func([]usage.Use) int, stage func(*txn.Tx, []usage.Use, time.Time) error) (left []usage.Use, err error) {
	for ; len(uses) > 0; now = now.Add(1) {
		n := cut(uses)
		err := p.commitUnlogged(ctx, k, func(t *tx) error {
			if t.View.FeatureLevel() < fsm.LevelPeople { // no leader would fold them
				return nil
			}
			return stage(&t.Tx, uses[:n], now)
		})
		if errors.Is(err, fsm.ErrUnknown) { // they may be there, so they are sent again without their counts
			for i := range n {
				uses[i].Times = 0
			}
		}
		if err != nil {
			return uses, err
		}
		uses = uses[n:]
	}
	return nil, nil
}
