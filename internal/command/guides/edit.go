package guides

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file edits what a guide has set up. A guide's open function reads the records, and binds fields to them; see record.go.
//
// Invariant: an edit writes only the settings whose fields have changed.
//
// Invariant: a stored secret cannot be read, and so cannot be restored. A new one is therefore tested on a temporary copy, and written
// last. Other changes are tested in place, and undone if that fails.

// Settings are the current values of something that is set up.
type Settings struct {
	Name string
	// Fields can be edited. All of them apply, and their options include the current values. An empty Secret keeps the stored one.
	Fields []Field
	// Values has no secrets.
	Values url.Values
}

// An edit is what a guide's open function has found.
type edit struct {
	steps.API
	Settings
	guide   *Guide
	err     error      // of the first read that failed
	fixed   url.Values // fields that tests need, and that cannot change
	asked   []string   // fields that are input, and no settings
	records []*record
	steps   []editStep

	try    func(*run) error // tests the new settings without changing the stored ones
	verify func(*run) error // tests the stored settings; nil: a tested record changes only together with its secret
	// previews means that try needs no secret.
	previews bool
	// testInput names a field without which there can be no test.
	testInput string
}

// An editStep applies the change of a field that is not stored in one record.
type editStep struct {
	field string
	apply func(*run) error
}

// Editable reports whether the guide can edit what Configured names.
func (g *Guide) Editable() bool { return g.open != nil }

// Settings returns the current settings of a name that Configured returns.
func (g *Guide) Settings(api steps.API, name string) (*Settings, error) {
	e, err := g.load(api, name)
	if err != nil {
		return nil, err
	}
	return &e.Settings, nil
}

// ErrUnknownName matches the failure to edit something that is not set up.
var ErrUnknownName = errors.New("not set up")

func (g *Guide) load(api steps.API, name string) (*edit, error) {
	if !g.Editable() {
		return nil, reject("Use the feature's own pages or commands.", "the guide %s cannot edit settings", g.Name)
	}
	names, err := g.Configured(api)
	if err != nil {
		return nil, err
	} else if !slices.Contains(names, name) {
		return nil, fmt.Errorf("%.80q is %w; the guide %s can edit: %s", name, ErrUnknownName, g.Name, listed(names))
	}
	e := &edit{API: api, Name: name, Values: url.Values{}, guide: g, fixed: url.Values{}}
	g.open(e)
	if e.err != nil {
		return nil, e.err
	}
	slices.SortStableFunc(e.Fields, func(a, b Field) int { return g.index(a.Name) - g.index(b.Name) })
	return e, nil
}

func (g *Guide) index(field string) int {
	return slices.IndexFunc(g.Fields, func(f Field) bool { return f.Name == field })
}

// failed records the error of a read, and reports whether any has failed.
func (e *edit) failed(err error) bool {
	if e.err == nil {
		e.err = err
	}
	return e.err != nil
}

// offer makes a field editable. The result is valid until the next call.
func (e *edit) offer(field string, current ...string) *Field {
	f := e.guide.Fields[e.guide.index(field)]
	f.When, e.Values[field] = When{}, f.clean(current)
	f.current = e.Values[field]
	if len(f.current) == 0 { // it may stay empty
		f.Optional, f.Default = true, ""
	}
	e.Fields = append(e.Fields, f)
	return &e.Fields[len(e.Fields)-1]
}

// ask offers a field that is not stored.
func (e *edit) ask(field string) *Field {
	e.asked = append(e.asked, field)
	return e.offer(field)
}

// step adds work for the case that a field changes.
func (e *edit) step(field string, apply func(*run) error) {
	e.steps = append(e.steps, editStep{field, apply})
}

// Changed returns the fields of a submitted form that differ from what the form has shown.
func (s *Settings) Changed(form, shown url.Values) url.Values {
	changed := url.Values{}
	for _, f := range s.Fields {
		values := f.clean(form[f.Name])
		if sameValues(values, f.clean(shown[f.Name])) {
			continue
		}
		if f.Kind == Mapping { // a group that the form no longer has loses its roles
			for _, entry := range shown[f.Name] {
				name, _ := SplitMapping(entry)
				values = append(values, name+"=")
			}
		}
		changed[f.Name] = values
	}
	return changed
}

// Conflict fails if a changed field is no longer as the form has shown it.
func (s *Settings) Conflict(changed, shown url.Values) error {
	for _, f := range s.Fields {
		if changed.Has(f.Name) && !sameValues(s.Values[f.Name], f.clean(shown[f.Name])) {
			return reject("To replace that, send the form again.", "someone else has changed “%s” meanwhile, to: %.200s", f.Label, listed(s.Values[f.Name]))
		}
	}
	return nil
}

// With returns the values after an edit. The input of a Mapping replaces the entries of the names that it has; NAME= has none.
func (s *Settings) With(input url.Values) url.Values {
	next := maps.Clone(s.Values)
	for _, f := range s.Fields {
		if !input.Has(f.Name) {
			continue
		}
		values := f.clean(input[f.Name])
		if f.Kind == Mapping {
			kept := slices.DeleteFunc(slices.Clone(next[f.Name]), func(entry string) bool {
				name, _ := SplitMapping(entry)
				return slices.ContainsFunc(values, func(other string) bool { named, _ := SplitMapping(other); return named == name })
			})
			values = append(kept, slices.DeleteFunc(values, func(entry string) bool { return strings.HasSuffix(entry, "=") })...)
		}
		next[f.Name] = values
	}
	return next
}

