package kubernetes

import (
	"maps"
	"regexp"
	"strings"
	"testing"
)

func TestRolesAreChecked(t *testing.T) {
	m, _ := newCluster(t)
	for _, c := range []struct {
		change body
		want   string
	}{
		{body{"allowed_kubernetes_namespaces": "*"}, ""},
		{body{"allowed_kubernetes_namespaces": "a_b"}, "takes names of namespaces"},
		{body{"allowed_kubernetes_namespaces": ""}, "set allowed_kubernetes_namespaces"},
		{body{"allowed_kubernetes_namespaces": "", "allowed_kubernetes_namespace_selector": "matchLabels: {a: b}"}, ""},
		{body{"allowed_kubernetes_namespace_selector": "{}"}, "must be a label selector"},
		{body{"allowed_kubernetes_namespace_selector": "{matchLabels: {a: b}, matchExpression: []}"}, "must be a label selector"},
		{body{"allowed_kubernetes_namespace_selector": "matchExpressions: [{key: a, operator: Near}]"}, "must be a label selector"},
		{body{"kubernetes_role_type": "Group"}, "Role or ClusterRole"},
		{body{"kubernetes_role_name": ""}, "exactly one"},
		{body{"service_account_name": "web"}, "exactly one"},
		{body{"kubernetes_role_name": "", "service_account_name": "../web"}, "not a valid name"},
		{body{"kubernetes_role_name": "", "generated_role_rules": "rules: []"}, "must have the key rules"},
		{body{"kubernetes_role_name": "", "generated_role_rules": "rules: [{verbs: [get], resourceName: [a]}]"}, "must have the key rules"},
		{body{"kubernetes_role_name": strings.Repeat("n", 64<<10)}, ""},
		{body{"kubernetes_role_name": strings.Repeat("n", 64<<10), "allowed_kubernetes_namespace_selector": `{"matchLabels":{"a":"b"}}`}, "more than 65536 bytes"},
		{body{"token_default_ttl": "2h"}, ""},
		{body{"token_default_ttl": "2h", "token_max_ttl": "2h"}, ""},
		{body{"token_default_ttl": "2h", "token_max_ttl": "119m"}, "must not be above"},
		{body{"unbound_tokens": true}, "requires service_account_name"},
		{body{"name_template": "fixed"}, "name_template is invalid"},
	} {
		role := body{"allowed_kubernetes_namespaces": "shop", "kubernetes_role_name": "view"}
		maps.Copy(role, c.change)
		m.Write("roles/r", role).Accepted(c.want)
		m.Delete("roles/r").OK()
	}
	m.Write("roles/web", `{"allowed_kubernetes_namespaces": "Shop", "kubernetes_role_type": "clusterROLE"}`).OK()
	m.Read("roles/web").Has("name=web", `allowed_kubernetes_namespaces=["shop"]`, "kubernetes_role_type=ClusterRole")
}

func TestObjectsGetNamesThatKubernetesAccepts(t *testing.T) {
	m, _ := newCluster(t)
	m.Write("roles/r", `{"allowed_kubernetes_namespaces": "shop", "kubernetes_role_name": "view", "name_template": "_{{.DisplayName}}.{{random 8}}_"}`).OK()
	m.Caller.DisplayName = "Az_09@x"
	if name := m.Write("creds/r", nil).Get("service_account_name"); !regexp.MustCompile(`^az-09-x-[a-z0-9]{8}$`).MatchString(name) {
		t.Errorf("got the name %s", name)
	}
	m.Caller.DisplayName = strings.Repeat("n", 250)
	m.Write("creds/r", nil).Invalid("the limit is 253")
}
