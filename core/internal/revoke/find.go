// Package revoke finds everything that an identity or a token holds or has issued, revokes it, and reports what stays.
// Suspensions, incidents, alerts and offboarding a partner all use it. Start at Progress.Step.
//
// Invariant: a revocation is complete only when everything that a scan found is confirmed gone, or is a token that issuer.Backlog
// rejects until a Sweep removes it. That scan runs on a view that has the record which stops the target from issuing more, so later
// steps read only the tokens and leases that it found.
package revoke

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Target says whose credentials are revoked.
type Target struct {
	Keys []string // see issuer.Keys
	// Services also revokes the service credentials that were issued at Since or later.
	Services bool
	Since    time.Time
	// Roles only adds to the report: their pending leases, and their credentials that cannot be revoked.
	Roles []Role
}

func (g Target) from() int64 {
	if g.Since.Unix() <= 0 {
		return 0
	}
	return g.Since.UnixNano()
}

// A login is the part of an issuer that many tokens share.
type login struct{ accessor, alias, appRole, by, email string }

func newFound(t *leases.Tx, target Target) *Found {
	return &Found{t: t, target: target, relevant: []fsm.Key{}, covered: map[login]bool{}, outlasting: map[string]bool{}}
}

// covers reports whether an issuer is the target.
func (f *Found) covers(i *storev1.Issuer) (bool, error) {
	if slices.Contains(f.target.Keys, issuer.TokenKey(i.Token)) {
		return true, nil
	}
	l := login{i.MountAccessor, i.Alias, i.AppRole, i.LoginBy, i.Email}
	if covered, known := f.covered[l]; known {
		return covered, nil
	}
	keys, err := issuer.AllKeys(f.t.Tokens.Rights.People, i)
	f.covered[l] = slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(f.target.Keys, key) })
	return f.covered[l], err
}

// perStep bounds the tokens, and the other credentials, that one step revokes.
const perStep = 10_000

// Found is the result of one scan.
type Found struct {
	issued.Report
	Tokens []*tokens.Token
	// Services are those of Revoked that only Target.Services covers, so applications may depend on them.
	Services []issued.Item
	Sent     []string // the secrets that have gone to an address which the target chose, sorted

	t          *leases.Tx
	target     Target
	batches    []*fsm.Batch   // each revokes one credential other than a token
	relevant   []fsm.Key      // the tokens and leases that are revoked or reported
	beyond     map[string]int // by mount id, the tokens to revoke that Tokens has no room for; nil: they are added to relevant
	covered    map[login]bool
	calls      []mountCall     // each revokes one credential
	outlasting map[string]bool // the paths whose credentials outlast their leases
	senders    []sender
	stoppedVia []string // the names of the stopped connections
}

// A mountCall is an issued.Credential's Revoke.
type mountCall struct {
	mount  string // its id
	revoke func(*engine.Call) error
}

// Find scans all credentials. It changes nothing, and needs a view that a quorum has confirmed.
func Find(t *leases.Tx, target Target) (*Found, error) { return find(t, target, nil, true) }

// find reads only the given tokens and leases, unless they are nil. With countAll, it sets Found.beyond.
func find(t *leases.Tx, target Target, only []fsm.Key, countAll bool) (*Found, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	f := newFound(t, target)
	if countAll {
		f.beyond = map[string]int{}
	}
	copied, err := leases.CopiedAt(t.View)
	if err != nil {
		return nil, err
	}
	f.OnCopy = !copied.IsZero()
	if err := f.irrevocables(table); err != nil || len(target.Keys) == 0 {
		if err != nil {
			return f, err
		}
		return f, txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceLease)}, f.lease)
	}
	for _, id := range table.IDs() {
		m := table.ByID[id]
		var each func(*engine.Call, func(issued.Credential) error) error
		switch {
		case m.Manifest.Lister != nil:
			each = m.Manifest.Lister.EachIssued
		case m.Manifest.Signer != nil:
			each = m.Manifest.Signer.EachSigned
		}
		if each != nil && !m.Row.Ending {
			if err := each(t.Mounts.Call(context.Background(), m), func(c issued.Credential) error { return f.inMount(m, c) }); err != nil {
				return nil, err
			}
		}
	}
	if err := f.findSent(); err != nil {
		return nil, err
	}
	if err := f.findConnected(table); err != nil {
		return nil, err
	}
	if err := wrapped.Each(t.Tx, f.link); err != nil {
		return nil, err
	}
	if err := txn.Each(t.View, fsm.Records, fsm.Key{byte(txn.SpaceAdmission)}, f.joinToken); err != nil {
		return nil, err
	}
	if only == nil {
		return f, errors.Join(txn.Each(t.View, fsm.Records, fsm.Key{byte(txn.SpaceToken)}, f.token),
			txn.Each(t.View, fsm.Leases, fsm.Key{byte(txn.SpaceLease)}, f.lease))
	}
	for _, key := range only {
		visit := f.lease
		if fsm.Space(key[0]) == txn.SpaceToken {
			visit = f.token
		}
		if err := visit(key); err != nil {
			return nil, err
		}
	}
	return f, nil
}

