package workspace

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/delegate"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file compares changes that replace whole mounts: a move, a disable and a restore. They have no drafts, so the outcomes afterwards
// come from a reader of the other state.

// A stateChange has the privileged readers of the states before and after a change.
type stateChange struct {
	before, after *reader
	cause         lossCause
	machines      *machines
	// path returns how the response names an environment.
	path func(environments.Name) string
}

// maxStateSecrets is the number of secrets after which a stateChange compares no further environment.
const maxStateSecrets = 10 * environments.MaxSecrets

// inState returns a privileged reader of other mounts and projects. It shares nothing that r has read.
func (r *reader) inState(rows *storev1.MountTable, all []projects.Project) (*reader, error) {
	table, err := r.c.Mounts.Compile(rows)
	if err != nil {
		return nil, err
	}
	current, err := r.c.Rights.Projects()
	if err != nil {
		return nil, err
	}
	next := (&reader{c: r.c, table: table}).asPrivileged(nil)
	for _, p := range current {
		next.projects[p.Name] = projects.Project{}
	}
	for _, p := range all {
		next.projects[p.Name] = p
	}
	return next, nil
}

// MountChanged names what applications lose when a mount is moved or disabled. The mount's projects are assumed to follow a move,
// because their own feature names those that do not.
var MountChanged = core.References(handler(func(r *reader, change *manifest.Change) (*[]manifest.Reference, error) {
	m := r.table.ByID[change.MountID]
	if m == nil || !m.Manifest.HasReferable() {
		return nil, nil
	}
	all, err := r.c.Rights.Projects()
	if err != nil {
		return nil, err
	}
	all = slices.Clone(all)
	var own []environments.Name
	for i, p := range all {
		if p.Mount != m.Path {
			continue
		}
		own = append(own, namesOf(p)...)
		if change.To != "" {
			all[i].Mount = change.To
		}
	}
	s := stateChange{before: r.asPrivileged(nil), cause: mountDisabled}
	s.machines = &machines{c: r.c, next: &access{stored: &r.c.Tokens, rewritten: change.Policies}}
	s.path = func(name environments.Name) string { return strings.TrimPrefix(name.Path(), mounts.SystemPath) }
	names, err := s.before.dependingOn(m, own)
	if err != nil || names == nil {
		return nil, err
	}
	s.after, err = r.inState(rowsAfter(r.table, change), all)
	if err != nil {
		return nil, err
	}
	found, err := s.compare(names)
	return &found, err
}))

// rowsAfter returns the mounts after a move or a disable.
func rowsAfter(table *mounts.Table, change *manifest.Change) *storev1.MountTable {
	rows := &storev1.MountTable{}
	for _, m := range table.ByPath {
		switch {
		case m.ID == mounts.IdentityID: // it is never stored
		case m.ID != change.MountID:
			rows.Mounts = append(rows.Mounts, m.Row)
		case change.To != "":
			moved := txn.CloneMessage(m.Row)
			moved.Path = change.To
			rows.Mounts = append(rows.Mounts, moved)
		}
	}
	return rows
}

// Restoring is manifest.Manifest.Restoring. It names what applications lose.
func Restoring(call *engine.Call, state manifest.RestoredState) (found []manifest.Reference, _ error) {
	err := withReader(call, unguarded.TooMany, func(r *reader) error {
		all, err := r.c.Rights.Projects()
		if err != nil || len(all) == 0 {
			return err
		}
		var names []environments.Name
		for _, p := range all {
			names = append(names, namesOf(p)...)
		}
		s := stateChange{before: r.asPrivileged(nil), cause: restored, path: environments.Name.String}
		s.after, err = r.inState(state.Mounts, state.Projects)
		if err != nil {
			return err
		}
		s.after.content = state.Content
		s.machines = &machines{c: r.c, next: &access{stored: services.Must[delegate.Host](state.Access).TokensTx()}}
		if err := s.keep(state.Kept); err != nil {
			return err
		}
		found, err = s.compare(names)
		return err
	})
	return found, err
}

