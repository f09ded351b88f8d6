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
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// Protection is a control group in the policy projects.ProtectionPolicy, which the request pipeline applies to every write.
//
// Invariant: a protected environment takes values only from those secrets of its project that are protected too. Otherwise a
// developer could change it through a shared one.

// protectedPaths returns the patterns in a mount that change what an environment resolves to. A rotation itself needs no approval. A secret
// with the environment's own name would take its place in 'conclave run PROJECT/ENVIRONMENT'.
func protectedPaths(e environments.Name) []string {
	all := []string{"data/" + e.String(), "undelete/" + e.String()}
	for _, route := range []string{"data/", "metadata/", "delete/", "undelete/", "destroy/", "rotators/"} {
		all = append(all, route+e.String()+"/*")
	}
	return all
}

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
	return true, r.checkOpenSource(e, target)
}

// checkOpenSource rejects an unprotected target that the project's developers can write.
func (r *reader) checkOpenSource(e environments.Name, target place) error {
	p, _, err := r.c.Rights.Project(e.Project)
	if err != nil || !strings.HasPrefix(target.String(), p.Folder("")) {
		return err
	}
	next := "move it into a protected environment"
	if source, ok := environmentOf(target); ok {
		next = "run 'conclave project protect " + source.String() + "' first"
		if !slices.Contains(p.Environments, source.Environment) {
			next = "run 'conclave project add-environment " + p.Name + " " + source.Environment + "', and protect that first"
		}
	}
	return engine.Invalid("%s would be protected, but take values from %s, whose changes would bypass the approvers: %s", e, target, next)
}

// sources returns the secrets and folders from which the secrets in a folder take values.
func (r *reader) sources(dir place) (all []place, _ error) {
	err := r.eachSecret(dir, func(at place) error {
		s, err := r.unchecked(at)
		if err != nil {
			return err
		}
		uses, err := r.references(s)
		if err != nil {
			return err
		}
		if from := s.parent(); from != "" {
			name, _ := environments.ParseName(from)
			if parent, _, err := r.locate(name); err != nil {
				return err
			} else if parent.mount != nil {
				all = append(all, parent)
			}
		}
		for _, u := range uses {
			all = sliceops.AppendNew(all, u.to.place)
		}
		return nil
	})
	return all, err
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
	if r.c.View.FeatureLevel() < levels.Environments {
		return nil, engine.Invalid("a node of an earlier release would ignore the protection: upgrade all nodes first")
	}
	p := &environments.Protection{Approvals: int(cmp.Or(q.Approvals, 1))}
	if len(q.Approvers) == 0 || len(q.Approvers) > maxApproverGroups || p.Approvals < 1 || p.Approvals > maxApprovals {
		return nil, engine.Invalid("protection needs 1 to %d groups in approvers, and 1 to %d approvals", maxApproverGroups, maxApprovals)
	}
	groups, err := r.c.People.Groups()
	if err != nil {
		return nil, err
	}
	for _, name := range q.Approvers {
		g := groups.ByName(name)
		if g == nil {
			return nil, engine.Invalid("there is no group %.100q: 'conclave group summary' lists them", name)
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
		return engine.Invalid("%v", err)
	}
	folder, missing, err := r.locate(e)
	if err != nil {
		return err
	} else if missing != nil {
		return failure(missing)
	}
	check := r.checkSources
	if to == nil {
		check = r.checkUsers
	}
	if err := check(e, folder); err != nil {
		return err
	}
	return r.guarded(func() error { return r.writeProtection(protectedPaths(e), folder.mount.Path, to) })
}

// checkSources checks that the invariant holds once an environment is protected.
func (r *reader) checkSources(e environments.Name, folder place) error {
	targets, err := r.sources(folder)
	for _, target := range targets {
		if target.within(folder) {
			continue
		}
		if open, err := r.checkSource(e, target); err != nil {
			return err
		} else if open {
			r.c.Warn("%s takes values from %s. Changes there reach it without approval.", e, target)
		}
	}
	return err
}

// checkUsers checks that the invariant holds once an environment is no longer protected.
func (r *reader) checkUsers(e environments.Name, folder place) error {
	project, _, err := r.c.Rights.Project(e.Project)
	if err != nil {
		return err
	}
	for _, name := range project.Environments {
		other := place{folder.mount, e.Project + "/" + name + "/"}
		if p, err := r.protection(other); err != nil {
			return err
		} else if p == nil || other == folder {
			continue
		}
		if targets, err := r.sources(other); err != nil {
			return err
		} else if slices.ContainsFunc(targets, func(at place) bool { return at.within(folder) }) {
			return engine.Invalid("%s/%s is protected, and takes values from %s: end its protection first, or remove its references and its parent",
				e.Project, name, e)
		}
	}
	return nil
}

// writeProtection replaces the rules for some paths, also those at former paths of their mount, and keeps all others.
func (r *reader) writeProtection(paths []string, mount string, to *environments.Protection) error {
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
		if !slices.ContainsFunc(paths, func(path string) bool { return strings.HasSuffix(b.Pattern, "/"+path) }) {
			for _, c := range b.Controls {
				writeRule(&text, b.Pattern, c.GroupNames, c.Approvals)
			}
		}
	}
	for i := 0; to != nil && i < len(paths); i++ {
		writeRule(&text, mount+paths[i], to.Approvers, to.Approvals)
	}
	switch {
	case text.Len() > policy.MaxText-len(protectionHeading):
		return engine.Invalid("the policy %s has no room for another environment: end the protection of one", projects.ProtectionPolicy)
	case text.Len() > 0:
		return roster.PutPolicy(r.c, projects.ProtectionPolicy, protectionHeading+text.String())
	case exists:
		if err := roster.MayDeletePolicy(r.c, projects.ProtectionPolicy); err != nil {
			return err
		}
		return r.c.Rights.DeletePolicy(projects.ProtectionPolicy)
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
