package deploy

import (
	"errors"
	"flag"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/conclave-secrets/conclave/internal/testkubernetes"
)

var update = flag.Bool("update", false, "write kubernetes/conclave.yaml from the chart")

const (
	manifests = "kubernetes/conclave.yaml"
	preface   = "# Three nodes in the namespace conclave; see docs/helm.md. \"make generate\" makes this file from the chart.\n"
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

// The plain manifests are what the chart makes.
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

// A mistake in the values is refused, and names the value.
func TestWrongValues(t *testing.T) {
	for set, want := range map[string]string{"replicas=2": "replicas", "unseal.keysecret=key": "keysecret", "antiAffinity=soft": "antiAffinity"} {
		if _, err := render(t, "conclave", "helm/conclave", "--set", set); err == nil || !strings.Contains(strings.SplitN(err.Error(), "\n", 2)[1], want) {
			t.Errorf("--set %s: %v", set, err)
		}
	}
}

// podOf is the first pod that Kubernetes makes of the StatefulSet.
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

// The API server takes all objects without a warning, and the pods under the strictest standard of security.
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
		if _, err := k.Try(t, text, create...); err != nil { // for real, because a pod needs its service account
			t.Fatalf("%s: %v", name, err)
		}
		if _, err := k.Try(t, podOf(t, text), try...); err != nil {
			t.Errorf("a pod of %s: %v", name, err)
		}
	}
	// The server does look.
	for from, wrong := range map[string]struct{ to, says string }{
		"readOnlyRootFilesystem": {"readOnlyRootFileSystem", "unknown field"},
		"runAsNonRoot: true":     {"runAsNonRoot: false", "violates PodSecurity"},
	} {
		if _, err := k.Try(t, strings.Replace(podOf(t, string(plain)), from, wrong.to, 1), try...); err == nil || !strings.Contains(err.Error(), wrong.says) {
			t.Errorf("a pod with %s: %v", wrong.to, err)
		}
	}
}
