package process_test

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/big"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var vaultAction = flag.String("vault-action", "", "run this dist/index.js of hashicorp/vault-action on the workflow of docs/guides/ci-cd.md; needs node")

// An issuer signs tokens as GitHub does.
type issuer struct {
	t   *testing.T
	url string
	key *rsa.PrivateKey
}

func newIssuer(t *testing.T, url string) issuer {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return issuer{t, url, key}
}

func (i issuer) token(subject string, claims map[string]any, audiences ...string) string {
	i.t.Helper()
	now := time.Now().Unix()
	all := map[string]any{"iss": i.url, "sub": subject, "aud": audiences, "iat": now, "nbf": now, "exp": now + 600}
	maps.Copy(all, claims)
	body, err := json.Marshal(all)
	if err != nil {
		i.t.Fatal(err)
	}
	text := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"RS256","kid":"one"}`)) + "." + base64.RawURLEncoding.EncodeToString(body)
	digest := sha256.Sum256([]byte(text))
	signature, err := rsa.SignPKCS1v15(nil, i.key, crypto.SHA256, digest[:])
	if err != nil {
		i.t.Fatal(err)
	}
	return text + "." + base64.RawURLEncoding.EncodeToString(signature)
}

// yamlOf reads the documents of a block of the page.
func yamlOf[T any](p *page, section string) (all []T) {
	p.t.Helper()
	for document := range strings.SplitSeq(p.Section(section).Block("yaml").Text(testmanual.Unix), "\n---\n") {
		var one T
		if err := yaml.Unmarshal([]byte(document), &one); err != nil {
			p.t.Fatalf("%v in\n%s", err, document)
		}
		all = append(all, one)
	}
	return all
}

// withShop prepares what both pages take for granted: a secret, and a policy for it.
func withShop(t *testing.T, flags ...string) *testprocess.Cluster {
	t.Helper()
	c := startCluster(t, testprocess.Options{Nodes: 1, Production: true, NodeArgs: func(*testprocess.Node) []string { return flags }})
	root := shellOf(t, c.Nodes[0], c.RootToken)
	for _, args := range [][]string{{"kv", "put", "app/db", "user=app", "password=-"}, {"policy", "write", "shop", "-"}} {
		text := "swordfish"
		if args[0] == "policy" {
			text = `path "secret/data/app/db" { capabilities = ["read"] }`
		}
		if got := root.input(text).run(args...); got.code != 0 {
			t.Fatalf("%v: %+v", args, got)
		}
	}
	return c
}

// The logins of docs/guides/kubernetes-auth.md let in the service account that the page names, and nobody else. A real API server judges the
// pods of docs/guides/pods.md, and signs the tokens.
func TestKubernetesPage(t *testing.T) {
	t.Parallel()
	k := testkubernetes.Start(t)
	k.StartTokenController(t)
	c := withShop(t, "--audit-compress", "--audit-max-size-mib=1")
	p := openPage(t, "guides/kubernetes-auth.md")
	p.at(c.Nodes[0], c.RootToken)
	p.file("sa.pub", k.PublicKey)
	p.file("k8s-ca.pem", []byte(k.Authority))
	p.env, p.names["k8s.example.org:6443"] = append(p.env, "KUBECONFIG="+k.Config, "KUBECACHEDIR="+t.TempDir()), k.Address()
	kubectl, err := testserver.Program("kubectl")
	testserver.Need(t, err)
	testserver.Need(t, os.Symlink(kubectl, filepath.Join(p.dir, "kubectl")))
	p.follow("Configure the auth method")
	p.follow("Create a role")
	k.AwaitRight(t, "kube-system", "conclave", "create", testkubernetes.Reviews)
	for _, namespace := range []string{"shop", "other"} {
		k.Kubectl(t, "", "create", "namespace", namespace)
		k.Kubectl(t, "", "create", "serviceaccount", "web", "--namespace", namespace)
	}
	authentication := p.Page
	p.Page = testmanual.Open(t, "docs/guides/pods.md").Then("docs/guides/pods-vault-tools.md")
	whole, err := yaml.Marshal(yamlOf[map[string]any](p, "conclave run")[0])
	if err != nil {
		t.Fatal(err)
	}
	k.Kubectl(t, string(whole), "create", "--validate=strict", "--filename", "-")
	sign := func(namespace, account string, flags ...string) string {
		t.Helper()
		return k.Kubectl(t, "", append([]string{"create", "token", account, "--namespace", namespace}, flags...)...)
	}

	type variable struct{ Name, Value string }
	pod := yamlOf[struct {
		Metadata struct{ Name, Namespace string }
		Spec     struct {
			Account    string `yaml:"serviceAccountName"`
			Containers []struct {
				Command []string
				Env     []variable
			}
			Volumes []struct {
				Projected struct {
					Sources []struct {
						Token struct{ Audience, Path string } `yaml:"serviceAccountToken"`
					}
				}
			}
		}
	}](p, "conclave run")[0]
	token := pod.Spec.Volumes[0].Projected.Sources[0].Token
	// start does what a node of Kubernetes would, with a program that prints its environment.
	start := func(signed string) (string, error) {
		t.Helper()
		p.file(token.Path, []byte(signed))
		command := slices.Clone(pod.Spec.Containers[0].Command)
		command[len(command)-1] = "printenv"
		for i := range command {
			command[i] = strings.ReplaceAll(command[i], "/run/conclave", p.dir)
		}
		cmd := exec.CommandContext(testwait.Context(t), filepath.Join(p.dir, command[0]), command[1:]...)
		cmd.Env = withoutSettings(os.Environ())
		for _, v := range pod.Spec.Containers[0].Env {
			cmd.Env = append(cmd.Env,
				v.Name+"="+strings.NewReplacer("/run/conclave/ca.pem", c.CAFile(), "10.0.0.1:8210,10.0.0.2:8210,10.0.0.3:8210", c.Nodes[0].API).
					Replace(v.Value))
		}
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	ofPod := sign(pod.Metadata.Namespace, pod.Spec.Account, "--audience", token.Audience, "--bound-object-kind", "Pod",
		"--bound-object-name", pod.Metadata.Name)
	if out, err := start(ofPod); err != nil || !strings.Contains(out, "PASSWORD=swordfish\n") {
		t.Errorf("the pod gets no secret: %v\n%s", err, out)
	}
	for whose, signed := range map[string]string{
		"of another namespace":       sign("other", pod.Spec.Account, "--audience", token.Audience),
		"that is for the API server": sign(pod.Metadata.Namespace, pod.Spec.Account),
	} {
		if out, err := start(signed); err == nil || strings.Contains(out, "swordfish") {
			t.Errorf("a token %s gets the secret:\n%s", whose, out)
		}
	}

	recipes{p, k, c}.tryAll()

	p.Page = authentication
	p.follow("Offline verification")
	testserver.Need(t, k.Kill())
	if out, err := start(ofPod); err != nil || !strings.Contains(out, "PASSWORD=swordfish\n") {
		t.Errorf("offline, the pod gets no secret: %v\n%s", err, out)
	}
}

type httpAnswer struct {
	Auth struct {
		Token string `json:"client_token"`
	}
	Data struct {
		Data        map[string]string
		Certificate string
	}
	Warnings []string

	// The response of sys/init.
	Keys       []string
	KeysBase64 []string `json:"keys_base64"`
	RootToken  string   `json:"root_token"`
}

func overHTTP(t *testing.T, c *testprocess.Cluster, method, path, token string, body any) httpAnswer {
	t.Helper()
	return overHTTPAt(t, c, c.Nodes[0], method, path, token, body)
}

func overHTTPAt(t *testing.T, c *testprocess.Cluster, n *testprocess.Node, method, path, token string, body any) (answer httpAnswer) {
	t.Helper()
	text, err := json.Marshal(body)
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.NewRequestWithContext(testwait.Context(t), method, "https://"+n.HTTP+"/v1/"+path, bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Vault-Token", token)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities(t, c.CAFile())}, DisableKeepAlives: true}
	got, err := (&http.Client{Transport: transport}).Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer got.Body.Close()
	if got.StatusCode == http.StatusNoContent {
		return answer
	}
	if err := json.NewDecoder(got.Body).Decode(&answer); err != nil || got.StatusCode != http.StatusOK {
		t.Fatalf("%s %s: %s %v", method, path, got.Status, err)
	}
	return answer
}

// The login of docs/guides/ci-cd.md lets in the branch that the page names, and nothing else.
func TestGitHubPage(t *testing.T) {
	t.Parallel()
	c := withShop(t)
	p := openPage(t, "guides/ci-cd.md")
	p.at(c.Nodes[0], c.RootToken)
	github := newIssuer(t, "")
	job := func(ref string) string {
		return github.token("repo:acme@1/shop@2:ref:"+ref, map[string]any{"repository": "acme/shop", "ref": ref, "event_name": "push"}, "conclave")
	}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/.well-known/openid-configuration" {
			fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": "%[1]s/keys"}`, github.url)
			return
		}
		if r.URL.Path == "/token" && r.URL.Query().Get("audience") == "conclave" { // what a job asks for its token
			fmt.Fprintf(w, `{"value": %q}`, job("refs/heads/main"))
			return
		}
		fmt.Fprintf(w, `{"keys": [{"kty": "RSA", "alg": "RS256", "use": "sig", "kid": "one", "n": %q, "e": %q}]}`,
			base64.RawURLEncoding.EncodeToString(github.key.N.Bytes()),
			base64.RawURLEncoding.EncodeToString(big.NewInt(int64(github.key.E)).Bytes()))
	}))
	github.url = "http://" + server.Listener.Addr().String()
	server.Start()
	t.Cleanup(server.Close)
	printed := p.run(p.commands("Create a role")[0] + " --issuer " + github.url)[0]
	if _, workflow, _ := strings.Cut(printed, "\n"); !strings.Contains(p.Text(), "```yaml\n"+workflow+"```") {
		t.Errorf("the page shows another workflow than:\n%s", printed)
	}

	step := yamlOf[struct {
		Jobs struct {
			Deploy struct {
				Steps []struct{ With map[string]string }
			}
		}
	}](p, "Example workflow")[0].Jobs.Deploy.Steps[0].With
	login := func(ref string) said {
		return shellOf(t, c.Nodes[0], client.Token{}).input(job(ref)).run("login", "--method", step["method"], "--path",
			step["path"], "role="+step["role"], "--no-store", "--field", "token")
	}
	login("refs/heads/dev").wants(t, 3)
	const trouble = "Troubleshoot a denied login"
	shown := testmanual.Steps(p.Section(trouble).Block("console").Text(testmanual.Unix))[0].Output
	if got := p.follow(trouble)[0]; !testmanual.Matches(shown, got) {
		t.Errorf("the page explains\n%s\nand the command says\n%s", shown, got)
	}
	if got := login("refs/pull/7/merge"); got.code != 3 {
		t.Errorf("a pull request: %+v", got)
	}
	got := login("refs/heads/main")
	if read := shellOf(t, c.Nodes[0], client.NewToken(strings.TrimSpace(got.out))).run("kv", "get", "app/db", "--field",
		"password"); strings.TrimSpace(read.out) != "swordfish" {
		t.Errorf("the job logs in: %+v, and reads %+v", got, read)
	}

	t.Run("vault-action", func(t *testing.T) {
		if *vaultAction == "" {
			testenv.Optional(t, "-vault-action names no program; no package of Debian has it")
		}
		authority, err := os.ReadFile(c.CAFile())
		if err != nil {
			t.Fatal(err)
		}
		exported := p.file("exported", nil)
		cmd := exec.CommandContext(testwait.Context(t), "node", *vaultAction)
		cmd.Env = append(withoutSettings(os.Environ()), "GITHUB_ENV="+exported, "GITHUB_OUTPUT="+p.file("output", nil),
			"ACTIONS_ID_TOKEN_REQUEST_URL="+server.URL+"/token?a=b", "ACTIONS_ID_TOKEN_REQUEST_TOKEN=of-the-job")
		for name, value := range step {
			value = strings.NewReplacer("https://vault.example.org:8200", "https://"+c.Nodes[0].HTTP, "${{ vars.CLUSTER_CA }}",
				base64.StdEncoding.EncodeToString(authority)).Replace(value)
			cmd.Env = append(cmd.Env, "INPUT_"+strings.ToUpper(name)+"="+value)
		}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		if text, err := os.ReadFile(exported); err != nil || !regexp.MustCompile(`(?s)DB_USER<<\S+\napp\n.*DB_PASSWORD<<\S+\nswordfish\n`).Match(text) {
			t.Errorf("the steps that follow get %q, %v", text, err)
		}
	})
}

