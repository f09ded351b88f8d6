package rights

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Policies match paths as they are written, but some things have two names: roles, users and policies are case-insensitive, and a
// few routes also have an older path. The other name must not bypass a rule. So a request under a non-canonical name is also
// denied if a rule denies the canonical name. If no rule matches the canonical name, the rule for the written name decides.

// Canonical returns the canonical name of a path in a mount. The routes know which older paths they replace.
func Canonical(m *mounts.Mount, path string) string {
	proper := strings.TrimSuffix(path, "/") // routes are found with and without a slash at the end
	rest, in := strings.CutPrefix(proper, m.Path)
	switch {
	case !in:
		return proper
	case strings.HasPrefix(m.Path, mounts.AuthPrefix): // these paths contain the names of roles and users
		return m.Path + strings.ToLower(rest)
	case m.Routes == nil:
		return proper
	}
	if spelt := m.Routes.Proper(rest); spelt != rest {
		return m.Path + spelt
	}
	return proper
}

// listed returns a path as rules see it. Rules for a listing end in a slash, because they name a directory, so it adds one if the
// request left it out.
func listed(req policy.Request, path string) string {
	if (req.Capability == policy.CapabilityList || req.Capability == policy.CapabilityScan) && !strings.HasSuffix(path, "/") {
		return path + "/"
	}
	return path
}

// spellings returns the request under both names that rules check: as written, and canonical. If a change requires sudo under its
// canonical name, it does under every other name.
func spellings(m *mounts.Mount, req policy.Request) (written, proper policy.Request) {
	written, proper = req, req
	written.Path = listed(req, req.Path)
	proper.Path = written.Path
	if m == nil {
		return written, proper
	}
	if proper.Path = listed(req, Canonical(m, req.Path)); proper.Path != written.Path && m.Routes != nil {
		match, _ := m.Routes.Find(verbOf(req.Capability), strings.TrimPrefix(proper.Path, m.Path))
		proper.Sudo = req.Sudo || match.Route != nil && match.Route.Sudo && match.Route.Writes
	}
	return written, proper
}

// Decisive returns the request under the name that decides whether acl allows it.
func Decisive(acl *policy.ACL, m *mounts.Mount, req policy.Request) policy.Request {
	written, proper := spellings(m, req)
	if proper.Path == written.Path || !acl.Decide(written).Allowed {
		return written
	}
	switch own := acl.Decide(proper); {
	case own.Why == policy.NoRule:
		written.Sudo = proper.Sudo
	case !own.Allowed:
		return proper
	}
	return written
}

// verbOf returns the verb that needs a capability. Create and update both belong to a write.
func verbOf(c policy.Capability) engine.Verb {
	for _, v := range []engine.Verb{engine.VerbRead, engine.VerbList, engine.VerbScan, engine.VerbPatch, engine.VerbDelete} {
		if CapabilityOf(v) == c {
			return v
		}
	}
	return engine.VerbWrite
}

// CapabilityOf returns the capability that a verb needs. A write that creates something needs the capability
// create instead.
func CapabilityOf(v engine.Verb) policy.Capability {
	switch v {
	case engine.VerbRead:
		return policy.CapabilityRead
	case engine.VerbList:
		return policy.CapabilityList
	case engine.VerbScan:
		return policy.CapabilityScan
	case engine.VerbPatch:
		return policy.CapabilityPatch
	case engine.VerbDelete:
		return policy.CapabilityDelete
	}
	return policy.CapabilityUpdate
}

// Explain returns how a request would be decided, and why. The request is made with token or, if that is nil, with only the named
// policies. The route determines whether the path needs sudo. The explanation shows the matching rules, so it is only for callers
// who may read the policies.
func (t *Tx) Explain(token *storev1.Token, names []string, req policy.Request) (policy.Explanation, error) {
	acl := rootAccess
	var err error
	switch {
	case token != nil:
		acl, err = t.AccessOf(token)
	case !slices.Contains(names, "root"):
		acl, err = t.acl(names, templateData{token: &storev1.Token{}}) // an empty token, so that templates stay empty
	}
	if err != nil {
		return policy.Explanation{}, err
	}
	m, err := t.needsSudo(&req)
	if err != nil {
		return policy.Explanation{}, err
	}
	return acl.Explain(Decisive(acl, m, req)), nil
}

// needsSudo sets in req whether its route needs sudo. It returns the mount, or nil if no mount serves the path.
func (t *Tx) needsSudo(req *policy.Request) (*mounts.Mount, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m, rest := table.Find(req.Path)
	if m == nil || m.Routes == nil {
		return nil, nil
	}
	match, _ := m.Routes.Find(verbOf(req.Capability), rest)
	req.Sudo = match.Route != nil && match.Route.Sudo
	return m, nil
}
