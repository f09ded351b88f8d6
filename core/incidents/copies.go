package incidents

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file gives each copy of a leaked value the steps of whatever manages it: a rotation, or a person.

// searchAffected examines the secrets that have steps.
func (e *evaluation) searchAffected() error {
	for n, at := range slices.Clone(e.Locations) {
		if !replaces(e.Steps[n]) {
			continue
		}
		if err := e.addStepsFor(at); err != nil {
			return err
		}
	}
	return nil
}

// searchRecords searches the values that mounts keep outside of secrets: those of static roles, and those that they use themselves.
func (e *evaluation) searchRecords() error {
	defer unguarded.Read(e.tx.Tx, unguarded.TooMany)()
	for _, m := range e.table.ByPath {
		if m.Row.Ending {
			continue
		}
		configured, err := e.configuredIn(m)
		if err != nil {
			return err
		}
		names := slices.Sorted(maps.Keys(configured))
		if roster := m.Manifest.Roster; roster != nil {
			items, err := roster.ItemNames(e.tx.Call(e.ctx, m))
			if err != nil {
				return err
			}
			names = append(items, names...)
		}
		for _, name := range names {
			if err := e.addStepsFor(location{m.ID, name}); err != nil {
				return err
			}
		}
	}
	return nil
}

// configuredIn returns the credentials that a mount uses itself, such as a database's root password, by the path of their record.
func (e *evaluation) configuredIn(m *mounts.Mount) (map[string]*secret, error) {
	if all, known := e.configured[m.ID]; known {
		return all, nil
	}
	c, all := e.tx.Call(e.ctx, m), map[string]*secret{}
	add := func(path, field string, value []byte, advice string) {
		if len(value) == 0 || m.ItemAt(path) != "" {
			return
		}
		if all[path] == nil {
			all[path] = &secret{location: location{m.ID, path}, Item: &engine.Item{Values: map[string][]byte{}}, advice: advice}
		}
		all[path].Values[field] = value
	}
	for _, d := range m.Manifest.Credentials {
		if d.Values == nil || d.Cause == manifest.Disclosure || d.Items != nil {
			continue
		}
		if err := d.Values(c, func(path, field, value string) { add(path, field, []byte(value), d.Advice) }); err != nil {
			return nil, err
		}
	}
	if holder := m.Manifest.Holder; holder != nil {
		err := holder.Held(c, func(k engine.Kept, value []byte) { add(k.Path.String(), k.Field, value, manifest.Reconfigure) })
		if err != nil {
			return nil, err
		}
	}
	e.configured[m.ID] = all
	return all, nil
}

// addStepsFor adds steps if a secret has leaked values that no step replaces or revokes.
func (e *evaluation) addStepsFor(at location) error {
	s, err := e.read(at)
	if err != nil || s == nil {
		return err
	}
	leaks, err := e.leaksIn(s, s.Values)
	if err != nil || len(leaks) == 0 {
		return err
	}
	if err := e.addStepsForLogins(s, leaks); err != nil {
		return err
	}
	path := e.table.ByID[at.Mount].Path + at.Name
	managed := slices.IndexFunc(leaks, func(l leak) bool { return s.Rotate != "" && s.rotates(l.Value) })
	if managed >= 0 && e.find(at, replaces) < 0 && e.tx.View.FeatureLevel() >= levels.Decisions {
		e.addRotation(s, path, e.Steps[leaks[managed].source].Target)
	}
	rotated := e.find(at, rotates) >= 0
	first := slices.IndexFunc(leaks, func(l leak) bool { return !rotated || !s.rotates(l.Value) })
	if first < 0 || e.find(at, func(s incident.Step) bool { return s.Kind == incident.Replace }) >= 0 {
		return nil
	}
	source := e.Steps[leaks[first].source]
	step := incident.Step{Kind: incident.Replace, Target: path, ByValue: true, State: incident.Planned}
	if !rotated {
		step.Of = source.Target
	}
	if len(e.Steps)+2 > incident.MaxSteps { // reuse the step of a copy that is done, so that the incident stays unfinished
		if n := slices.IndexFunc(e.Steps, func(s incident.Step) bool { return s.Kind == incident.Replace && s.State == incident.Done }); n >= 0 {
			e.Steps[n], e.Locations[n] = step, at
		}
		return nil
	}
	e.append(at, step)
	if rotated || !e.Now && e.rotationFor(len(e.Steps)-1) >= 0 || source.Stamp.Note == incident.NoteDeleted {
		e.append(at, incident.Step{Kind: incident.Await, Target: path, Of: step.Of})
	}
	return nil
}

// addRotation adds the steps for a copy that the cluster rotates. Nobody has confirmed them, so they ask.
func (e *evaluation) addRotation(s *secret, path, source string) {
	if len(e.Steps)+3 > incident.MaxSteps {
		return
	}
	asks := "it has a value that has leaked from " + source + ", and applications that use a copy do not get the new one"
	kind := incident.Rotate
	if s.NoOverlap {
		kind = incident.RotateNow
	}
	e.append(s.location, incident.Step{Kind: kind, Target: path, Of: source, ByValue: true, Asks: humanize.Clip(asks, maxText)})
	e.append(s.location, incident.Step{Kind: incident.Await, Target: path, Of: source})
	for n, other := range slices.Clone(e.Steps) { // the rotation cuts off the consumers of the other copies too
		if other.Kind == incident.Replace && other.Of == source && e.find(e.Locations[n], awaits) < 0 && len(e.Steps)+1 < incident.MaxSteps {
			e.append(e.Locations[n], incident.Step{Kind: incident.Await, Target: other.Target, Of: source})
		}
	}
	if !s.NoOverlap {
		e.append(s.location, incident.Step{Kind: incident.EndGrace, Target: path, Of: source, Asks: "applications that still use the old value stop"})
	}
}

func (e *evaluation) append(at location, s incident.Step) {
	s.State = incident.Planned
	e.Steps = append(e.Steps, s)
	e.Locations = append(e.Locations, at)
}
