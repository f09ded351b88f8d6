package workspace

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/policy"
)

// Protection is a control group in the policy projects.ProtectionPolicy, which the request pipeline applies to every write.
//
// Invariant: a protected environment takes values only from those environments of its project that are protected too. Otherwise a
// developer could change it through a shared one.

// protectedRoutes are those that change what an environment resolves to. A rotation itself needs no approval.
var protectedRoutes = []string{"data/", "metadata/", "delete/", "undelete/", "destroy/", "rotators/"}

const protectionHeading = projects.Heading + "of protected environments. It is generated, and applies to every token: do not attach it.\n"

// protection returns who must approve the changes at a place, or nil.
func (r *reader) protection(at place) (out *environments.Protection, _ error) {
	acl, err := r.c.Rights.Protection()
	if err != nil {
		return nil, err
	}
	acl.Decide(policy.Request{Path: at.dataPath(), Capability: policy.CapabilityUpdate, Approved: func(c policy.Control) bool {
		out = &environments.Protection{Approvers: c.GroupNames, Approvals: c.Approvals}
		return false
	}})
	return out, nil
}

// Protected reports whether a write to an API path needs the approvals of a protected environment.
func Protected(c *core.Call, path string, capability policy.Capability) (bool, error) {
	acl, err := c.Rights.Protection()
	return err == nil && acl.Decide(policy.Request{Path: path, Capability: capability}).Why == policy.ApprovalRequired, err
}

// checkSource checks a target of a protected environment. open means that its changes need no approval, and are not the project's.
func (r *reader) checkSource(e environments.Name, target place) (open bool, _ error) {
	protected, err := r.protection(target)
	if err != nil || protected != nil {
		return false, err
	}
	if source, is, err := r.sibling(e, target); err != nil || is {
		return false, cmp.Or(err, errOpenSource(e, source))
	}
	return true, nil
}

// sibling returns the other environment of the same project that a target is in.
func (r *reader) sibling(e environments.Name, target place) (source environments.Name, is bool, _ error) {
	p, _, err := r.c.Rights.Project(e.Project)
	source, _ = environmentOf(target)
	return source, source != e && source.Project == e.Project && target.mount.Path == p.Mount && slices.Contains(p.Environments, source.Environment), err
}

func errOpenSource(e, source environments.Name) error {
	return invalid("%s would be protected, but take values from %s, which would not be: a change there would bypass the approvers. "+
		"Protect both with 'conclave project protect', %s first", e, source, source)
}

// sources returns the other environments of its project from which one takes values.
func (r *reader) sources(e environments.Name, dir place) (all []environments.Name, _ error) {
	names, _, err := r.mounted(dir.mount).Children(place{dir.mount, strings.TrimSuffix(dir.name, "/")}.path(), "", environments.MaxSecrets)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			below, err := r.sources(e, dir.in(name))
			if all = append(all, below...); err != nil {
				return nil, err
			}
			continue
		}
		s, err := r.unchecked(dir.in(name))
		if err != nil {
			return nil, err
		}
		uses, err := r.references(s)
		if err != nil {
			return nil, err
		}
		if from := s.notes.parentAt(s.Version); from != "" && s.Readable {
			uses = append(uses, use{to: field{place: place{dir.mount, from + "/"}}})
		}
		for _, u := range uses {
			if source, is, err := r.sibling(e, u.to.place); err != nil {
				return nil, err
			} else if is {
				all = append(all, source)
			}
		}
	}
	return all, nil
}

type protectionName struct {
	Project     string `path:"name" doc:"the project"`
	Environment string `path:"environment" doc:"the environment"`
}

type protectRequest struct {
	protectionName
	Approvers engine.Strings `json:"approvers" doc:"the groups whose members approve changes"`
	Approvals engine.Int     `json:"approvals" doc:"how many of them must approve, from 1 to 16; default 1"`
}

const (
	maxApprovals      = 16
	maxApproverGroups = 16
)

