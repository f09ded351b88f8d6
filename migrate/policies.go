package migrate

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/policy"
)

const policyDir = "sys/policies/acl/"

type policyText struct {
	Policy  string `json:"policy"`
	Slashes bool   `json:"allow_slashes_in_identity_templates"`
}

// A policyWrite also keeps the policy's wildcards from granting more than they do at the source. That setting is never compared, so
// that an administrator can turn it off.
type policyWrite struct {
	policyText
	ForVault bool `json:"written_for_vault"`
}

// cutoverPolicy is what "conclave setup migrate cutover" creates at the source for AppRole. Those for transit mounts are below it.
const cutoverPolicy = "conclave-cutover"

// notCopied includes Vault's policy for registered agents.
var notCopied = []string{"root", "default-ceiling", cutoverPolicy}

func (p *pass) policies(ctx context.Context) {
	names, complete := p.names(ctx, Policies, policyDir)
	p.each(ctx, names, func(name string) {
		if path := policyDir + name; !slices.Contains(notCopied, name) && !strings.HasPrefix(name, cutoverPolicy+"/") && p.wants(path) {
			changed, err := p.policy(ctx, name)
			p.note(ctx, Policies, path, changed, err)
		}
	})
	if complete {
		for _, name := range p.onlyHere(ctx, Policies, policyDir, append(names, notCopied...)) {
			p.harmless(policyDir+name, "policy")
		}
	}
}

var aliasInTemplate = regexp.MustCompile(`(identity\.entity\.aliases\.)([^.\s}]+)`)

// policy copies a policy. Its templates get the cluster's accessors, and accept slashes as Vault's do.
func (p *pass) policy(ctx context.Context, name string) (bool, error) {
	var from, to policyText
	path := policyDir + name
	if err := p.Source.read(ctx, path, &from); err != nil {
		return false, err
	}
	if name == "default" && isVaultDefault(from.Policy) {
		return false, errAbsent // the cluster keeps its own, so there is nothing to count
	}
	from.Policy = aliasInTemplate.ReplaceAllStringFunc(from.Policy, func(found string) string {
		parts := aliasInTemplate.FindStringSubmatch(found)
		if accessor, known := p.accessors[parts[2]]; known {
			return parts[1] + accessor
		}
		p.leave(path, "a template in it refers to an auth method that the cluster lacks", "Put the accessor of the replacement auth method into the policy.")
		return found
	})
	parsed, err := policy.Parse(name, from.Policy)
	if err != nil {
		return false, refusal(err.Error())
	}
	from.Slashes = parsed.Templated()
	if name == "default" {
		p.leave(path, "the source's changed default policy replaces the cluster's, which also allowed share links and revoking one's own leases",
			"If users need those, allow sys/wrapping/links, sys/wrapping/revoke and sys/leases/revoke-own/*.")
	}
	exists, err := p.target.has(ctx, path, &to)
	differs := ""
	switch {
	case err != nil || exists && to == from:
		return false, err
	case !exists, name == "default" && to.Policy == p.DefaultPolicy:
	case to.Policy == from.Policy:
		differs = "allow_slashes_in_identity_templates"
	default:
		differs = "rules"
	}
	return p.settle(path, differs, func() error { return p.target.write(ctx, path, policyWrite{from, true}) })
}

const (
	mayRead   = policy.CapabilityRead
	mayUpdate = policy.CapabilityUpdate
)

// vaultDefault has the rules of Vault's and OpenBao's stock default policy. Older releases lack those that are not essential.
var vaultDefault = map[string]struct {
	capabilities policy.Capability
	essential    bool
}{
	"auth/token/lookup-self": {mayRead, true}, "auth/token/renew-self": {mayUpdate, true}, "auth/token/revoke-self": {mayUpdate, true},
	"sys/capabilities-self": {mayUpdate, true}, "sys/leases/renew": {mayUpdate, true}, "sys/leases/lookup": {mayUpdate, true}, "sys/renew": {mayUpdate, true},
	"sys/wrapping/wrap": {mayUpdate, true}, "sys/wrapping/lookup": {mayUpdate, true}, "sys/wrapping/unwrap": {mayUpdate, true},
	"cubbyhole/*":                                   {mayRead | mayUpdate | policy.CapabilityCreate | policy.CapabilityDelete | policy.CapabilityList, true},
	"sys/internal/ui/resultant-acl":                 {mayRead, true},
	"identity/entity/id/{{identity.entity.id}}":     {mayRead, false},
	"identity/entity/name/{{identity.entity.name}}": {mayRead, false},
	"identity/oidc/provider/+/authorize":            {mayRead | mayUpdate, false},
	"sys/tools/hash":                                {mayUpdate, false}, "sys/tools/hash/*": {mayUpdate, false}, "sys/control-group/request": {mayUpdate, false},
}

// isVaultDefault reports whether nobody has added, removed or restricted a rule of the source's default policy.
func isVaultDefault(text string) bool {
	p, err := policy.Parse("default", text)
	if err != nil || slices.ContainsFunc(p.Keywords(), func(k string) bool { return strings.Contains(k, "_") }) { // such as allowed_parameters
		return false
	}
	found := map[string]bool{}
	for _, g := range p.Grants() {
		found[g.Pattern] = true
		if g.Capabilities != vaultDefault[g.Pattern].capabilities {
			return false
		}
	}
	for pattern, rule := range vaultDefault {
		if rule.essential && !found[pattern] {
			return false
		}
	}
	return true
}
