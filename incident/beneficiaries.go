package incident

import (
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A reversal does not take back what others have obtained through a change: the holders of a widened policy, or whoever has logged in
// with a changed role. Most of them are legitimate, so a person decides whether they need an incident.

const benefited = "was active while a suspect's change applied to it, at "

// addBeneficiaries adds reviews for those identities, unless the incident has them already.
func (p *planner) addBeneficiaries(i *Incident) error {
	var changes, found []Change
	known := map[string]bool{}
	for _, s := range i.Steps {
		known[s.Target] = known[s.Target] || s.Kind == Recheck
		if s.Unapproved() { // its question names them, and if it is approved, the last recheck adds them
			continue
		}
		for _, c := range s.changes() {
			if strings.HasPrefix(c.What, benefited) {
				known[c.By] = true
			} else if _, policy := undoapi.PolicyAt(c.Path); policy || strings.HasPrefix(c.Path, "auth/") {
				changes = append(changes, c)
			}
		}
	}
	if changes == nil {
		return nil
	}
	active, err := p.activeIdentities()
	if err != nil {
		return err
	}
	if !active.complete {
		p.omit("who has used the suspects' changes",
			"The list of identities that have gained access by the suspects' changes is incomplete. 'conclave report active' shows them.")
	}
	for _, v := range active.Identities.Rows {
		if n := slices.IndexFunc(changes, func(c Change) bool { return c.appliesTo(v) }); n >= 0 && !known[v.Who] {
			c := changes[n]
			found = append(found, Change{Path: c.Path, By: v.Who, At: c.At, What: benefited + c.Path,
				Advice: "it keeps its tokens and what it has read; if that may be the attacker: conclave incident open --identity " + humanize.ShellWord(v.Who)})
		}
	}
	slices.SortFunc(found, func(a, b Change) int { return strings.Compare(a.By, b.By) })
	p.addGrouped(treatment{kind: Review}, found)
	return nil
}

// appliesTo reports whether an identity may have used a changed policy, account, role or auth method. Its times are rounded down to the hour.
func (c Change) appliesTo(v insight.Visitor) bool {
	return !v.Last.Add(time.Hour).Before(c.At) && c.names(v)
}

// names reports whether a change is that of a policy, account, role or auth method of an identity.
func (c Change) names(v insight.Visitor) bool {
	if policy, is := undoapi.PolicyAt(c.Path); is {
		return slices.Contains(v.Policies, policy)
	}
	changed, who := strings.Split(strings.ToLower(c.Path), "/")[1:], strings.Split(strings.ToLower(v.Who), "/")
	if changed[0] != who[0] {
		return false
	}
	names := []string{"config", "groups", "teams", who[len(who)-1], strings.ToLower(v.Role)} // the first three concern all its users
	return sliceops.Overlap(changed[1:], names)
}

// lastRechecked returns the target of the last Recheck step, which also repeats what concerns all suspects.
func (i *Incident) lastRechecked() (who string) {
	for _, s := range i.Steps {
		if i.rechecks(s) {
			who = s.Target
		}
	}
	return who
}

// rechecks reports whether a step is the Recheck of a suspect. An identity whose suspension was not approved is none.
func (i *Incident) rechecks(s Step) bool {
	return s.Kind == Recheck && (s.Of == "" || i.suspends(s.Of))
}
