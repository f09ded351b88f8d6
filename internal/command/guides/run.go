package guides

import (
	"crypto/rand"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

type object = map[string]any

// A run is one check of a guide, and then its application.
type run struct {
	*steps.Tx
	cluster Cluster
	in      url.Values // valid, and only of the fields that apply
	out     *Result
}

func (r *run) get(field string) string { return r.in.Get(field) }

// address returns a URL without its final slash.
func (r *run) address(field string) string { return strings.TrimRight(r.get(field), "/") }

// list splits a field at commas and spaces.
func (r *run) list(field string) []string {
	return strings.FieldsFunc(r.get(field), func(c rune) bool { return c == ',' || unicode.IsSpace(c) })
}

func add(to *[]string, format string, args []any) { *to = append(*to, fmt.Sprintf(format, args...)) }

func (r *run) passed(format string, args ...any)  { add(&r.out.Checks, format, args) }
func (r *run) warn(format string, args ...any)    { add(&r.out.Warnings, format, args) }
func (r *run) changed(format string, args ...any) { add(&r.out.Changes, format, args) }
func (r *run) next(format string, args ...any)    { add(&r.out.Next, format, args) }

func (r *run) snippet(title, text string) {
	r.out.Snippets = append(r.out.Snippets, Snippet{Title: title, Text: text})
}

// unused fails if one of the records exists, so that a test predicts that conflict.
func (r *run) unused(paths ...string) error {
	for _, path := range paths {
		if err := r.Read(path, &struct{}{}); err == nil {
			return &steps.ExistsError{Path: path}
		} else if !r.Missing(err) {
			return err
		}
	}
	return nil
}

// mountsAt returns the type of each mount by its path without the final slash. prefix is "auth/" for auth methods.
func mountsAt(api steps.API, prefix string) (map[string]string, error) {
	var table map[string]struct{ Type string }
	err := api.Read(map[string]string{"": "sys/mounts", "auth/": "sys/auth"}[prefix], &table)
	types := map[string]string{}
	for path, m := range table {
		types[prefix+strings.TrimSuffix(path, "/")] = m.Type
	}
	return types, err
}

// mountsOf returns the sorted paths of the mounts of some types.
func mountsOf(api steps.API, prefix string, types ...string) ([]string, error) {
	all, err := mountsAt(api, prefix)
	maps.DeleteFunc(all, func(_, kind string) bool { return !slices.Contains(types, kind) })
	return slices.Sorted(maps.Keys(all)), err
}

// mounted reports whether a mount exists. It fails if that has none of the types.
func (r *run) mounted(path string, types ...string) (bool, error) {
	prefix := ""
	if strings.HasPrefix(path, "auth/") {
		prefix = "auth/"
	}
	all, err := mountsAt(r, prefix)
	kind, found := all[path]
	if found && !slices.Contains(types, kind) {
		return true, &Failure{Cause: &steps.ExistsError{Path: path}, Next: "To keep both, change the mount path in the advanced settings."}
	}
	return found, err
}

// newMount enables a mount that must not exist yet.
func (r *run) newMount(path string, body object) error {
	created, err := r.Mount(path, body)
	if err == nil && !created {
		return &steps.ExistsError{Path: path}
	}
	return err
}

func scratchName() string { return "setup-test-" + strings.ToLower(rand.Text()[:16]) }

// scratch enables a mount for a check. Its name cannot be guessed, and the sign-in form does not list it.
func (r *run) scratch(prefix, kind string) (string, error) {
	path := prefix + scratchName()
	return path, r.newMount(path, object{"type": kind, "description": "temporary, for a test of the guided set-up"})
}

// tryLogin writes the configuration of a temporary auth method, and tests it.
func (r *run) tryLogin(kind string, config, test object, out any) error {
	mount, err := r.scratch("auth/", kind)
	if err != nil {
		return err
	}
	if err := r.Write(mount+"/config", config, nil); err != nil {
		return err
	}
	return r.Write(mount+"/config/test", test, out)
}

// newLogin enables and configures an auth method. With a title, the sign-in form offers it.
func (r *run) newLogin(mount, kind, title string, config object) error {
	body := object{"type": kind, "description": title}
	if title != "" {
		body["config"] = object{"listing_visibility": "unauth"}
	}
	if err := r.newMount(mount, body); err != nil {
		return err
	}
	r.changed("Enabled the auth method %s.", mount)
	return r.Write(mount+"/config", config, nil)
}

const (
	policyPath = "sys/policies/acl/"
	groupPath  = "identity/group/name/"
)

func policyText(capability string, paths ...string) string {
	var text strings.Builder
	for _, path := range paths {
		fmt.Fprintf(&text, "path %q {\n  capabilities = [%q]\n}\n", path, capability)
	}
	return text.String()
}

// grant writes a policy with one capability on some paths, and adds it to groups.
func (r *run) grant(policy, capability string, groups []string, paths ...string) error {
	if err := r.Create(policyPath+policy, object{"policy": policyText(capability, paths...)}, nil); err != nil {
		return err
	}
	for _, name := range groups {
		if err := r.changeList(groupPath+name, "policies", []string{policy}, nil); err != nil {
			return err
		}
	}
	r.changed("Created the policy %s. Groups that have it: %s.", policy, listed(groups))
	return nil
}

// changeList adds to and removes from a list in a record whose route keeps omitted keys.
func (r *run) changeList(path, key string, add, remove []string) error {
	var stored object
	if err := r.Read(path, &stored); err != nil {
		return err
	}
	old := without(texts(stored[key]), nil)
	return r.Change(path, object{key: append(without(old, remove), without(add, old)...)}, nil,
		func(api steps.API) error { return api.Write(path, object{key: old}, nil) })
}

// keysOf returns a Guide.Configured that lists a directory.
func keysOf(dir string) func(steps.API) ([]string, error) {
	return func(api steps.API) ([]string, error) { return api.List(dir) }
}

// recordsOf returns a Guide.Configured that lists a directory of each mount of a type.
func recordsOf(prefix, kind, dir string) func(steps.API) ([]string, error) {
	return func(api steps.API) ([]string, error) {
		mounts, err := mountsOf(api, prefix, kind)
		if err != nil {
			return nil, err
		}
		return shownNames(recordsIn(api, mounts, dir))
	}
}

// A located is a record of a mount. It is shown with the mount only if another one has the same name.
type located struct{ mount, name, shown string }

func recordsIn(api steps.API, mounts []string, dir string) (all []located, _ error) {
	count := map[string]int{}
	for _, mount := range mounts {
		mount = strings.TrimSuffix(mount, "/")
		names, err := api.List(mount + "/" + dir)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			all = append(all, located{mount, name, name})
			count[name]++
		}
	}
	for i, l := range all {
		if count[l.name] > 1 {
			all[i].shown = l.mount + "/" + l.name
		}
	}
	return all, nil
}

func shownNames(all []located, err error) (names []string, _ error) {
	for _, l := range all {
		names = append(names, l.shown)
	}
	return names, err
}

func plainOptions(names []string, err error) ([]Option, error) {
	all := make([]Option, len(names))
	for i, name := range names {
		all[i] = Option{name, name}
	}
	return all, err
}

// loginOptions offers the auth methods of some types.
func loginOptions(types ...string) func(steps.API) ([]Option, error) {
	return func(api steps.API) ([]Option, error) {
		paths, err := mountsOf(api, "auth/", types...)
		for i := range paths {
			paths[i] = strings.TrimPrefix(paths[i], "auth/")
		}
		return plainOptions(paths, err)
	}
}
