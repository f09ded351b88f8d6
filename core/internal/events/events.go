// Package events derives the audit events of a request from its route and from the batch that it has staged. No handler has to record
// an event, so none can forget to. A handler only adds what the core cannot know, such as a serial number (issued.Audit).
//
// Invariant: each batch that changes who has a policy, or what a policy says, has an event that names the change, whichever route
// or job staged it.
//
// Start at Staged and OfRoute.
package events

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/internal/accounts"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/regrant"
	"github.com/conclave-secrets/conclave/core/internal/undo"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	"github.com/conclave-secrets/conclave/seal"
)

var decisionPrefix = regrant.Decisions.Prefix()

type event = auditevent.Event

// A batch collects the events of the operations in a transaction.
type batch struct {
	t      *tokens.Tx
	table  *mounts.Table
	names  accounts.Names
	events []event
	priors []undo.Prior

	entities map[string]change[people.Entity] // by id
	groups   map[string]change[people.Group]
}

// A change is a record before and after a batch. nil: it does not exist.
type change[T any] struct{ before, after *T }

// either returns the record's last state.
func (c change[T]) either() *T { return cmp.Or(c.after, c.before) }

// Staged returns the events of the transaction's batch, without their actor, and the Priors of its identities and new accounts.
// With mounted, it also looks at the records of mounts.
func Staged(t *tokens.Tx, table *mounts.Table, mounted bool) ([]event, []undo.Prior, error) {
	var b *batch // most writes have no events, and allocate nothing here
	for i, op := range t.Batch.Operations {
		compare := comparer(op, mounted)
		if compare == nil || slices.ContainsFunc(t.Batch.Operations[i+1:], func(later fsm.Operation) bool {
			return writesRecord(later) && slices.Equal(later.Key, op.Key)
		}) {
			continue
		}
		if b == nil {
			b = &batch{t: t, table: table, names: accounts.Names{Tx: t.Tx, Table: table}}
		}
		if err := compare(b, op); err != nil {
			return nil, nil, fmt.Errorf("describing a change for the audit log: %w", err)
		}
	}
	if b == nil {
		return nil, nil, nil
	}
	err := b.identities()
	b.identityPriors()
	return b.events, b.priors, err
}

func writesRecord(op fsm.Operation) bool {
	return op.Kind == fsm.OpPutRecord || op.Kind == fsm.OpDeleteRecord
}

// comparer returns the function that finds the events of an operation, or nil if it has none.
func comparer(op fsm.Operation, mounted bool) func(*batch, fsm.Operation) error {
	if !writesRecord(op) {
		return nil
	}
	switch space := fsm.Space(op.Key[0]); {
	case space == txn.SpacePolicy:
		return (*batch).policy
	case space == txn.SpaceOff:
		return (*batch).suspension
	case principal.IsSuspendedLoginKey(op.Key):
		return (*batch).suspendedLogin
	case space == txn.SpaceApproval:
		return (*batch).approval
	case bytes.HasPrefix(op.Key, decisionPrefix):
		return (*batch).decision
	case space == txn.SpaceSecret && mounted:
		return (*batch).account
	case people.IsEntityKey(op.Key):
		return func(b *batch, op fsm.Operation) error {
			return collect(b, op, &b.entities, func(e *people.Entity) string { return e.ID })
		}
	case people.IsGroupKey(op.Key):
		return func(b *batch, op fsm.Operation) error {
			return collect(b, op, &b.groups, func(g *people.Group) string { return g.ID })
		}
	}
	return nil
}

func (b *batch) add(e event) { b.events = append(b.events, e) }

// values returns a record before and after an operation. It guards the first, so that no event describes a stale view.
func (b *batch) values(op fsm.Operation) (before, after []byte, err error) {
	if _, before, err = b.t.Read(op.Key); err == nil && op.Kind == fsm.OpPutRecord {
		after, err = b.t.OpenSealed(seal.TableRecord, op.Key, 0, op.Value)
	}
	return before, after, err
}

// decoded is values for a record in JSON.
func decoded[T any](b *batch, op fsm.Operation) (c change[T], err error) {
	before, after, err := b.values(op)
	if err == nil && before != nil {
		c.before = new(T)
		err = engine.DecodeJSON(before, c.before)
	}
	if err == nil && after != nil {
		c.after = new(T)
		err = engine.DecodeJSON(after, c.after)
	}
	return c, err
}

func collect[T any](b *batch, op fsm.Operation, to *map[string]change[T], id func(*T) string) error {
	c, err := decoded[T](b, op)
	if err != nil || c.either() == nil {
		return err
	}
	if *to == nil {
		*to = map[string]change[T]{}
	}
	(*to)[id(c.either())] = c
	return nil
}

func (b *batch) policy(op fsm.Operation) error {
	before, after, err := b.values(op)
	if err != nil {
		return err
	}
	var old, now storev1.Policy
	if err := proto.Unmarshal(before, &old); err != nil {
		return err
	}
	if err := proto.Unmarshal(after, &now); err != nil {
		return err
	}
	e := event{Action: auditevent.PolicyUpdate, Kind: auditevent.Policy, Target: cmp.Or(now.Name, old.Name)}
	switch {
	case before == nil && after == nil:
		return nil
	case before == nil:
		e.Action = auditevent.PolicyCreate
	case after == nil:
		e.Action = auditevent.PolicyDelete
	}
	e.Changes = differences(rulesOf(&old), rulesOf(&now))
	b.add(e)
	return nil
}

