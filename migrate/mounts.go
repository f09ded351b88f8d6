package migrate

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
)

// A mount is a secret engine or an auth method, as both sides list it.
type mount struct {
	path        string            // with a trailing slash; an auth method's begins with auth/
	Type        string            `json:"type"`
	Description string            `json:"description"`
	Accessor    string            `json:"accessor"`
	Options     map[string]string `json:"options"`
	Config      fields            `json:"config"`
	Local       bool              `json:"local"`
	SealWrap    bool              `json:"seal_wrap"`
}

const (
	authPrefix = "auth/"
	kindKV1    = "kv version 1"
	kindKV2    = "kv version 2"
)

// system is the mount that has password policies and quotas.
var system = mount{path: "sys/", Type: "system"}

// backend is the mount's key in Options.Backends.
func (m mount) backend() string {
	name := strings.TrimPrefix(m.Type, "ns_") // the mounts that each namespace has
	if name == "generic" {
		name = "kv"
	} else if name == "openldap" {
		name = "ldap"
	}
	if m.isAuth() {
		return authPrefix + name
	}
	return name
}

func (m mount) isAuth() bool { return strings.HasPrefix(m.path, authPrefix) }

// kind is equal for mounts that have the same paths.
func (m mount) kind() string {
	switch name := m.backend(); {
	case name == "auth/oidc":
		return "auth/jwt"
	case name != "kv":
		return name
	case m.Options["version"] == "2":
		return kindKV2
	}
	return kindKV1
}

// sysPath returns the path that creates the mount.
func (m mount) sysPath() string {
	if m.isAuth() {
		return "sys/" + strings.TrimSuffix(m.path, "/")
	}
	return "sys/mounts/" + strings.TrimSuffix(m.path, "/")
}

var tunable = []string{"default_lease_ttl", "max_lease_ttl", "listing_visibility", "token_type", "audit_non_hmac_request_keys",
	"audit_non_hmac_response_keys", "passthrough_request_headers", "allowed_response_headers", "user_lockout_config", "force_no_cache"}

// settings returns the tunable settings that are set.
func (m mount) settings() fields {
	set := m.Config.only(tunable...)
	lockout := map[string]any{}
	for name, value := range set.object("user_lockout_config") {
		if meaning(name, value) != "" {
			lockout[strings.TrimPrefix(name, "user_")] = meaning(name, value) // their names in responses differ from those in requests
		}
	}
	set["user_lockout_config"] = lockout
	maps.DeleteFunc(set, func(name string, value any) bool { return meaning(name, value) == "" })
	return set
}

// mountsOf lists the mounts of a side. If its token may not list them all, it returns those in which the token has any
// permission, and whole is false.
func mountsOf(ctx context.Context, s side) (all map[string]mount, whole bool, err error) {
	var table struct{ Secret, Auth map[string]mount }
	if err = s.read(ctx, "sys/mounts", &table.Secret); err == nil {
		err = s.read(ctx, "sys/auth", &table.Auth)
	}
	whole = err == nil
	if errors.Is(err, errDenied) || errors.Is(err, client.ErrDenied) {
		err = s.read(ctx, "sys/internal/ui/mounts", &table)
	}
	all = map[string]mount{}
	for prefix, mounts := range map[string]map[string]mount{"": table.Secret, authPrefix: table.Auth} {
		for path, m := range mounts {
			m.path = prefix + path
			all[m.path] = m
		}
	}
	return all, whole, err
}

// sourceMounts lists the source's mounts, and also checks that the token and the namespace are valid.
func (p *pass) sourceMounts(ctx context.Context) (from map[string]mount, whole bool, err error) {
	from, whole, err = mountsOf(ctx, p.Source)
	switch {
	case errors.Is(err, errDenied), err == nil && len(from) == 0:
		return nil, false, &SourceError{Why: "the source rejects the token", Denied: true,
			Next: "Check that the token has not expired, and that it belongs to that namespace."}
	case errors.Is(err, errAbsent):
		return nil, false, &SourceError{Why: "the source has no mounts there", Next: "Check its address, and --source-namespace."}
	case err != nil:
		return nil, false, err
	case !whole && len(p.Only) == 0:
		p.note(ctx, Mounts, "sys/mounts", false, errDenied)
	}
	for _, only := range p.Only {
		if !slices.ContainsFunc(append(slices.Collect(maps.Keys(from)), "sys/", "identity/"),
			func(path string) bool { return within(only, path) || within(path, only) }) {
			p.note(ctx, Mounts, only, false,
				&Finding{State: Failed, Why: "the source token cannot see such a mount", Next: "Check --only, and the token's permissions."})
		}
	}
	return from, whole, nil
}

