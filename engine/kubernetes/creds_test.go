package kubernetes

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testfault"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubeapi"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

const (
	podRules      = "rules: [{verbs: [get], resources: [pods]}]"
	generatedRole = `{"allowed_kubernetes_namespaces": "shop", "generated_role_rules": "` + podRules + `"}`
)

func wantNothingLeft(t *testing.T, s *testkubeapi.Server) {
	t.Helper()
	if got := s.Keys(); !slices.Equal(got, []string{webAccount}) {
		t.Errorf("got the objects %v, want only %s", got, webAccount)
	}
}

func tokenOf(s *testkubeapi.Server, r *testmount.Reply) (token testkubeapi.Token) {
	text := r.Get("service_account_token")
	s.Change(func() { token = s.Tokens[text] })
	return token
}

func TestATokenAndItsObjectsLiveAsLongAsTheLease(t *testing.T) {
	const rules, subject = `"rules":[{"resources":["pods"],"verbs":["get"]}]`, `"subjects":[{"kind":"ServiceAccount","name":"NAME","namespace":"shop"}]`
	for _, c := range []struct {
		role        body
		clusterWide bool
		want        map[string]string // a part of each object
	}{
		{body{"service_account_name": "web"}, false, map[string]string{"secrets/shop": `"annotations":{"owner":"ann"}`}},
		{body{"kubernetes_role_name": "view"}, false, map[string]string{
			"serviceaccounts/shop": `"labels":{"app.kubernetes.io/managed-by":"conclave","team":"a"}`, "rolebindings/shop": `"kind":"Role","name":"view"},` + subject}},
		{body{"generated_role_rules": podRules}, false, map[string]string{
			"serviceaccounts/shop": "", "roles/shop": rules, "rolebindings/shop": `"kind":"Role","name":"NAME"}`}},
		{body{"generated_role_rules": podRules, "kubernetes_role_type": "ClusterRole"}, false, map[string]string{
			"serviceaccounts/shop": "", "clusterroles": rules, "rolebindings/shop": `"kind":"ClusterRole","name":"NAME"}`}},
		{body{"kubernetes_role_name": "view", "kubernetes_role_type": "ClusterRole"}, true, map[string]string{
			"serviceaccounts/shop": "", "clusterrolebindings": `"kind":"ClusterRole","name":"view"},` + subject}},
	} {
		m, s := newCluster(t)
		maps.Copy(c.role, body{"allowed_kubernetes_namespaces": "*", "extra_labels": body{"team": "a"}, "extra_annotations": body{"owner": "ann"}})
		m.Write("roles/r", c.role).OK()
		r := m.Write("creds/r", body{"kubernetes_namespace": "shop", "cluster_role_binding": c.clusterWide}).Warns().
			Has("service_account_namespace=shop", "kubernetes_host="+s.URL, "revocable=true")
		m.Advance(59 * time.Minute).OK()
		created := slices.DeleteFunc(s.Keys(), func(key string) bool { return key == webAccount })
		for _, key := range created {
			at, got := strings.LastIndexByte(key, '/'), ""
			s.Change(func() { got = strings.ReplaceAll(testmount.JSON(s.Objects[key]), key[at+1:], "NAME") })
			if want, ok := c.want[key[:at]]; !ok || !strings.Contains(got, want) {
				t.Errorf("%v: got %s: %s, want %s", c.role, key, got, want)
			}
		}
		token := r.Get("service_account_token")
		if len(created) != len(c.want) || !s.Accepts(token) || tokenOf(s, r).Account != "serviceaccounts/shop/"+r.Get("service_account_name") {
			t.Errorf("%v: got the objects %v, and the token %+v", c.role, created, tokenOf(s, r))
		}
		if len(m.Irrevocable) > 0 {
			t.Errorf("%v: the token counts as irrevocable", c.role)
		}
		m.Renew(r.Intent).Invalid("cannot be renewed")
		m.Revoke(r.Intent).OK()
		if s.Accepts(token) {
			t.Errorf("%v: the token works after its revocation", c.role)
		}
		wantNothingLeft(t, s)
		m.Revoke(r.Intent).OK()
	}
}

