package migrate

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/rule"
)

// This file gives the scratch node of a rehearsal what decides whether the cluster accepts a write. Each step accounts for one subject:
// it mirrors that, checks it at the cluster, or says why it is not examined.

// settleStep accounts for a subject. failure is the error of its step, which ends the run only if it would affect every request.
func (r *rehearsal) settleStep(subject string, failure error) error {
	if failure == nil {
		r.result.Examined(subject)
		return nil
	}
	if errors.Is(failure, client.ErrDenied) {
		r.result.Omit(subject, "the cluster's token may not read that (%v): use a root token", failure)
		return nil
	}
	if !errors.Is(failure, errAbsent) && findingOf(failure) == nil {
		return failure
	}
	r.result.Omit(subject, "the rehearsal cannot reproduce that (%v): check that this program has the cluster's version", failure)
	return nil
}

// compareNodes accounts for what a node's program and configuration decide.
func (r *rehearsal) compareNodes(ctx context.Context) error {
	cluster, err := r.Target.Status(ctx)
	if err != nil {
		return err
	}
	scratch, err := r.scratch.Status(ctx)
	if err != nil {
		return err
	}
	if cluster.FeatureLevel != scratch.FeatureLevel {
		r.result.Omit(subjectRelease, "it has feature level %d, and this program rehearses with level %d: use the cluster's version, or finish its upgrade",
			cluster.FeatureLevel, scratch.FeatureLevel)
	}
	if cluster.MaxValueBytes != scratch.MaxValueBytes || cluster.MaxPathBytes != scratch.MaxPathBytes {
		r.omitItems(subjectLimits, r.planned(isSecret), "the temporary node has the default limits.max_value_bytes and limits.max_path_bytes, and the "+
			"cluster has others or does not show them, so only the real run shows whether it accepts %s")
	}
	r.result.Examined(subjectRelease, subjectLimits)
	return nil
}

// mirrorSecretMount removes the kv mount of a new node, unless the cluster has one like it. The source may have another type there.
func (r *rehearsal) mirrorSecretMount(ctx context.Context) error {
	mounts, _, err := mountsOf(ctx, target{r.Target})
	if err != nil {
		return err
	}
	if m, exists := mounts["secret/"]; exists && m.kind() == kindKV2 {
		return nil
	}
	_, err = r.scratch.Paths.Delete(ctx, "sys/mounts/secret", client.PathOptions{})
	return err
}

func (r *rehearsal) mirrorProfile(ctx context.Context) error {
	return r.settleStep(subjectProfile, r.copyProfile(ctx))
}

func (r *rehearsal) copyProfile(ctx context.Context) error {
	if r.level < levels.Safeguards { // it has none
		return nil
	}
	var profile safeguard.Profile
	if err := (target{r.Target}).read(ctx, safeguard.ProfilePath, &profile); err != nil {
		return err
	}
	if profile.Name == safeguard.Standard {
		return nil
	}
	replaced := map[string]bool{}
	for _, f := range r.plan.Findings {
		replaced[f.Path] = replaced[f.Path] || f.State == Replaced
	}
	deleted := r.planned(func(path string, i item) bool { return i.mount.kind() == kindKV2 && replaced[path] })
	r.omitItems(subjectProfile, deleted, "it rejects the deletion of a secret that is in use, and --overwrite may have to delete %s first")
	return r.scratch.write(ctx, safeguard.ProfilePath, profile)
}

func (r *rehearsal) mirrorRules(ctx context.Context) error {
	if len(r.planned(isSecret)) == 0 { // they apply only to secrets
		return r.settleStep(subjectRules, nil)
	}
	return r.settleStep(subjectRules, r.copyRules(ctx))
}

func (r *rehearsal) copyRules(ctx context.Context) error {
	var all insight.Rules
	if err := (target{r.Target}).read(ctx, rule.Mount, &all); err != nil {
		return err
	}
	for _, stored := range all.Rules {
		if stored.OnRead == rule.Refuse {
			covered := r.planned(func(path string, i item) bool {
				return i.kind == Secrets && slices.ContainsFunc(stored.Paths, func(p rule.Pattern) bool { return p.Matches(path) })
			})
			r.omitItems(subjectRules, covered, "the rule "+stored.Name+" limits the addresses that may read %s, which the real run does to verify its copy")
		}
		if stored.OnWrite != rule.Refuse {
			continue
		}
		if err := r.copyRule(ctx, stored, &all); err != nil {
			return err
		}
	}
	return nil
}

