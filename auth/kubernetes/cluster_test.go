package kubernetes

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Logins and renewals at a real API server, with each kind of reviewer.
func TestCluster(t *testing.T) {
	if testenv.Short(t) {
		t.Skip("it starts an API server")
	}
	k := testkubernetes.Start(t)
	create := func(path, object string) { k.Must(t, http.MethodPost, path, object) }
	remove := func(path string) { k.Must(t, http.MethodDelete, path, "") }
	const shop = "/api/v1/namespaces/shop/"
	create("/api/v1/namespaces", `{"metadata":{"name":"shop","labels":{"team":"red"}}}`)
	const web = `{"metadata":{"name":"web","annotations":{"` + annotationPrefix + `tier":"front","` + annotationPrefix +
		`service_account_name":"db","` + annotationPrefix + `role":"admin","` +
		annotationPrefix + `role_name":"admin"}}}`
	const pod = `{"metadata":{"name":"web-1"},"spec":{"serviceAccountName":"web","containers":[{"name":"web","image":"web"}]}}`
	create(shop+"serviceaccounts", web)
	create(shop+"pods", pod)
	create("/apis/rbac.authorization.k8s.io/v1/clusterroles",
		`{"metadata":{"name":"look"},"rules":[{"apiGroups":[""],"resources":["serviceaccounts","pods","namespaces","secrets"],"verbs":["get"]}]}`)
	full, reviewer := k.Account(t, "shop", "full", "system:auth-delegator", "look"), k.Account(t, "shop", "reviewer", "system:auth-delegator")
	k.AwaitRight(t, "shop", "full", "get", "pods")
	k.AwaitRight(t, "shop", "reviewer", "create", testkubernetes.Reviews)
	powerless := k.Account(t, "shop", "powerless")
	ofPod, ofAccount := k.Token(t, "shop", "web", "Pod/web-1", "conclave"), k.Token(t, "shop", "web", "", "conclave", "second")

	own := Pod{API: k.Address(), Dir: t.TempDir()}
	for name, text := range map[string]string{"token": full, "ca.crt": k.Authority} {
		testserver.Need(t, os.WriteFile(filepath.Join(own.Dir, name), []byte(text), 0o600))
	}
	b, dice := New(time.Now, own), authtest.Dice(1)
	m := authtest.NewMount(t, b, nil)
	configure := func(f fields) {
		t.Helper()
		f["kubernetes_host"] = k.Address()
		for _, act := range m.Must(t, dice, write(t, "config", f)).Before {
			testserver.Need(t, act(t.Context()))
		}
	}
	as := func(token string) fields {
		return fields{"token_reviewer_jwt": token, "kubernetes_ca_cert": k.Authority, "disable_local_ca_jwt": true}
	}
	renewal := func(what string, l *engine.Login, kind, words string) {
		t.Helper()
		wants(t, "a renewal "+what, renew(t, m, b, l), kind, words)
	}
	m.Must(t, dice, authtest.Write("role/web", webRole), authtest.Write("role/web", `{"token_sharing":"pod"}`),
		authtest.Write("role/any", `{"bound_service_account_names":"*","bound_service_account_namespaces":"sh*"}`),
		authtest.Write("role/red", `{"bound_service_account_names":"web","bound_service_account_namespace_selector":"matchLabels: {team: red}"}`))

	configure(as(""))
	wants(t, "a client that reviews itself", try(m, login("any", reviewer)), "ok", "")
	wants(t, "a client that may not", try(m, login("any", powerless)), "denied", "system:auth-delegator")
	wants(t, "a client whose token is not for the API server", try(m, login("any", ofPod)), "denied", "audience")
	configure(as(powerless))
	wants(t, "a reviewer without the right", try(m, login("web", ofPod)), "unavailable", "system:auth-delegator")

	configure(as(reviewer))
	inPod, outside := m.Must(t, dice, login("web", ofPod)).Login, m.Must(t, dice, login("web", ofAccount)).Login
	if shown := authtest.Data(t, m.Must(t, dice, authtest.Read("config"))); strings.Contains(fmt.Sprint(shown), reviewer) ||
		shown["token_reviewer_jwt_set"] != true {
		t.Error("the config shows the reviewer's token, or not that there is one")
	}
	wants(t, "a token for the API server", try(m, login("web", k.Token(t, "shop", "web", ""))), "denied", "")
	said, err := jose.Unverified(ofPod)
	testserver.Need(t, err)
	wants(t, "the same claims from another cluster", try(m, login("web", signer.Token(t, said))), "denied", "")
	wants(t, "a selector that the reviewer cannot check", try(m, login("red", ofPod)), "denied", "")
	if !keepsExpiry(t, m, b, inPod) {
		t.Error("a renewal that the reviewer cannot check extends the token")
	}

	configure(fields{"use_annotations_as_alias_metadata": true}) // by the node's own token
	red := m.Must(t, dice, login("red", ofPod)).Login
	if v := red.Vouched; v["tier"] != "front" || v[keyName] != "web" || v["role"] != "" || red.Metadata["role"] != "red" {
		t.Errorf("with annotations: %v and %v", v, red.Metadata)
	}
	renewal("in a selected namespace", red, "ok", "")
	k.Must(t, http.MethodPut, "/api/v1/namespaces/shop", `{"metadata":{"name":"shop","labels":{"team":"blue"}}}`)
	renewal("after the label has changed", red, "invalid", "labels")

	configure(fields{"disable_token_review": true, "issuer": testkubernetes.Issuer, "renew_unchecked": true})
	wants(t, "offline by the cluster's key set", try(m, login("web", ofPod)), "ok", "")
	wants(t, "offline, of another cluster", try(m, login("web", signer.Token(t, said))), "denied", "")
	create(shop+"secrets", `{"metadata":{"name":"held"}}`)
	ofSecret := m.Must(t, dice, login("web", k.Token(t, "shop", "web", "Secret/held", "conclave"))).Login
	renewal("while the secret exists", ofSecret, "ok", "")
	remove(shop + "secrets/held")
	renewal("after the secret is gone", ofSecret, "invalid", "the secret that")

	// GHSA-gf3j-hm38-jhh5: a token was renewed after its account had gone.
	configure(as(full))
	if keepsExpiry(t, m, b, inPod) {
		t.Error("a checked renewal does not extend the token")
	}
	remove(shop + "pods/web-1")
	renewal("after the pod is gone", inPod, "invalid", "the pod that")
	create(shop+"pods", pod)
	renewal("for a new pod of that name", inPod, "invalid", "the pod that")
	renewal("of a token without a pod", outside, "ok", "")
	unused := k.Token(t, "shop", "web", "", "conclave", "third")
	remove(shop + "serviceaccounts/web")
	renewal("after the account is gone", outside, "invalid", "the serviceaccount that")
	create(shop+"serviceaccounts", web)
	renewal("for a new account of that name", outside, "invalid", "the serviceaccount that")
	again := login("web", k.Token(t, "shop", "web", "", "conclave"))
	testwait.Until(t, "the new account logs in", func() bool { return try(m, again) == nil })
	fresh := m.Must(t, dice, again).Login
	if fresh.Alias == outside.Alias || fresh.Shared == outside.Shared {
		t.Errorf("the new account is taken for the old one: %+v", fresh)
	}
	wants(t, "a token of the old account", try(m, login("web", unused)), "denied", "")

	configure(with(as(full), "kubernetes_ca_cert", josetest.NewIssuer(t).CA()))
	renewal("at a cluster with a new authority", fresh, "unavailable", "was rebuilt")
	configure(as(full))
	testserver.Need(t, k.Kill())
	renewal("while the API server is down", fresh, "unavailable", "is unavailable")
}
