package workspace

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/internal/incidentlist"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Invariant: a rollback leaves the fields of a rotator as they are, and brings back no credential that an incident or a scan has covered. Any other
// credential returns only if the caller names it. It removes no variable that existed at the time, even if that was in another secret.

type rollbackRequest struct {
	environmentName
	environments.Rollback
}

// A rollback is a change under construction.
type rollback struct {
	*change
	e     *environment
	q     *rollbackRequest
	out   *environments.RollbackResult
	leaks map[place]leak
	found map[string]bool // the secrets of which a scan has found a value; nil until it is needed

	pasts   map[*secret]past // without the secrets whose version is gone
	removed removedVariables
	// These have names of variables whose secret of that time lacks them now.
	returns, absent map[string]bool
	moved           map[field]*variable // where a field of that time is now, if that is another secret
	arrived         map[field]bool      // those places
	copied          map[*secret]bool    // a value of its earlier version returns
	missing         map[*secret]string  // a credential that does not return
}

func writeRollback(r *reader, q *rollbackRequest) (*environments.RollbackResult, error) {
	if q.To.IsZero() {
		return nil, engine.Invalid("to needs the time to return to: 'conclave env history' shows the times of changes")
	}
	if err := r.takeReason(q.Reason); err != nil {
		return nil, err
	}
	e, err := q.open(r, "/rollback", policy.CapabilityUpdate)
	if err != nil {
		return nil, err
	}
	if hiding := unread(e.problems); hiding != nil {
		return nil, failure(hiding.within("%s cannot be rolled back, because ", e.name))
	}
	b := &rollback{e: e, q: q, out: &environments.RollbackResult{}}
	b.change = &change{reader: r, plan: &plan{}, options: q.Options, out: &b.out.Result}
	revision, err := r.checkRevision(e, q.Revision)
	if err != nil {
		return nil, err
	}
	if b.leaks, err = r.leaks(e); err != nil {
		return nil, err
	}
	b.out.Revisions = map[string]string{e.name.Environment: revision}
	if err := b.planSecrets(); err != nil {
		return nil, err
	}
	if len(b.out.Gone) > 0 && !q.Partial && !q.DryRun {
		first := b.out.Gone[0]
		return nil, engine.Invalid("%d of the secrets cannot be rolled back, such as %s, whose version %s is %s: choose another time, or allow a partial rollback",
			len(b.out.Gone), first.Secret, first.Versions, first.Why)
	}
	return b.out, b.submit()
}

// then returns the version that a secret had at the time. It has no fields if there was none, or if it was deleted by then.
func (b *rollback) then(s *secret) (past, error) {
	tx := b.mounted(s.mount)
	for n := s.Version; n > 0; n-- {
		v, err := tx.Version(s.path(), n)
		switch {
		case err != nil:
			return past{}, err
		case v == nil:
			head, err := tx.Head(s.path())
			if err != nil || head.Created.After(b.q.To) {
				return past{}, err
			}
			return past{number: n, gone: trimmed}, nil
		case v.Created.After(b.q.To):
		case v.Deleted && !v.DeletedAt.After(b.q.To):
			return past{}, nil
		default:
			return b.version(s, n)
		}
	}
	return past{}, nil
}

// planSecrets first plans what returns, because that decides which variables may be removed from other secrets.
func (b *rollback) planSecrets() (err error) {
	b.pasts, b.missing = map[*secret]past{}, map[*secret]string{}
	b.returns, b.absent = map[string]bool{}, map[string]bool{}
	b.moved, b.arrived = map[field]*variable{}, map[field]bool{}
	b.copied = map[*secret]bool{}
	b.removed, err = b.readRemoved(b.e.root())
	if err != nil {
		return err
	}
	for _, s := range b.e.secrets {
		if err := b.loadPast(s); err != nil {
			return err
		}
	}
	for _, step := range []func(*secret, past) error{b.findMoves, b.planReturns, b.planRemovals, b.finish} {
		for _, s := range b.e.secrets {
			old, known := b.pasts[s]
			if !known {
				continue
			}
			if err := step(s, old); err != nil {
				return err
			}
		}
	}
	slices.SortFunc(b.plan.Patches, func(a, b *patch) int { return strings.Compare(a.Secret, b.Secret) })
	return b.noteRemoved()
}

func (b *rollback) loadPast(s *secret) error {
	old, err := b.then(s)
	switch {
	case err != nil:
		return err
	case old.gone == trimmed:
		b.out.Gone = append(b.out.Gone, gone(s, 1, old.number, trimmed))
		return nil
	case old.gone != "":
		b.out.Gone = append(b.out.Gone, gone(s, old.number, old.number, old.gone))
		return nil
	}
	for _, why := range s.notes.Reasons {
		if old.fields == nil && strings.HasPrefix(why.Text, renamedFrom) {
			return engine.Invalid("the history of %s begins when it was %s: choose a later time", b.e.name, why.Text)
		}
	}
	b.pasts[s] = old
	return nil
}

