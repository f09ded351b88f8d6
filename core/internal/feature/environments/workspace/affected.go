package workspace

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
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
	if err != nil {
		return nil, err
	}
	return r.withServices(names)
}

// withServices adds the services of some environments.
func (r *reader) withServices(names []environments.Name) ([]environments.Name, error) {
	for _, name := range sliceops.First(names, maxAffected) {
		in, err := r.scopeNamed(name)
		if err != nil {
			return nil, err
		}
		if in == nil {
			continue
		}
		for _, service := range in.services() {
			names = append(names, name.For(service))
		}
	}
	return names, nil
}

// users returns the environments of some secrets, and of those that may refer to them, directly or through other references.
func (r *reader) users(pending []place) (names []environments.Name, _ error) {
	seen := map[place]bool{}
	for _, at := range pending {
		seen[at] = true
		if name, ok := environmentOf(at); ok && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	for ; len(pending) > 0; pending = pending[1:] {
		users, err := r.linked(pending[0])
		if err != nil {
			return nil, err
		}
		names = withEnvironments(names, users)
		for _, s := range users {
			if !seen[s.place] {
				seen[s.place] = true
				pending = append(pending, s.place)
			}
		}
	}
	return names, nil
}

// dependingOn returns a mount's own environments, those that may refer to one of its secrets, and the heirs of both.
func (r *reader) dependingOn(m *mounts.Mount, own []environments.Name) (all []environments.Name, _ error) {
	linked, err := r.linkedInto(m)
	if err != nil {
		return nil, err
	}
	users, err := r.users(linked)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Concat(own, users) {
		family, err := r.family([]environments.Name{name})
		if err != nil {
			return nil, err
		}
		all = append(all, family...)
	}
	return sortedNames(all), nil
}

// affected returns the environments and services that may depend on the drafts of after.
func affected(before, after *reader) ([]environments.Name, error) {
	names, err := after.users(slices.Collect(maps.Keys(after.drafts)))
	if err != nil {
		return nil, err
	}
	was, err := before.selections(slices.Clone(names))
	if err != nil {
		return nil, err
	}
	is, err := after.selections(names)
	if err != nil {
		return nil, err
	}
	return sortedNames(slices.Concat(was, is)), nil
}

func sortedNames(names []environments.Name) []environments.Name {
	slices.SortFunc(names, func(a, b environments.Name) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(names)
}
