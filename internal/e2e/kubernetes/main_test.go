// Package kubernetes_test follows the manual for the Helm chart with helm and kubectl, under Kubernetes' real controllers.
package kubernetes_test

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubelet"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testsignal"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var hold = flag.Bool("hold", false, "with -v and one test: print the KUBECONFIG of its empty cluster, and keep that running until a signal")

const (
	helmPage       = "docs/operations/helm.md"
	publishPage    = "docs/operations/helm-publish.md"
	operationsPage = "docs/operations/helm-operations.md"
	runbooks       = "docs/operations/kubernetes-runbooks.md"
	upgrade        = "helm upgrade conclave ./deploy/helm/conclave --reuse-values "
	rollout        = "kubectl rollout status statefulset/conclave"
	inPod          = "kubectl exec -i conclave-0 -- conclave "
)

func TestMain(m *testing.M) {
	testsignal.Reset()
	if !testenv.LeftToShard("clients") {
		m.Run()
	}
}

// An operator has a shell in a folder with the chart.
type operator struct {
	*testkubelet.Cluster
	t            *testing.T
	dir, binary  string
	shares, root string
	released     bool // the first image is that of a release
}

// newOperator starts Kubernetes. The manual installs the image 1.2.0, which is that of a release's commit or else the current one.
// It upgrades to 1.3.0, which is the current one.
func newOperator(t *testing.T, release string) *operator {
	t.Parallel()
	testenv.Program(t, "helm")
	testenv.Program(t, "jq")
	current, err := testprocess.Build(t.Context(), t.TempDir())
	testserver.Need(t, err)
	first := current
	if release != "" {
		first, err = testprocess.BuildRelease(t.Context(), t.TempDir(), release)
		testserver.Need(t, err)
	}
	o := &operator{Cluster: testkubelet.Start(t, map[string]string{"1.2.0": first, "1.3.0": current}), t: t, dir: t.TempDir(), binary: current}
	o.released = release != ""
	if *hold {
		t.Log("KUBECONFIG=" + o.Config)
		ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		<-ctx.Done()
		t.FailNow() // which prints the pods' logs
	}
	o.useChart(release)
	return o
}

func (o *operator) useChart(release string) {
	source, err := filepath.Abs("../../..")
	if release != "" {
		source, err = testprocess.ReleaseSource(o.t.Context(), release)
	}
	testserver.Need(o.t, err)
	testserver.Need(o.t, os.RemoveAll(filepath.Join(o.dir, "deploy")))
	testserver.Need(o.t, os.CopyFS(filepath.Join(o.dir, "deploy/helm"), os.DirFS(filepath.Join(source, "deploy/helm"))))
}

// try runs a command line. It answers the prompts for key shares and for the root token.
func (o *operator) try(command string) (output string, code int) {
	cmd := exec.CommandContext(testwait.Context(o.t), "bash", "-o", "pipefail", "-c", command)
	cmd.Dir, cmd.Env, cmd.WaitDelay = o.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + o.dir, "KUBECONFIG=" + o.Config}, time.Minute
	cmd.Stdin = strings.NewReader(o.shares)
	if strings.Contains(command, "conclave login") {
		cmd.Stdin = strings.NewReader(o.root)
	}
	out, _ := cmd.CombinedOutput() // the code tells
	o.t.Logf("%s $ %s", time.Now().Format(time.TimeOnly), command)
	return string(out), cmd.ProcessState.ExitCode()
}

func (o *operator) run(command string) string {
	o.t.Helper()
	out, code := o.try(command)
	if code != (testmanual.Step{Command: command}).ExitCode() {
		o.t.Fatalf("%s: exit code %d\n%s", command, code, out)
	}
	for _, share := range regexp.MustCompile(`(?m)^Share \d+: +(\S+)$`).FindAllStringSubmatch(out, 3) {
		o.shares, o.root = o.shares+share[1]+"\n", regexp.MustCompile(`hvs\.\S+`).FindString(out)
	}
	return out
}

func (o *operator) fails(command, says string) string {
	o.t.Helper()
	out, code := o.try(command)
	if code == 0 || !strings.Contains(out, says) {
		o.t.Fatalf("%s: exit code %d, want a failure with %q\n%s", command, code, says, out)
	}
	return out
}

// follow runs the commands of a section, with further flags for Helm. It waits for restarted pods, as the manual says.
func (o *operator) follow(page, heading string, flags ...string) (printed string) {
	o.t.Helper()
	for _, block := range testmanual.Open(o.t, page).Section(heading).Blocks("console") {
		for _, step := range testmanual.Steps(block.Text(testmanual.Unix)) {
			if strings.HasPrefix(step.Command, "helm ") {
				step.Command += " " + strings.Join(flags, " ")
			}
			if o.released { // which has no such flag
				step.Command = strings.Replace(step.Command, " --security-profile strict", "", 1)
			}
			printed += o.run(step.Command)
			if strings.HasPrefix(step.Command, "helm install") || strings.HasPrefix(step.Command, "kubectl delete pod") {
				o.awaitStarted()
			}
		}
	}
	return printed
}