// rulesOf returns a policy's rules by pattern. One that does not parse must not prevent its own repair.
func rulesOf(p *storev1.Policy) map[string]string {
	if p.Text == "" {
		return nil
	}
	rules, err := policy.Rules(p.Text)
	if err != nil {
		return map[string]string{"(all rules)": "unreadable"}
	}
	if p.RolesOnlyAdd {
		rules["(built-in roles)"] = "only add capabilities"
	}
	if p.TemplateSlashes {
		rules["(templates)"] = "values may contain slashes"
	}
	return rules
}

func differences(before, after map[string]string) (all []auditevent.Change) {
	for _, field := range sliceops.KeysOfEither(before, after) {
		if before[field] != after[field] {
			all = append(all, auditevent.Change{Field: field, From: before[field], To: after[field]})
		}
	}
	return all
}

func (b *batch) suspension(op fsm.Operation) error {
	old, err := b.t.Row(op.Key)
	if err != nil || (old == nil) != (op.Kind == fsm.OpPutRecord) {
		return err
	}
	name, err := b.t.Barrier.Unblind(txn.SpaceOff, op.Key)
	if err != nil {
		return err
	}
	b.suspend(issuer.DisplayKey(b.table, name[0]), old == nil)
	return nil
}

// suspendedLogin names a login that a suspension covers. The suspension itself may have a name without an auth method.
func (b *batch) suspendedLogin(op fsm.Operation) error {
	c, err := decoded[storev1.Issuer](b, op)
	if err == nil && (c.before == nil) != (c.after == nil) {
		b.suspend(issuer.Display(b.table, c.either()), c.before == nil)
	}
	return err
}

// suspend adds one event for each name. A login such as userpass/ann replaces the plain name ann.
func (b *batch) suspend(name string, begins bool) {
	e := event{Action: auditevent.AccessResume, Kind: auditevent.User, Target: name}
	if begins {
		e.Action = auditevent.AccessSuspend
	}
	covers := func(full, short event) bool {
		return full.Action == short.Action && strings.HasSuffix("/"+full.Target, "/"+short.Target)
	}
	if !slices.ContainsFunc(b.events, func(other event) bool { return covers(other, e) }) {
		b.events = append(slices.DeleteFunc(b.events, func(other event) bool { return covers(e, other) }), e)
	}
}

func (b *batch) decision(op fsm.Operation) error {
	c, err := decoded[review.Decision](b, op)
	if d := c.after; err == nil && d != nil {
		e := d.Event(auditevent.ReviewConfirm)
		e.Comment = d.Note
		if d.Verdict == review.Revoked {
			e.Action = auditevent.ReviewRevoke
		}
		b.add(e)
	}
	return err
}

func (b *batch) account(op fsm.Operation) error {
	segments, err := b.t.Barrier.Unblind(txn.SpaceSecret, op.Key)
	if err != nil || b.table.ByID[segments[0]] == nil {
		return err
	}
	m, path := b.table.ByID[segments[0]], strings.Join(segments[1:], "/")
	if a, err := accounts.Of(m, path, nil); err != nil || a == nil {
		return err
	}
	before, after, err := b.values(op)
	if err != nil {
		return err
	}
	old, errOld := accounts.Of(m, path, before)
	now, err := accounts.Of(m, path, after)
	if err != nil {
		return err
	} else if errOld != nil { // a damaged record must not prevent its own repair
		old = &accounts.Account{}
	}
	kind := auditevent.Role
	if now.User {
		kind = auditevent.User
	}
	if before == nil && after != nil {
		b.priors = append(b.priors, undo.Prior{Mount: m.ID, Path: strings.TrimPrefix(now.Path, m.Path), Before: undo.Settings{Known: true}, Creates: now.Name})
	}
	b.compare(kind, now.Name, grantsOf(old), grantsOf(now))
	return nil
}

// grants are the policies of one holder, by the group through which it has them; "": directly.
type grants map[string][]string

func grantsOf(a *accounts.Account) grants {
	all := grants{"": a.Own()}
	maps.Copy(all, a.ByGroup)
	return all
}

// compare adds the events for the policies that a holder gains and loses.
func (b *batch) compare(kind auditevent.Kind, name string, before, after grants) {
	for _, group := range sliceops.KeysOfEither(before, after) {
		if gained := without(after[group], before[group]); len(gained) > 0 {
			b.add(event{Action: auditevent.AccessGrant, Kind: kind, Target: name, Policies: gained, Group: group})
		}
		if lost := without(before[group], after[group]); len(lost) > 0 {
			b.add(event{Action: auditevent.AccessRemove, Kind: kind, Target: name, Policies: lost, Group: group})
		}
	}
}

// without returns the elements of all that are not among others.
func without(all, others []string) (rest []string) {
	known := make(map[string]bool, len(others))
	for _, name := range others {
		known[name] = true
	}
	for _, name := range all {
		if !known[name] {
			rest, known[name] = append(rest, name), true
		}
	}
	return rest
}
