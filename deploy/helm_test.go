package deploy

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
)

var update = flag.Bool("update", false, "write kubernetes/conclave.yaml from the chart")

const (
	manifests = "kubernetes/conclave.yaml"
	preface   = "# Three nodes in the namespace conclave; see docs/operations/helm.md. \"make generate\" makes this file from the chart.\n"
)

func render(t *testing.T, args ...string) (string, error) {
	t.Helper()
	return testkubernetes.Helm(t, "", append([]string{"template", "--namespace", "conclave", "--kube-version", "1.30.0"}, args...)...)
}

func mustRender(t *testing.T, release string, args ...string) string {
	t.Helper()
	text, err := render(t, append([]string{release, "helm/conclave"}, args...)...)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

type object = map[string]any

func objectsOf(t *testing.T, text string) (all []object) {
	t.Helper()
	for documents := yaml.NewDecoder(strings.NewReader(text)); ; {
		var one object
		if err := documents.Decode(&one); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, one)
	}
}

// The plain manifests match the chart's output.
func TestManifests(t *testing.T) {
	made := mustRender(t, "conclave", "--set", "unseal.keySecret=conclave-unseal")
	if *update {
		if err := os.WriteFile(manifests, []byte(preface+made), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	kept, err := os.ReadFile(manifests)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(objectsOf(t, string(kept)), objectsOf(t, made)); diff != "" {
		t.Errorf("%s is not what the chart makes; run 'make generate':\n%s", manifests, diff)
	}
}

// An invalid value is rejected, and the error names it.
func TestWrongValues(t *testing.T) {
	for set, want := range map[string]string{"replicas=2": "replicas", "unseal.keysecret=key": "keysecret", "antiAffinity=soft": "antiAffinity"} {
		if _, err := render(t, "conclave", "helm/conclave", "--set", set); err == nil || !strings.Contains(strings.SplitN(err.Error(), "\n", 2)[1], want) {
			t.Errorf("--set %s: %v", set, err)
		}
	}
}

// podOf returns the first pod that Kubernetes creates from the StatefulSet.
func podOf(t *testing.T, text string) string {
	t.Helper()
	all := objectsOf(t, text)
	set := all[slices.IndexFunc(all, func(o object) bool { return o["kind"] == "StatefulSet" })]
	pod := set["spec"].(object)["template"].(object)
	pod["apiVersion"], pod["kind"] = "v1", "Pod"
	name := set["metadata"].(object)["name"].(string) + "-0"
	pod["metadata"].(object)["name"], pod["metadata"].(object)["namespace"] = name, "conclave"
	spec := pod["spec"].(object)
	spec["hostname"], spec["subdomain"] = name, set["spec"].(object)["serviceName"]
	spec["volumes"] = append(spec["volumes"].([]any), object{"name": "data", "persistentVolumeClaim": object{"claimName": "data-" + name}})
	out, err := yaml.Marshal(pod)
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// The API server accepts all objects without a warning, and the pods under the strictest Pod Security Standard.
func TestAPIServerTakesTheChart(t *testing.T) {
	plain, err := os.ReadFile(manifests)
	if err != nil {
		t.Fatal(err)
	}
	variants := map[string]string{
		"the manifests":              string(plain),
		"all values and a long name": mustRender(t, strings.Repeat("long-", 10)+"one", "--values", "testdata/all-values.yaml"),
	}
	k := testkubernetes.Start(t)
	k.Kubectl(t, `{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "conclave",
		"labels": {"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted"}}}`, "create", "--filename", "-")
	create := []string{"create", "--validate=strict", "--warnings-as-errors", "--filename", "-"}
	try := append(slices.Clone(create), "--dry-run=server")
	for name, text := range variants {
		if _, err := k.Try(t, text, create...); err != nil { // not a dry run, because a pod needs its service account
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := k.Try(t, podOf(t, text), try...); err != nil {
			t.Errorf("a pod of %s: %v", name, err)
		}
	}
	// Check that the server does enforce it.
	for from, wrong := range map[string]struct{ to, says string }{
		"readOnlyRootFilesystem": {"readOnlyRootFileSystem", "unknown field"},
		"runAsNonRoot: true":     {"runAsNonRoot: false", "violates PodSecurity"},
	} {
		if _, err := k.Try(t, strings.Replace(podOf(t, string(plain)), from, wrong.to, 1), try...); err == nil || !strings.Contains(err.Error(), wrong.says) {
			t.Errorf("a pod with %s: %v", wrong.to, err)
		}
	}
}

// withValues renders the chart with a file of values, and returns its objects by kind. Duplicate keys fail to decode.
func withValues(t *testing.T, values string) map[string]object {
	t.Helper()
	text, err := testkubernetes.Helm(t, values, "template", "conclave", "helm/conclave", "--kube-version", "1.30.0", "--values", "-")
	if err != nil {
		t.Fatal(err)
	}
	byKind := map[string]object{}
	for _, o := range objectsOf(t, text) {
		byKind[o["kind"].(string)] = o
	}
	return byKind
}

// at follows keys into an object. Of a list it takes the first item.
func at(value any, keys ...string) any {
	for _, key := range keys {
		if list, ok := value.([]any); ok {
			value = list[0]
		}
		value = value.(object)[key]
	}
	return value
}

// Kubernetes restarts pods when their template changes.
func TestReplicasRestartNoPod(t *testing.T) {
	three, five := withValues(t, "replicas: 3"), withValues(t, "replicas: 5")
	if diff := cmp.Diff(at(three["StatefulSet"], "spec", "template"), at(five["StatefulSet"], "spec", "template")); diff != "" {
		t.Errorf("the template depends on replicas:\n%s", diff)
	}
	if got := at(five["ConfigMap"], "data", "join-addresses").(string); strings.Count(got, ":8210") != 5 {
		t.Errorf("five pods join at %s", got)
	}
}

func TestUserValuesReplaceOurs(t *testing.T) {
	all := withValues(t, `
podLabels: {app.kubernetes.io/name: mine, app.kubernetes.io/version: mine}
podAnnotations: {prometheus.io/scrape: false, prometheus.io/port: null}
podSecurityContext: {runAsNonRoot: false, fsGroupChangePolicy: Always}
extraEnv: [{name: POD_IP, value: mine}, {name: CONCLAVE_API_ADVERTISE, value: "mine:1"}]
extraVolumes: [{name: tmp, emptyDir: {}}]
extraVolumeMounts: [{name: tmp, mountPath: /tmp, subPath: mine}]
unseal: {keySecret: key}
config: |
  # node_name = "a comment"
  metrics { address = "0.0.0.0:9102" }
  unseal {
    second { key_file = "/another}provider" }
  }
  peer {
    advertise = "mine:2"
  }`)
	pod := at(all["StatefulSet"], "spec", "template")
	container := at(pod, "spec", "containers")
	with := func(list any, key, value string) (found []any) {
		return slices.DeleteFunc(slices.Clone(list.([]any)), func(item any) bool { return at(item, key) != value })
	}
	for what, pair := range map[string][2]any{
		"label":            {at(pod, "metadata", "labels", "app.kubernetes.io/version"), "mine"},
		"selector":         {at(all["StatefulSet"], "spec", "selector", "matchLabels", "app.kubernetes.io/name"), "mine"},
		"annotation":       {at(pod, "metadata", "annotations", "prometheus.io/scrape"), "false"},
		"null annotation":  {at(pod, "metadata", "annotations", "prometheus.io/port"), nil},
		"security context": {at(pod, "spec", "securityContext", "runAsNonRoot"), false},
		"variable":         {with(at(container, "env"), "name", "POD_IP"), []any{object{"name": "POD_IP", "value": "mine"}}},
		"volume":           {with(at(pod, "spec", "volumes"), "name", "tmp"), []any{object{"name": "tmp", "emptyDir": object{}}}},
		"mount":            {with(at(container, "volumeMounts"), "mountPath", "/tmp"), []any{object{"name": "tmp", "mountPath": "/tmp", "subPath": "mine"}}},
	} {
		if !cmp.Equal(pair[0], pair[1]) {
			t.Errorf("%s: got %v, want %v", what, pair[0], pair[1])
		}
	}
	args := fmt.Sprint(at(container, "args"))
	for flag, want := range map[string]bool{"api-advertise": false, "metrics-address": false, "peer-advertise": false,
		"peer-address": true, "node-name": true, "unseal-key-file": true} {
		if got := strings.Contains(args, "--"+flag+"="); got != want {
			t.Errorf("the chart sets --%s: %v, want %v", flag, got, want)
		}
	}
}

func TestPodMonitor(t *testing.T) {
	all := withValues(t, "metrics: {podMonitor: {enabled: true, labels: {release: prometheus}}}")
	monitor, pod := all["PodMonitor"], at(all["StatefulSet"], "spec", "template")
	if diff := cmp.Diff(at(all["StatefulSet"], "spec", "selector"), at(monitor, "spec", "selector")); diff != "" {
		t.Errorf("it selects other pods:\n%s", diff)
	}
	port := at(monitor, "spec", "podMetricsEndpoints", "port")
	if !slices.ContainsFunc(at(pod, "spec", "containers", "ports").([]any), func(p any) bool { return at(p, "name") == port }) {
		t.Errorf("the pods have no port %v", port)
	}
	if at(monitor, "metadata", "labels", "release") != "prometheus" || at(pod, "metadata", "annotations", "prometheus.io/scrape") != nil {
		t.Errorf("it lacks its label, or the pods are scraped twice: %v, %v", monitor["metadata"], at(pod, "metadata"))
	}
}

// A parent chart has three clusters under aliases, each with a condition, and global values.
func TestSubchart(t *testing.T) {
	parent := t.TempDir()
	chart := "apiVersion: v2\nname: parent\nversion: 1.0.0\ndependencies:\n"
	for _, alias := range []string{"first", "second", "unused"} {
		chart += fmt.Sprintf("  - {name: conclave, version: '*', alias: %s, condition: %[1]s.enabled}\n", alias)
	}
	values := "{global: {team: a}, first: {enabled: true}, second: {enabled: true, fullnameOverride: vault}, unused: {enabled: false}}"
	if err := errors.Join(os.CopyFS(filepath.Join(parent, "charts", "conclave"), os.DirFS("helm/conclave")),
		os.WriteFile(filepath.Join(parent, "Chart.yaml"), []byte(chart), 0o600), os.WriteFile(filepath.Join(parent, "values.yaml"),
			[]byte(values), 0o600)); err != nil {
		t.Fatal(err)
	}
	text, err := render(t, "shop", parent)
	if err != nil {
		t.Fatal(err)
	}
	selected := map[any]any{}
	for _, o := range objectsOf(t, text) {
		if o["kind"] == "StatefulSet" {
			selected[at(o, "metadata", "name")] = at(o, "spec", "selector", "matchLabels", "app.kubernetes.io/name")
		}
	}
	if diff := cmp.Diff(map[any]any{"shop-first": "first", "vault": "second"}, selected); diff != "" {
		t.Errorf("the StatefulSets and what they select:\n%s", diff)
	}
}

// A standby site's pods need a join token to start, look for the cluster in both sites, and admit the other site's nodes.
func TestStandbySite(t *testing.T) {
	const site = "site: {name: dr, join: ['main:8210'], domain: dr.example}\n"
	all := withValues(t, site+"replicas: 1\njoinSecret: invitation\nnetworkPolicy: {enabled: true, sites: [{ipBlock: {cidr: 10.1.0.0/16}}]}")
	pod := at(all["StatefulSet"], "spec", "template", "spec")
	volumes := at(pod, "volumes").([]any)
	for what, pair := range map[string][2]any{
		"addresses": {at(all["ConfigMap"], "data", "join-addresses"), "conclave-0.dr.example:8210,main:8210"},
		"token": {at(volumes[slices.IndexFunc(volumes, func(v any) bool { return at(v, "name") == "join" })], "secret"),
			object{"secretName": "invitation", "items": []any{object{"key": "token", "path": "token"}}, "defaultMode": 288}},
		"peers": {at(all["NetworkPolicy"], "spec", "ingress", "from"),
			[]any{object{"podSelector": at(all["StatefulSet"], "spec", "selector")}, object{"ipBlock": object{"cidr": "10.1.0.0/16"}}}},
	} {
		if !cmp.Equal(pair[0], pair[1]) {
			t.Errorf("%s: got %v, want %v", what, pair[0], pair[1])
		}
	}
	for values, want := range map[string]string{"site: {join: ['main:8210']}": "needs site.name", "site: {name: a--b}": "name",
		"site: {name: dr, join: [main]}": "join", site + "networkPolicy: {enabled: true}": "needs networkPolicy.sites"} {
		_, err := testkubernetes.Helm(t, values, "template", "conclave", "helm/conclave", "--kube-version", "1.30.0", "--values", "-")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", values, err)
		}
	}
}

// Tools that compare rendered charts would otherwise show a change that no upgrade makes.
func TestRenderedUpgradeKeepsCompression(t *testing.T) {
	if text := mustRender(t, "conclave", "--is-upgrade"); !strings.Contains(text, `audit-compress: "true"`) {
		t.Error("helm template --is-upgrade shows compression as off")
	}
}

// A service mesh would read the port's TLS as plain HTTP/2, so the protocol is declared only for a gateway.
func TestGRPCPortDeclaresHTTP2ForAGateway(t *testing.T) {
	const declared = `port: 8210, targetPort: api, appProtocol: "kubernetes.io/h2c"`
	if text := mustRender(t, "conclave", "--set", "gateway.host=a.example.org,gateway.parentRefs[0].name=public"); !strings.Contains(text, declared) {
		t.Errorf("with a gateway, the chart lacks %s", declared)
	}
	if strings.Contains(mustRender(t, "conclave"), "appProtocol") {
		t.Error("without a gateway, the chart declares a protocol")
	}
}