func sameValues(a, b []string) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// without returns the elements of a that b lacks.
func without(a, b []string) []string {
	return sliceops.RemoveAll(append([]string{}, a...), b)
}

// Edit tests changes to the settings of a name. With apply, it then saves them. A field that input lacks keeps its value.
func (g *Guide) Edit(c Cluster, name string, input url.Values, apply bool) (*Result, error) {
	e, err := g.load(c, name)
	if err != nil {
		return nil, err
	}
	r := &run{cluster: c, out: &Result{Applied: apply}}
	changed, err := e.read(r, input)
	if err != nil {
		return nil, err
	}
	var tested, secret bool
	for _, rec := range e.records {
		if err := rec.prepare(r, changed); err != nil {
			return nil, err
		}
		tested, secret = tested || rec.tested && len(rec.body) > 0, secret || rec.hasSecret
	}
	var before, after func(*run) error // the tests
	switch {
	case e.try != nil && (secret || e.previews):
		before = e.try
	case tested && e.verify == nil:
		return nil, reject("Enter the secret again.", "this change is tested on a temporary copy, which cannot use the stored secret")
	case tested && apply:
		after = e.verify
	case tested:
		r.warn("The new settings can be tested only with what is stored. Saving tests them, and restores the present ones if that fails.")
	case !apply:
		before = e.verify
	}
	if e.testInput != "" && !r.in.Has(e.testInput) && (before != nil || after != nil) {
		return nil, &FieldError{g.Fields[g.index(e.testInput)], "is required to test these settings"}
	}
	if before != nil {
		if err := steps.Try(c.Client, func(t *steps.Tx) error { r.Tx = t; return before(r) }); err != nil {
			return nil, err
		}
	}
	e.describe(r, changed)
	if apply {
		err = steps.Run(c.Client, func(t *steps.Tx) error { r.Tx = t; return e.save(r, changed, after) })
	}
	if err != nil {
		return nil, err
	}
	return r.out, nil
}

// read sets r.in to the values after the edit, and returns the fields that change. It checks only new values, because the stored ones
// need not come from the guide.
func (e *edit) read(r *run, input url.Values) (changed []string, _ error) {
	for _, f := range e.guide.Fields {
		if input.Has(f.Name) && !e.Values.Has(f.Name) {
			return nil, &FieldError{f, fmt.Sprintf("cannot be changed for %s; these can: %s", e.Name, listed(slices.Sorted(maps.Keys(e.Values))))}
		}
	}
	r.in = e.With(input)
	for _, f := range e.Fields {
		if len(r.in[f.Name]) == 0 && f.Default != "" {
			r.in.Set(f.Name, r.cluster.Expand(f.Default))
		}
		values := r.in[f.Name]
		if len(values) == 0 {
			delete(r.in, f.Name)
		}
		if sameValues(values, e.Values[f.Name]) {
			continue
		}
		added := without(values, e.Values[f.Name])
		if len(added) > maxValues {
			return nil, &FieldError{f, fmt.Sprintf("has more than %d values", maxValues)}
		}
		if len(added) > 0 || len(values) == 0 {
			if err := f.check(e, added); err != nil {
				return nil, err
			}
		}
		changed = append(changed, f.Name)
	}
	maps.Copy(r.in, e.fixed)
	return changed, nil
}

func (e *edit) describe(r *run, changed []string) {
	report := r.changed
	if !r.out.Applied {
		report = func(format string, args ...any) { add(&r.out.Planned, format, args) }
	}
	for _, f := range e.Fields {
		old, next := e.Values[f.Name], r.in[f.Name]
		switch {
		case !slices.Contains(changed, f.Name), slices.Contains(e.asked, f.Name):
		case f.Kind == Secret || f.Kind == Lines:
			report("%s: a new value.", f.Label)
		case f.Kind == Mapping || f.Kind == Choices:
			report("%s: added %s; removed %s.", f.Label, listed(without(next, old)), listed(without(old, next)))
		default:
			report("%s: %s, instead of %s.", f.Label, listed(next), listed(old))
		}
	}
	if len(without(changed, e.asked)) == 0 && len(r.out.Checks) == 0 {
		r.passed("No setting differs from the stored ones.")
	}
}

func (e *edit) save(r *run, changed []string, verify func(*run) error) error {
	write := func(secret bool) error {
		for _, rec := range e.records {
			if len(rec.body) > 0 && rec.hasSecret == secret {
				if err := rec.save(r); err != nil {
					return err
				}
			}
		}
		return nil
	}
	if err := write(false); err != nil {
		return err
	}
	for _, s := range e.steps {
		if slices.Contains(changed, s.field) {
			if err := s.apply(r); err != nil {
				return err
			}
		}
	}
	if verify != nil {
		if err := verify(r); err != nil {
			return err
		}
	}
	return write(true)
}