func TestAnUnboundTokenSaysThatItCannotBeRevoked(t *testing.T) {
	m, s := newCluster(t)
	m.Write("roles/web", `{"unbound_tokens": true}`).Warns("cannot be revoked")
	m.Write("creds/web", `{"ttl": "599s"}`).Invalid("at least 10 minutes")
	r := m.Write("creds/web", `{"ttl": "10m"}`).Warns("unbound").Has("revocable=false")
	wantNothingLeft(t, s)
	if !slices.Equal(m.Irrevocable, []string{"unbound Kubernetes token 10m0s"}) {
		t.Errorf("got the irrevocable credentials %v", m.Irrevocable)
	}
	m.Delete("config").OK()
	m.Revoke(r.Intent).OK()
}

func TestATokenHasTheShortestOfItsTTLs(t *testing.T) {
	m, s := newCluster(t)
	for _, c := range []struct{ request, byDefault, role, mount, server, want time.Duration }{
		{want: time.Hour},
		{request: time.Minute, want: time.Minute},
		{byDefault: 2 * time.Hour, want: 2 * time.Hour},
		{request: 9 * time.Hour, byDefault: 2 * time.Hour, role: 3 * time.Hour, want: 3 * time.Hour},
		{request: 9 * time.Hour, role: 5 * time.Hour, mount: 4 * time.Hour, want: 4 * time.Hour},
		{request: 9 * time.Hour, server: 6 * time.Hour, want: 6 * time.Hour},
	} {
		m.Info.MaxTTL = c.mount
		s.Change(func() { s.MaxTTL = c.server })
		m.Write("roles/web", body{"token_default_ttl": c.byDefault.String(), "token_max_ttl": c.role.String()}).OK()
		r := m.Write("creds/web", body{"ttl": c.request.String()})
		if valid := tokenOf(s, r).Expires.Sub(m.Now()); valid != max(c.want, 10*time.Minute) || r.Intent.TTL != c.want || r.Intent.MaxTTL != c.want {
			t.Errorf("%+v: got a token of %v, and the lease %+v", c, valid, r.Intent)
		}
	}
	for _, spec := range []string{`{}`, `{"expirationSeconds": 0}`} {
		s.Fail("create serviceaccounts/token", 1,
			testfault.Body(`{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": `+spec+`, "status": {"token": "t"}}`))
		if got := m.Write("creds/web", nil).OK().Intent.TTL; got != time.Hour {
			t.Errorf("with the spec %s: got the TTL %v, want the requested one", spec, got)
		}
	}
}

