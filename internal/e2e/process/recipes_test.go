package process_test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testvault"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// recipes are those of docs/guides/pods.md, on a node that compresses its audit log.
type recipes struct {
	*page
	k *testkubernetes.Server
	c *testprocess.Cluster
}

func (r recipes) tryAll() {
	r.run("cp " + r.c.CAFile() + " ca.pem")
	r.follow("Preparation")
	r.agent()
	r.injector()
	r.certManager()

	r.follow("Sync")
	r.k.Kubectl(r.t, "", "wait", "--namespace=shop", "secret/db", "--for=create", "--timeout=5m")
	r.delivers(r.run("kubectl get secret db --namespace shop --output 'jsonpath={.data.password}' | base64 --decode")[0])

	v := r.values("Vault Secrets Operator")
	r.reads(r.login(v("kubernetes, mount"), v("role"), r.k.Token(r.t, "shop", v("serviceAccount"), "", v("audiences"))), v("kv-v2, mount")+"/data/"+v("path"))
	v = r.values("CSI provider")
	r.reads(r.login("kubernetes", v("roleName"), r.k.Token(r.t, "shop", "web", "Pod/web", v("audience"))), v("secretPath"))

	r.externalSecrets()
}

func (r recipes) objects(section string) string {
	return r.Section(section).Block("yaml").Text(testmanual.Unix)
}

// values checks the syntax of a recipe, and returns a function that finds the first value of a key, which is a pattern.
func (r recipes) values(section string) func(key string) string {
	yamlOf[struct{}](r.page, section)
	return func(key string) string {
		return regexp.MustCompile(`\b` + key + `: \[?([\w/-]+)`).FindStringSubmatch(r.objects(section))[1]
	}
}

// createPod creates the objects of a recipe, and saves the token of its pod as a kubelet would.
func (r recipes) createPod(section, name string) (pod corev1.Pod) {
	r.k.Kubectl(r.t, r.objects(section), "create", "--validate=strict", "--filename=-")
	must(r.t, yaml.Unmarshal(r.k.Must(r.t, http.MethodGet, "/api/v1/namespaces/shop/pods/"+name, ""), &pod))
	r.file("token", []byte(r.k.Token(r.t, pod.Namespace, pod.Spec.ServiceAccountName, "Pod/"+name, r.values(section)("audience"))))
	return pod
}

func (r recipes) delivers(text string) {
	r.t.Helper()
	if !strings.HasSuffix(strings.TrimSpace(text), "swordfish") {
		r.t.Fatalf("the application gets %q", text)
	}
}

func (r recipes) login(mount, role, jwt string) string {
	return overHTTP(r.t, r.c, http.MethodPut, "auth/"+mount+"/login", "", map[string]string{"role": role, "jwt": jwt}).Auth.Token
}

func (r recipes) reads(token, path string) {
	r.t.Helper()
	r.delivers(overHTTP(r.t, r.c, http.MethodGet, path, token, nil).Data.Data["password"])
}

func (r recipes) agent() {
	containers := r.createPod("Agent", "worker").Spec.InitContainers
	r.run(`kubectl get configmap templates --namespace shop --output 'jsonpath={.data.db\.tmpl}' >db.tmpl`)
	args := strings.NewReplacer("/run/conclave", r.dir, "/secrets", r.dir).Replace(strings.Join(containers[0].Args, "' '"))
	r.delivers(r.run("env -u CONCLAVE_TOKEN conclave '"+args+"'", "cat db.conf")[1])
	if !slices.Equal(slices.Insert(containers[1].Args, 1, "--once"), containers[0].Args) {
		r.t.Error("the sidecar has other arguments")
	}
}

