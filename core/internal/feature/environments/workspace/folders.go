package workspace

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
)

// This file lists the secrets of an environment.

// secretsIn returns the secrets of an environment that the caller can see. If it has others, it gets a problem: leaving out their
// variables would give an application a parent's values, or none, without an error.
func (r *reader) secretsIn(e *environment) (all []place, _ error) {
	incomplete := false
	for pending, seen := []place{e.folder}, 0; len(pending) > 0; pending = pending[1:] {
		dir := pending[0]
		stored, err := r.children(dir, environments.MaxSecrets+1)
		if err != nil {
			return nil, err
		}
		names, err := r.visibleAmong(dir, stored)
		denial := denialIn(err)
		switch {
		case denial != nil && dir == e.folder:
			e.unusable = closed(e.name, dir.mount.Path)
			e.unusable.denial = denial
			return nil, r.recordDenial(e)
		case denial != nil:
			e.problems = append(e.problems, denied(dir, denial))
			continue
		case err != nil:
			return nil, err
		}
		if seen += len(names); seen > environments.MaxSecrets {
			e.problems = append(e.problems, problemf(environments.TooLarge, "%s has more than %d secrets and folders: move some out of it", e.name,
				environments.MaxSecrets))
			return nil, nil
		}
		secrets, folders := e.sort(dir, names)
		all = append(all, secrets...)
		pending = append(pending, folders...)
		if !incomplete && len(names) < len(stored) {
			if incomplete, err = r.haveVariables(e, dir, without(stored, names)); err != nil {
				return nil, err
			}
		}
	}
	mayList := r.privileged || r.could(kvapi.MetadataPath(e.folder.mount.Path, e.folder.name), policy.CapabilityList)
	if all == nil && !mayList && !r.could(e.main().dataPath(), policy.CapabilityRead) {
		e.unusable = closed(e.name, e.folder.mount.Path)
		return nil, r.recordDenial(e)
	}
	if incomplete {
		p := problemf(environments.Denied, "%s has a secret that you may not read, so its variables would be incomplete: "+
			"reading it needs a role such as %s/viewer", e.name, e.name.For(""))
		p.Path = e.folder.in("*").dataPath()
		e.problems = append(e.problems, p)
	}
	slices.SortFunc(all, func(a, b place) int { return strings.Compare(a.name, b.name) })
	return all, nil
}

// sort splits the names in one of an environment's folders into its secrets and its folders, and notes the services among them.
func (e *environment) sort(dir place, names []string) (secrets, folders []place) {
	for _, name := range names {
		folder, isFolder := strings.CutSuffix(name, "/")
		if isFolder && dir == e.root() && folder != environments.Shared && environments.IsService(folder) {
			e.services = append(e.services, folder)
		}
		at := dir.in(name)
		if !isFolder {
			secrets = append(secrets, at)
		} else if e.has(at) {
			folders = append(folders, at)
		}
	}
	return secrets, folders
}

// haveVariables reports whether some secrets and folders give an environment variables or a parent, whatever the caller may read.
func (r *reader) haveVariables(e *environment, dir place, names []string) (found bool, _ error) {
	check := func(at place) error {
		s, err := r.unchecked(at)
		found = found || err == nil && s.matters()
		return err
	}
	for _, name := range names {
		var err error
		switch at := dir.in(name); {
		case !strings.HasSuffix(name, "/"):
			err = check(at)
		case e.has(at):
			err = r.eachSecret(at, check)
		}
		if err != nil || found {
			return found, err
		}
	}
	return false, nil
}

// recordDenial makes an attempt to run a closed environment show in the audit log as a denied read of its main secret.
func (r *reader) recordDenial(e *environment) error {
	if !r.counts || r.could(e.main().dataPath(), policy.CapabilityRead) {
		return nil
	}
	_, err := r.secret(e.main())
	return err
}

// children lists a folder with the reader's drafts, whatever the caller may see. The name of a folder ends in a slash.
func (r *reader) children(dir place, limit int) ([]string, error) {
	dir.name = strings.TrimSuffix(dir.name, "/")
	names, _, err := r.mounted(dir.mount).Children(dir.path(), "", limit+len(r.drafts))
	if err != nil {
		return nil, err
	}
	dir.name += "/"
	for at, draft := range r.drafts {
		name, within := childOf(dir, at)
		if !within {
			continue
		}
		exists := draft.listed
		if !exists && strings.HasSuffix(name, "/") {
			rest, err := r.children(dir.in(name), 1)
			if err != nil {
				return nil, err
			}
			exists = len(rest) > 0
		}
		names = slices.DeleteFunc(names, func(other string) bool { return other == name })
		if exists {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), limit)], nil
}

// childOf returns the name under which a folder lists a secret, or the subfolder that has it.
func childOf(dir, at place) (name string, within bool) {
	if !at.within(dir) {
		return "", false
	}
	return strings.SplitAfterN(at.name[len(dir.name):], "/", 2)[0], true
}

// visibleAmong returns those of a folder's children that the caller can see, or that a draft creates.
func (r *reader) visibleAmong(dir place, children []string) ([]string, error) {
	if r.privileged {
		return children, nil
	}
	visible, err := r.browse(dir)
	if err != nil {
		return nil, err
	}
	for at := range r.drafts {
		if name, within := childOf(dir, at); within {
			visible[name] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(children), func(name string) bool { return !visible[name] }), nil
}

// browse returns the stored names in a folder that the caller can see, or more than MaxSecrets of them.
func (r *reader) browse(dir place) (map[string]bool, error) {
	names := map[string]bool{}
	for after := ""; ; {
		cursor, err := engine.MarshalJSON(after)
		if err != nil {
			return nil, err
		}
		out, err := r.parts.RunPart(r.c.Context, parts.Request{Trial: true, Verb: engine.VerbList, Path: dir.mount.Path + "browse/" + dir.name,
			Body: engine.Object{"after": cursor, "limit": json.RawMessage("1000")}})
		if err != nil {
			return nil, err
		}
		var page struct {
			Entries []struct{ Name string }
			After   string
		}
		if raw, err := engine.MarshalJSON(out.Data); err != nil || json.Unmarshal(raw, &page) != nil {
			return nil, fmt.Errorf("listing %s: the response is not a list of names", dir)
		}
		for _, entry := range page.Entries {
			names[entry.Name] = true
		}
		if after = page.After; after == "" || len(names) > environments.MaxSecrets {
			return names, nil
		}
	}
}
