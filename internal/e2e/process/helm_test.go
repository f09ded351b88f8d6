package process_test

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/json"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// An installation is the chart, with an operator who follows docs/operations/helm.md.
type installation struct {
	*kubelet
	page         *page
	shares, root string
}

var (
	kubectlExec = regexp.MustCompile(`^kubectl exec (?:-it )?(\S+) -- (.*?)\s*(?:[>#].*|\| jq -j \.token \| kubectl create ` +
		`secret generic (\S+) --from-file=token=/dev/stdin)?$`)
	firstShare = regexp.MustCompile(`(?m)^Share \d+: +(\S+)$`)
)

// do types a command of the page.
func (i *installation) do(command string) (printed string) {
	i.t.Helper()
	if name, ok := strings.CutPrefix(command, "kubectl delete secret "); ok {
		i.secret(name, nil)
		return ""
	}
	m := kubectlExec.FindStringSubmatch(command)
	if m == nil {
		i.t.Fatalf("this test does not know the command %s", command)
	}
	pod, words, secret := m[1], strings.Fields(m[2]), m[3]
	var got said
	switch {
	case strings.Contains(m[2], "unseal"):
		got = i.exec(pod, i.shares, words...)
	case words[1] == "login":
		got = i.exec(pod, i.root, words...)
	default:
		got = i.exec(pod, "", words...)
	}
	if got.code != 0 {
		i.t.Fatalf("%s: %+v", command, got)
	}
	for _, share := range firstShare.FindAllStringSubmatch(got.out, 3) {
		i.shares += share[1] + "\n"
		i.root = regexp.MustCompile(`hvs\.\S+`).FindString(got.out)
	}
	if secret != "" {
		var made struct{ Token string }
		must(i.t, json.Unmarshal([]byte(got.out), &made))
		i.secret(secret, map[string]string{"token": made.Token})
	}
	return got.out
}

func (i *installation) follow(heading string) (printed []string) {
	i.t.Helper()
	for _, command := range i.page.commands(heading) {
		printed = append(printed, i.do(command))
	}
	return printed
}

// awaitVoters waits until the members are these pods, alive and with a vote, and returns their ids.
func (i *installation) awaitVoters(names ...string) (ids map[string]string) {
	i.t.Helper()
	testwait.Until(i.t, "the voters are "+strings.Join(names, ", "), func() bool {
		var answer struct {
			Members []struct {
				ID, Name     string
				Voter, Alive bool
			}
		}
		got := i.exec("conclave-0", "", "conclave", "operator", "members", "--format", "json")
		if got.code != 0 {
			return false
		}
		must(i.t, json.Unmarshal([]byte(got.out), &answer))
		ids = map[string]string{}
		for _, m := range answer.Members {
			if m.Voter && m.Alive {
				ids[m.Name] = m.ID
			}
		}
		return len(answer.Members) == len(names) && slices.Equal(slices.Sorted(maps.Keys(ids)), names)
	})
	return ids
}

// staysEmpty demands that a pod founds no cluster, and serves nobody.
func (i *installation) staysEmpty(name, because string) {
	i.t.Helper()
	if got := i.exec(name, "", "conclave", "operator", "init"); got.code != 5 || !strings.Contains(got.err, because) {
		i.t.Fatalf("init on %s: %+v, want a refusal because %s", name, got, because)
	}
	if code := i.get(name, "https", "https", "/v1/sys/health"); code != http.StatusNotImplemented || i.ready(name) {
		i.t.Fatalf("%s answers %d, and not as an empty node", name, code)
	}
}

func hashesOf(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	all := map[string][sha256.Size]byte{}
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.Contains(path, "reserve") { // which is large, and has nothing
			return err
		}
		content, err := os.ReadFile(path)
		all[path[len(dir):]] = sha256.Sum256(content)
		return err
	}))
	return all
}

