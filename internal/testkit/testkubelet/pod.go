package testkubelet

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

const (
	entrypoint   = "/usr/bin/conclave"
	restartDelay = 3 * time.Second
)

type pod struct {
	corev1.Pod
	c      *Cluster
	host   *fabric.Host
	wanted context.Context // ends when the pod is deleted
	stop   context.CancelFunc
	env    atomic.Pointer[[]string] // nil while its container does not run
	status corev1.ContainerStatus

	mu  sync.Mutex // guards log
	log bytes.Buffer
}

func (p *pod) Write(text []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(text)
}

func (p *pod) output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.String()
}

func (p *pod) container() *corev1.Container { return &p.Spec.Containers[0] }

// run returns when the pod is deleted. With an unknown image, it stays Pending until then.
func (p *pod) run() error {
	image := p.container().Image
	if binary, exists := p.c.images[image[strings.LastIndex(image, ":")+1:]]; exists {
		if err := p.mount(binary); err != nil {
			return err
		}
		for again := true; again; p.status.RestartCount++ {
			if err := p.runContainer(); err != nil {
				return err
			}
			again = p.Spec.RestartPolicy == corev1.RestartPolicyAlways && backoff.Sleep(p.wanted, restartDelay) == nil
		}
	}
	<-p.wanted.Done()
	_, err := p.c.send(http.MethodDelete, core+"pods/"+p.Name, fmt.Appendf(nil, `{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, p.UID))
	return err
}

func (p *pod) runContainer() error {
	p.project()
	env, args := p.settings()
	cmd := p.command(p.c.t.Context(), env, args)
	cmd.Stdout, cmd.Stderr = p, p
	if err := p.host.Start(cmd); err != nil {
		return err
	}
	alive, exited := context.WithCancel(context.Background())
	go func() {
		_ = cmd.Wait() // the status has the exit code
		exited()
	}()
	p.env.Store(&env)
	p.status.State = corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.Now()}}
	p.report(corev1.PodRunning, false, false)
	p.supervise(alive)

	// The waits end early, and the signals fail, once the process has exited.
	grace, cancel := context.WithTimeout(alive, time.Duration(*p.Spec.TerminationGracePeriodSeconds)*time.Second)
	defer cancel()
	if hooks := p.container().Lifecycle; hooks != nil {
		_ = backoff.Sleep(grace, time.Duration(hooks.PreStop.Sleep.Seconds)*time.Second)
	}
	_ = cmd.Process.Signal(syscall.SIGTERM)
	<-grace.Done()
	_ = cmd.Process.Kill()
	<-alive.Done()

	p.env.Store(nil)
	p.status.State = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: int32(cmd.ProcessState.ExitCode())}}
	switch {
	case p.Spec.RestartPolicy == corev1.RestartPolicyAlways:
		p.report(corev1.PodRunning, false, false)
	case cmd.ProcessState.Success():
		p.report(corev1.PodSucceeded, false, false)
	default:
		p.report(corev1.PodFailed, false, false)
	}
	return nil
}

// supervise runs the probes until the container has exited or must stop.
func (p *pod) supervise(alive context.Context) {
	c := p.container()
	startup, liveness, readiness := prober{Probe: c.StartupProbe}, prober{Probe: c.LivenessProbe, passes: true}, prober{Probe: c.ReadinessProbe}
	for backoff.Sleep(alive, time.Second) == nil && p.wanted.Err() == nil {
		p.project()
		if !startup.passes && !startup.run(p) {
			continue
		} else if !liveness.run(p) {
			return
		}
		if ready := readiness.run(p); ready != p.status.Ready || !*p.status.Started {
			p.report(corev1.PodRunning, true, ready)
		}
	}
}

type prober struct {
	*corev1.Probe
	passes   bool
	failures int32
	due      time.Time
}

// run sends the probe if it is due, and returns its state.
func (r *prober) run(p *pod) bool {
	if r.Probe == nil || time.Now().Before(r.due) {
		return r.Probe == nil || r.passes
	}
	r.due = time.Now().Add(time.Duration(r.PeriodSeconds) * time.Second)
	port := r.HTTPGet.Port.IntVal
	for _, named := range p.container().Ports {
		if named.Name == r.HTTPGet.Port.StrVal {
			port = named.ContainerPort
		}
	}
	client := http.Client{Timeout: time.Duration(r.TimeoutSeconds) * time.Second, Transport: &http.Transport{DialContext: p.c.Machine.DialContext,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}} // the kubelet checks no certificate
	got, err := client.Get(fmt.Sprintf("%s://%s:%d%s", r.HTTPGet.Scheme, p.host.Address, port, r.HTTPGet.Path))
	r.failures++
	if err == nil && got.Body.Close() == nil && got.StatusCode < http.StatusBadRequest {
		r.failures = 0
	}
	r.passes = r.failures == 0 || r.passes && r.failures < r.FailureThreshold
	return r.passes
}

func (p *pod) report(phase corev1.PodPhase, started, ready bool) {
	p.status.Name, p.status.Started, p.status.Ready = p.container().Name, &started, ready
	condition := corev1.PodCondition{Type: corev1.PodReady, Status: corev1.ConditionFalse, LastTransitionTime: metav1.Now()}
	if ready {
		condition.Status = corev1.ConditionTrue
	}
	patch, err := json.Marshal(map[string]corev1.PodStatus{"status": {Phase: phase, PodIP: p.host.Address.String(),
		Conditions: []corev1.PodCondition{condition}, ContainerStatuses: []corev1.ContainerStatus{p.status}}})
	if err == nil {
		_, err = p.c.send(http.MethodPatch, core+"pods/"+p.Name+"/status", patch)
	}
	p.c.check(err)
}

// settings resolves the container's variables and arguments.
func (p *pod) settings() (env, args []string) {
	var known []string
	expand := func(text string) string { return strings.NewReplacer(known...).Replace(text) }
	for _, v := range p.container().Env {
		value := expand(v.Value)
		if from := v.ValueFrom; from != nil && from.FieldRef != nil {
			value = map[string]string{"metadata.name": p.Name, "status.podIP": p.host.Address.String()}[from.FieldRef.FieldPath]
		} else if from != nil && from.ConfigMapKeyRef != nil {
			config, err := get[corev1.ConfigMap](p.c, core+"configmaps/"+from.ConfigMapKeyRef.Name)
			p.c.check(err)
			value = config.Data[from.ConfigMapKeyRef.Key]
		}
		known, env = append(known, "$("+v.Name+")", value), append(env, v.Name+"="+value)
	}
	for _, arg := range p.container().Args {
		args = append(args, expand(arg))
	}
	return append(env, "PATH=/usr/bin"), args
}

func (p *pod) command(ctx context.Context, env, args []string) *exec.Cmd {
	ids := p.Spec.SecurityContext
	cmd := exec.CommandContext(ctx, entrypoint, args...)
	cmd.Dir, cmd.Env, cmd.SysProcAttr = "/", env, &syscall.SysProcAttr{Chroot: p.c.mounts.outside(p.root()),
		Credential: &syscall.Credential{Uid: uint32(*ids.RunAsUser), Gid: uint32(*ids.RunAsGroup), Groups: []uint32{uint32(*ids.FSGroup)}}}
	return cmd
}