// injector runs what the webhook adds to the pod: an agent as init container, another as sidecar, and the sidecar's preStop hook.
func (r recipes) injector() {
	annotations := r.createPod("Injector", "injected").Annotations
	r.file("agent.json", fmt.Appendf(nil, `{"exit_after_auth": true, "template": [{"destination": "injected", "contents": %q}], "auto_auth": {
		"method": {"type": "kubernetes", "config": {"role": %q, "token_path": "token"}}, "sink": [{"type": "file", "config": {"path": ".vault-token"}}]}}`,
		annotations["vault.hashicorp.com/agent-inject-template-db"], annotations["vault.hashicorp.com/role"]))
	vault := fmt.Sprintf("env -i '%s' HOME=$PWD VAULT_CACERT=ca.pem VAULT_ADDR=https://%s %s ", strings.Join(testvault.Offline(), "' '"), r.c.Nodes[0].HTTP,
		testenv.Program(r.t, "vault"))
	printed := r.run(vault+"agent -config agent.json", vault+"agent -config agent.json", "cat injected", "cat .vault-token")
	r.delivers(printed[2])
	sidecar := shellOf(r.t, r.c.Nodes[0], client.NewToken(printed[3]))
	r.delivers(sidecar.run("kv", "get", "app/db", "--field", "password").out)
	r.run(vault + "token revoke -self")
	if sidecar.run("kv", "get", "app/db").code == 0 {
		r.t.Error("the sidecar's token works after its revocation")
	}
}

func (r recipes) certManager() {
	v := r.values("cert-manager")
	csr := r.run("conclave pki init --domain example.com >root.pem",
		"openssl req -new -newkey rsa:2048 -nodes -keyout web.key -subj /CN=web.example.com 2>/dev/null")[1]
	r.follow("cert-manager")
	jwt := r.k.Kubectl(r.t, "", "create", "token", v(`serviceAccountRef: \{name`), "--namespace=shop", "--audience=vault://"+v("namespace")+"/"+v("name"),
		"--as=system:serviceaccount:cert-manager:cert-manager")
	signed := overHTTP(r.t, r.c, http.MethodPost, v("path"), r.login(filepath.Base(v("mountPath")), v("role"), jwt),
		map[string]string{"csr": csr, "common_name": "web.example.com", "ttl": "2160h0m0s", "exclude_cn_from_sans": "true"})
	r.file("web.pem", []byte(signed.Data.Certificate))
	r.run("openssl x509 -in web.pem -noout -checkhost web.example.com | grep 'does match'")
}

// externalSecrets repeats the requests of a refresh, and checks by the size of a compressed file that the page's workload fits a volume.
func (r recipes) externalSecrets() {
	r.follow("External Secrets Operator")
	v := r.values("External Secrets Operator")
	for range 700 {
		token := r.login(v("mountPath"), v("role"), r.k.Token(r.t, "shop", v(`serviceAccountRef:\s+name`), "", v("audiences")))
		overHTTP(r.t, r.c, http.MethodGet, "auth/token/lookup-self", token, nil)
		r.reads(token, v("path")+"/data/"+v(`extract:\s+key`))
		overHTTP(r.t, r.c, http.MethodPut, "auth/token/revoke-self", token, struct{}{})
	}
	var files []string
	testwait.Until(r.t, "a file with only refreshes is compressed", func() bool {
		var err error
		files, err = filepath.Glob(filepath.Join(r.c.Nodes[0].DataDir, "audit", "audit.log.*"+audit.CompressedSuffix))
		return err == nil && len(files) >= 2
	})
	reads, errReads := audit.Find(r.t.Context(), nil, files[1:2], audit.Filter{Path: "secret/"}, false)
	file, errFile := os.Stat(files[1])
	interval, err := time.ParseDuration(v("refreshInterval"))
	must(r.t, cmp.Or(errReads, errFile, err))
	each := file.Size() / int64(len(reads.Records))
	need := each * 200 * int64(90*24*time.Hour/interval)
	r.t.Logf("a refresh takes %d bytes, or %d after compression; 90 days take %d MiB", 1<<20/len(reads.Records), each, need>>20)
	if need > 8<<30 {
		r.t.Error("that leaves too little of 10 GiB")
	}
	r.run("conclave audit status", "conclave audit verify "+filepath.Dir(files[1])+"/audit.log --cluster")
}