// keep gives the state afterwards the current versions of some secrets, by the id of their mount.
func (s stateChange) keep(secrets map[string][]engine.Path) error {
	s.after.drafts = map[place]*secret{}
	for id, paths := range secrets {
		now, then := s.before.table.ByID[id], s.after.table.ByID[id]
		if now == nil || then == nil || !now.Manifest.Versioned {
			continue
		}
		for _, path := range paths {
			current, err := s.before.unchecked(place{now, path.String()})
			if err != nil {
				return err
			}
			if current.listed {
				kept := *current
				kept.mount = then
				s.after.drafts[kept.place] = &kept
			}
		}
	}
	return nil
}

func namesOf(p projects.Project) (all []environments.Name) {
	for _, name := range p.Environments {
		all = append(all, environments.Name{Project: p.Name, Environment: name})
	}
	return all
}

// compare reports the harm to some environments and their services. It adds a write that records those that are left without secrets.
func (s stateChange) compare(names []environments.Name) (found []manifest.Reference, _ error) {
	recorded, err := readLosses(s.before.c)
	if err != nil {
		return nil, err
	}
	lost, unchecked := losses{}, 0
	for _, name := range names {
		had, has, err := s.haveSecrets(name)
		if err != nil {
			return nil, err
		}
		var harm []string
		switch {
		case !has && had:
			lost[name.String()] = s.cause
			harm, err = s.loss(name)
		case !has && recorded[name.String()] != "": // a restore must not drop the record
			lost[name.String()] = recorded[name.String()]
		case len(s.before.stored) > maxStateSecrets:
			unchecked++
		default:
			harm, err = s.harm(name)
		}
		if err != nil {
			return nil, err
		}
		for _, text := range harm {
			found = append(found, manifest.Reference{Kind: "environment", Path: s.path(name), Detail: text})
		}
	}
	if unchecked > 0 {
		found = append(found, manifest.Reference{Kind: "environment", Path: "…",
			Detail: fmt.Sprintf("the effects on %d more environments were not examined, because they have too many secrets", unchecked)})
	}
	if len(lost) > 0 {
		found = append(found, manifest.Reference{Carried: true, Write: func() error { return s.record(lost) }})
	}
	return found, nil
}

// loss describes an environment that is left without secrets.
func (s stateChange) loss(name environments.Name) ([]string, error) {
	_, missing, err := s.after.locate(name)
	if missing != nil && s.cause == restored {
		return []string{"loses all its secrets, because the snapshot lacks the environment or its mount; running applications keep their values"}, err
	}
	return []string{"loses all its secrets, and cannot be read until you restore them or set new variables; running applications keep their values"}, err
}

// record always writes, because a restore may replace the current record.
func (s stateChange) record(lost losses) error {
	all, err := readLosses(s.before.c)
	if err != nil {
		return err
	}
	maps.Copy(all, lost)
	return putLosses(s.before.c, all)
}

func (s stateChange) haveSecrets(name environments.Name) (before, after bool, err error) {
	before, err = s.before.hasSecrets(name)
	if err != nil {
		return false, false, err
	}
	after, err = s.after.hasSecrets(name)
	return before, after, err
}

func (r *reader) hasSecrets(name environments.Name) (bool, error) {
	folder, missing, err := r.locate(name)
	if err != nil || missing != nil {
		return false, err
	}
	names, err := r.children(folder, 1)
	return len(names) > 0, err
}

// harm describes what the readers of an environment and of its services lose.
func (s stateChange) harm(name environments.Name) (notes []string, _ error) {
	selected, err := s.before.withServices([]environments.Name{name})
	if err != nil {
		return nil, err
	}
	var whole verdict
	for _, one := range selected {
		was, is, err := outcomes(s.before, s.after, one)
		if err != nil {
			return nil, err
		}
		v := judge(one, was, is)
		v.LockedOut, v.hiddenLocked, err = s.machines.lockedOut(was, is)
		if err != nil {
			return nil, err
		}
		if !v.harmful() {
			continue
		}
		if !s.callerReads(was) || !s.callerReads(is) {
			return verdict{Hidden: true, Environment: name.String()}.harm(verdict{}), nil
		}
		notes = append(notes, v.harm(whole)...)
		if one == name {
			whole = v
		}
	}
	return notes, nil
}

// callerReads reports whether the caller's current policies allow reading every secret of an outcome.
func (s stateChange) callerReads(o outcome) bool {
	for at := range o.secrets() {
		if !s.before.c.MayAt(at.dataPath(), engine.VerbRead) {
			return false
		}
	}
	return true
}
