package core

import (
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file authorizes a request as what it does: a route that its manifest declares as a shortcut is also checked as the operations
// that it amounts to.
//
// Invariant: the operations only ever restrict. They are looked at after the route's own rule has allowed the request, so a caller
// without that permission learns nothing from them.

// Operations is manifest.Shortcut.Of for core's own backends.
func Operations(of func(*Call, any) ([]manifest.Operation, error)) func(*engine.Call, any) ([]manifest.Operation, error) {
	return func(c *engine.Call, request any) ([]manifest.Operation, error) { return of(callOf(c), request) }
}

// A shortcut is a manifest.Shortcut of one request.
type shortcut struct {
	scope      manifest.Scope
	mount      string // the path of its mount
	name       string // a rule that begins with it names the route
	operations []manifest.Operation
}

// An obstacle is an operation of a shortcut that the caller's policies do not allow, at least without approvals.
type obstacle struct {
	policy.Request
	why string      // for the caller
	acl *policy.ACL // decides it
}

// shortcutsOf resolves the shortcuts of a routed request.
func shortcutsOf(p *plan, call *engine.Call) (all []shortcut, _ error) {
	for _, s := range p.mount.Manifest.ShortcutsOf(p.match.Route) {
		operations, err := s.Resolve(call, p.match.Route, p.input)
		if err != nil {
			return nil, err
		}
		all = append(all, shortcut{s.Scope, p.mount.Path, p.mount.Path + s.Name(p.match.Route), operations})
	}
	return all, nil
}

// findObstacles sets the obstacles of a request that its own rule allows.
func (t *tx) findObstacles(p *plan) error {
	if p.shortcuts == nil {
		return nil
	}
	all, err := p.shortcuts()
	if err != nil {
		return err
	}
	var g *grantors // only needed if some operation is not allowed
	for _, s := range all {
		for _, o := range s.operations {
			requests, err := t.requestsOf(p, s.mount, o)
			if err != nil {
				return err
			}
			for _, r := range requests {
				d := t.Tokens.Who.ACL.Decide(r)
				if d.Allowed {
					continue
				}
				if g == nil {
					if g, err = t.grantorsOf(p); err != nil {
						return err
					}
				}
				if applies, hint := g.applies(s, r, d); applies {
					p.obstacles = append(p.obstacles, obstacle{r, "this request amounts to " + r.Capability.String() + " on " + s.absolute(o.Path) + hint,
						t.Tokens.Who.ACL})
				}
			}
		}
	}
	return nil
}

// findProtection adds the approvals that a write needs in a protected environment. New values must come as a change request.
func (t *tx) findProtection(p *plan) error {
	if p.mount == nil || !p.mount.Manifest.Versioned || !p.match.Route.Writes || t.Tokens.Who.Root() {
		return nil
	}
	acl, err := t.Rights.Protection()
	if err != nil {
		return err
	}
	r := policy.Request{Path: rights.Canonical(p.mount, p.access.Path), Capability: p.access.Capability}
	if acl.Decide(r).Why != policy.ApprovalRequired {
		return nil
	}
	if isPart := p.access.Approved != nil; !isPart && itemAt(p.mount, r.Path) != "" && r.Capability != policy.CapabilityDelete {
		e := fault.Denied("permission denied: the environment is protected, and its approvers could not see what this write changes")
		e.Hint = "make a change request with 'conclave env set', or on the project's page in the web UI"
		return e
	}
	p.obstacles = append(p.obstacles, obstacle{r, "the environment is protected", acl})
	return nil
}

func (s shortcut) absolute(path string) string {
	if rest, is := strings.CutPrefix(path, "/"); is {
		return rest
	}
	return s.mount + path
}

// requestsOf returns the requests that stand for an operation. For a pattern, that is an example of its overlap with each of the
// caller's rules, because the decision can change nowhere else.
func (t *tx) requestsOf(p *plan, mount string, o manifest.Operation) ([]policy.Request, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, err
	}
	path := shortcut{mount: mount}.absolute(o.Path)
	if m, _ := table.Find(path); m != nil && path != m.Path {
		path = rights.Canonical(m, path)
	}
	paths := []string{path}
	if strings.ContainsAny(path, "+*") {
		t.Tokens.Who.ACL.Each(func(rule string, exact bool, _ []string) {
			paths = append(paths, policy.Examples(path, rule)...)
			if !exact { // Each omits a final *
				paths = append(paths, policy.Examples(path, rule+"*")...)
			}
		})
	}
	r := p.access
	r.Capability, r.Sudo, r.Parameters = rights.CapabilityOf(o.Verb), false, withChanges(nil, o.Parameters)
	if o.Creates {
		r.Capability = policy.CapabilityCreate
	}
	if o.Forwards {
		r.Parameters = withChanges(p.access.Parameters, o.Parameters)
	}
	requests := make([]policy.Request, len(paths))
	for i, path := range paths {
		r.Path = path
		if o.Verb.Lists() {
			r.Path = strings.TrimSuffix(path, "/") + "/"
		}
		requests[i] = r
	}
	return requests, nil
}

