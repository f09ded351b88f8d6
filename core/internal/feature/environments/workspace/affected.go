package workspace

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file finds the environments and services that may depend on some secrets. It may find too many, but never too few.

// maxAffected limits the environments and services that one request examines.
const maxAffected = 200

// family returns some whole environments, and all that inherit from them.
func (r *reader) family(names []environments.Name) ([]environments.Name, error) {
	for i := 0; i < len(names) && i < maxAffected; i++ {
		folder, missing, err := r.locate(names[i])
		if err != nil {
			return nil, err
		} else if missing != nil {
			continue
		}
		users, err := r.linked(folder)
		if err != nil {
			return nil, err
		}
		names = withEnvironments(names, slices.DeleteFunc(users, func(s *secret) bool { return s.parent() != names[i].String() }))
	}
	return names, nil
}

// withEnvironments adds those of some secrets.
func withEnvironments(names []environments.Name, secrets []*secret) []environments.Name {
	for _, s := range secrets {
		if name, ok := environmentOf(s.place); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// selections returns the family of some environments, and then each of its services.
func (r *reader) selections(names []environments.Name) ([]environments.Name, error) {
	names, err := r.family(names)
	for _, name := range sliceops.First(names, maxAffected) {
		if in, err := r.scopeNamed(name); err != nil {
			return nil, err
		} else if in != nil {
			for _, service := range in.services() {
				names = append(names, name.For(service))
			}
		}
	}
	return names, err
}

// affected returns the environments and services that may depend on the drafts of after, directly or through other references.
func affected(before, after *reader) ([]environments.Name, error) {
	var names []environments.Name
	seen := map[place]bool{}
	for pending := slices.Collect(maps.Keys(after.drafts)); len(pending) > 0; pending = pending[1:] {
		users, err := after.linked(pending[0]) // with all drafts
		if err != nil {
			return nil, err
		}
		names = withEnvironments(names, users)
		for _, s := range users {
			if !seen[s.place] && after.drafts[s.place] == nil {
				seen[s.place] = true
				pending = append(pending, s.place)
			}
		}
	}
	was, err := before.selections(slices.Clone(names))
	if err != nil {
		return nil, err
	}
	is, err := after.selections(names)
	if err != nil {
		return nil, err
	}
	names = slices.Concat(was, is)
	slices.SortFunc(names, func(a, b environments.Name) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(names), nil
}
