package revoke

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Suspend stages a suspension, so that the target can neither log in nor issue anything. Progress.Step follows after the commit.
func Suspend(t *leases.Tx, target Target) error {
	for _, key := range target.Keys {
		if off, err := t.Tokens.Off.Any([]string{key}); err != nil {
			return err
		} else if !off {
			if err := t.Tokens.Off.Add(key); err != nil {
				return err
			}
		}
	}
	return cutServices(t, target)
}

// StageCutoffs stages the revocation of what the target has issued so far. Progress.Step follows after the commit.
func StageCutoffs(t *leases.Tx, target Target) error {
	for _, key := range target.Keys {
		if err := issuer.StageCutoff(t.Tx, issued.Personal, key, 0); err != nil {
			return err
		}
	}
	return cutServices(t, target)
}

func cutServices(t *leases.Tx, target Target) error {
	if !target.Services {
		return nil
	}
	for _, key := range target.Keys {
		if err := issuer.StageCutoff(t.Tx, issued.Service, key, target.from()); err != nil {
			return err
		}
	}
	return nil
}

// Progress accumulates the steps of one revocation. A request keeps it in engine.Memory.
type Progress struct {
	Target Target

	tokens   map[string]int // revoked, by mount id
	revoked  []issued.Item
	relevant []fsm.Key   // see Found; nil before the first step
	calls    []mountCall // left from the last scan
	removal  uint64      // its id in the backlog; 0: Begin was not called
	deferred int         // the tokens that are left to the leader
}

// sparedFor is far longer than a commit takes.
const sparedFor = time.Minute

// SpareCaller keeps the caller's token valid if it is an orphan that the target has issued. Otherwise the response to a leaked
// root token would revoke the token that has replaced it. The token becomes a service credential that is dated after the
// cutoff, so this revocation lists it and a later one can revoke it.
func SpareCaller(t *leases.Tx, target Target) error {
	token, err := t.Tokens.OwnToken()
	if err != nil || token == nil || token.Lease == nil || !token.Alone() || token.UsesLeft > 0 {
		return err
	}
	f := newFound(t, target)
	if v, err := f.classify(token.Issuers); err != nil || v == unrelated {
		return err
	}
	row := txn.CloneMessage(token.Token)
	for _, i := range row.Issuers {
		if covered, err := f.covers(i); err != nil {
			return err
		} else if covered && (!i.Service || target.Services && i.At >= target.from()) {
			i.Service, i.At, t.Dated = true, int64(t.View.Time().Add(sparedFor)), true
		}
	}
	return t.PutMessage(token.Key, row, token.LeaseKey)
}

// WithoutCaller returns the tokens of a preview without the one that SpareCaller would keep.
func (f *Found) WithoutCaller() []*tokens.Token {
	own := f.t.Tokens.Who.Token
	if n := slices.IndexFunc(f.Revoked, func(i issued.Item) bool { return i.ID != "" && i.ID == own.Accessor }); n >= 0 && own.UsesLeft == 0 {
		f.Revoked = slices.Delete(f.Revoked, n, n+1)
		return slices.DeleteFunc(f.Tokens, func(token *tokens.Token) bool { return token.Accessor == own.Accessor })
	}
	return f.Tokens
}

// A Result is the outcome of a complete revocation.
type Result struct {
	issued.Report
	Tokens map[string]int // how many were revoked, by mount id
	// Deferred is how many of those the leader removes in the background.
	Deferred int
	// Records are for the audit log: one for each of Revoked that its mount has revoked, under its own path.
	Records []audit.Entry
}

// Preview is the result that revoking would have.
func (f *Found) Preview() *Result {
	return &Result{Report: f.Report, Tokens: count(f.beyond, f.Tokens)}
}

// Step revokes what a scan finds. It returns nil if it must be called again, on a view that shows this step's effects.
// It needs the transaction of a request or of upkeep.Cluster.Step, because credentials are revoked before the batch commits.
func (p *Progress) Step(t *leases.Tx) (*Result, error) {
	if len(p.calls) > 0 {
		return nil, p.callMounts(t, p.calls)
	}
	backlog, err := issuer.ReadBacklog(t.Tx)
	if err != nil {
		return nil, err
	}
	found, err := find(t, p.Target, p.relevant, backlog.Has(p.removal))
	if err != nil {
		return nil, err
	}
	callers, others, err := t.Apart(found.Tokens)
	if err != nil {
		return nil, err
	}
	if len(others) > 0 || len(found.batches) > 0 {
		t.EndFirst(others)
		leases.CommitFirst(t, found.batches)
		t.First = append(t.First, func(context.Context) error {
			p.tokens, p.revoked, p.relevant = count(p.tokens, others), union(p.revoked, found.Revoked), found.relevant
			for mount, n := range found.beyond {
				p.tokens[mount], p.deferred = p.tokens[mount]+n, p.deferred+n
			}
			return nil
		})
		return nil, tokens.Remember(t.Tokens, p.Target.Keys[0], others)
	}
	if len(found.calls) > 0 {
		p.revoked, p.relevant = union(p.revoked, found.Revoked), found.relevant
		return nil, p.callMounts(t, found.calls)
	}
	r := &Result{Report: found.Report, Tokens: count(p.tokens, callers), Deferred: p.deferred}
	r.Revoked = union(p.revoked, found.Revoked)
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	for _, item := range r.Revoked {
		if m, _ := table.Find(item.Path); m != nil && cmp.Or(m.Manifest.Credential(item.Kind), &manifest.Credential{}).Revocation == manifest.ByMount {
			r.Records = append(r.Records, audit.Entry{Operation: "revoke", Path: item.Path, Mount: m.Path, MountType: m.Type})
		}
	}
	if backlog.Has(p.removal) {
		err = p.end(t)
	}
	if err != nil {
		return r, err
	}
	return r, t.EndWith(callers) // the caller's own token must last until the request ends
}

// callsPerStep is how many of a mount's revocations fit into a batch.
const callsPerStep = fsm.MaxOperations / 5

// callMounts stages some of the calls, and keeps the rest. If the batch is not committed, the next scan finds those credentials again.
func (p *Progress) callMounts(t *leases.Tx, calls []mountCall) error {
	table, err := t.Mounts.Table()
	n := min(len(calls), callsPerStep)
	for i := 0; err == nil && i < n; i++ {
		if m := table.ByID[calls[i].mount]; m != nil {
			err = calls[i].revoke(t.Mounts.Call(context.Background(), m))
		}
	}
	t.First = append(t.First, func(context.Context) error {
		p.calls = calls[n:]
		return nil
	})
	return err
}

func count(before map[string]int, all []*tokens.Token) map[string]int {
	sum := map[string]int{}
	maps.Copy(sum, before)
	for _, token := range all {
		sum[token.Mount]++
	}
	return sum
}

func union(all, more []issued.Item) []issued.Item {
	all = slices.Clone(all)
	for _, item := range more {
		if len(all) < issued.MaxItems && !slices.Contains(all, item) {
			all = append(all, item)
		}
	}
	return all
}
