package core

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/events"
	"github.com/conclave-secrets/conclave/core/internal/regrant"
	"github.com/conclave-secrets/conclave/core/internal/undo"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file adds typed events to a request's audit records. Package events derives them from each run of the handler.

// eventTrail is the part of an auditTrail for events.
type eventTrail struct {
	staged    []auditevent.Event // of the current run, which may never be committed
	committed []auditevent.Event // of the request's batches so far
	prior     *undo.Prior        // see events.Request
	login     *auditevent.Event  // the outcome of a login, unless it is denied
	entrant   *audit.Auth        // who is logging in, if the name is known to be a user's
}

// commit notes that the current run has taken effect.
func (e *eventTrail) commit() { e.committed, e.staged = append(e.committed, e.staged...), nil }

// reportedEvents is what backends have told the audit log in one run of a handler.
type reportedEvents struct {
	byMount map[string][]auditevent.Event // by the mount's id
	caller  string
}

func (t *mounted) AuditEvent(e auditevent.Event) {
	if t.reported.byMount == nil {
		t.reported.byMount = map[string][]auditevent.Event{}
	}
	t.reported.byMount[t.id] = append(t.reported.byMount[t.id], e)
}

func (t *mounted) AuditCaller(name string) { t.reported.caller = name }

// of returns the events of the request's own mount. What a suspension or an incident revokes in other mounts has its own records.
func (r reportedEvents) of(p *plan) []auditevent.Event {
	if p.mount == nil {
		return nil
	}
	return r.byMount[p.mount.ID]
}

// nameOf returns the display name of a token's holder.
func (t *tx) nameOf(token *tokens.Token) string {
	if table := t.Mounts.Cache.Mounts.Load(); table != nil {
		return token.Bearer(table)
	}
	return ""
}

// noteEntrant records who is logging in. The token may be only a name and an alias. Finding its entity adds no guard, because that
// only labels the record.
func (t *tx) noteEntrant(token *tokens.Token) error {
	if token.Person == nil && token.Alias != nil {
		defer unguarded.Read(&t.Tx, unguarded.Informational)()
		entity, err := t.People.ByAlias(token.Alias.MountAccessor, token.Alias.Name)
		if err != nil {
			return err
		}
		token = &tokens.Token{Token: token.Token, EntityID: entity.ID, Person: &people.Person{Entity: entity}}
	}
	t.trail.entrant = &audit.Auth{DisplayName: token.LogName(), Name: t.nameOf(token), Entity: token.EntityID}
	return nil
}

// noteClaimant records the user in the path of a request without a token, once that is known to be a user's name.
func (t *tx) noteClaimant(p *plan) error {
	if t.trail.entry.Path != p.access.Path || t.trail.entrant != nil {
		return nil
	}
	front, variable, _ := strings.Cut(p.match.Route.Path, "{")
	name, has := strings.CutPrefix(p.access.Path, p.mount.Path+front)
	if !has || variable == "" || !strings.HasPrefix(p.mount.Path, mounts.AuthPrefix) {
		return nil
	}
	if folder := p.mount.Manifest.Folder; folder != nil {
		name = folder.Fold(name)
	}
	return t.noteEntrant(&tokens.Token{Token: &storev1.Token{Name: auth.DisplayName(p.mount.Mount, name),
		Alias: &storev1.Alias{MountAccessor: p.mount.Accessor, Name: name}}})
}