// findMoves finds the variables that another secret of the same service has now. They stay there, and get their earlier values.
func (b *rollback) findMoves(s *secret, old past) error {
	for name := range old.fields {
		now := b.e.own[s.nameOf(name)]
		if s.fields[name] != nil || now == nil || now.secret == s || serviceOf(now.place) != serviceOf(s.place) {
			continue
		}
		if b.pasts[now.secret].fields[now.field] == nil {
			b.moved[field{s.place, name}] = now
			b.arrived[now.at()] = true
		}
	}
	return nil
}

// planReturns plans the earlier values of a secret's fields.
func (b *rollback) planReturns(s *secret, old past) error {
	for _, name := range slices.Sorted(maps.Keys(old.fields)) {
		value := old.fields[name]
		to := cmp.Or(b.moved[field{s.place, name}], &variable{secret: s, field: name})
		_, refers, err := b.template(s, name, value)
		if err != nil {
			return err
		}
		current := to.fields[to.field]
		if proto.Equal(value, current) && (to.secret == s || !refers) { // a copy of a reference may be plain text
			continue
		}
		kept, err := b.keeps(to.secret, to.field, earlier{s, old, value})
		if err != nil {
			return err
		}
		if kept != nil {
			b.out.Kept = append(b.out.Kept, *kept)
			if current == nil {
				b.missing[s] = kept.Name
				b.absent[kept.Name] = true
			}
			continue
		}
		if err := b.plan.set(b.reader, b.e, to.secret, to.field, content{value: value, refers: refers}); err != nil {
			return err
		}
		b.copied[s] = true
		if current == nil {
			b.returns[s.nameOf(name)] = true
		}
	}
	return nil
}

