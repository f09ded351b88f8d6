package process_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/secretsmanager"
	"github.com/aws/aws-sdk-go-v2/service/ssm"
	ssmtypes "github.com/aws/aws-sdk-go-v2/service/ssm/types"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testmoto"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testvalues"
)

// A roundTrip is a node with the connections aws, to moto, and k8s.
type roundTrip struct {
	*machine
	aws        aws.Config
	kubernetes *testkubernetes.Server
	writes     atomic.Int64 // that the node has sent to moto
	seeds      int          // each gives one secret in each store
}

// Whatever a store holds, importing it and syncing it back writes nothing there.
func TestImportThenSync(t *testing.T) {
	t.Parallel()
	moto := testmoto.Start(t)
	r := &roundTrip{aws: moto.Config(moto.Admin), kubernetes: testkubernetes.Start(t), seeds: testenv.Seeds(t, 25)}
	r.machine = newMachine(t, 1, "")
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		_, operation, _ := strings.Cut(q.Header.Get("X-Amz-Target"), ".")
		if !slices.ContainsFunc([]string{"Get", "BatchGet", "List", "Describe"}, func(verb string) bool { return strings.HasPrefix(operation, verb) }) && operation != "" {
			r.writes.Add(1)
		}
		httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: moto.Address()}).ServeHTTP(w, q)
	}))
	t.Cleanup(proxy.Close)
	r.root.input(moto.Admin.Secret).shows("connection write aws --type aws --region us-east-1 --url " + proxy.URL + " --access-key-id " + moto.Admin.ID + " --secret-access-key -")
	r.kubernetes.Must(t, http.MethodPost, "/apis/rbac.authorization.k8s.io/v1/clusterroles",
		`{"metadata":{"name":"sync"},"rules":[{"apiGroups":[""],"resources":["secrets"],"verbs":["list","get","create","patch","delete"]}]}`)
	r.file("token", r.kubernetes.Account(t, "default", "conclave", "sync"))
	r.file("k8s.pem", r.kubernetes.Authority)
	r.kubernetes.AwaitRight(t, "default", "conclave", "patch", "secrets")
	r.root.shows("connection write k8s --type kubernetes --url https://" + r.kubernetes.Address() + " --tls-ca @" + r.path("k8s.pem") + " --access-token @" + r.path("token"))
	r.secretsManager()
	r.parameterStore()
	r.kubernetesSecrets()
}

// syncBack imports a store into a directory, and syncs that back.
func (r *roundTrip) syncBack(dir, from, to string, names []string) {
	r.t.Helper()
	before, synced := r.writes.Load(), fmt.Sprintf(": %d synced", len(names))
	r.root.shows("import " + dir + "/ " + from)
	r.root.shows("sync write "+dir+" --yes --source secret/"+dir+"/ "+to+" --adopt "+strings.Join(names, ","), "0 to create, 0 to update, 0 to delete", synced)
	if n := r.writes.Load() - before; n > 0 {
		r.t.Errorf("%s: %d writes at AWS", dir, n)
	}
}

// change sets the field value of some secrets to b, and waits for their deliveries and for a drift check of the others.
func (r *roundTrip) change(dir string, names []string) {
	r.t.Helper()
	before := r.writes.Load()
	for _, name := range names {
		r.root.shows("kv patch " + dir + "/" + strings.TrimPrefix(name, "/") + " value=b")
	}
	r.root.shows("sync run " + dir)
	if n := r.writes.Load() - before; n != int64(len(names)) {
		r.t.Errorf("%s: %d writes at AWS for %d changes", dir, n, len(names))
	}
}

func (r *roundTrip) secretsManager() {
	t, api := r.t, secretsmanager.NewFromConfig(r.aws)
	all := map[string]secretsmanager.CreateSecretInput{"plain": {SecretString: new("a")}, "/slash": {SecretString: new("a")}, "binary": {SecretBinary: []byte("a")},
		"wrapped": {SecretString: new(`{ "value": "a" }`)}, "json": {SecretString: new(`{"port": 5432, "value": "a", "b": {"z": "<", "a": 1.50}}`)}}
	for seed := range r.seeds {
		values, name := testvalues.New(seed), fmt.Sprint("seed/", seed)
		if seed%3 == 0 {
			all[name] = secretsmanager.CreateSecretInput{SecretBinary: []byte(values.Bytes())}
		} else {
			all[name] = secretsmanager.CreateSecretInput{SecretString: new(values.String())}
		}
	}
	for name, input := range all {
		input.Name = &name
		_, err := api.CreateSecret(t.Context(), &input)
		testserver.Need(t, err)
	}
	r.syncBack("sm", "--from secrets-manager --connection aws", "--connection aws", slices.Collect(maps.Keys(all)))

	// A new value arrives in the form that the consumers know.
	changed := map[string]string{"plain": "b", "/slash": "b", "binary": "binary b", "wrapped": `{"value":"b"}`, "json": `{"b":{"z":"<","a":1.50},"port":5432,"value":"b"}`}
	r.change("sm", slices.Collect(maps.Keys(changed)))
	for name, want := range changed {
		value, err := api.GetSecretValue(t.Context(), &secretsmanager.GetSecretValueInput{SecretId: &name})
		testserver.Need(t, err)
		if got := aws.ToString(value.SecretString); got != want && "binary "+string(value.SecretBinary) != want {
			t.Errorf("%s is %q or the bytes %q, want %s", name, got, value.SecretBinary, want)
		}
	}
}

