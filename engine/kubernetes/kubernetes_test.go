package kubernetes

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// The tests against kube-apiserver and Vault are in internal/e2e/differential.

var stocked = enginetest.RouteOptions{Prepare: func(t testing.TB, store *enginetest.Store) {
	tx := store.Begin(enginetest.Mount)
	if err := engine.PutJSON(tx, configPath, config{settings{Host: "https://127.0.0.1:1"}, "token"}); err != nil {
		t.Fatal(err)
	}
	if err := roles.Put(tx, "app", &role{Namespaces: engine.Strings{"shop"}, RoleType: kindClusterRole, RoleName: "view"}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}}

func TestRoutes(t *testing.T) {
	const read, list, write, remove = engine.VerbRead, engine.VerbList, engine.VerbWrite, engine.VerbDelete
	ask := enginetest.Asking
	enginetest.TestRoutes(t, New(), stocked,
		ask(read, "config", ""), ask(write, "config", `{"kubernetes_host": "127.0.0.1:2"}`), ask(remove, "config", ""),
		ask(list, "roles", ""), ask(read, "roles/app", ""), ask(remove, "roles/app", ""),
		ask(write, "roles/new", `{"allowed_kubernetes_namespaces": "*", "service_account_name": "web"}`),
		ask(write, "creds/app", ""), ask(write, "creds/app", `{"kubernetes_namespace": "other"}`))
}

// A request or a misspelt role must not grant more than the role's author has meant.
func TestNothingWidensARole(t *testing.T) {
	for _, c := range [][2]string{
		{"creds/app", `{"kubernetes_namespace": "kube-system"}`},
		{"creds/app", `{"cluster_role_binding": true}`},
		{"roles/app", `{"allowed_kubernetes_namespace_selector": "{}"}`},
		{"roles/new", `{"allowed_kubernetes_namespaces": "a", "generated_role_rules": "rules: [{resources: [secrets], resourceName: [a]}]"}`},
	} {
		store := enginetest.NewStore(time.Unix(1<<30, 0))
		stocked.Prepare(t, store)
		if err := enginetest.Answer(store, New(), stocked, enginetest.Asking(engine.VerbWrite, c[0], c[1])); err == nil {
			t.Errorf("%s is accepted", c)
		}
	}
}
