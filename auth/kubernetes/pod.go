package kubernetes

import (
	"cmp"
	"errors"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A Pod describes the pod in which the node itself runs. The zero value means that it does not run in one.
type Pod struct {
	API string // host:port of the API server, as Kubernetes tells its pods
	Dir string // has the files token and ca.crt
}

// OwnPod returns the pod of this process.
func OwnPod() Pod {
	host := os.Getenv("KUBERNETES_SERVICE_HOST")
	if host == "" {
		return Pod{}
	}
	return Pod{API: net.JoinHostPort(host, cmp.Or(os.Getenv("KUBERNETES_SERVICE_PORT"), "443")), Dir: "/var/run/secrets/kubernetes.io/serviceaccount"}
}

// serves reports whether an address is the pod's own API server. The author of the config chooses the address, and must not
// obtain the node's token that way. An address with a path does not count, because the API server proxies some paths to pods.
func (p Pod) serves(address string) bool {
	u, err := url.Parse(address)
	if err != nil || p.API == "" || u.Scheme != "https" || u.Path != "" {
		return false
	}
	return slices.Contains([]string{p.API, "kubernetes:443", "kubernetes.default:443", "kubernetes.default.svc:443",
		"kubernetes.default.svc.cluster.local:443"},
		net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
}

// read returns a file of the pod, or "" if it has none. It reads it each time, because Kubernetes replaces it.
func (p Pod) read(name string) (string, error) {
	if p.Dir == "" {
		return "", nil
	}
	text, err := bounded.PEM.ReadFile(filepath.Join(p.Dir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", &auth.UnavailableError{What: "the node cannot read the file " + name + " of its own service account", Retry: time.Minute, Cause: err}
	}
	return strings.TrimSpace(string(text)), nil
}

// reach returns this node's connection settings for a config.
func (b *Backend) reach(f *config) (api, error) {
	a := api{Host: f.address(), CA: f.CA, Reviewer: f.Reviewer}
	if bool(f.NoLocal) || a.Host == "" {
		return a, nil
	}
	ca, err := b.pod.read("ca.crt")
	if err != nil {
		return a, err
	}
	a.CA = cmp.Or(a.CA, ca)
	if a.Reviewer != "" || ca == "" || !b.pod.serves(a.Host) {
		return a, nil
	}
	token, err := b.pod.read("token")
	if token != "" {
		a.CA, a.Reviewer = ca, engine.Secret(token)
	}
	return a, err
}
