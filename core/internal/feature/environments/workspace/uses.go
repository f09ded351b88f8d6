package workspace

import (
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// This file finds what refers to a secret or inherits from a folder. The target's mount has a link for each secret that has ever done so.
// Links are never removed, so no kv route or restore can outdate them: each is checked against its secret when it is read.

// A link names the secret that refers to a target.
type link struct {
	Mount  string `json:"mount"` // its id
	Secret string `json:"secret"`
}

// maxLinks limits the links of one target.
const maxLinks = 1000

// linksDir returns where the links of a target are. tx is that of its mount.
func linksDir(tx engine.Tx, target place) (engine.Path, error) {
	hash, err := tx.Hash("target\x00" + target.name)
	return append(engine.Path(slices.Clone(kvapi.UsesDir)), hash), err
}

// link stages a link unless it exists.
func (r *reader) link(target, user place) error {
	tx := r.mounted(target.mount)
	dir, err := linksDir(tx.Tx, target)
	if err != nil {
		return err
	}
	name, err := tx.Hash("user\x00" + user.mount.ID + "/" + user.name)
	if err != nil {
		return err
	}
	names, full, err := tx.Records(dir, "", maxLinks-1)
	if err != nil || slices.Contains(names, name) {
		return err
	} else if full {
		return engine.Invalid("%d secrets refer to %s or have done so, which is the limit: refer to a copy of it, or inherit it", maxLinks, target)
	}
	return engine.PutJSON(tx, append(dir, name), link{user.mount.ID, user.name})
}

// linked returns the secrets that may refer to a target.
func (r *reader) linked(target place) (all []*secret, _ error) {
	tx := r.mounted(target.mount)
	dir, err := linksDir(tx.Tx, target)
	if err != nil {
		return nil, err
	}
	names, err := engine.RecordNames(tx, dir)
	if err != nil {
		return nil, err
	}
	places := slices.Collect(maps.Keys(r.drafts))
	for _, name := range names {
		var l link
		if _, err := engine.GetJSON(tx, append(dir[:len(dir):len(dir)], name), &l); err != nil {
			return nil, err
		}
		if at := (place{r.table.ByID[l.Mount], l.Secret}); at.mount != nil && !at.mount.Row.Ending && r.drafts[at] == nil {
			places = append(places, at)
		}
	}
	slices.SortFunc(places, func(a, b place) int { return strings.Compare(a.String(), b.String()) })
	for _, at := range places {
		s, err := r.unchecked(at)
		if err != nil {
			return nil, err
		}
		all = append(all, s)
	}
	return all, nil
}

// A use is a reference from one field to another.
type use struct {
	from, to field
	variable string // of from
	in       environments.Name
}

// references returns the references of a secret, except those whose target cannot exist.
func (r *reader) references(s *secret) (all []use, _ error) {
	in, _ := environmentOf(s.place)
	for _, name := range slices.Sorted(maps.Keys(s.fields)) {
		text, _, err := r.template(s, name, s.fields[name])
		if err != nil {
			return nil, err
		}
		for _, ref := range text.References() {
			if to, p := r.target(s.place, ref); p == nil && ref.Path != "" {
				all = append(all, use{field{s.place, name}, to, s.nameOf(name), in})
			}
		}
	}
	return all, nil
}

// usedBy returns the variables that refer to a field, or for "" to any field of the secret.
func (r *reader) usedBy(target place, name string) (out environments.Uses, _ error) {
	if _, known := r.uses[target]; !known {
		users, err := r.linked(target)
		if err != nil {
			return out, err
		}
		r.uses[target] = nil
		for _, s := range users {
			all, err := r.references(s)
			if err != nil {
				return out, err
			}
			r.uses[target] = append(r.uses[target], slices.DeleteFunc(all, func(u use) bool { return u.to.place != target })...)
		}
	}
	return r.visible(r.uses[target], field{target, name}), nil
}

// visible describes the uses of a field, or for "" of any field of its secret. It only counts those that the caller may not read.
func (r *reader) visible(all []use, target field) (out environments.Uses) {
	for _, u := range all {
		switch {
		case u.to.place != target.place, target.name != "" && u.to.name != target.name:
		case r.c.MayAt(u.from.dataPath(), engine.VerbRead):
			out.Uses = append(out.Uses, environments.Use{Field: u.to.name, Environment: u.in.String(), Variable: u.variable})
		default:
			out.Hidden++
		}
	}
	return out
}

// allUses is usedBy that includes short references.
func (r *reader) allUses(target place, name string) (environments.Uses, error) {
	out, err := r.usedBy(target, name)
	e, ok := environmentOf(target)
	if _, known := r.short[e]; err == nil && ok && !known {
		r.short[e], err = r.asPrivileged(nil).shortUses(e)
	}
	short := r.visible(r.short[e], field{target, name})
	return environments.Uses{Uses: append(out.Uses, short.Uses...), Hidden: out.Hidden + short.Hidden}, err
}

// shortUses returns the short references of an environment, its heirs and their services. They have no links, because their targets
// depend on the reader.
func (r *reader) shortUses(e environments.Name) (all []use, _ error) {
	names, err := r.selections([]environments.Name{e})
	seen := map[[2]field]bool{}
	for _, name := range sliceops.First(names, maxAffected) {
		in, err := r.scopeNamed(name)
		if err != nil {
			return nil, err
		} else if in == nil {
			continue
		}
		for _, variable := range in.names() {
			v := in.variables[variable]
			text, _, err := r.template(v.secret, v.field, v.fields[v.field])
			if err != nil {
				return nil, err
			}
			for _, ref := range text.References() {
				if to := in.variables[ref.Field]; ref.Path == "" && to != nil && to.conflict == nil && !seen[[2]field{v.at(), to.at()}] {
					seen[[2]field{v.at(), to.at()}] = true
					all = append(all, use{v.at(), to.at(), variable, name})
				}
			}
		}
	}
	return all, err
}

// heirs returns the environments that inherit from one, as far as the caller may read them.
func (r *reader) heirs(e *environment) (names []string, _ error) {
	users, err := r.linked(e.root())
	for _, s := range users {
		heir, _ := environmentOf(s.place)
		if s.parent() == e.name.For("").String() && r.c.MayAt(s.dataPath(), engine.VerbRead) {
			names = append(names, heir.String())
		}
	}
	return names, err
}

type usesRequest struct {
	parts.Composite
	Path     string      `path:"path" doc:"a secret with its mount, such as secret/shop/shared/db"`
	Field    engine.Text `json:"field" doc:"also return this field with its references expanded, which counts as reading it"`
	RenameTo engine.Text `json:"rename_to" doc:"also describe renaming it to this path in the same mount"`
}

// readUses tells the readers and writers of a secret what depends on it.
func readUses(r *reader, q *usesRequest) (*environments.Dependents, error) {
	m, name := r.table.Find(q.Path)
	at := place{m, strings.TrimSuffix(name, "/")}
	may := func(capability policy.Capability) bool { return r.could(at.dataPath(), capability) }
	if m == nil || !m.Manifest.Versioned || name == "" || !may(policy.CapabilityRead) && !may(policy.CapabilityUpdate) && !may(policy.CapabilityDelete) {
		return nil, &engine.DeniedError{Why: "permission denied: you have no permission for a secret at this path in a kv version 2 mount"}
	}
	found, err := r.allUses(at, "")
	if err != nil {
		return nil, err
	}
	protection, err := r.protection(at)
	if err != nil {
		return nil, err
	}
	out := &environments.Dependents{Uses: found, Protected: protection != nil && !r.c.Tokens.Who.Root()}
	deletion, err := r.previewDeletion(at)
	if err != nil {
		return nil, err
	}
	out.DeletionWarnings = deletion.Effects
	out.DeletionRejected = deletion.Rejected
	if q.RenameTo != "" {
		out.Rename, err = r.previewRename(at, string(q.RenameTo))
		if err != nil {
			return nil, err
		}
	}
	e, _ := environmentOf(at)
	if folder, _, err := r.locate(e); err != nil || folder.mount != m {
		return out, err
	}
	out.Deletion = "Without the current version of this secret, the environment " + e.String() + " and its heirs lose its variables."
	if kvapi.IsMain(at.path()) {
		out.Deletion = "Without the current version of this secret, the environment " + path.Dir(at.name) + " and its heirs cannot be read, " +
			"because it has their variables and parent. Running applications keep their values."
	}
	if q.Field != "" {
		out.Value, err = r.expandField(e.For(serviceOf(at)), field{at, string(q.Field)})
	}
	return out, err
}

func (r *reader) expandField(e environments.Name, at field) (*environments.Value, error) {
	in, err := r.scopeNamed(e)
	if err != nil {
		return nil, err
	} else if in == nil {
		return nil, failure(closed(e, at.mount.Path))
	}
	v, err := r.resolve(in, at, nil)
	if err != nil {
		return nil, err
	} else if v.problem != nil {
		return nil, failure(v.problem.within("%s ", at.name))
	}
	return valueOf(v.bytes), r.countAll(v.from)
}

// linkedInto returns the secrets that have a link in a mount.
func (r *reader) linkedInto(into *mounts.Mount) (all []place, _ error) {
	tx := r.mounted(into)
	targets, err := engine.RecordNames(tx, kvapi.UsesDir)
	if err != nil {
		return nil, err
	}
	for _, target := range targets {
		dir := append(engine.Path(slices.Clone(kvapi.UsesDir)), strings.TrimSuffix(target, "/"))
		for name, err := range engine.RecordsIn(tx, dir) {
			var l link
			if err == nil {
				_, err = engine.GetJSON(tx, append(dir[:len(dir):len(dir)], name), &l)
			}
			if err != nil {
				return nil, err
			}
			if m := r.table.ByID[l.Mount]; m != nil && !m.Row.Ending {
				all = append(all, place{m, l.Secret})
			}
		}
	}
	slices.SortFunc(all, func(a, b place) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(all), nil
}
