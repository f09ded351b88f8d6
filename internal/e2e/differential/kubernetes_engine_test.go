package differential

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

func TestKubernetesEngine(t *testing.T) {
	t.Parallel()
	p, k := newPair(t), testkubernetes.Start(t)
	s := p.conclave
	k.Must(t, "POST", "/api/v1/namespaces", `{"metadata": {"name": "conclave"}}`)
	k.Must(t, "POST", "/api/v1/namespaces", `{"metadata": {"name": "shop", "labels": {"team": "shop"}}}`)
	jwt := k.Account(t, "conclave", "engine", "cluster-admin")
	k.Account(t, "shop", "web")
	k.AwaitRight(t, "conclave", "engine", "create", "secrets")
	p.write("sys/mounts/kubernetes", object{"type": "kubernetes"})
	p.write("kubernetes/config", object{"kubernetes_host": "https://" + k.Address(), "kubernetes_ca_cert": k.Authority, "service_account_jwt": jwt,
		"disable_local_ca_jwt": true})
	p.same("GET", "kubernetes/config", nil, "kubernetes_host", "kubernetes_ca_cert", "service_account_jwt", "disable_local_ca_jwt")
	valid := func(token string) bool {
		var review struct{ Status struct{ Authenticated bool } }
		if err := json.Unmarshal(k.Must(t, "POST", "/apis/authentication.k8s.io/v1/tokenreviews",
			fmt.Sprintf(`{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": {"token": %q}}`, token)), &review); err != nil {
			t.Fatal(err)
		}
		return review.Status.Authenticated
	}
	const rules = "rules:\n- apiGroups: ['']\n  resources: [configmaps]\n  verbs: [list]\n"
	var issued []response
	for name, c := range map[string]struct{ role, request object }{
		"account": {object{"allowed_kubernetes_namespaces": "shop", "service_account_name": "web", "token_default_ttl": "20m"}, object{}},
		"existing": {object{"allowed_kubernetes_namespaces": "*", "kubernetes_role_type": "clusterrole", "kubernetes_role_name": "cluster-admin"},
			object{"kubernetes_namespace": "shop", "cluster_role_binding": true, "ttl": "1h"}},
		"rules": {object{"allowed_kubernetes_namespace_selector": `{"matchLabels": {"team": "shop"}}`, "generated_role_rules": rules, "token_max_ttl": "2h",
			"extra_labels": object{"a": "b"}}, object{"kubernetes_namespace": "shop", "ttl": "3h"}},
	} {
		p.write("kubernetes/roles/"+name, c.role)
		p.same("GET", "kubernetes/roles/"+name, nil, "name", "kubernetes_role_type", "generated_role_rules", "token_default_ttl", "token_max_ttl")
		vault, conclave := p.same("POST", "kubernetes/creds/"+name, c.request, "service_account_namespace")
		if !conclave.ok() || vault.LeaseDuration != conclave.LeaseDuration || !valid(conclave.text("service_account_token")) {
			t.Fatalf("%s: the lease lasts %d s at Vault, %d s at Conclave, or the token is invalid %v",
				name, vault.LeaseDuration, conclave.LeaseDuration, conclave.Errors)
		}
		issued = append(issued, conclave)
	}
	p.same("POST", "kubernetes/creds/account", object{"kubernetes_namespace": "conclave"})
	p.same("POST", "kubernetes/creds/rules", object{"kubernetes_namespace": "conclave"})
	p.same("POST", "kubernetes/creds/rules", object{"kubernetes_namespace": "shop", "cluster_role_binding": true})
	p.same("POST", "kubernetes/roles/bad", object{"allowed_kubernetes_namespaces": "*", "service_account_name": "a", "kubernetes_role_name": "b"})
	s.rejects("kubernetes/roles/bad", object{"allowed_kubernetes_namespace_selector": "matchLabel: {a: b}", "service_account_name": "a"}, "label selector")

	s.write("sys/policies/acl/deployers", object{"policy": `path "kubernetes/creds/account" { capabilities = ["update"] }`})
	s.write("identity/group", object{"name": "deployers", "policies": "deployers"})
	if got := p.printed("access", "/kubernetes/creds/account", "--format", "json"); !strings.Contains(got, "deployers") {
		t.Errorf("the access review omits those who get tokens with a write:\n%s", got)
	}

	config := filepath.Join(t.TempDir(), "kubeconfig")
	if err := os.WriteFile(config, []byte(p.printed("secrets", "kubernetes", "kubeconfig", "rules", "--kubernetes-namespace", "shop")), 0o600); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the kubeconfig lists config maps", func() bool {
		_, err := k.Try(t, "", "--kubeconfig", config, "get", "configmaps")
		return err == nil
	})
	if _, err := k.Try(t, "", "--kubeconfig", config, "get", "secrets"); err == nil {
		t.Error("the token exceeds its rules")
	}
	got := p.printed("run", "/kubernetes/creds/rules?kubernetes_namespace=shop", "--", "/bin/sh", "-c", "echo $KUBE_NAMESPACE $KUBE_TOKEN")
	if !strings.HasPrefix(got, "shop ey") {
		t.Errorf("run sets %.10s", got)
	}
	token := filepath.Join(t.TempDir(), "token")
	ca := filepath.Join(t.TempDir(), "ca")
	for name, text := range map[string]string{token: jwt + "\n", ca: k.Authority} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.printed("setup", "kubernetes-tokens", "--host", "https://"+k.Address(), "--ca", "@"+ca, "--jwt", "@"+token, "--kubernetes-namespace", "shop",
		"--name", "deploy", "--path", "guided")
	p.printed("setup", "kubernetes-tokens", "--edit", "deploy", "--jwt", "@"+token, "--cluster-role", "edit")
	if got := s.read("guided/roles/deploy").text("kubernetes_role_name"); got != "edit" {
		t.Errorf("the edited role has %s", got)
	}

	// The service account is created, and its role is rejected.
	s.write("kubernetes/roles/broken", object{"allowed_kubernetes_namespaces": "shop", "generated_role_rules": `{"rules": [{"resources": ["pods"]}]}`})
	s.rejects("kubernetes/creds/broken", nil, "create roles was rejected")
	s.write("sys/leases/revoke-prefix/kubernetes/creds", nil)
	testwait.Until(t, "all objects are deleted", func() bool {
		return strings.TrimSpace(k.Kubectl(t, "", "get", "serviceaccounts,secrets,roles,rolebindings,clusterroles,clusterrolebindings", "-A", "-o", "name",
			"-l", "app.kubernetes.io/managed-by=conclave")) == ""
	})
	for _, r := range issued { // the API server caches a valid token for ten seconds
		testwait.Until(t, "the revoked token is invalid", func() bool { return !valid(r.text("service_account_token")) })
	}
}