// The chart's pods form a cluster with the commands of docs/operations/helm.md. It auto-unseals when all pods return at new
// addresses, and is not harmed by a pod with a wrong or empty volume.
func TestHelmPage(t *testing.T) {
	t.Parallel()
	manifests, err := testkubernetes.Helm(t, `config: 'raft { promote_after = "100ms" }'`, "template", "conclave", "../../../deploy/helm/conclave",
		"--namespace", "conclave", "--kube-version", "1.30.0", "--set", "unseal.keySecret=conclave-unseal", "--values", "-")
	must(t, err)
	i := &installation{kubelet: newKubelet(t, manifests), page: openPage(t, "operations/helm.md")}
	all := []string{"conclave-0", "conclave-1", "conclave-2"}
	i.secret("conclave-unseal", map[string]string{"key": "c2VjcmV0IG9mIHRoZSB0ZXN0LCAzMiBieXRlcyBsb24=\n"})
	i.start(all...)
	if code := i.get("conclave-1", "http", "metrics", "/metrics"); code != http.StatusOK || i.ready("conclave-1") {
		t.Errorf("an empty pod is ready, or answers Prometheus with %d", code)
	}

	founding := i.page.commands("Initialise the cluster")
	i.do(founding[0])
	i.staysEmpty("conclave-1", "belongs to a cluster")
	for _, command := range founding[1:] {
		i.do(command)
	}
	before := i.awaitVoters(all...)
	printed := i.follow("Connect clients")
	roots := authorities(t,
		i.page.file("ca.pem", []byte(printed[slices.IndexFunc(printed, func(out string) bool { return strings.HasPrefix(out, "-----BEGIN") })])))
	for _, name := range all {
		testwait.Until(i.t, name+" has a certificate for the Service", func() bool {
			conn, err := i.network.Hosts[0].DialContext(t.Context(), "tcp", i.pods[name].host.Address.String()+":8200")
			must(t, err)
			defer conn.Close()
			return tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: "conclave.conclave.svc"}).Handshake() == nil
		})
		testwait.Until(i.t, name+" can auto-unseal", func() bool { return strings.Contains(i.log(name), "will auto-unseal") })
	}
	login := func(name string) { i.do("kubectl exec -it " + name + " -- conclave login") }
	login("conclave-0")
	i.do("kubectl exec conclave-0 -- conclave kv put app/db user=app")

	// An upgrade replaces one pod after the other, and nobody types a share. It changes fsGroup, too.
	i.set.Spec.Template.Spec.Security.FSGroup++
	for _, name := range slices.Backward(all) {
		i.stop(name)
		must(t, os.RemoveAll(filepath.Join(i.pods[name].root, "tmp"))) // a new pod has a new emptyDir
		i.start(name)
		testwait.Until(i.t, name+" is ready again", func() bool { return i.ready(name) })
	}
	login("conclave-0")
	i.awaitVoters(all...)

	// All machines lose power. The first pod to come back has the volume of another, and sees no member.
	for _, name := range all {
		i.kill(name)
	}
	swap := func() {
		aside := filepath.Join(t.TempDir(), "volume")
		must(t, os.Rename(i.volume("conclave-1"), aside))
		must(t, os.Rename(i.volume("conclave-2"), i.volume("conclave-1")))
		must(t, os.Rename(aside, i.volume("conclave-2")))
	}
	swap()
	foreign := filepath.Join(i.volume("conclave-2"), "conclave-1")
	intact := hashesOf(t, foreign)
	i.start("conclave-2")
	i.staysEmpty("conclave-2", "a join token is present")
	i.stop("conclave-2")
	if len(intact) == 0 || !maps.Equal(hashesOf(t, foreign), intact) {
		t.Error("a pod has changed the data on another pod's volume")
	}

	// The volumes are put right, but that of the last pod is lost.
	swap()
	must(t, os.RemoveAll(i.volume("conclave-2")))
	i.start(all...)
	testwait.Until(i.t, "two pods auto-unseal", func() bool { return i.ready("conclave-0") && i.ready("conclave-1") })

	// Not even a good token lets the empty pod take the place of the member that it was.
	replacing := openPage(t, "operations/helm-operations.md").commands("Replace a pod that has lost its data")
	i.do(replacing[2])
	testwait.Until(i.t, "the empty pod says what to do", func() bool { return strings.Contains(i.log("conclave-2"), "operator remove "+before["conclave-2"]) })
	i.staysEmpty("conclave-2", "belongs to a cluster")
	for _, command := range replacing {
		i.do(command)
	}
	if after := i.awaitVoters(all...); after["conclave-2"] == before["conclave-2"] || after["conclave-1"] != before["conclave-1"] {
		t.Errorf("the members were %v, and are %v", before, after)
	}
	testwait.Until(i.t, "the new node is unsealed", func() bool { return i.ready("conclave-2") })
	login("conclave-2")
	if got := i.do("kubectl exec conclave-2 -- conclave kv get app/db --field user"); strings.TrimSpace(got) != "app" {
		t.Errorf("the new node reads %q", got)
	}

	// A snapshot is restored through "kubectl exec": on the running cluster, and after all volumes were lost.
	snapshot := i.do("kubectl exec conclave-2 -- conclave backup save -")
	restore := func(pod, input string, flags ...string) said {
		return i.exec(pod, input, append([]string{"conclave", "operator", "snapshot", "restore", "-"}, flags...)...)
	}
	i.do("kubectl exec conclave-2 -- conclave kv put app/db user=later")
	if got := restore("conclave-2", snapshot, "--keep-access"); got.code == 0 || !strings.Contains(got.err, "--yes") {
		t.Errorf("a restore without confirmation: %+v", got)
	}
	if got := restore("conclave-2", snapshot[:len(snapshot)/2], "--yes", "--keep-access"); got.code == 0 {
		t.Errorf("a restore of half a snapshot: %+v", got)
	}
	if got := restore("conclave-2", snapshot, "--yes"); got.code == 0 || !strings.Contains(got.err, "--keep-access") {
		t.Errorf("a full restore under the strict profile: %+v", got)
	}
	restored := func(pod string, got said, says string) {
		t.Helper()
		if got.code != 0 || !strings.Contains(got.out, says) {
			t.Fatalf("a restore on %s: %+v", pod, got)
		}
		login(pod)
		if got := i.do("kubectl exec " + pod + " -- conclave kv get app/db --field user"); strings.TrimSpace(got) != "app" {
			t.Errorf("after the restore %s reads %q", pod, got)
		}
	}
	restored("conclave-2", restore("conclave-2", snapshot, "--yes", "--keep-access"), "Backup schedules")
	for _, name := range all {
		i.kill(name)
		must(t, os.RemoveAll(i.volume(name)))
	}
	i.secret("conclave-join", nil)
	i.start("conclave-0")
	restored("conclave-0", restore("conclave-0", i.shares+snapshot), "adopt")
}