// withChanges returns parameters, which may be nil, with some replaced. A nil value removes one.
func withChanges(parameters iter.Seq2[string, any], changes map[string]any) iter.Seq2[string, any] {
	return func(yield func(string, any) bool) {
		if parameters != nil {
			for name, value := range parameters {
				if _, changed := changes[name]; !changed && !yield(name, value) {
					return
				}
			}
		}
		for name, value := range changes {
			if value != nil && !yield(name, value) {
				return
			}
		}
	}
}

// grantors says which of the caller's policies grant a request's route.
type grantors struct {
	request policy.Request
	own     *policy.ACL // the policies other than built-in roles
	rule    string      // the pattern of their rule that grants it; "": only a role does
	vault   bool        // only policies that were written for Vault do
}

func (t *tx) grantorsOf(p *plan) (*grantors, error) {
	var own, native []string
	for _, name := range t.Tokens.Who.Token.AllPolicies() {
		if role, err := t.isRole(name); err != nil {
			return nil, err
		} else if !role {
			own = append(own, name)
		}
		if forVault, err := t.Rights.WrittenForVault(name); err != nil {
			return nil, err
		} else if !forVault {
			native = append(native, name)
		}
	}
	ownACL, err := t.accessWith(own)
	if err != nil {
		return nil, err
	}
	nativeACL, err := t.accessWith(native)
	if err != nil {
		return nil, err
	}
	g := &grantors{request: rights.Decisive(ownACL, p.mount, p.access), own: ownACL}
	if d := ownACL.Decide(g.request); grants(d) {
		g.rule, g.vault = d.Pattern, !grants(nativeACL.Decide(g.request))
	}
	return g, nil
}

func (t *tx) isRole(name string) (bool, error) {
	if !strings.HasPrefix(name, projects.PolicyPrefix) {
		return false, nil
	}
	p, err := t.Rights.Policy(name)
	return p != nil && p.Role(), err
}

// accessWith returns the ACL that the caller would have with only some of their policies.
func (t *tx) accessWith(names []string) (*policy.ACL, error) {
	who := t.Tokens.Who
	if len(names) == len(who.Token.AllPolicies()) {
		return who.ACL, nil
	}
	token, person := proto.Clone(who.Token.Token).(*storev1.Token), who.Token.Person
	token.Policies = names
	if person != nil {
		person = new(*person)
		person.Policies = nil
	}
	return t.Rights.AccessAs(token, person)
}

// grants reports whether a rule has the capability, perhaps on conditions.
func grants(d policy.Decision) bool { return d.Why != policy.Denied && !notGranted(d) }

func notGranted(d policy.Decision) bool {
	return d.Why == policy.NoRule || d.Why == policy.CapabilityMissing
}