// noteEvents derives the events of a handler's run. It must precede what the pipeline adds to the batch.
func (t *tx) noteEvents(p *plan, answer reply, failure error) (err error) {
	a := t.trail
	if a.recorder == nil || !t.Writes && p.mount != nil && !p.open {
		return nil
	}
	if name := t.reported.caller; name != "" {
		a.entrant = &audit.Auth{DisplayName: strings.ReplaceAll(name, "/", "-"), Name: name}
	}
	out, _ := answer.value.(*Reply)
	if p.open && p.match.Route != nil {
		if err := t.noteLogin(p, out); err != nil {
			return err
		}
		if err := t.noteClaimant(p); err != nil {
			return err
		}
	}
	if failure != nil || a.login != nil {
		return nil
	}
	if !t.Writes { // an Act, which the node performs once it is permitted
		if p.mount == nil && p.access.Capability == policy.CapabilityUpdate && p.access.Path != SnapshotPath {
			a.committed = operationEvents(p.access.Path, "")
		}
		return nil
	}
	if len(t.Batch.Operations) == 0 && !t.continued && !t.stateless && t.reported.of(p) == nil {
		return nil
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	if p.match.Route != nil && !t.continued && !p.open {
		if a.prior, err = events.PriorOf(p.context, t.in(p.mount), t.eventRequest(p)); err != nil {
			return err
		}
	}
	var priors []undo.Prior
	if a.staged, priors, err = events.Staged(&t.Tokens, table, p.mount != nil && !p.mount.KeepsItems() && p.mount.ID != cubbyholeID); err != nil {
		return err
	}
	if answer.rejection != nil || answer.again || out != nil && out.Waits {
		return events.Attach(&t.Tx, a.entry.Auth.Name, a.staged, priors...)
	}
	own, err := t.routeEvents(p, table, out)
	if err != nil {
		return err
	}
	a.staged = append(a.staged, own...)
	if a.prior != nil {
		priors = append(priors, *a.prior)
	}
	return events.Attach(&t.Tx, a.entry.Auth.Name, a.staged, priors...)
}

// operationEvents returns the event of an operation on the cluster. target is a member or a site, or empty.
func operationEvents(path, target string) []auditevent.Event {
	e := auditevent.Event{Action: auditevent.ClusterOperate, Kind: auditevent.Path, Target: path}
	if target != "" {
		e.Changes = []auditevent.Change{{Field: "target", To: target}}
	}
	return []auditevent.Event{e}
}

// noteLogin records a login that has returned a token, or that waits for MFA.
func (t *tx) noteLogin(p *plan, out *Reply) error {
	entrant := t.Factors.Entrant
	switch {
	case out == nil, out.Login == nil && p.mount.Manifest.ClassOf(p.match.Route)&manifest.Issues == 0: // unwrapping returns a token too
	case out.Auth != nil:
		entrant = out.Auth.Token
		t.trail.login = &auditevent.Event{Action: auditevent.LoginSuccess, Policies: out.Auth.Token.AllPolicies()}
	case out.Demand != nil:
		t.trail.login = &auditevent.Event{Action: auditevent.LoginPending}
	}
	if entrant == nil {
		return nil
	}
	return t.noteEntrant(entrant)
}

// routeEvents returns the events that follow from the route of a request that has succeeded.
func (t *tx) routeEvents(p *plan, table *mounts.Table, out *Reply) ([]auditevent.Event, error) {
	a := t.trail
	switch {
	case slices.ContainsFunc(t.Batch.Operations, func(op fsm.Operation) bool { return op.Kind == fsm.OpRestore }):
		return []auditevent.Event{{Action: auditevent.ClusterRestore}}, nil
	case p.mount == nil && p.access.Path != SnapshotPath && p.access.Path != "" && len(a.staged) == 0:
		return operationEvents(p.access.Path, ""), nil
	case p.match.Route == nil: // a wake-up
		return t.reported.of(p), nil
	}
	r := t.eventRequest(p)
	if out != nil && out.Auth != nil {
		r.Token = out.Auth.Token
	}
	return events.OfRoute(&t.Tokens, table, r)
}

func (t *tx) eventRequest(p *plan) events.Request {
	a := t.trail
	return events.Request{Mount: p.mount, Route: p.match.Route, Path: a.entry.Path, Fields: p.access.Parameters, Clear: a.entry.Request.Clear,
		HashAll: p.hashAll, Described: len(a.staged)+len(a.committed) > 0, Reported: t.reported.of(p), Prior: a.prior}
}

// ReadOnly implements undo.Host.
func (t *mounted) ReadOnly(ctx context.Context, m *mounts.Mount) *engine.Call {
	other := t.pipeline.newTx(t.View, t.keys, false)
	other.pipeline, other.trail, other.running = t.pipeline, &auditTrail{}, &request{}
	other.Caller, other.Tokens.Who = t.Caller, t.Tokens.Who
	return other.Mounts.Call(ctx, m)
}

// loginEvent returns the event of a request that checked a credential, or nil.
func (a *auditTrail) loginEvent(refusal *Error) *auditevent.Event {
	e := a.login
	if refusal != nil {
		if !errors.As(refusal, new(*auth.CredentialError)) && e == nil {
			return nil
		}
		e = &auditevent.Event{Action: auditevent.LoginFailure}
	}
	if e == nil {
		return nil
	}
	if e.Kind, e.Target = auditevent.User, a.entry.Auth.Name; e.Target == "" {
		e.Kind, e.Target = auditevent.Path, a.entry.Mount
	}
	return e
}

var wrongShare = []conclavev1.Reason{conclavev1.Reason_REASON_SHARE_GARBLED, conclavev1.Reason_REASON_SHARE_WRONG,
	conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER, conclavev1.Reason_REASON_SHARE_WRONG_GENERATION}

// finalEvents returns the events of the last record: what was committed, or may have been, and the outcome of a login.
func (a *auditTrail) finalEvents(refusal *Error) []auditevent.Event {
	all := a.committed
	if a.entry.Outcome == audit.OutcomeUnknown {
		all = slices.Concat(all, a.staged)
	} else if login := a.loginEvent(refusal); login != nil {
		all = append(all, *login)
	} else if refusal != nil && slices.Contains(wrongShare, refusal.Reason) {
		all = append(all, auditevent.Event{Action: auditevent.SealReject, Kind: auditevent.Path, Target: a.entry.Path})
	}
	return actedBy(a.entry.Auth.Name, all...)
}

// setEvents gives the next record its events, and returns further entries for those that do not fit.
func (a *auditTrail) setEvents(all []auditevent.Event) (more []audit.Entry) {
	e := &a.entry
	e.Events = all
	for rest := e.SplitEvents(); len(rest) > 0; {
		next := audit.Entry{Operation: "events", Path: e.Path, Mount: e.Mount, MountType: e.MountType, Outcome: e.Outcome, Events: rest}
		rest = next.SplitEvents()
		more = append(more, next)
	}
	return more
}

// actedBy returns a copy of events with their actor.
func actedBy(actor string, all ...auditevent.Event) []auditevent.Event {
	all = slices.Clone(all)
	for i := range all {
		all[i].Actor = actor
	}
	return all
}

// markRegrants makes the grants that a handler has given again due in the access review.
func (t *tx) markRegrants(p *plan) error {
	switch {
	case !t.Writes || p.open:
		return nil
	case p.mount != nil && strings.HasPrefix(p.mount.Path, mounts.AuthPrefix):
		return regrant.Mark(t.Tokens.Tx, p.mount)
	}
	return regrant.Mark(t.Tokens.Tx, nil)
}
