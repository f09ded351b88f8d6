// Package checklist says what a new cluster still needs before a team relies on it. The web UI and "conclave setup checklist" both show it.
//
// Invariant: nothing is stored. Each step is derived from the cluster's state, so it also counts when it was done another way.
package checklist

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/command/guides"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
)

// A Step is one item of the checklist.
type Step struct {
	Name   string `json:"name"`
	Title  string `json:"title"`
	Why    string `json:"-"`
	Done   bool   `json:"done"`
	Detail string `json:"detail,omitempty"` // what was found
	Denied bool   `json:"denied,omitempty"` // the user may not see whether it is done
	// NotExamined means that it is unknown whether it is done. Detail says why, unless it is Denied.
	NotExamined bool   `json:"not_examined,omitempty"`
	Action      string `json:"-"` // the label of the link to Page
	Page        string `json:"page"`
	Command     string `json:"command"`

	check func(*cluster) (done bool, detail string, err error)
}

func all() []Step {
	return []Step{
		{Name: "administrator", Title: "An administrator who is not root", check: (*cluster).administrator,
			Why:    "The root token has no name in the audit log and no MFA. Invite yourself, and then revoke it.",
			Action: "Invite an administrator", Page: "/ui/users/invite?role=admin", Command: "conclave user invite NAME --role admin"},
		{Name: "project", Title: "A project", check: (*cluster).project,
			Why:    "A project has environments, and viewer, developer and maintainer roles for each.",
			Action: "Create a project", Page: "/ui/projects/new", Command: "conclave project create NAME"},
		{Name: "team", Title: "A team", check: (*cluster).team,
			Why:    "Put users in groups, and give the groups roles in your projects.",
			Action: "Invite your team", Page: "/ui/users/invite", Command: "conclave user invite NAME... --group GROUP --role PROJECT/developer"},
		{Name: "sso", Title: "Single sign-on", check: configured("sso", "ldap"),
			Why:    "Users sign in with your identity provider, and lose their access when they leave.",
			Action: "Set up SSO", Page: "/ui/setup/sso", Command: "conclave setup sso"},
		{Name: "backups", Title: "Backups", check: (*cluster).backups,
			Why:    "Replication survives the loss of a node. Only a backup survives a mistake, or the loss of the cluster.",
			Action: "Set up backups", Page: "/ui/setup/backups", Command: "conclave setup backups"},
		{Name: "auto-unseal", Title: "Auto-unseal", check: (*cluster).autoUnseal,
			Why:    "Without it, a node that restarts waits for the key holders.",
			Action: "Enable auto-unseal", Page: "/ui/cluster/peer-unseal", Command: "conclave operator peer-unseal enable"},
		{Name: "security", Title: "Safeguards", check: (*cluster).safeguards,
			Why:    "The strict security profile requires MFA of administrators, and rejects weak passwords and unsafe settings.",
			Action: "Check the safeguards", Page: "/ui/security", Command: "conclave operator security"},
	}
}

// Read returns the steps in order. denied recognises the API's error for a missing permission.
func Read(api steps.Client, denied func(error) bool) ([]Step, error) {
	c, list := &cluster{API: api}, all()
	c.users = sync.OnceValues(func() (users.Directory, error) { return users.Read(api) })
	c.report = sync.OnceValues(func() (r safeguard.Report, _ error) {
		err := api.Read(safeguard.ReportPath, &r)
		return r, err
	})
	for i := range list {
		s := &list[i]
		var err error
		s.Done, s.Detail, err = s.check(c)
		if err == nil {
			continue
		}
		s.Done, s.NotExamined = false, true
		switch {
		case denied(err):
			s.Detail, s.Denied = "", true
		case steps.Unsupported(api, err):
			s.Detail = "The cluster runs an earlier release"
		case !errors.Is(err, errIncomplete):
			return nil, err
		}
	}
	return list, nil
}

// errIncomplete is the error of a check that could not examine everything. Its detail says what.
var errIncomplete = errors.New("the check is incomplete")