// copyRule writes a rule, and those of its exceptions that are in force.
func (r *rehearsal) copyRule(ctx context.Context, stored insight.StoredRule, all *insight.Rules) error {
	if err := r.scratch.write(ctx, rule.Mount, fields{"text": stored.Text}); err != nil {
		return err
	}
	exceptions := slices.DeleteFunc(slices.Clone(all.Exceptions), func(e rule.Exception) bool { return e.Rule != stored.Name || !e.Holds(all.Now) })
	if stored.OnRead == rule.Refuse { // the scratch node sees another address than the cluster
		for _, path := range stored.Paths {
			exceptions = append(exceptions, rule.Exception{Path: path, Checks: []rule.Check{rule.Networks}})
		}
	}
	for _, e := range exceptions {
		body := fields{"path": e.Path, "checks": e.Checks, "reason": "a rehearsal", "owner": "a rehearsal", "until": "30d"}
		if err := r.scratch.write(ctx, rule.Mount+"/exceptions/"+stored.Name, body); err != nil {
			return err
		}
	}
	return nil
}

// capabilityBatch is how many paths one request asks about.
const capabilityBatch = 100

// checkPermissions asks the cluster what its token may do, because the scratch node is written as root.
func (r *rehearsal) checkPermissions(ctx context.Context) error {
	if r.root {
		return r.settleStep(subjectPermissions, nil)
	}
	var paths, doubtful []string
	for _, path := range r.planned(func(string, item) bool { return true }) {
		paths = append(paths, r.plan.items[path].apiPaths(path)...)
	}
	for batch := range slices.Chunk(paths, capabilityBatch) {
		var granted map[string][]string
		answer, err := withRetries(ctx, func() (*client.Answer, error) {
			return r.Target.Paths.Write(ctx, "sys/capabilities-self", fields{"paths": batch}, client.PathOptions{WriteOptions: unkeyed})
		})
		if err := decode(answer, err, &granted); err != nil {
			return r.settleStep(subjectPermissions, err)
		}
		for _, path := range batch {
			if !suffice(path, granted[path]) {
				doubtful = append(doubtful, path)
			}
		}
	}
	r.omitItems(subjectPermissions, doubtful, "it lacks read, create, update or, below sys/, sudo on %s, so the real run may be denied: use a root token")
	return r.settleStep(subjectPermissions, r.checkProtection(ctx, paths))
}

// checkProtection finds the API paths that only a root token may write without approvals.
func (r *rehearsal) checkProtection(ctx context.Context, paths []string) error {
	var text policyText
	found, err := (target{r.Target}).has(ctx, policyDir+projects.ProtectionPolicy, &text)
	if err != nil || !found {
		return err
	}
	parsed, err := policy.Parse(projects.ProtectionPolicy, text.Policy)
	if err != nil {
		return refusal(err.Error())
	}
	acl := policy.Compile(parsed)
	protected := slices.DeleteFunc(paths, func(path string) bool {
		return acl.Decide(policy.Request{Path: path, Capability: policy.CapabilityUpdate}).Why != policy.ApprovalRequired
	})
	r.omitItems(subjectPermissions, protected, "a protected environment needs approvals for %s: use a root token")
	return nil
}

// suffice reports whether some capabilities allow every write to a path.
func suffice(path string, capabilities []string) bool {
	needed := []string{"read", "create", "update"}
	if strings.HasPrefix(path, system.path) {
		needed = append(needed, "sudo")
	}
	return sliceops.ContainsAll(capabilities, needed)
}

// apiPaths returns where the item at a path of the report is written.
func (i item) apiPaths(path string) []string {
	switch {
	case i.kind == Mounts:
		return []string{mount{path: path}.sysPath()}
	case i.mount.kind() == kindKV2:
		name := strings.TrimPrefix(path, i.mount.path)
		return []string{kvapi.DataPath(i.mount.path, name), i.mount.path + kvapi.Metadata + name}
	}
	return []string{path}
}