// Data from "conclave dev" is moved to a real cluster, which none of the credentials shown by dev can access.
func TestFromTrialToCluster(t *testing.T) {
	t.Parallel()
	dev := startDev(t, t.TempDir())
	said := dev.out.String()
	var shares []string
	for _, m := range regexp.MustCompile(`(?m)^Share \d+: +(\S+)$`).FindAllStringSubmatch(said, -1) {
		shares = append(shares, m[1])
	}
	env := withoutSettings(os.Environ())
	for _, m := range regexp.MustCompile(`(?m)^  export (CONCLAVE_\S+)$`).FindAllStringSubmatch(said, -1) {
		env = append(env, strings.ReplaceAll(m[1], "'", ""))
	}
	if len(shares) != 5 {
		t.Fatalf("conclave dev says\n%s", said)
	}
	first := emptyNode(t)

	p := openPage(t, "operations/cluster.md")
	commands := p.commands("From development to production")
	p.env, p.stdin = env, strings.Join(shares[:3], "\n")+"\n"
	p.run("conclave kv put app/db user=app")
	p.run(commands[0])

	trial := client.NewToken(regexp.MustCompile(`(?m)^Root token: +(\S+)$`).FindStringSubmatch(said)[1])
	p.env = nil
	p.at(first, trial)
	p.run(commands[1:4]...)
	var fresh []string
	for _, share := range p.newShares() {
		fresh = append(fresh, share.Reveal())
	}
	p.stdin = strings.Join(fresh[:3], "\n") + "\n"
	printed := p.run(commands[4:]...)
	root := client.NewToken(regexp.MustCompile(`hvs\.\w+`).FindString(strings.Join(printed, "\n")))
	if got := shellOf(t, first, root).run("kv", "get", "app/db", "--field", "user"); strings.TrimSpace(got.out) != "app" {
		t.Errorf("with the new root token: %+v", got)
	}
	if got := shellOf(t, first, trial).run("kv", "get", "app/db"); got.code == 0 {
		t.Error("the root token of the trial is still good")
	}
}