func protect(r *reader, q *protectRequest) (*environments.Protection, error) {
	if err := levels.Check(r.c.Mounts.View.FeatureLevel(), notes{Version: 1}); err != nil {
		return nil, invalid("a node of an earlier release would ignore the protection: upgrade all nodes first")
	}
	p := &environments.Protection{Approvals: int(cmp.Or(q.Approvals, 1))}
	if len(q.Approvers) == 0 || len(q.Approvers) > maxApproverGroups || p.Approvals < 1 || p.Approvals > maxApprovals {
		return nil, invalid("protection needs 1 to %d groups in approvers, and 1 to %d approvals", maxApproverGroups, maxApprovals)
	}
	groups, err := r.c.People.Groups()
	if err != nil {
		return nil, err
	}
	for _, name := range q.Approvers {
		g := groups.ByName(name)
		if g == nil {
			return nil, invalid("there is no group %.100q: 'conclave team groups' lists them", name)
		}
		p.Approvers = append(p.Approvers, g.Name)
	}
	return p, r.setProtection(q.protectionName, p)
}

func unprotect(r *reader, q *protectionName) (*struct{}, error) {
	return nil, r.setProtection(*q, nil)
}

// setProtection stages the protection of an environment, or for nil its end.
func (r *reader) setProtection(q protectionName, to *environments.Protection) error {
	e, err := environments.ParseName(q.Project + "/" + q.Environment)
	if err != nil {
		return invalid("%v", err)
	}
	folder, missing, err := r.locate(e)
	if err != nil {
		return err
	} else if missing != nil {
		return failure(missing)
	}
	if err := r.checkSources(e, folder, to != nil); err != nil {
		return err
	}
	return r.guarded(func() error { return r.writeProtection(e.String()+"/", folder.mount.Path, to) })
}

// checkSources checks that the invariant holds once an environment is protected, or is no longer.
func (r *reader) checkSources(changed environments.Name, folder place, protects bool) error {
	project, _, err := r.c.Rights.Project(changed.Project)
	if err != nil {
		return err
	}
	protected := map[environments.Name]bool{}
	for _, name := range project.Environments {
		e := environments.Name{Project: changed.Project, Environment: name}
		p, err := r.protection(place{folder.mount, e.String() + "/"})
		if protected[e] = p != nil; err != nil {
			return err
		}
	}
	protected[changed] = protects
	for _, name := range project.Environments {
		e := environments.Name{Project: changed.Project, Environment: name}
		if !protected[e] {
			continue
		}
		sources, err := r.sources(e, place{folder.mount, e.String() + "/"})
		if err != nil {
			return err
		}
		for _, source := range sources {
			if e == changed && !protected[source] {
				return errOpenSource(e, source)
			} else if source == changed && !protects {
				return invalid("%s is protected, and takes values from %s: end its protection first, or remove its references and its parent", e, source)
			}
		}
	}
	return nil
}

// writeProtection replaces the rules for a folder, also those at former paths of its mount, and keeps all others.
func (r *reader) writeProtection(folder, mount string, to *environments.Protection) error {
	old, exists, err := r.c.Rights.PolicyText(projects.ProtectionPolicy)
	if err != nil {
		return err
	}
	blocks, err := policy.Blocks(old)
	if err != nil {
		return err
	}
	var text strings.Builder
	for _, b := range blocks {
		if !slices.ContainsFunc(protectedRoutes, func(route string) bool { return strings.HasSuffix(b.Pattern, "/"+route+folder+"*") }) {
			for _, c := range b.Controls {
				writeRule(&text, b.Pattern, c.GroupNames, c.Approvals)
			}
		}
	}
	for i := 0; to != nil && i < len(protectedRoutes); i++ {
		writeRule(&text, mount+protectedRoutes[i]+folder+"*", to.Approvers, to.Approvals)
	}
	switch {
	case text.Len() > policy.MaxText-len(protectionHeading):
		return invalid("the policy %s has no room for another environment: end the protection of one", projects.ProtectionPolicy)
	case text.Len() > 0:
		return roster.PutPolicy(r.c, projects.ProtectionPolicy, protectionHeading+text.String())
	case exists:
		return cmp.Or(roster.MayDeletePolicy(r.c, projects.ProtectionPolicy), r.c.Rights.DeletePolicy(projects.ProtectionPolicy))
	}
	return nil
}

// requestTTL is how long a change request can wait.
const requestTTL = "168h"

func writeRule(text *strings.Builder, pattern string, groups []string, approvals int) {
	quoted := make([]string, len(groups))
	for i, name := range groups {
		quoted[i] = strconv.Quote(name)
	}
	fmt.Fprintf(text, `path %q { capabilities = ["create", "update", "patch", "delete"] `+
		`control_group = { ttl = %q factor "approvers" { identity { group_names = [%s] approvals = %d } } } }`+"\n",
		pattern, requestTTL, strings.Join(quoted, ", "), approvals)
}
