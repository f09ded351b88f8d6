// Package testkubernetes runs a Kubernetes API server and etcd on loopback, for tests. It validates objects and signs tokens, but
// runs pods only with package testkubelet. Start at Start; package testserver runs the processes.
package testkubernetes

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// Issuer is the one that kubeadm sets.
const Issuer = "https://kubernetes.default.svc.cluster.local"

// Server is a running API server.
type Server struct {
	*testserver.Server
	// PublicKey verifies the tokens of service accounts, as sa.pub of a control plane does.
	PublicKey []byte
	// Config is an administrator's KUBECONFIG file.
	Config string
}

// Start starts a server for a test. The flags go to kube-apiserver.
func Start(t testing.TB, flags ...string) *Server {
	t.Helper()
	program := find(t, "kube-apiserver")
	find(t, "kubectl")
	store := startEtcd(t)
	s := &Server{Server: prepare(t, "kube-apiserver")}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	testserver.Need(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	testserver.Need(t, err)
	s.PublicKey, s.Config = pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), s.Path("kubeconfig")
	for name, text := range map[string][]byte{
		"sa.key":     pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
		"sa.pub":     s.PublicKey,
		"ca.pem":     []byte(s.Authority),
		"tokens.csv": []byte(s.Password + ",admin,admin,system:masters\n"),
		"kubeconfig": fmt.Appendf(nil, `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
			"clusters": [{"name": "test", "cluster": {"server": "https://%s", "certificate-authority": "ca.pem"}}],
			"users": [{"name": "test", "user": {"token": %q}}],
			"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`, s.Address(), s.Password),
	} {
		testserver.Need(t, s.Write(name, text))
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.Authority))
	testserver.Need(t, s.Start(answers("https://"+s.Address()+"/readyz", roots), program, append(flags,
		"--etcd-servers="+store, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port="+strconv.Itoa(s.Port),
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16", "--cert-dir="+s.Path("."),
		"--tls-cert-file="+testserver.Certificate, "--tls-private-key-file="+testserver.Key, "--token-auth-file=tokens.csv", "--authorization-mode=RBAC",
		"--service-account-issuer="+Issuer, "--service-account-key-file=sa.pub", "--service-account-signing-key-file=sa.key")...))
	return s
}

// StartTokenController runs the controller that puts tokens into Secrets of service accounts.
func (s *Server) StartTokenController(t testing.TB) {
	s.StartControllers(t, "serviceaccount-token-controller")
}

// StartControllers runs parts of kube-controller-manager, which is installed with the API server.
func (s *Server) StartControllers(t testing.TB, names ...string) {
	t.Helper()
	beside, err := filepath.EvalSymlinks(find(t, "kube-apiserver"))
	testserver.Need(t, err)
	program, err := testserver.Program("kube-controller-manager", filepath.Join(filepath.Dir(beside), "kube-controller-manager"))
	testserver.Need(t, err)
	controller := prepare(t, "kube-controller-manager")
	testserver.Need(t, controller.Start(func(context.Context) error { return nil }, program, "--kubeconfig="+s.Config,
		"--controllers="+strings.Join(names, ","), "--service-account-private-key-file="+s.Path("sa.key"), "--secure-port=0", "--leader-elect=false"))
}

func startEtcd(t testing.TB) (url string) {
	t.Helper()
	program := find(t, "etcd")
	s := prepare(t, "etcd")
	url, peer := "http://"+s.Address(), "http://"+testport.One(t)
	testserver.Need(t, s.Start(answers(url+"/health", nil), program, "--data-dir=data", "--listen-client-urls="+url, "--advertise-client-urls="+url,
		"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer))
	return url
}

func find(t testing.TB, name string) string {
	t.Helper()
	program, err := testserver.Program(name)
	testserver.Need(t, err)
	return program
}

// prepare creates the directory of a server that stops with the test. It runs as the current user, whose home may hold its
// binary.
func prepare(t testing.TB, name string) *testserver.Server {
	t.Helper()
	s, err := testserver.New(name, "root")
	testserver.Need(t, err)
	t.Cleanup(func() {
		_ = s.End(syscall.SIGKILL) // a clean shutdown is slow, and the data is discarded anyway
		if err := s.Stop(syscall.SIGKILL); err != nil {
			t.Error(err)
		}
	})
	return s
}

func clientOf(roots *x509.CertPool) *http.Client {
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}}
}

func answers(url string, roots *x509.CertPool) func(context.Context) error {
	client := clientOf(roots)
	return func(ctx context.Context) error {
		r, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
		if err != nil {
			return err
		}
		got, err := client.Do(r)
		if err != nil {
			return err
		}
		defer got.Body.Close()
		if got.StatusCode != http.StatusOK {
			return fmt.Errorf("%s answers %s", url, got.Status)
		}
		return nil
	}
}

// Try runs kubectl as an administrator. The error includes its standard error.
func (s *Server) Try(t testing.TB, input string, args ...string) (string, error) {
	t.Helper()
	return run(t, s.Config, input, "kubectl", args...)
}

// Kubectl is like Try, but fails the test on an error.
func (s *Server) Kubectl(t testing.TB, input string, args ...string) string {
	t.Helper()
	out, err := s.Try(t, input, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// Helm runs helm, which reaches no cluster.
func Helm(t testing.TB, input string, args ...string) (string, error) {
	t.Helper()
	return run(t, filepath.Join(t.TempDir(), "none"), input, "helm", args...)
}

// run runs a program isolated from the user's own clusters and settings.
func run(t testing.TB, config, input, name string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), find(t, name), args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + filepath.Dir(config), "KUBECONFIG=" + config}
	var complaints bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &complaints
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s", name, strings.Join(args, " "), err, &complaints)
	}
	return string(out), err
}