func (r *roundTrip) parameterStore() {
	t, api := r.t, ssm.NewFromConfig(r.aws)
	all := map[string]ssm.PutParameterInput{"/x/url": {Value: new("a"), Type: "String"}, "/x/url/value": {Value: new("a,b"), Type: "StringList"},
		"flat": {Value: new("a"), Type: "SecureString"}, "/x/large": {Value: new(strings.Repeat("a", 5000)), Type: "SecureString", Tier: "Advanced"}}
	for seed := range r.seeds {
		all[fmt.Sprint("/seed/", seed)] = ssm.PutParameterInput{Value: new(testvalues.New(seed).String()), Type: ssmtypes.ParameterType("").Values()[seed%3]}
	}
	for name, input := range all {
		input.Name = &name
		_, err := api.PutParameter(t.Context(), &input)
		testserver.Need(t, err)
	}
	r.syncBack("ssm", "--from parameter-store --connection aws", "--connection aws --destination aws-ssm", slices.Collect(maps.Keys(all)))
	changed := []string{"/x/url", "/x/url/value", "flat"}
	r.change("ssm", changed)
	for _, name := range changed {
		got, err := api.GetParameter(t.Context(), &ssm.GetParameterInput{Name: &name, WithDecryption: new(true)})
		testserver.Need(t, err)
		if *got.Parameter.Value != "b" || got.Parameter.Type != all[name].Type {
			t.Errorf("%s is the %s %q, want the %s b", name, got.Parameter.Type, *got.Parameter.Value, all[name].Type)
		}
	}
}

type kubernetesSecret struct {
	Metadata struct {
		Name    string `json:"name"`
		Version string `json:"resourceVersion,omitempty"`
	} `json:"metadata"`
	Type string            `json:"type"`
	Data map[string][]byte `json:"data"`
}

func (r *roundTrip) secretsIn(namespace string) []kubernetesSecret {
	var list struct{ Items []kubernetesSecret }
	testserver.Need(r.t, json.Unmarshal(r.kubernetes.Must(r.t, http.MethodGet, "/api/v1/namespaces/"+namespace+"/secrets", ""), &list))
	return list.Items
}

func (r *roundTrip) kubernetesSecrets() {
	t, k := r.t, r.kubernetes
	var names []string
	for seed := range r.seeds {
		var s kubernetesSecret
		s.Type, s.Data = testvalues.New(seed).KubernetesSecret()
		s.Metadata.Name = fmt.Sprint("seed.", seed)
		body, err := json.Marshal(s)
		testserver.Need(t, err)
		k.Must(t, http.MethodPost, "/api/v1/namespaces/default/secrets", string(body))
		names = append(names, s.Metadata.Name)
	}
	before := r.secretsIn("default")
	r.syncBack("k8s", "--from kubernetes --connection k8s --namespace default", "--connection k8s --target default", names)
	r.root.shows("sync run k8s")
	if !reflect.DeepEqual(r.secretsIn("default"), before) {
		t.Error("a Secret was written")
	}

	// Copies in other namespaces have the same bytes and types, from a sync and from an export.
	const copying = "sync write copy --yes --source secret/k8s/ --connection k8s --target synced"
	r.root.run(strings.Fields(copying)...).wants(t, 5, "the namespace synced does not exist", "Nothing was written")
	for _, namespace := range []string{"synced", "exported"} {
		k.Must(t, http.MethodPost, "/api/v1/namespaces", `{"metadata":{"name":"`+namespace+`"}}`)
	}
	r.root.run(strings.Fields(copying+" --fields Other_Key,valeu")...).wants(t, 5, "no secret of the sync has the field valeu", "Nothing was written")
	r.root.shows(copying)
	k.Kubectl(t, r.root.shows("export k8s/ --as kubernetes"), "create", "--namespace", "exported", "--validate=false", "-f", "-")
	for _, namespace := range []string{"synced", "exported"} {
		if got := r.secretsIn(namespace); !slices.EqualFunc(got, before, func(a, b kubernetesSecret) bool {
			return a.Metadata.Name == b.Metadata.Name && a.Type == b.Type && maps.EqualFunc(a.Data, b.Data, slices.Equal)
		}) {
			t.Errorf("the namespace %s has\n%q, want\n%q", namespace, got, before)
		}
	}
	r.root.run("sync", "plan", "copy", "--secret-type", "example.com/other").wants(t, 5, "Kubernetes cannot change the type of a Secret")
}