func TestARequestMayChooseTheAudiences(t *testing.T) {
	m, s := newCluster(t)
	m.Write("roles/web", `{"token_default_audiences": "a,b"}`).OK()
	for sent, want := range map[string]string{"": "a b", "c": "c"} {
		if got := strings.Join(tokenOf(s, m.Write("creds/web", body{"audiences": sent})).Audiences, " "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestARequestStaysWithinItsRole(t *testing.T) {
	m, s := newCluster(t)
	s.Add("namespaces/dev", map[string]string{"stage": "dev"})
	const selector, denied = "matchLabels: {stage: dev}", "does not allow the namespace"
	for _, c := range []struct {
		namespaces, selector, kind, account, namespace string
		clusterWide                                    bool
		want                                           string
	}{
		{namespaces: "shop", namespace: "bank", want: denied},
		{namespaces: "shop,bank", namespace: "bank"},
		{namespaces: "shop,bank", want: "must name a namespace"},
		{namespaces: "*", want: "must name a namespace"},
		{namespaces: "*", namespace: "shop/../bank", want: "must name a namespace"},
		{namespaces: "shop", selector: selector, want: "must name a namespace"},
		{selector: selector, namespace: "dev"},
		{selector: selector, namespace: "bank", want: denied},
		{selector: "matchExpressions: [{key: stage, operator: DoesNotExist}]", namespace: "missing", want: denied},
		{namespaces: "*", namespace: "shop", clusterWide: true, want: "kubernetes_role_type=ClusterRole"},
		{namespaces: "*", namespace: "shop", kind: "ClusterRole", account: "web", clusterWide: true, want: "without service_account_name"},
		{namespaces: "shop", kind: "ClusterRole", clusterWide: true, want: "allowed_kubernetes_namespaces=*"},
	} {
		m.Write("roles/r", body{"allowed_kubernetes_namespaces": c.namespaces, "allowed_kubernetes_namespace_selector": c.selector, "kubernetes_role_type": c.kind,
			"service_account_name": c.account, "kubernetes_role_name": map[string]string{"": "view"}[c.account]}).OK()
		s.Actions()
		if r := m.Write("creds/r", body{"kubernetes_namespace": c.namespace, "cluster_role_binding": c.clusterWide}); r.Accepted(c.want) {
			m.Revoke(r.Has("service_account_namespace=" + c.namespace).Intent).OK()
		} else if got := s.Actions(); c.selector == "" && len(got) > 0 {
			t.Errorf("%+v: got the requests %v", c, got)
		}
		wantNothingLeft(t, s)
	}
	m.Write("creds/missing", nil).Invalid("no role of that name")
	m.Write("roles/web", body{"allowed_kubernetes_namespace_selector": selector}).OK()
	s.Fail("get namespaces", 1, testfault.Denied)
	m.Write("creds/web", `{"kubernetes_namespace": "dev"}`).Outside("get namespaces was denied")
}

func TestAFailedRequestLeavesNoObject(t *testing.T) {
	m, s := newCluster(t)
	m.Write("roles/r", generatedRole).OK()
	for _, action := range []string{"create secrets", "create serviceaccounts", "create roles", "create rolebindings", "create serviceaccounts/token"} {
		for _, fault := range []testfault.Fault{testfault.Denied, testfault.Failed, testfault.Truncated, testfault.Empty} {
			s.Fail(action, 1, fault)
			if action != "create secrets" {
				m.Write("creds/r", nil).Outside(map[testfault.Fault]string{testfault.Denied: action + " was denied", testfault.Failed: action + " failed"}[fault])
			} else if r := m.Write("creds/web", nil); strings.Contains(r.Err.Error(), "unbound_tokens=true") != (fault == testfault.Denied) {
				t.Errorf("%+v: got %v", fault, r.Err)
			}
			m.Advance(time.Minute).OK()
			wantNothingLeft(t, s)
		}
	}
	s.Fail("create serviceaccounts/token", 1, testfault.Body(`{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest"}`))
	m.Write("creds/r", nil).Outside("returned no token")
	ctx, cancel := context.WithCancel(t.Context())
	m.Context = ctx
	s.Inject(func(string) testfault.Fault { cancel(); return testfault.Slow })
	m.Write("creds/r", nil).Outside("does not respond in time")
}

func TestThrottledRequestsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, s := newCluster(t)
		s.Fail("", 1, testfault.Throttled)
		m.Write("creds/web", nil).OK()
		if got, want := s.Actions(), []string{"create secrets", "create secrets", "create serviceaccounts/token"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestARevocationTriesEveryObjectAndReportsTheFirstFailure(t *testing.T) {
	m, s := newCluster(t)
	m.Write("roles/r", generatedRole).OK()
	r := m.Write("creds/r", nil).OK()
	for _, fault := range []testfault.Fault{testfault.Empty, testfault.Null, testfault.Body(`{"kind": "Status", "apiVersion": 1}`)} {
		s.Fail("", -1, fault)
		m.Revoke(r.Intent).Outside("Kubernetes")
	}
	s.Fail("", 2, testfault.Denied)
	m.Revoke(r.Intent).Outside("delete serviceaccounts was denied")
	if len(s.Keys()) != 3 {
		t.Errorf("got the objects %v, want all but the binding", s.Keys())
	}
	m.Revoke(r.Intent).OK()
	wantNothingLeft(t, s)
	m.Revoke(&engine.Intent{Undo: []byte("{")}).Fails("damaged")
}

func TestATokenOfAnotherAPIServerIsNotReportedAsRevoked(t *testing.T) {
	m, s := newCluster(t)
	m.Write("roles/r", generatedRole).OK()
	r := m.Write("creds/r", `{"ttl": "1m"}`).OK()
	other := testkubeapi.New(t, m.Now, "shop")
	m.Write("config", other.Config()).OK()
	m.Advance(10 * time.Minute).OK()
	m.Revoke(r.Intent).Outside("the token is from " + s.URL)
	other.Add("serviceaccounts/shop/"+r.Get("service_account_name"), nil) // the same cluster at another address
	m.Revoke(r.Intent).OK()
	m.Advance(time.Minute).OK()
	m.Revoke(r.Intent).OK()
}
