package workspace

import (
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/decisions"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// OverridesDir is where the system mount has the personal overrides of each entity.
const OverridesDir = "overrides"

// maxOverrideBytes limits all overrides of one user, as they are stored.
const maxOverrideBytes = 256 << 10

// overrides are those of one user.
type overrides struct {
	// They are void once the login that has last changed them was suspended, because whoever had it could have set them.
	Alias   *storev1.Alias `json:"alias"`
	Changed time.Time      `json:"changed"`
	// Values are by PROJECT/ENVIRONMENT or PROJECT/ENVIRONMENT/SERVICE, and then by variable.
	Values map[string]map[string]override `json:"values"`
}

type override struct {
	Value   []byte `json:"value"`
	Issuers string `json:"issuers,omitempty"` // see package decisions
}

// isPerson reports whether the caller's token comes directly from a person's login. A token that a user has created may be on a machine.
func (r *reader) isPerson() bool {
	token := r.c.Tokens.Who.Token
	m := r.table.ByID[token.Mount]
	if r.parts.Delegated() || m == nil || token.Person == nil || token.Partner() != nil || m.Accessor != token.Alias.GetMountAccessor() {
		return false
	}
	users := m.Manifest.Login.Users
	return users == manifest.People || users == manifest.Mixed && token.Email != ""
}

// entities returns the caller's entity, and those that were merged into it.
func (r *reader) entities() []string {
	person := r.c.Tokens.Who.Token.Person
	return append([]string{person.ID}, person.Merged...)
}

// allOverrides returns the caller's overrides, by environment.
func (r *reader) allOverrides() (map[string]map[string]override, error) {
	all := map[string]map[string]override{}
	if !r.isPerson() {
		return all, nil
	}
	for _, id := range r.entities() {
		var stored overrides
		if found, err := engine.GetJSON(r.c, engine.Path{OverridesDir, id}, &stored); err != nil {
			return nil, err
		} else if !found {
			continue
		}
		if person, err := tokens.Still(&r.c.Tokens, stored.Alias, stored.Changed); err != nil {
			return nil, err
		} else if person != nil {
			maps.Copy(stored.Values, all)
			all = stored.Values
		}
	}
	for _, values := range all {
		for name, o := range values {
			if void, err := decisions.Void(&r.c.Tokens, o.Issuers); err != nil {
				return nil, err
			} else if void {
				delete(values, name)
			}
		}
	}
	return all, nil
}

// overrides returns the caller's overrides in an environment. A protected one has none.
func (r *reader) overrides(e *environment) (map[string]environments.Value, error) {
	all, err := r.allOverrides()
	if err != nil || len(all) == 0 {
		return nil, err
	}
	if p, err := r.protection(e.folder); err != nil || p != nil {
		return nil, err
	}
	values := map[string]environments.Value{}
	for _, folder := range []place{e.root(), e.folder} {
		for name, o := range all[path.Dir(folder.name)] {
			values[name] = *valueOf(o.Value)
		}
	}
	return values, nil
}

// override applies an edit to the caller's overrides, and returns the difference or nil.
func (r *reader) override(all map[string]map[string]override, e *environment, edit environments.Edit) (*environments.Difference, error) {
	protection, err := r.protection(e.folder)
	switch {
	case err != nil:
		return nil, err
	case !r.isPerson():
		return nil, &engine.DeniedError{Why: "permission denied: only a person has overrides, with the token of their own login: run 'conclave login'"}
	case edit.Comment != nil || edit.Public != nil:
		return nil, engine.Invalid("%s: a personal override has no comment, and is always secret", edit.Name)
	case protection != nil && !edit.Unset:
		return nil, engine.Invalid("%s is protected, so it has no personal overrides", e.name)
	}
	key := path.Dir(e.folder.name)
	before, had := all[key][edit.Name]
	d := &environments.Difference{Environment: edit.Environment, Name: edit.Name, Action: environments.Added, Personal: true}
	if had {
		d.Action, d.Before = environments.Changed, valueOf(before.Value)
	}
	if edit.Unset {
		if !had {
			return nil, &engine.NotFoundError{What: "personal override of " + edit.Name + " in " + key}
		}
		delete(all[key], edit.Name)
		if len(all[key]) == 0 {
			delete(all, key)
		}
		d.Action = environments.Removed
		return d, nil
	}
	value, err := bytesIn(edit)
	if d.After = valueOf(value); err != nil || had && *d.After == *d.Before {
		return nil, err
	}
	if all[key] == nil {
		all[key] = map[string]override{}
	}
	issuers, err := decisions.Caller(&r.c.Tokens)
	all[key][edit.Name] = override{value, issuers}
	return d, err
}

// encodeOverrides returns the caller's record, or nil if they have no overrides.
func (r *reader) encodeOverrides(all map[string]map[string]override) ([]byte, error) {
	if len(all) == 0 {
		return nil, nil
	}
	record, err := engine.EncodeRecord(r.c, overrides{r.c.Tokens.Who.Token.Alias, r.c.Now(), all})
	if len(record) > maxOverrideBytes {
		return nil, engine.Invalid("your personal overrides would have more than %d KiB: remove some", maxOverrideBytes>>10)
	}
	return record, err
}

func (r *reader) putOverrides(record []byte) error {
	r.c.Timely()
	if err := removeOverrides(r.c.Call, r.entities()); err != nil || record == nil {
		return err
	}
	return r.c.PutRecord(engine.Path{OverridesDir, r.entities()[0]}, record)
}

// removeOverrides stages the removal of the personal overrides of entities.
func removeOverrides(c *engine.Call, entities []string) error {
	for _, id := range entities {
		at := engine.Path{OverridesDir, id}
		if record, err := c.Record(at); err != nil || record != nil {
			if err != nil {
				return err
			}
			if err := c.DeleteRecord(at); err != nil {
				return err
			}
		}
	}
	return nil
}

// exported returns why an imported value must not be stored, or "". An export has the caller's overrides, and no references.
func (r *reader) exported(e *environment, edit environments.Edit, overridden []*scope) (string, error) {
	in, err := r.scope(e)
	if err != nil {
		return "", err
	}
	for _, from := range append([]*scope{in}, overridden...) {
		switch v, err := r.valueOf(from, edit.Name); {
		case err != nil:
			return "", err
		case v.problem != nil || *valueOf(v.bytes) != *edit.Value:
		case v.personal:
			return "its value comes from your personal override in " + from.name.String(), nil
		case from == in && v.refers:
			return "its references give the same value", nil
		case from == in && in.variables[edit.Name].in != e:
			return "it gets the same value from " + in.variables[edit.Name].in.name.String(), nil
		case from == in:
			return "", nil
		}
	}
	return "", nil
}

// overridden returns the scopes in which the caller has overrides.
func (r *reader) overridden() (all []*scope, _ error) {
	stored, err := r.allOverrides()
	for _, key := range slices.Sorted(maps.Keys(stored)) {
		project, name, _ := strings.Cut(key, "/")
		in, err := r.scopeNamed(environments.Name{Project: project, Environment: name})
		if err == nil && in != nil {
			in, err = r.withOverrides(in)
			all = append(all, in)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, err
}