// mounts creates the mounts, and returns those whose contents can be copied.
func (p *pass) mounts(ctx context.Context) (usable []mount, err error) {
	from, whole, err := p.sourceMounts(ctx)
	if err != nil {
		return nil, err
	}
	to, _, err := mountsOf(ctx, p.target)
	if err != nil {
		return nil, err
	}
	for _, path := range slices.Sorted(maps.Keys(from)) {
		m := from[path]
		if !p.enters(path) || slices.Contains([]string{"system", "identity", "cubbyhole", "agent_registry"}, m.backend()) {
			continue
		}
		if _, known := p.Backends[m.backend()]; !known {
			p.leave(path, "Conclave has no mounts of type "+m.Type, "Keep the source for it, or replace it.")
			continue
		}
		there, exists := to[path]
		if exists && there.kind() != m.kind() {
			p.note(ctx, Mounts, path, false,
				&Finding{State: Differs, Why: "the source has " + m.kind() + " there, and the cluster " + there.kind() + ", so nothing in it was copied",
					Next: "Move or disable the cluster's mount, and run the migration again."})
			continue
		}
		if m.backend() != "kv" {
			p.inheritTTLs(ctx, &m)
		}
		changed, err := p.mount(ctx, m, there, exists)
		p.note(ctx, Mounts, path, changed, err)
		if exists || err == nil {
			usable = append(usable, m)
		}
	}
	if to, _, err = mountsOf(ctx, p.target); err != nil {
		return nil, err
	}
	for path, m := range to { // with a namespace, the mount may come from another one
		switch _, kept := from[path]; {
		case kept || !whole || !p.wants(path) || p.Source.Namespace != "":
		case fromVault(m.Accessor):
			p.extra(m.sysPath(), "auth method")
		default:
			p.harmless(path, "mount")
		}
	}
	for path, m := range from {
		if there, exists := to[path]; exists && there.kind() == m.kind() && m.Accessor != "" {
			p.accessors[m.Accessor], p.counterparts[there.Accessor] = there.Accessor, m
		}
	}
	for _, m := range usable {
		if _, mounted := p.accessors[m.Accessor]; !mounted && m.Accessor != "" { // in a dry run
			p.accessors[m.Accessor] = m.Accessor
		}
	}
	return usable, nil
}

// systemTTL is the cluster's default and maximum TTL, and Vault's unless its configuration file sets others.
const systemTTL = "2764800"

// inheritTTLs makes the source's system TTLs explicit in a mount, or its tokens and leases would live longer in the cluster.
func (p *pass) inheritTTLs(ctx context.Context, m *mount) {
	var effective fields
	if err := p.Source.read(ctx, "sys/mounts/"+m.path+"tune", &effective); err != nil {
		p.unseen(ctx, m.sysPath()+"/tune", err)
		return
	}
	m.Config = maps.Collect(maps.All(m.Config))
	for _, name := range []string{"default_lease_ttl", "max_lease_ttl"} {
		if meaning(name, m.Config[name]) == "" && meaning(name, effective[name]) != systemTTL {
			m.Config[name] = effective[name]
		}
	}
}

// mount creates a mount, or fills in the unset settings of an existing one, which keeps its description.
func (p *pass) mount(ctx context.Context, m, there mount, exists bool) (bool, error) {
	wanted := m.settings()
	for name, value := range m.Config {
		if !slices.Contains(tunable, name) && meaning(name, value) != "" {
			p.dropped(m.path, name)
		}
	}
	if !exists {
		body := fields{"type": strings.TrimPrefix(m.backend(), authPrefix), "description": m.Description, "config": wanted,
			"local": m.Local, "seal_wrap": m.SealWrap}
		if m.Type == "generic" {
			body["type"] = m.Type
		}
		if m.backend() == "kv" && m.Options["version"] != "" {
			body["options"] = fields{"version": m.Options["version"]}
		}
		p.keepID(body, "import_accessor", m.Accessor)
		return p.settle(m.path, "", func() error { return p.target.write(ctx, m.sysPath(), body) })
	}
	has := there.settings()
	if lockout := wanted.object("user_lockout_config"); len(lockout) > 0 { // the cluster's list of mounts does not show it
		var tuned fields
		if err := p.target.read(ctx, m.sysPath()+"/tune", &tuned); err != nil {
			return false, err
		}
		shown := map[string]any{}
		for name := range lockout {
			shown[name] = tuned["user_"+name]
		}
		has["user_lockout_config"] = shown
	}
	differs := differences(wanted, has)
	if !p.wants(m.path) || differs == "" && len(has.only(slices.Collect(maps.Keys(wanted))...)) == len(wanted) {
		return false, nil
	}
	return p.settle(m.path, differs, func() error { return p.target.write(ctx, m.sysPath()+"/tune", wanted) })
}