// A verdict is what a revocation does with a credential.
type verdict int

const (
	unrelated verdict = iota
	kept
	revocable
)

func (f *Found) classify(chain issuer.Chain) (v verdict, err error) {
	for _, i := range chain {
		if covered, err := f.covers(i); err != nil {
			return v, err
		} else if covered && (!i.Service || f.target.Services && i.At >= f.target.from() && !f.spared(i)) {
			return revocable, nil
		} else if covered {
			v = kept
		}
	}
	if v == kept { // a restore may have brought back what an earlier revocation covers
		if revoked, err := issuer.Revoked(f.t.Tokens.Rights.People, chain); err != nil || revoked {
			return revocable, err
		}
	}
	return v, nil
}

// spared reports whether SpareCaller has just postdated an issuer.
func (f *Found) spared(i *storev1.Issuer) bool { return i.At > int64(f.t.View.Time()) }

// report adds a credential to the report.
func (f *Found) report(v verdict, chain issuer.Chain, item issued.Item) {
	if len(chain) > 0 && item.Issued.IsZero() {
		item.Issued = time.Unix(0, chain[len(chain)-1].At).UTC()
	}
	if v == revocable && len(f.Services) < issued.MaxItems && f.onlyAsService(chain) {
		f.Services = append(f.Services, item)
	}
	switch {
	case len(chain) == 0:
		if f.Unknown == nil {
			f.Unknown = map[issued.Kind]int{}
		}
		f.Unknown[item.Kind]++
	case v == revocable && len(f.Revoked) < issued.MaxItems:
		f.Revoked = append(f.Revoked, item)
	case v == kept && len(f.Left) == issued.MaxItems:
		f.More++
	case v == kept:
		item.Why = cmp.Or(item.Why, f.whyKept(chain))
		f.Left = append(f.Left, item)
	}
}

// onlyAsService reports whether the target has issued a credential only as a service credential. classify has looked up its issuers.
func (f *Found) onlyAsService(chain issuer.Chain) bool {
	return !slices.ContainsFunc(chain, func(i *storev1.Issuer) bool {
		l := login{i.MountAccessor, i.Alias, i.AppRole, i.LoginBy, i.Email}
		return !i.Service && (f.covered[l] || slices.Contains(f.target.Keys, issuer.TokenKey(i.Token)))
	})
}

func (f *Found) whyKept(chain issuer.Chain) string {
	switch {
	case slices.ContainsFunc(chain, f.spared):
		return "it belongs to whoever requested the revocation"
	case f.target.Services:
		return "a service credential from before " + f.target.Since.UTC().Format(time.RFC3339)
	}
	return issued.WhyService
}

func (f *Found) stage(v verdict, operations ...fsm.Operation) {
	if v == revocable && len(operations) > 0 && len(f.batches) < perStep {
		f.batches = append(f.batches, &fsm.Batch{Operations: operations})
	}
}

// inMount treats a credential as its mount's manifest declares.
func (f *Found) inMount(m *mounts.Mount, c issued.Credential) error {
	d, item := m.Manifest.Credential(c.Kind), issued.Item{Kind: c.Kind, Path: m.Path + c.Path, ID: c.ID, Until: c.Until.UTC()}
	switch {
	case d == nil:
		return fmt.Errorf("the manifest of %s does not declare the credential %q", m.Type, c.Kind)
	case d.Cause == manifest.Unrecorded:
		f.notListed(item.Kind, item.Path, d.Advice)
		return nil
	}
	chain, err := issuer.Decode(c.Issuers)
	if c.Author != nil {
		chain, err = issuer.OfAuthor(c.Author)
	}
	if err != nil {
		return err
	}
	v, err := f.classify(chain)
	stopped := v == revocable && d.Revocation == manifest.ByStopping && issuer.Recorded(f.t.Tx) // by the cutoff
	if c.Sent != nil {
		f.senders = append(f.senders, sender{c, stopped})
	} else if stopped && c.Via != "" {
		f.stoppedVia = append(f.stoppedVia, c.Via)
	}
	switch {
	case err != nil:
		return err
	case stopped:
		item.Why = d.Advice
		f.Stopped = union(f.Stopped, []issued.Item{item})
		return nil
	case d.Revocation != manifest.ByMount:
		if n := len(f.Left); n > 0 && f.Left[n-1].Kind == item.Kind && f.Left[n-1].Path == item.Path && f.Left[n-1].ID == item.ID {
			return nil // a key is visited once for each of its issued.Holders
		}
		v, item.Why = min(v, kept), cmp.Or(c.Advice, d.Advice)
	case v == kept && d.Advice != "":
		item.Why = f.whyKept(chain) + "; " + d.Advice
	}
	f.report(v, chain, item)
	if v != revocable {
		return nil
	}
	if c.Revoke != nil && len(f.calls) < perStep {
		f.calls = append(f.calls, mountCall{m.ID, c.Revoke})
	}
	var deletes []fsm.Operation
	for _, p := range c.Records {
		key, err := f.t.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{m.ID}, p...))
		if err != nil {
			return err
		}
		deletes = append(deletes, fsm.Operation{Kind: fsm.OpDeleteRecord, Key: key})
	}
	f.stage(v, deletes...)
	return nil
}