// A release with the page's values joins an existing one as a standby. Its pod is ready while it is sealed, but only until a switch.
func TestHelmStandbySite(t *testing.T) {
	t.Parallel()
	chart := func(values string) string {
		manifests, err := testkubernetes.Helm(t, values, "template", "conclave", "../../../deploy/helm/conclave",
			"--namespace", "conclave", "--kube-version", "1.30.0", "--set", "replicas=1", "--values", "-")
		must(t, err)
		return manifests
	}
	const pod, heading = "conclave-0", "Add a standby site"
	main := &installation{kubelet: newKubelet(t, chart("")), page: openPage(t, "operations/helm.md")}
	run := func(i *installation, command string) string {
		return i.do("kubectl exec -it " + pod + " -- conclave " + command)
	}
	main.start(pod)
	run(main, "operator init")
	id := regexp.MustCompile(`node=(\w+)`).FindStringSubmatch(main.log(pod))[1]
	main.stop(pod)

	// The existing release gets its site's name and domain.
	main.set, main.domain = statefulSetOf(t, chart("site: {name: main, domain: main.conclave.example}")), "main.conclave.example"
	main.start(pod)
	run(main, "operator unseal --node-id "+id)
	testwait.Until(main.t, "the active site is ready under its new name", func() bool { return main.exec(pod, "", "conclave", "status").code == 0 })
	run(main, "login")
	run(main, "kv put app/db user=app")

	text, err := os.ReadFile("../../../docs/operations/helm-standby.md")
	must(t, err)
	values := regexp.MustCompile("(?s)## " + heading + ".*?```yaml\n(.*?)```").FindSubmatch(text)[1]
	dr := &installation{kubelet: main.otherSite(chart(string(values))), shares: main.shares, root: main.root}
	dr.domain = "dr.conclave.example"
	dr.secret("conclave-join", map[string]string{"token": "not a token"})
	dr.start(pod)
	dr.staysEmpty(pod, "second cluster")
	main.do(regexp.MustCompile(`--context \w+ `).ReplaceAllString(openPage(t, "operations/helm-standby.md").commands(heading)[0], ""))
	dr.secret("conclave-join", main.files["conclave-join"])
	testwait.Until(dr.t, "the sealed standby is ready", func() bool { return dr.ready(pod) })
	dr.stop(pod)
	dr.start(pod)
	testwait.Until(dr.t, "the restarted standby is ready", func() bool { return dr.ready(pod) })
	if got := dr.exec(pod, "", "conclave", "status"); got.code != 2 {
		t.Fatalf("the standby is not sealed: %+v", got)
	}

	run(dr, "operator unseal")
	testwait.Until(dr.t, "the standby responds to the leader", func() bool {
		return regexp.MustCompile(`dr +standby +1 +0 +1 +1 `).MatchString(run(main, "operator site list"))
	})
	run(main, "operator site switch dr")
	run(dr, "login")
	if got := run(dr, "kv get app/db --field user"); strings.TrimSpace(got) != "app" {
		t.Errorf("the new site reads %q", got)
	}
	run(dr, "operator seal")
	if dr.ready(pod) {
		t.Error("a sealed pod of the active site is ready")
	}
}

func statefulSetOf(t *testing.T, manifests string) manifest {
	t.Helper()
	for documents := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var m manifest
		must(t, documents.Decode(&m))
		if m.Kind == "StatefulSet" {
			return m
		}
	}
}
