package widening

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/policyholders"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// A Report says whose access an upgrade will change, and which kinds of policy holders were examined.
type Report struct {
	Changes    []Change           `json:"changes"`
	Assessment assessment.Summary `json:"assessment"`
}

// A Change concerns those who have the same policies.
type Change struct {
	Who     []string `json:"who"`
	Changes []string `json:"changes"`
}

type upgradeCheck struct {
	api     steps.Client
	upgrade *Upgrade
	result  assessment.Result
	texts   map[string]string // of the policies that were read; empty: it does not exist, or is hidden
}

// CheckUpgrade examines a cluster with a feature level. backendOf returns this release's backend for a mount, or nil.
func CheckUpgrade(api steps.Client, level uint64, backendOf func(path, kind string) engine.Backend) (*Report, error) {
	k := &upgradeCheck{api: api, texts: map[string]string{"root": ""}}
	for _, kind := range policyholders.Kinds() {
		k.result.Expect(string(kind))
	}
	if versionOf(level) == "" {
		unknown := assessment.Of()
		unknown.Omit("all policy holders", "this release cannot examine a cluster with the feature level %d", level)
		return &Report{[]Change{}, unknown.Summary()}, nil
	}
	cluster, err := k.readCluster(level, backendOf)
	if err != nil {
		return nil, err
	}
	holders, covered, err := policyholders.Read(cluster)
	if err != nil {
		return nil, err
	}
	k.result.Include("policy holders", covered)
	changes, err := k.changesOf(holders)
	if err != nil {
		return nil, err
	}
	if err := k.examineOwnDenies(); err != nil {
		return nil, err
	}
	if err := k.examineUnheld(cluster.Policies); err != nil {
		return nil, err
	}
	return &Report{changes, k.result.Summary()}, nil
}

func (k *upgradeCheck) readCluster(level uint64, backendOf func(path, kind string) engine.Backend) (c policyholders.Cluster, err error) {
	c = policyholders.Cluster{API: k.api, AuthMethods: map[string]*manifest.Manifest{}}
	var mounts []Mount
	for _, table := range []struct{ prefix, route string }{{"", "sys/mounts"}, {"auth/", "sys/auth"}} {
		var listed map[string]engine.Mount
		if err := k.api.Read(table.route, &listed); err != nil {
			return c, err
		}
		for _, path := range slices.Sorted(maps.Keys(listed)) {
			m := Mount{Mount: listed[path]}
			m.Path = table.prefix + path
			m.Backend = backendOf(m.Path, m.Type)
			if m.Backend == nil {
				k.result.Omit(m.Path, "this release does not know its type, so it cannot compare the routes")
			} else if table.prefix != "" {
				c.AuthMethods[m.Path] = new(manifest.Of(m.Backend, m.Options, nil))
			}
			mounts = append(mounts, m)
		}
	}
	if k.upgrade, err = NewUpgrade(level, mounts); err != nil {
		return c, err
	}
	c.Policies, err = k.api.List("sys/policies/acl")
	if k.api.Refusal(err) == steps.Denied {
		k.result.Omit(string(policyholders.BatchTokens), "you may not list the policies, so let an administrator run the check")
		return c, nil
	}
	return c, err
}

// changesOf groups the holders by their policies, and returns the groups whose access changes.
func (k *upgradeCheck) changesOf(holders []policyholders.Holder) ([]Change, error) {
	byPolicies := map[string][]string{}
	for _, h := range holders {
		key := strings.Join(h.Policies, "\n")
		byPolicies[key] = append(byPolicies[key], h.Who)
	}
	all := []Change{}
	for _, key := range slices.Sorted(maps.Keys(byPolicies)) {
		policies := strings.Split(key, "\n")
		changes, err := k.compare(policies)
		if err != nil {
			return nil, err
		}
		if len(changes) > 0 {
			who := sliceops.SortedSet(byPolicies[key])
			all = append(all, Change{who, changes})
			k.result.Fail("the policies "+strings.Join(policies, ", "), "access changes for %s", humanize.Count(len(who), "holder"))
		}
	}
	return all, nil
}

// compare returns what changes for a combination of policies. One that cannot be read or parsed is an omission.
func (k *upgradeCheck) compare(policies []string) ([]string, error) {
	texts := map[string]string{}
	for _, name := range policies {
		if err := k.readPolicy(name); err != nil {
			return nil, err
		}
		if k.texts[name] != "" {
			texts[name] = k.texts[name]
		}
	}
	changes, err := k.upgrade.Changes(texts)
	if err != nil {
		k.result.Omit("the policies "+strings.Join(policies, ", "), "%v", err)
	}
	return changes, nil
}

func (k *upgradeCheck) readPolicy(name string) error {
	if _, read := k.texts[name]; read {
		return nil
	}
	var stored struct{ Policy string }
	err := k.api.Read("sys/policies/acl/"+name, &stored)
	if k.api.Refusal(err) == steps.Denied {
		k.result.Omit("the policy "+name, "you may not read it, so let an administrator run the check")
	} else if err != nil && !k.api.Missing(err) {
		return err
	}
	k.texts[name] = stored.Policy
	return nil
}

// examineOwnDenies records an omission if the caller has a deny rule for auth methods, because the server's report silently leaves out
// the accounts that it covers.
func (k *upgradeCheck) examineOwnDenies() error {
	var self struct {
		Policies  []string `json:"policies"`
		Inherited []string `json:"identity_policies"`
	}
	err := k.api.Read("auth/token/lookup-self", &self)
	if k.api.Refusal(err) == steps.Denied {
		k.result.Omit(string(policyholders.Accounts), "your token may not look itself up, so it is unknown whether your policies hide some")
		return nil
	}
	if err != nil {
		return err
	}
	for _, name := range slices.Concat(self.Policies, self.Inherited) {
		if err := k.readPolicy(name); err != nil {
			return err
		}
		if p, err := policy.Parse(name, k.texts[name]); err != nil || slices.ContainsFunc(p.Grants(), deniesAccounts) {
			k.result.Omit(string(policyholders.Accounts), "your policy %s may hide some, so let an administrator run the check", name)
		}
	}
	return nil
}

func deniesAccounts(g policy.Grant) bool {
	return g.Capabilities&policy.CapabilityDeny != 0 && (strings.HasPrefix(g.Front, "auth/") || strings.HasPrefix("auth/", g.Front))
}

// examineUnheld accounts for batch tokens, which are not stored, by the policies that no stored holder has. It leaves out the built-in
// roles, of which there may be 60,000.
func (k *upgradeCheck) examineUnheld(policies []string) error {
	var changing []string
	for _, name := range policies {
		if _, held := k.texts[name]; held || strings.HasPrefix(name, projects.PolicyPrefix) {
			continue
		}
		changes, err := k.compare([]string{name})
		if err != nil {
			return err
		}
		if len(changes) > 0 {
			changing = append(changing, name)
		}
	}
	k.result.Examined(string(policyholders.BatchTokens))
	if changing != nil {
		k.result.Omit(string(policyholders.BatchTokens), "they cannot be listed, and the upgrade changes these policies, of which no holder was found: %s",
			strings.Join(changing, ", "))
	}
	return nil
}