// applies reports whether the decision d against an operation r also stops a shortcut. manifest.Scope states the rules.
func (g *grantors) applies(s shortcut, r policy.Request, d policy.Decision) (_ bool, hint string) {
	named := s.namedBy(g.rule)
	switch {
	case s.scope == manifest.Granted:
		return true, ""
	case s.scope == manifest.GrantedToRoles:
		return g.rule == "", ""
	case s.scope == manifest.Alias && notGranted(d):
		return !named && g.withheld(r), ""
	case s.scope == manifest.Alias:
		return !named && (g.rule == "" || !covers(d.Pattern, g.request.Path)), ""
	case g.vault && !named && (notGranted(d) || s.scope == manifest.Filtered && d.Why != policy.Denied):
		return true, ", and a wildcard in a policy from Vault grants no more than it did there: an administrator can add a rule for " + s.name + "*"
	case s.scope == manifest.Filtered, s.scope == manifest.UnlessNamed && named:
		return false, ""
	case notGranted(d):
		return g.withheld(r), ""
	}
	// A rule for the route is an exception to a rule for its whole mount, as for any other path.
	return !named || !strings.HasPrefix(r.Path, s.mount) || d.Pattern == g.rule || !covers(d.Pattern, g.request.Path), ""
}

// withheld reports whether one of the caller's own rules would grant a request, were it not for a more specific one.
func (g *grantors) withheld(r policy.Request) (found bool) {
	g.own.Each(func(rule string, exact bool, capabilities []string) {
		found = found || !exact && slices.Contains(capabilities, r.Capability.String()) && (covers(rule, r.Path) || covers(rule+"*", r.Path))
	})
	return found
}

// namedBy reports whether a rule spells the route's name. It may have + for the mount, as in +/rotate/*.
func (s shortcut) namedBy(rule string) bool {
	segments := strings.SplitN(rule, "/", strings.Count(s.mount, "/")+1)
	rest, name := segments[len(segments)-1], strings.TrimPrefix(s.name, s.mount)
	if s.scope == manifest.Alias {
		return slices.Contains(strings.Split(strings.TrimSuffix(rest, "*"), "/"), name)
	}
	return strings.HasPrefix(rest, name)
}

// covers reports whether a rule's pattern matches a path.
func covers(pattern, path string) bool { return pattern != "" && policy.Examples(pattern, path) != nil }

// decideAll is decide for the request and its obstacles. If one of those decides, why says so. Missing approvals come last, because
// they are worth requesting only if nothing else is wrong.
func (t *tx) decideAll(p *plan) (d policy.Decision, why string) {
	d = t.decide(p)
	for _, o := range p.obstacles {
		o.Approved = p.access.Approved
		if other := o.acl.Decide(o.Request); !other.Allowed && (d.Allowed || d.Why == policy.ApprovalRequired) {
			d, why = other, o.why
		}
	}
	return d, why
}

// vaultPaths has the paths at which Vault does the same as an Act. They have no route here, but a policy may restrict them.
var vaultPaths = map[string]string{
	"sys/members": "storage/raft/configuration", "sys/members/transfer": "step-down", "sys/sites/switch": "step-down",
	"sys/members/remove": "storage/raft/remove-peer", "sys/members/leave": "storage/raft/remove-peer",
	"sys/node/log": "monitor", "sys/node/settings": "config/state/sanitized",
	"sys/node/goroutines": "pprof/goroutine", "sys/node/heap": "pprof/heap", "sys/node/cpu": "pprof/profile",
	"sys/clock/advance": "leases/revoke-prefix/*",
}

// shortcuts returns what an Act amounts to.
func (a Act) shortcuts() (all []shortcut, _ error) {
	verb := engine.VerbWrite
	if a.Capability == policy.CapabilityRead {
		verb = engine.VerbRead
	}
	add := func(scope manifest.Scope, name, path string) {
		all = append(all, shortcut{scope, mounts.SystemPath, name, []manifest.Operation{{Verb: verb, Path: path}}})
	}
	if a.Like != "" {
		add(manifest.Restricted, a.Path, "/"+a.Like)
	}
	if path, has := vaultPaths[a.Path]; has {
		add(manifest.UnlessNamed, strings.Join(strings.Split(a.Path, "/")[:2], "/"), path)
	}
	return all, nil
}
