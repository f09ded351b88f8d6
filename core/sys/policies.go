package sys

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
)

const rootPolicy = "root" // always exists, and has no text

// maxPolicyName bounds the name of a policy, in bytes.
const maxPolicyName = 256

type policyName struct {
	Name string `path:"name" doc:"the policy"`
}

// name validates a policy name and converts it to lower case, the form in which policies are stored. New policies have stricter
// rules; see auth.FoldPolicy.
func (p policyName) name() (string, error) {
	name := strings.ToLower(p.Name)
	if name == "" || len(name) > maxPolicyName || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' }) || strings.TrimSpace(name) != name {
		return "", engine.Invalid("the name of a policy has 1 to %d bytes, no control characters and no space around it", maxPolicyName)
	}
	return name, nil
}

type writePolicy struct {
	policyName
	Policy  engine.Text  `json:"policy" limit:"1MiB" doc:"the policy, in HCL or JSON"`
	Rules   engine.Text  `json:"rules" limit:"1MiB" doc:"older name of policy"`
	Slashes *engine.Bool `json:"allow_slashes_in_identity_templates" doc:"let a template's value span segments, as in owner/repo; omitted: unchanged"`
	Vault   *engine.Bool `json:"written_for_vault" doc:"its wildcards reveal and change no more than they do in Vault; omitted: unchanged"`
	_       struct{}     `refuse:"ttl" why:"a policy stays until it is deleted"`
	_       struct{}     `refuse:"expiration" why:"a policy stays until it is deleted"`
	policyCondition
}

type removePolicy struct {
	policyName
	policyCondition
}

type policyCondition struct {
	CAS *engine.Int `json:"cas" doc:"check-and-set: the version to replace, as a read returns it; -1: the policy must not exist"`
}

type policyText struct {
	Name      string       `json:"name"`
	Policy    string       `json:"policy"`
	Version   fsm.Revision `json:"version,omitempty" doc:"the version for cas; each write increases it"`
	Slashes   bool         `json:"allow_slashes_in_identity_templates,omitempty"`
	Overrides bool         `json:"overrides_mount_rules,omitempty" doc:"it is a built-in role that replaces rules for a whole mount"`
	Vault     bool         `json:"written_for_vault,omitempty"`
}

type policyRules struct {
	Name  string `json:"name"`
	Rules string `json:"rules"`
}

// policyRoutes has every route twice: under policies/acl, and under the older path policy, whose responses differ slightly.
func policyRoutes() []engine.Route {
	list := func(old bool) func(*core.Call, *struct{}) (*feature.Names, error) {
		return func(c *core.Call, _ *struct{}) (*feature.Names, error) {
			names, err := c.Rights.Policies()
			if err != nil {
				return nil, err
			}
			out := &feature.Names{Keys: append(names, rootPolicy)}
			if old {
				out.Policies = out.Keys
			}
			return out, nil
		}
	}
	read := func(c *core.Call, r *policyName) (name, text string, err error) {
		if name, err = r.name(); err != nil || name == rootPolicy {
			return name, "", err
		}
		text, ok, err := c.Rights.PolicyText(name)
		if err == nil && !ok {
			err = &engine.NotFoundError{What: "policy"}
		}
		return name, text, err
	}
	var routes []engine.Route
	for _, old := range []bool{false, true} {
		all, one := "policies/acl", "policies/acl/{name...}"
		if old {
			all, one = "policy", "policy/{name...}"
		}
		table := []engine.Route{
			core.NewRoute(engine.Route{Verb: engine.VerbList, Path: all, Summary: "List the policies."}, list(old)),
			core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: all, Summary: "List the policies."}, list(old)),
			core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Summary: "Write a policy."}, putPolicy),
			core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Summary: "Delete a policy."}, deletePolicy),
		}
		if old {
			table = append(table, core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Read a policy."},
				func(c *core.Call, r *policyName) (*policyRules, error) {
					name, text, err := read(c, r)
					return &policyRules{name, text}, err
				}))
		} else {
			table = append(table, core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Read a policy."},
				func(c *core.Call, r *policyName) (*policyText, error) {
					name, text, err := read(c, r)
					if err != nil {
						return nil, err
					}
					version, err := c.Rights.PolicyVersion(name)
					if err != nil {
						return nil, err
					}
					slashes, err := c.Rights.TemplateSlashes(name)
					overrides, errRoles := c.Rights.RolesOverride()
					vault, errVault := c.Rights.WrittenForVault(name)
					return &policyText{name, text, version, slashes, overrides && strings.HasPrefix(text, projects.Heading), vault}, cmp.Or(err, errRoles, errVault)
				}))
		}
		routes = append(routes, engine.Each(table, func(r *engine.Route) {
			r.AnyCase = true
			if old {
				r.Replaced, r.Form = "policies/acl"+strings.TrimPrefix(r.Path, "policy"), engine.AtTop
			}
		})...)
	}
	return append(routes, overrideRoutes()...)
}