// planRemovals plans the removal of the fields that a secret has gained.
func (b *rollback) planRemovals(s *secret, old past) error {
	for _, name := range slices.Sorted(maps.Keys(s.fields)) {
		if old.fields[name] != nil || b.arrived[field{s.place, name}] {
			continue
		}
		kept, err := b.keepsAdded(s, name, old)
		if err != nil {
			return err
		}
		if kept == nil {
			err = b.plan.set(b.reader, b.e, s, name, content{})
		} else if !slices.ContainsFunc(b.out.Kept, func(k environments.Kept) bool { return k.Name == kept.Name }) {
			b.out.Kept = append(b.out.Kept, *kept)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// keepsAdded returns why a field that its secret has gained must stay, or nil.
func (b *rollback) keepsAdded(s *secret, name string, old past) (*environments.Kept, error) {
	if kept, err := b.keeps(s, name, earlier{s, old, nil}); err != nil || kept != nil {
		return kept, err
	}
	variable := s.nameOf(name)
	key, err := b.removedKey(b.e.root(), variable)
	if err != nil {
		return nil, err
	}
	switch {
	case !b.returns[variable] && (b.absent[variable] || b.removed[key].covers(b.q.To)):
		return &environments.Kept{Name: variable, Why: "at that time it was in another secret, which has been renamed or deleted since"}, nil
	case b.missing[s] != "" && !s.isPublic(name):
		return &environments.Kept{Name: variable, Why: "it may be the new name of " + b.missing[s] + ", which does not return"}, nil
	}
	return nil, nil
}

// finish orders the patch of a secret, and plans the parent of the main one.
func (b *rollback) finish(s *secret, old past) error {
	for _, p := range b.plan.Patches {
		if p.Secret != s.name {
			continue
		}
		slices.SortFunc(p.Fields, func(a, b fieldPatch) int { return strings.Compare(a.Field, b.Field) })
	}
	// Copying from an old version is reading it, as for 'conclave kv rollback', and the differences may show it.
	if b.copied[s] && (b.q.Values || !b.q.DryRun) {
		if _, err := b.get(s.place, old.number, false); err != nil {
			return err
		}
	}
	if s.place != b.e.main() {
		return nil
	}
	return b.plan.inherit(b.reader, b.e, s.notes.parentAt(old.number))
}

// noteRemoved warns if a secret of that time no longer exists, and its service lacks one of its variables.
func (b *rollback) noteRemoved() error {
	if b.out.Gone != nil {
		return nil
	}
	in, err := b.scope(b.e)
	if err != nil {
		return err
	}
	lacking := maps.Clone(b.removed)
	for _, variable := range slices.Concat(in.names(), sliceops.KeysOfEither(b.returns, b.absent)) {
		key, err := b.removedKey(b.e.root(), variable)
		if err != nil {
			return err
		}
		then, now := lacking[key], b.e.own[variable]
		delete(lacking, key)
		if now == nil || b.returns[variable] || !then.covers(b.q.To) {
			continue
		}
		if service := serviceOf(now.place); service != then.Service && service != environments.Shared {
			b.note("%s has variables that were in the folder %s at that time. They stay in %s, so other services do not get them back: "+
				"move that secret with 'conclave kv rename'.", now.place, then.Service, service)
		}
	}
	for _, p := range lacking {
		concerned := b.e.name.Service() == "" || p.Service == b.e.name.Service() || p.Service == environments.Shared
		if concerned && p.covers(b.q.To) {
			b.note("A secret that %s had at that time has been removed or renamed since, so its variables do not return.", b.e.name)
		}
	}
	return nil
}

// An earlier is what a field would get, and where that was at the time.
type earlier struct {
	in *secret
	past
	value *conclavev1.Field // nil: it did not exist
}

// keeps returns why a field must stay as it is, or nil.
func (b *rollback) keeps(s *secret, field string, old earlier) (*environments.Kept, error) {
	value := bytesOf(old.value)
	kept := &environments.Kept{Name: s.nameOf(field)}
	if _, is := s.rotated[field]; is {
		kept.Why = "a rotator manages it"
		return kept, nil
	} else if old.value == nil {
		return nil, nil
	}
	for name, f := range s.fields {
		if s.fields[field] == nil && old.fields[name] == nil && bytes.Equal(bytesOf(f), value) { // it was only renamed
			return nil, b.noteRename(s.nameOf(name), kept.Name)
		}
	}
	current := credential.Find(map[string][]byte{field: bytesOf(s.fields[field])})
	returns := slices.ContainsFunc(credential.Find(map[string][]byte{field: value}), func(v credential.Value) bool {
		return !slices.ContainsFunc(current, func(c credential.Value) bool { return c.Text == v.Text })
	})
	for _, l := range []leak{b.leaks[old.in.place], b.leaks[s.place]} {
		if l.covers(old.Created) && (returns || !s.isPublic(field)) {
			kept.Why = "its old value has leaked, according to incident " + strconv.Itoa(l.incident)
			return kept, nil
		}
	}
	if !returns {
		return nil, nil
	}
	if err := b.loadFindings(); err != nil || b.found[s.place.String()] || b.found[old.in.place.String()] {
		kept.Why = "a scan has found a leaked value of its secret, which may be this one"
		return kept, err
	}
	if slices.Contains(b.q.Credentials, kept.Name) || slices.Contains(b.q.Credentials, "*") {
		return nil, nil
	}
	kept.Why, kept.Optional = "its old value is a password or key that was replaced or removed, and may have been revoked", true
	return kept, nil
}

// noteRename warns that heirs keep a name that the rollback takes back. The rename had included them.
func (b *rollback) noteRename(from, to string) error {
	family, err := b.family([]environments.Name{b.e.name.For("")})
	if len(family) > 1 {
		b.note("A rollback changes no heir. If %s was renamed to %s, run 'conclave env rename %[2]s %[1]s' instead, which includes them.", to, from)
	}
	return err
}

func (b *rollback) loadFindings() error {
	if b.found != nil {
		return nil
	}
	b.found = map[string]bool{}
	for _, id := range b.table.IDs() {
		if m := b.table.ByID[id]; m.Manifest.Leaks != nil && !m.Row.Ending {
			err := m.Manifest.Leaks.Leaks(b.mounted(m), func(secret string, _ engine.Leak) { b.found[b.e.folder.mount.Current(secret)] = true })
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// A leak is the last incident that has covered a secret.
type leak struct {
	incident int
	closed   time.Time // zero: it is open
}

// covers reports whether a version may have a leaked value.
func (l leak) covers(created time.Time) bool {
	return l.incident != 0 && (l.closed.IsZero() || !created.After(l.closed))
}

// leaks returns the secrets of an environment whose values an incident has had to replace.
func (r *reader) leaks(e *environment) (map[place]leak, error) {
	byPath, all := map[string]place{}, map[place]leak{}
	for _, s := range e.secrets {
		byPath[s.place.String()] = s.place
	}
	err := incidentlist.Plans.Each(r.c.Tokens.Tx, func(i *incident.Incident) error {
		for _, step := range i.Steps {
			at, ours := byPath[e.folder.mount.Current(step.Target)]
			if !ours || i.Drill || step.Kind != incident.Replace && step.Kind != incident.Rotate && step.Kind != incident.RotateNow {
				continue
			}
			if known := all[at]; known.incident == 0 || !known.closed.IsZero() && (i.Open() || i.Closed.At.After(known.closed)) {
				all[at] = leak{i.ID, i.Closed.At}
			}
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading the incidents: %w", err)
	}
	return all, nil
}