// Result sums up the steps. An open one is a finding.
func Result(list []Step) assessment.Result {
	result := assessment.Of()
	for _, s := range all() {
		result.Expect(s.Name)
	}
	for _, s := range list {
		switch {
		case s.Denied:
			result.Omit(s.Name, "permission denied")
		case s.NotExamined:
			result.Omit(s.Name, "%s", s.Detail)
		case s.Done:
			result.Examined(s.Name)
		default:
			result.Fail(s.Name, "run '%s'", s.Command)
		}
	}
	return result
}

type cluster struct {
	steps.API
	// Several steps need these, so each is read once.
	users  func() (users.Directory, error)
	report func() (safeguard.Report, error)
}

// some names the first few of a list.
func some(names []string) string {
	if len(names) > 3 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:3], ", "), len(names)-3)
	}
	return strings.Join(names, ", ")
}

func (c *cluster) administrator() (bool, string, error) {
	d, err := c.users()
	if err != nil {
		return false, "", err
	}
	found := map[users.Status][]string{}
	for _, u := range d.Users {
		policies := slices.Clone(u.Policies)
		for _, g := range d.WithParents(u.Groups) {
			policies = append(policies, g.Policies...)
		}
		for _, l := range u.Logins {
			policies = append(policies, l.Policies...)
		}
		if slices.Contains(policies, projects.AdminPolicy) {
			found[u.Status] = append(found[u.Status], u.Name)
		}
	}
	if found[users.Active] == nil && found[users.Invited] != nil {
		return false, "Waiting for " + some(found[users.Invited]) + " to accept the invitation", nil
	}
	return found[users.Active] != nil, some(found[users.Active]), nil
}

func (c *cluster) project() (bool, string, error) {
	list, err := projects.List(c)
	var names []string
	for _, p := range list {
		names = append(names, p.Name)
	}
	return names != nil, some(names), err
}

func (c *cluster) team() (bool, string, error) {
	d, err := c.users()
	if err != nil {
		return false, "", err
	}
	groups := slices.DeleteFunc(slices.Clone(d.Groups), func(g users.Group) bool { return g.Name == users.MFAGroup || g.Members == 0 && !g.External })
	if d.Total < 2 {
		return false, "", nil
	}
	return len(groups) > 0, humanize.Count(d.Total, "user") + ", " + humanize.Count(len(groups), "group"), nil
}

// configured checks whether one of some guides has been applied.
func configured(guideNames ...string) func(*cluster) (bool, string, error) {
	return func(c *cluster) (bool, string, error) {
		for _, name := range guideNames {
			if found, err := guides.Named(name).Configured(c); err != nil || len(found) > 0 {
				return true, some(found), err
			}
		}
		return false, "", nil
	}
}

// backups follows the safeguard. If the cluster or the user's permissions do not offer that, a schedule is enough.
func (c *cluster) backups() (bool, string, error) {
	scheduled, names, err := configured("backups")(c)
	r, _ := c.report() // the step "security" reports the error
	switch state := r.State(safeguard.Backups); {
	case state == safeguard.Accepted:
		return true, "Accepted by an exception", err
	case state == safeguard.NotExamined && scheduled && err == nil:
		return false, "The snapshots of " + names + " were not examined", errIncomplete
	case state == safeguard.Open && scheduled:
		return false, "No verified snapshot yet from " + names, err
	}
	return scheduled, names, err
}

func (c *cluster) autoUnseal() (bool, string, error) {
	var peers struct{ Enabled bool }
	if err := c.Read("sys/peer-unseal", &peers); err != nil || peers.Enabled {
		return true, "By peers", err
	}
	var node struct{ Samples metrics.Samples }
	if err := c.Read("sys/metrics", &node); err != nil || node.Samples.Sum(metrics.UnsealProviders) > 0 {
		return true, "By a provider of this node", err
	}
	return false, "", nil
}

func (c *cluster) safeguards() (bool, string, error) {
	r, err := c.report()
	if err != nil {
		return false, "", err
	}
	r.Complete()
	detail := fmt.Sprintf("Profile %s, %d open", r.Name, len(r.Open()))
	if n := len(r.Unexamined()); n > 0 {
		detail += fmt.Sprintf(", %d not examined", n)
	}
	verdict := r.Result().Verdict()
	if verdict == assessment.NotExamined {
		return false, detail, errIncomplete
	}
	return verdict == assessment.Passed, detail, nil
}