func putPolicy(c *core.Call, r *writePolicy) (*none, error) {
	name, err := r.name()
	if err == nil {
		name, err = auth.FoldPolicy(name)
	}
	if err != nil {
		return nil, err
	}
	if name == rootPolicy {
		return nil, &engine.InvalidError{Why: `cannot update "root" policy`}
	}
	if err := r.expected(c, name); err != nil {
		return nil, err
	}
	text := string(r.Policy)
	if text == "" {
		text = string(r.Rules)
	}
	if strings.TrimSpace(text) == "" {
		return nil, engine.Invalid("'policy' parameter not supplied or empty")
	}
	text = unwrapped(text)
	p, err := policy.Parse(name, text)
	if err != nil {
		return nil, unreadable(err)
	}
	if err := c.Rights.CheckKeywords(levels.Policy, p.Keywords()...); err != nil {
		return nil, err
	}
	for _, w := range p.Warnings() {
		c.Warn("line %d, column %d: %s", w.Line, w.Column, w.Text)
	}
	if err := warnOfIdle(c, p); err != nil {
		return nil, err
	}
	if name != r.Name {
		c.Warn("policy name was converted to %s", name)
	}
	slashes, err := c.Rights.TemplateSlashes(name)
	if err != nil {
		return nil, err
	}
	vault, err := c.Rights.WrittenForVault(name)
	if err != nil {
		return nil, err
	}
	engine.Set((*engine.Bool)(&slashes), r.Slashes)
	engine.Set((*engine.Bool)(&vault), r.Vault)
	return nil, c.Rights.PutMigratedPolicy(name, text, slashes, vault)
}

// expected checks that nobody has changed the policy since the caller has read it.
func (r policyCondition) expected(c *core.Call, name string) error {
	if r.CAS == nil {
		return nil
	}
	version, err := c.Rights.PolicyVersion(name)
	want := fsm.Revision(max(*r.CAS, 0))
	if err == nil && want != version {
		err = &engine.CheckAndSetError{Want: want, Current: version}
	}
	return err
}

// warnOfIdle warns about rules that no request can match.
func warnOfIdle(c *core.Call, p *policy.Policy) error {
	for _, path := range p.Paths() {
		why, err := idle(c, path)
		if err != nil {
			return err
		}
		if why != "" {
			c.Warn("the rule for %q matches nothing: %s", path, why)
		}
	}
	return nil
}

// idle explains why a path or pattern matches no route, and suggests the likely path. It returns "" if a route matches, or if
// nothing is mounted there, because policies are often written before their mounts exist.
func idle(c *core.Call, path string) (why string, err error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return "", err
	}
	m, _ := table.Find(path[:literal(path)])
	if m == nil || m.Routes == nil {
		return "", nil
	}
	rest := strings.TrimPrefix(path, m.Path)
	if m.Path == mounts.SystemPath && isAct(path) {
		return "", nil
	}
	switch {
	case m.Routes.Meets(rest):
		return "", nil
	case m.Manifest.Versioned:
		return fmt.Sprintf("secrets of %s are read and written at %q, and listed at %q", m.Path, kvapi.DataPath(m.Path, rest),
			kvapi.MetadataPath(m.Path, rest)), nil
	}
	return m.Path + " has no such path", nil
}

// acts are the policy paths without a route, which the node itself serves (see core.Act).
var acts = []string{"sys/members", "sys/members/remove", "sys/members/leave", "sys/members/transfer", "sys/sites/switch", "sys/host-info",
	"sys/metrics", "sys/metrics/others", "sys/seal",
	"sys/node/settings", "sys/node/log", "sys/node/goroutines", "sys/node/heap", "sys/node/cpu", core.SnapshotPath,
	"sys/config/state/sanitized", "sys/loggers", "sys/in-flight-req", "sys/storage/raft/autopilot/configuration", "sys/clock", "sys/clock/advance"}

// isAct reports whether a path or pattern matches one of acts.
func isAct(path string) bool {
	front := path[:literal(path)]
	return slices.ContainsFunc(acts, func(act string) bool {
		return act == path || front != path && strings.HasPrefix(act, front)
	})
}

// literal returns how many bytes of a pattern come before its first wildcard or template.
func literal(path string) int {
	for i, segment := 0, 0; i < len(path); i++ {
		switch {
		case path[i] == '/':
			segment = i + 1
		case path[i] == '*' && i == len(path)-1, strings.HasPrefix(path[i:], "{{"):
			return i
		case path[i] == '+' && i == segment && (i+1 == len(path) || path[i+1] == '/'):
			return i
		}
	}
	return len(path)
}

// unwrapped decodes a policy that some clients send in base64. A plain policy is never valid base64, because it
// has spaces and quotation marks.
func unwrapped(text string) string {
	if plain, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err == nil {
		return string(plain)
	}
	return text
}

func unreadable(err error) error {
	if syntax, ok := errors.AsType[*policy.SyntaxError](err); ok {
		return &engine.InvalidError{Why: "failed to parse policy: " + syntax.Error()}
	}
	return err
}

func deletePolicy(c *core.Call, r *removePolicy) (*none, error) {
	name, err := r.name()
	if err != nil {
		return nil, err
	}
	if name == rootPolicy || name == "default" {
		return nil, engine.Invalid("cannot delete %q policy", name)
	}
	if name == projects.AdminPolicy && roster.IsAdmin(c.Tokens.Who.Token) {
		return nil, engine.Invalid("this is the policy of all administrators, and you would lock yourself out: only root can delete it")
	}
	if err := r.expected(c, name); err != nil {
		return nil, err
	}
	if err := c.Rights.DeletePolicy(name); err != nil {
		return nil, err
	}
	return nil, controls.Apply(c, controls.DeletePolicy(name))
}
