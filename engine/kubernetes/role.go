package kubernetes

import (
	"cmp"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/yaml"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/nametemplate"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

type role struct {
	Namespaces  engine.Strings  `json:"allowed_kubernetes_namespaces" doc:"namespaces in which tokens may be requested; *: all"`
	Selector    string          `json:"allowed_kubernetes_namespace_selector" doc:"label selector of further namespaces, in JSON or YAML"`
	Account     string          `json:"service_account_name" doc:"existing service account that gets the tokens"`
	RoleName    string          `json:"kubernetes_role_name" doc:"existing role, to which a new service account is bound for each lease"`
	Rules       string          `json:"generated_role_rules" doc:"rules of a new role for each lease, in JSON or YAML, below the key rules"`
	RoleType    string          `json:"kubernetes_role_type" doc:"Role, the default, or ClusterRole"`
	DefaultTTL  engine.Duration `json:"token_default_ttl" doc:"lifetime of a token; 0: the mount's"`
	MaxTTL      engine.Duration `json:"token_max_ttl" doc:"longest lifetime that a client may request; 0: the mount's"`
	Audiences   engine.Strings  `json:"token_default_audiences" doc:"audiences of a token; by default the API server"`
	Template    string          `json:"name_template" doc:"template of the names of new objects; empty: the default"`
	Labels      engine.Map      `json:"extra_labels" doc:"labels of new objects"`
	Annotations engine.Map      `json:"extra_annotations" doc:"annotations of new objects"`
	Unbound     bool            `json:"unbound_tokens" doc:"with service_account_name: create no Secret, so that tokens cannot be revoked before they expire"`
}

var roles = engine.Records[role]{What: "role", Path: "roles", Dir: "role", Check: checkRole,
	AfterDelete: "its tokens stay valid until their leases expire"}

type roleResponse struct {
	Name string `json:"name"`
	role
}

func showRole(_ *engine.Call, name string, r *role) (*roleResponse, error) {
	return &roleResponse{name, *r}, nil
}

const (
	kindRole        = "Role"
	kindClusterRole = "ClusterRole"

	maxTextBytes = 64 << 10
	maxNameBytes = 253
)

func checkRole(c *engine.Call, _ string, r *role) error {
	r.RoleType = map[string]string{"": kindRole, "role": kindRole, "clusterrole": kindClusterRole}[strings.ToLower(r.RoleType)]
	for i, name := range r.Namespaces {
		if r.Namespaces[i] = strings.ToLower(name); name != "*" && !isNamespace(r.Namespaces[i]) {
			return engine.Invalid("allowed_kubernetes_namespaces takes names of namespaces, or *")
		}
	}
	switch sources := sliceops.Remove([]string{r.Account, r.RoleName, r.Rules}, ""); {
	case r.RoleType == "":
		return engine.Invalid("kubernetes_role_type must be Role or ClusterRole")
	case len(r.Namespaces) == 0 && r.Selector == "":
		return engine.Invalid("set allowed_kubernetes_namespaces, allowed_kubernetes_namespace_selector or both")
	case len(sources) != 1:
		return engine.Invalid("set exactly one of service_account_name, kubernetes_role_name and generated_role_rules")
	case r.Account != "" && len(validation.IsDNS1123Subdomain(r.Account)) > 0:
		return engine.Invalid("service_account_name is not a valid name")
	case r.MaxTTL != 0 && r.DefaultTTL > r.MaxTTL:
		return engine.Invalid("token_default_ttl must not be above token_max_ttl")
	case len(r.Rules)+len(r.Selector)+len(r.RoleName) > maxTextBytes:
		return engine.Invalid("the rules and the selector have more than %d bytes", maxTextBytes)
	case r.Unbound && r.Account == "":
		return engine.Invalid("unbound_tokens requires service_account_name")
	case r.Unbound:
		c.Warn("The tokens of this role cannot be revoked before they expire.")
	}
	_, selectorErr := r.selector()
	_, rulesErr := r.rules()
	_, namesErr := r.names()
	return cmp.Or(selectorErr, rulesErr, namesErr)
}

func isNamespace(name string) bool { return len(validation.IsDNS1123Label(name)) == 0 }

// selector is strict, because a misspelt key would leave an empty selector, which matches every namespace.
func (r *role) selector() (labels.Selector, error) {
	if r.Selector == "" {
		return labels.Nothing(), nil
	}
	var parsed metav1.LabelSelector
	if yaml.UnmarshalStrict([]byte(r.Selector), &parsed) == nil {
		if selector, err := metav1.LabelSelectorAsSelector(&parsed); err == nil && !selector.Empty() {
			return selector, nil
		}
	}
	return nil, engine.Invalid("allowed_kubernetes_namespace_selector must be a label selector with matchLabels or matchExpressions, in JSON or YAML")
}

// rules is strict, because a misspelt resourceNames would widen a rule. It accepts a whole Role manifest too.
func (r *role) rules() ([]rbacv1.PolicyRule, error) {
	var parsed rbacv1.Role
	if r.Rules != "" && (yaml.UnmarshalStrict([]byte(r.Rules), &parsed) != nil || len(parsed.Rules) == 0) {
		return nil, engine.Invalid("generated_role_rules must have the key rules, with a list of the rules of a Role, in JSON or YAML")
	}
	return parsed.Rules, nil
}

const defaultTemplate = `{{printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) unix_time (random 24) | truncate 62}}`

func (r *role) names() (*nametemplate.Template, error) {
	names, err := nametemplate.Parse(cmp.Or(r.Template, defaultTemplate), maxNameBytes)
	if err != nil {
		return nil, engine.Invalid("name_template is invalid: it must give at most %d characters, of which 8 are random", maxNameBytes)
	}
	return names, nil
}

// objectName generates the name of a lease's objects.
func (r *role) objectName(c *engine.Call, roleName string) (string, error) {
	names, err := r.names()
	if err != nil {
		return "", err
	}
	name, err := names.Name(nametemplate.Input{DisplayName: c.Caller.DisplayName, RoleName: roleName, Random: c.Rand, Now: c.Wall(c.Now)}, maxNameBytes)
	if err != nil {
		return "", engine.Invalid("name_template: %v", err)
	}
	return strings.Trim(strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || '0' <= r && r <= '9' {
			return r
		}
		return '-'
	}, strings.ToLower(name)), "-"), nil
}
