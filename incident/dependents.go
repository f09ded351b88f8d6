package incident

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file finds who depends on what a step would remove. The owner's legitimate changes look like the attacker's, so a person decides
// about whatever is in use. What is not known to be unused counts as in use.

// activeIdentities are those that have made a request within 90 days.
type activeIdentities struct {
	insight.Active
	complete bool
}

func (p *planner) activeIdentities() (*activeIdentities, error) {
	if p.active != nil {
		return p.active, nil
	}
	all := &activeIdentities{}
	err := p.api.Do(p.ctx, engine.VerbRead, insight.Find("active").Path(""), map[string]any{"limit": MaxReaders}, &all.Active)
	if p.api.Passing(err) {
		return nil, err
	}
	all.complete = err == nil && !all.Pending && all.Identities.Total == len(all.Identities.Rows)
	p.active = all
	return all, nil
}

func (p *planner) isPerson(who string) bool {
	return who == "token/root" || sliceops.HasAnyPrefix(who, p.cluster.PeopleMounts)
}

// applicationInUse says why suspending an identity would stop an application, or returns "".
func (p *planner) applicationInUse(b *Bearer) (string, error) {
	if p.request.Force || p.isPerson(b.Who) {
		return "", nil
	}
	did, err := p.identity(b.Who)
	switch {
	case p.api.Missing(err) && b.Tokens == 0:
		return "", nil
	case err != nil && !p.api.Missing(err):
		return "", err
	}
	text := "it is in use by the application " + b.Who
	if len(did.Networks) > 0 {
		text += fmt.Sprint(" from ", did.Networks[0])
	}
	if !did.First.IsZero() {
		text += ", first seen on " + did.First.UTC().Format(time.DateOnly)
	}
	return text, nil
}

// dependentsOf says whom the reversal of a change may stop, or returns "". Only the leaked identity does not count: the others may be
// innocent, and their suspension can be lifted.
func (p *planner) dependentsOf(s *subject) (string, error) {
	switch {
	case p.request.Force:
		return "", nil
	case s.reversal.Effect != "":
		return s.reversal.Effect, nil
	case !grantsAccess(s.Path) && s.reversal.Created && !strings.HasPrefix(s.Path, "sys/"):
		return "deleting it may stop applications that use it", nil
	case !grantsAccess(s.Path):
		return "", nil
	}
	active, err := p.activeIdentities()
	if err != nil {
		return "", err
	}
	var names []string
	for _, v := range active.Identities.Rows {
		if s.concerns(v) && v.Who != p.leaked {
			names = append(names, v.Who)
		}
	}
	slices.Sort(names)
	switch {
	case len(names) == 1:
		s.dependent = names[0]
		return "it is in use by " + names[0], nil
	case names != nil:
		return "it is in use by " + someOf(names), nil
	case !active.complete || !active.Surveyed.IsZero() && active.Surveyed.Before(s.At.Add(insight.Lag)):
		return "whether it is in use is not known yet", nil
	}
	return "", nil
}

func grantsAccess(path string) bool {
	_, policy := undoapi.PolicyAt(path)
	return policy || sliceops.HasAnyPrefix(path, []string{"auth/", "sys/auth/", "identity/", "sys/identity/", "sys/users/"})
}

// concerns reports whether an identity's access depends on the subject.
func (s *subject) concerns(v insight.Visitor) bool {
	if mount, is := strings.CutPrefix(s.Path, "sys/auth/"); is {
		return strings.HasPrefix(v.Who, strings.TrimSuffix(mount, "/tune")+"/")
	}
	if _, policy := undoapi.PolicyAt(s.Path); policy || strings.HasPrefix(s.Path, "auth/") {
		return s.names(v)
	}
	if strings.HasPrefix(s.Path, "identity/entity/") {
		return slices.Contains(s.grantees, v.Who) || v.Entity != "" && strings.Contains(s.Path, v.Entity)
	}
	return slices.Contains(s.grantees, v.Who) || sliceops.Overlap(s.policies, v.Policies)
}
