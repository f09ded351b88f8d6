package process_test

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

// A kubelet simulates Kubernetes. It runs the pods of a StatefulSet as real processes, each with its own network and root
// directory. That directory has the binary and the volumes, and nothing else that the pod's user can write.
type kubelet struct {
	t          *testing.T
	set        manifest
	files      map[string]map[string]string // of ConfigMaps and Secrets, by their names
	domain     string                       // of the pods' names in DNS; "": no Service names pods that are not ready
	entrypoint string
	network    *fabric.Fabric
	used       int // hosts of the network; the first one is the kubelet's
	pods       map[string]*pod
	remote     *kubelet // of another site, whose pods' names resolve here too; may be nil
}

type pod struct {
	name, root string
	host       *fabric.Host
	process    *exec.Cmd // nil: it does not run
}

// A manifest has the fields of all kinds of objects that the kubelet needs.
type manifest struct {
	Kind     string
	Metadata struct{ Name, Namespace string }
	Data     map[string]string
	Spec     struct {
		Publishes bool   `yaml:"publishNotReadyAddresses"`
		Service   string `yaml:"serviceName"`
		Replicas  int
		Template  struct{ Spec podSpec }
	}
}

type podSpec struct {
	Security struct {
		User    uint32 `yaml:"runAsUser"`
		Group   uint32 `yaml:"runAsGroup"`
		FSGroup int    `yaml:"fsGroup"`
		Change  string `yaml:"fsGroupChangePolicy"`
	} `yaml:"securityContext"`
	Containers []struct {
		Args []string
		Env  []struct {
			Name, Value string
			From        struct {
				Field struct {
					Path string `yaml:"fieldPath"`
				} `yaml:"fieldRef"`
				Config struct{ Name, Key string } `yaml:"configMapKeyRef"`
			} `yaml:"valueFrom"`
		}
		Ports []struct {
			Name   string
			Number int `yaml:"containerPort"`
		}
		Ready  probe `yaml:"readinessProbe"`
		Alive  probe `yaml:"livenessProbe"`
		Mounts []struct {
			Name string
			Path string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	Volumes []struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
		Secret    struct {
			Name string      `yaml:"secretName"`
			Mode os.FileMode `yaml:"defaultMode"`
		}
	}
}

type probe struct {
	Get struct{ Path, Port, Scheme string } `yaml:"httpGet"`
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newKubelet makes the pods of some manifests, and starts none.
func newKubelet(t *testing.T, manifests string) *kubelet {
	t.Helper()
	network, err := fabric.New(fabric.Options{Hosts: 16})
	if errors.Is(err, fabric.ErrUnavailable) {
		t.Skip(err)
	}
	must(t, err)
	t.Cleanup(func() { must(t, network.Close()) })
	return kubeletOn(t, network, 1, manifests)
}

// otherSite returns a second Kubernetes cluster, in the upper half of the same network.
func (k *kubelet) otherSite(manifests string) *kubelet {
	k.remote = kubeletOn(k.t, k.network, len(k.network.Hosts)/2, manifests)
	k.remote.remote = k
	return k.remote
}

func kubeletOn(t *testing.T, network *fabric.Fabric, firstHost int, manifests string) *kubelet {
	t.Helper()
	var err error
	k := &kubelet{t: t, network: network, used: firstHost, files: map[string]map[string]string{}, pods: map[string]*pod{}}
	publishes := map[string]bool{}
	for documents := yaml.NewDecoder(strings.NewReader(manifests)); ; {
		var m manifest
		if err = documents.Decode(&m); errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		switch m.Kind {
		case "StatefulSet":
			k.set = m
		case "ConfigMap":
			k.files[m.Metadata.Name] = m.Data
		case "Service":
			publishes[m.Metadata.Name] = m.Spec.Publishes
		}
	}
	if publishes[k.set.Spec.Service] {
		k.domain = k.set.Spec.Service + "." + k.set.Metadata.Namespace + ".svc.cluster.local"
	}
	dockerfile, err := os.ReadFile("../../../Dockerfile")
	must(t, err)
	k.entrypoint = string(regexp.MustCompile(`(?m)^ENTRYPOINT \["(.*)"\]$`).FindSubmatch(dockerfile)[1])
	for i := range k.set.Spec.Replicas {
		p := &pod{name: fmt.Sprintf("%s-%d", k.set.Metadata.Name, i), root: t.TempDir()}
		k.pods[p.name] = p
		k.unpackImage(p)
	}
	t.Cleanup(func() {
		for _, p := range k.pods {
			k.kill(p.name)
			quiet(t, filepath.Join(p.root, "log"))
			if t.Failed() {
				t.Logf("the log of %s:\n%s", p.name, k.log(p.name))
			}
		}
	})
	return k
}

func (k *kubelet) spec() podSpec { return k.set.Spec.Template.Spec }

// unpackImage puts the program into a pod. That of the tests, other than that of a release, needs the library of C.
func (k *kubelet) unpackImage(p *pod) {
	files := map[string]string{k.entrypoint: binary}
	needs, _ := exec.Command("ldd", binary).Output() // it fails for a static one
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(needs), -1) {
		files[library] = library
	}
	must(k.t, os.Chmod(p.root, 0o755))
	for inside, from := range files {
		content, err := os.ReadFile(from)
		must(k.t, err)
		k.write(p, inside, string(content), 0o755)
	}
}

// write replaces a file at once.
func (k *kubelet) write(p *pod, inside, content string, mode os.FileMode) {
	path := filepath.Join(p.root, inside)
	k.folder(p, filepath.Dir(inside))
	syscall.ForkLock.RLock() // a program cannot start while the child of another test has it open for writing
	defer syscall.ForkLock.RUnlock()
	must(k.t, errors.Join(os.WriteFile(path+".new", []byte(content), mode), os.Chmod(path+".new", mode),
		os.Chown(path+".new", 0, k.spec().Security.FSGroup), os.Rename(path+".new", path)))
}

// folder makes a folder that all may read, whatever the umask is.
func (k *kubelet) folder(p *pod, inside string) {
	path := filepath.Join(p.root, inside)
	if _, err := os.Stat(path); err != nil {
		k.folder(p, filepath.Dir(inside))
		must(k.t, errors.Join(os.Mkdir(path, 0o755), os.Chmod(path, 0o755)))
	}
}

// mount brings the volumes of a pod up to date.
func (k *kubelet) mount(p *pod) {
	security := k.spec().Security
	for _, m := range k.spec().Containers[0].Mounts {
		k.folder(p, m.Path)
		dir, given, mode := filepath.Join(p.root, m.Path), "", os.FileMode(0)
		for _, v := range k.spec().Volumes {
			if v.Name == m.Name {
				given, mode = cmp.Or(v.ConfigMap.Name, v.Secret.Name), cmp.Or(v.Secret.Mode, 0o644)
			}
		}
		if given == "" {
			info, err := os.Stat(dir)
			must(k.t, err)
			if security.Change != "OnRootMismatch" || int(info.Sys().(*syscall.Stat_t).Gid) != security.FSGroup {
				must(k.t, giveToGroup(dir, security.FSGroup))
			}
			continue
		}
		there, err := os.ReadDir(dir)
		must(k.t, err)
		for _, entry := range there {
			if _, stays := k.files[given][entry.Name()]; !stays {
				must(k.t, os.Remove(filepath.Join(dir, entry.Name())))
			}
		}
		for name, content := range k.files[given] {
			k.write(p, filepath.Join(m.Path, name), content, mode)
		}
	}
}

// giveToGroup does to a volume what Kubernetes does for fsGroup.
func giveToGroup(volume string, group int) error {
	return filepath.Walk(volume, func(path string, info os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		mode := info.Mode() | 0o660
		if info.IsDir() {
			mode |= 0o110 | os.ModeSetgid
		}
		return errors.Join(os.Chown(path, -1, group), os.Chmod(path, mode))
	})
}

// secret makes, changes or deletes a Secret.
func (k *kubelet) secret(name string, fields map[string]string) {
	k.files[name] = maps.Clone(fields)
	for _, p := range k.pods {
		k.mount(p)
	}
}

// command is the program in a pod, with the pod's user and environment.
func (k *kubelet) command(p *pod, args []string) *exec.Cmd {
	var known []string
	expand := func(text string) string { return strings.NewReplacer(known...).Replace(text) }
	cmd := &exec.Cmd{Path: k.entrypoint, Args: []string{k.entrypoint}, Dir: "/", SysProcAttr: &syscall.SysProcAttr{
		Chroot: p.root, Credential: &syscall.Credential{Uid: k.spec().Security.User, Gid: k.spec().Security.Group,
			Groups: []uint32{uint32(k.spec().Security.FSGroup)}}}}
	fields := map[string]string{"metadata.name": p.name, "status.podIP": p.host.Address.String()}
	for _, v := range k.spec().Containers[0].Env {
		value := cmp.Or(fields[v.From.Field.Path], k.files[v.From.Config.Name][v.From.Config.Key], expand(v.Value))
		known, cmd.Env = append(known, "$("+v.Name+")", value), append(cmd.Env, v.Name+"="+value)
	}
	for _, arg := range args {
		cmd.Args = append(cmd.Args, expand(arg))
	}
	return cmd
}

// start starts pods, each at an address that no pod has had, and waits until they are alive.
func (k *kubelet) start(names ...string) {
	k.t.Helper()
	for _, name := range names {
		k.pods[name].host = k.network.Hosts[k.used]
		k.used++
	}
	k.publishNames()
	for _, name := range names {
		p := k.pods[name]
		k.mount(p)
		log, err := os.OpenFile(filepath.Join(p.root, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
		must(k.t, err)
		cmd := k.command(p, k.spec().Containers[0].Args)
		cmd.Stdout, cmd.Stderr = log, log
		must(k.t, errors.Join(p.host.Start(cmd), log.Close()))
		p.process = cmd
	}
	for _, name := range names {
		testwait.Until(k.t, name+" is alive", func() bool { return k.passes(name, k.spec().Containers[0].Alive) })
	}
}

// publishNames is the DNS of all sites.
func (k *kubelet) publishNames() {
	sites := []*kubelet{k}
	if k.remote != nil {
		sites = append(sites, k.remote)
	}
	var hosts strings.Builder
	for _, site := range sites {
		for _, p := range site.pods {
			if p.host != nil {
				fmt.Fprintf(&hosts, "%s %s.%s\n", p.host.Address, p.name, site.domain)
			}
		}
	}
	for _, site := range sites {
		for _, p := range site.pods {
			site.write(p, "/etc/hosts", hosts.String(), 0o644)
		}
	}
}

// stop ends a pod as Kubernetes does, and demands a clean end.
func (k *kubelet) stop(name string) {
	k.t.Helper()
	p := k.pods[name]
	must(k.t, errors.Join(p.process.Process.Signal(syscall.SIGTERM), p.process.Wait()))
	p.process = nil
}

func (k *kubelet) kill(name string) {
	if p := k.pods[name]; p.process != nil {
		_, _ = p.process.Process.Kill(), p.process.Wait() // they say that it was killed, or had ended
		p.process = nil
	}
}

// exec is "kubectl exec". The first word is the program's name.
func (k *kubelet) exec(name, input string, words ...string) said {
	k.t.Helper()
	p := k.pods[name]
	var out, complaints bytes.Buffer
	cmd := k.command(p, words[1:])
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(input), &out, &complaints
	must(k.t, p.host.Start(cmd))
	_ = cmd.Wait() // the code tells
	return said{code: cmd.ProcessState.ExitCode(), out: out.String(), err: complaints.String()}
}

func (k *kubelet) ready(name string) bool { return k.passes(name, k.spec().Containers[0].Ready) }

func (k *kubelet) passes(name string, p probe) bool {
	return k.get(name, strings.ToLower(p.Get.Scheme), p.Get.Port, p.Get.Path) == http.StatusOK
}

// get asks a port of a pod as a probe does, which checks no certificate. 0: nobody answers.
func (k *kubelet) get(name, scheme, port, path string) (code int) {
	number := 0
	for _, p := range k.spec().Containers[0].Ports {
		if p.Name == port {
			number = p.Number
		}
	}
	prober := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DialContext: k.network.Hosts[0].DialContext,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	got, err := prober.Get(fmt.Sprintf("%s://%s:%d%s", scheme, k.pods[name].host.Address, number, path))
	if err != nil {
		return 0
	}
	defer got.Body.Close()
	return got.StatusCode
}

func (k *kubelet) log(name string) string {
	text, _ := os.ReadFile(filepath.Join(k.pods[name].root, "log")) // there is none before its start
	return string(text)
}

// volume is where the data of a pod lies, seen from outside.
func (k *kubelet) volume(name string) string {
	for _, m := range k.spec().Containers[0].Mounts {
		if m.Name == "data" {
			return filepath.Join(k.pods[name].root, m.Path)
		}
	}
	panic("no volume has the data")
}