func (f *Found) token(key fsm.Key) error {
	full := len(f.Tokens) == perStep
	if full && f.beyond == nil { // for the next step
		f.relevant = append(f.relevant, bytes.Clone(key))
		return nil
	}
	row := &storev1.Token{}
	if there, err := f.t.Peek(key, row); err != nil || !there {
		return err
	}
	own, err := f.covers(issuer.Of(key, row))
	if err != nil {
		return err
	}
	created := strings.HasPrefix(row.Path, "auth/token/create") // by another token, so it must have an issuer
	v, err := f.classify(row.Issuers)
	if err != nil || !own && v == unrelated && (!created || len(row.Issuers) > 0) {
		return err
	}
	counted := full && (own || v == revocable)
	if counted {
		f.beyond[row.Mount]++
		if own || len(f.Revoked) == issued.MaxItems {
			return nil
		}
	}
	token, err := f.t.Tokens.LookUp(f.t.Tokens.IdentityAt(key))
	if err != nil || token == nil {
		return err
	}
	if !counted {
		f.relevant = append(f.relevant, token.Key)
		if own || v == revocable {
			f.Tokens = append(f.Tokens, token)
		}
	}
	// A child is reported through its parent.
	if !own && token.Alone() {
		item := issued.Item{Kind: issued.Token, Path: token.Path, ID: token.Accessor, Issued: token.CreatedAt.AsTime(),
			Policies: strings.Join(token.AllPolicies(), ", ")}
		if created {
			item.Kind = issued.Orphan
		}
		f.report(v, token.Issuers, item)
	}
	return err
}

func (f *Found) link(w *wrapped.Answer) error {
	if w.Held() != nil || len(w.Issuers) == 0 && strings.HasPrefix(w.CreationPath, mounts.AuthPrefix) {
		return nil // it holds a request or a credential, which is checked by itself
	}
	v, err := f.classify(w.Issuers)
	f.report(v, w.Issuers, issued.Item{Kind: issued.Link, Path: w.CreationPath, ID: w.Accessor})
	f.stage(v, fsm.Operation{Kind: fsm.OpRevokeLease, Key: w.Key})
	return err
}

func (f *Found) joinToken(key fsm.Key) error {
	row := &storev1.JoinToken{}
	if there, err := f.t.Peek(key, row); err != nil || !there {
		return err
	}
	v, err := f.classify(row.Issuers)
	f.report(v, row.Issuers, issued.Item{Kind: issued.JoinToken, Path: "sys/members/join-token", Until: f.t.WallTime(row.ExpiresAt.AsTime).UTC()})
	f.stage(v, fsm.Operation{Kind: fsm.OpRevokeLease, Key: bytes.Clone(key)})
	return err
}

// lease covers dynamic credentials that no token owns: those of batch tokens, and those that a restore has kept.
func (f *Found) lease(key fsm.Key) error {
	l, usable, err := f.t.View.Lease(key)
	if err != nil || l == nil || l.Effect == nil {
		return err
	}
	data, err := f.t.LeaseData(key, l)
	if err != nil {
		return err
	}
	v, err := f.classify(data.Issuers)
	if v != unrelated || len(data.Issuers) == 0 {
		f.relevant = append(f.relevant, bytes.Clone(key))
	}
	switch {
	case usable || l.State == fsm.LeasePending && l.Owner == nil:
		if (v == revocable || l.Owner == nil) && !f.outlasting[path.Dir(data.Id)] {
			f.report(v, data.Issuers, issued.Item{Kind: issued.Lease, Path: data.Id})
		}
		f.stage(v, fsm.Operation{Kind: fsm.OpRevokeLease, Key: bytes.Clone(key)})
	case data.Wake != "": // its effect is within its mount, so no external system has to remove anything
	case (v == revocable || f.target.ofRole(data.Mount, data.Id, time.Time{})) && len(f.Pending) < issued.MaxItems:
		f.Pending = append(f.Pending, data.Id)
	}
	return err
}