// awaitStarted waits until exactly the StatefulSet's pods run.
func (o *operator) awaitStarted() {
	o.t.Helper()
	want, err := strconv.Atoi(o.run("kubectl get statefulset conclave --output 'jsonpath={.spec.replicas}'"))
	testserver.Need(o.t, err)
	testwait.Equal(o.t, "the started pods", want, func() (n int) {
		for _, p := range o.Pods() {
			if s := p.Status.ContainerStatuses; len(s) > 0 && *s[0].Started {
				n++
			}
		}
		return n
	})
}

func (o *operator) install(replicas int, flags ...string) {
	o.t.Helper()
	o.follow(helmPage, "Install", append(flags, fmt.Sprint("--set replicas=", replicas))...)
	o.run("kubectl label namespace conclave pod-security.kubernetes.io/enforce=restricted")
	o.follow(helmPage, "Initialise the cluster")
	o.awaitVoters(replicas)
	o.run(inPod + "kv put app/db user=app")
	o.follow(helmPage, "Connect clients")
	testwait.For(o.t, "the Service has its name", o.readsFirstSecret)
}

func (o *operator) readsFirstSecret(ctx context.Context) error {
	_, err := o.client().Secrets.Get(ctx, "app/db", client.GetOptions{})
	return err
}

// awaitVoters waits until the cluster has so many members, and all are ready and vote.
func (o *operator) awaitVoters(n int) {
	o.t.Helper()
	testwait.Equal(o.t, "the ready pods", n, func() int { return len(o.Endpoints("conclave")) })
	o.run(inPod + "login")
	testwait.Equal(o.t, "the members", "["+strings.Repeat(" {true true}", n)[1:]+"]", func() string {
		var answer struct{ Members []struct{ Voter, Alive bool } }
		out, err := o.Try(o.t, "", "exec", "conclave-0", "--", "conclave", "operator", "members", "--format", "json")
		if err != nil {
			return err.Error()
		}
		testserver.Need(o.t, json.Unmarshal([]byte(out), &answer))
		return fmt.Sprint(answer.Members)
	})
}

// client has the SDK's defaults, and knows only the Service.
func (o *operator) client() *client.Client {
	c, err := client.New(client.Config{Addresses: []string{"conclave.conclave.svc:8210"}, CAFile: filepath.Join(o.dir, "ca.pem"),
		Token: client.NewToken(o.root), Dial: o.Dial})
	testserver.Need(o.t, err)
	o.t.Cleanup(func() { testserver.Need(o.t, c.Close()) })
	return c
}

// traffic writes and reads until stop. No request may fail, and two pods must always run.
func (o *operator) traffic() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	secrets := o.client().Secrets
	running.Go(func() {
		n, slowest := 0, time.Duration(0)
		for ; backoff.Sleep(ctx, 100*time.Millisecond) == nil && o.t.Context().Err() == nil; n++ {
			began := time.Now()
			written, errPut := secrets.Put(context.Background(), "traffic", client.Data{"n": client.Text(strconv.Itoa(n))}, client.PutOptions{})
			got, err := secrets.Get(context.Background(), "traffic", client.GetOptions{})
			if errPut != nil || err != nil || got.Version.Number != written.Version.Number {
				o.t.Errorf("round %d at %s: %v, %v", n, began.Format(time.TimeOnly), errPut, err)
			}
			slowest = max(slowest, time.Since(began))
			if len(o.runningNodes()) < 2 && o.t.Context().Err() == nil {
				o.t.Errorf("no quorum runs at %s", began.Format(time.TimeOnly))
			}
		}
		o.t.Logf("%d writes and reads; the slowest pair took %v", n, slowest)
	})
	stop = func() { cancel(); running.Wait() }
	o.t.Cleanup(stop)
	return stop
}

// runningNodes identifies the containers of the StatefulSet that run, and are not being stopped.
func (o *operator) runningNodes() (all []string) {
	for _, p := range o.Pods() {
		if s := p.Status.ContainerStatuses; p.Spec.Hostname != "" && p.DeletionTimestamp == nil && len(s) > 0 && s[0].State.Running != nil {
			all = append(all, fmt.Sprint(p.Name, " ", p.UID, " ", s[0].RestartCount))
		}
	}
	return all
}

func (o *operator) restartsNoPod(do func()) {
	o.t.Helper()
	state := func() string {
		o.run(`kubectl wait statefulset/conclave --for "jsonpath={.status.observedGeneration}=$(kubectl get sts conclave -o 'jsonpath={.metadata.generation}')"`)
		return fmt.Sprint(o.runningNodes(), o.run("kubectl get statefulset conclave --output 'jsonpath={.status.updateRevision}'"))
	}
	before := state()
	do()
	if after := state(); after != before {
		o.t.Fatalf("the pods and their revision were %s, and are %s", before, after)
	}
}

func (o *operator) write(name, text string) {
	testserver.Need(o.t, os.WriteFile(filepath.Join(o.dir, name), []byte(text), 0o600))
}
