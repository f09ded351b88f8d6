// Package testkubelet runs pods under Kubernetes' real API server and controllers. It stands in for the scheduler, the kubelet, the
// storage driver, DNS and kube-proxy of one namespace.
//
// A pod is the process of its first container, with its own network, a new address, its user, and a read-only root that has only the
// release image's files and the volumes. It needs root. Start at Start.
package testkubelet

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testkubernetes"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

const (
	// Namespace has all pods. The test creates it.
	Namespace = "conclave"
	// Unschedulable is an annotation of the Node "machine". It names a pod that stays Pending.
	Unschedulable = "unschedulable"

	core         = "/api/v1/namespaces/" + Namespace + "/"
	syncInterval = 300 * time.Millisecond
)

// A Cluster is a Kubernetes cluster with one machine.
type Cluster struct {
	*testkubernetes.Server
	// Machine is the host from which pods are reachable.
	Machine *fabric.Host

	t       *testing.T
	images  map[string]string
	files   string // see imageFiles
	api     *http.Client
	mounts  *mounts
	network *fabric.Fabric
	running sync.WaitGroup

	mu   sync.Mutex // guards pods
	pods []*pod     // all that were ever started
}

// Start runs a cluster until the test ends. images has the binary for each tag.
func Start(t *testing.T, images map[string]string) *Cluster {
	t.Helper()
	network, err := fabric.New(fabric.Options{Hosts: 120})
	if errors.Is(err, fabric.ErrUnavailable) {
		t.Skip(err)
	}
	testserver.Need(t, err)
	t.Cleanup(func() { testserver.Need(t, network.Close()) })
	c := &Cluster{Server: testkubernetes.Start(t), Machine: network.Hosts[0], t: t, images: images, network: network, mounts: newMounts(t)}
	c.files = imageFiles(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(c.Authority))
	c.api = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}
	c.StartControllers(t, "statefulset", "endpointslice", "garbagecollector", "pvc-protection")
	c.Must(t, http.MethodPost, "/apis/storage.k8s.io/v1/storageclasses", `{"provisioner": "example.org/tmpfs", "allowVolumeExpansion": true,
		"metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}`)
	c.Must(t, http.MethodPost, "/api/v1/nodes", fmt.Sprintf(`{"metadata": {"name": "machine"}, "status": {
		"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}], "daemonEndpoints": {"kubeletEndpoint": {"Port": %d}}}}`, c.serveKubelet()))
	c.serveDNS()
	c.running.Go(func() {
		for backoff.Sleep(t.Context(), syncInterval) == nil {
			c.check(errors.Join(c.syncClaims(), c.syncPods()))
		}
	})
	t.Cleanup(func() {
		c.running.Wait()
		for _, p := range c.pods {
			log := p.output()
			if t.Failed() {
				t.Logf("the log of %s at %s ends with:\n%s", p.Name, p.host.Address, log[max(len(log)-3000, 0):])
			}
		}
	})
	return c
}

// check fails the test, unless it has ended, or an object was deleted meanwhile.
func (c *Cluster) check(err error) {
	if err != nil && c.t.Context().Err() == nil && !errors.Is(err, errGone) {
		c.t.Error("kubelet: ", err)
	}
}

var errGone = fmt.Errorf("the object is deleted or replaced: %w", fs.ErrNotExist)

// send returns the API server's response. The body of a PATCH is a merge patch.
func (c *Cluster) send(method, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), method, "https://"+c.Address()+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Authorization": {"Bearer " + c.Password}, "Content-Type": {"application/json"}}
	if method == http.MethodPatch {
		r.Header.Set("Content-Type", "application/merge-patch+json")
	}
	got, err := c.api.Do(r)
	if err != nil {
		return nil, err
	}
	defer got.Body.Close()
	text, err := io.ReadAll(got.Body)
	if got.StatusCode == http.StatusNotFound || got.StatusCode == http.StatusConflict {
		return nil, errGone
	} else if got.StatusCode/100 != 2 {
		return nil, fmt.Errorf("%s %s: %s", method, path, text)
	}
	return text, err
}

func get[T any](c *Cluster, path string) (object T, _ error) {
	text, err := c.send(http.MethodGet, path, nil)
	if err == nil {
		err = json.Unmarshal(text, &object)
	}
	return object, err
}

// Pods returns the pods as the API server has them.
func (c *Cluster) Pods() []corev1.Pod {
	all, err := get[corev1.PodList](c, core+"pods")
	c.check(err)
	return all.Items
}

// syncPods starts the new pods, and tells the deleted ones to stop.
func (c *Cluster) syncPods() error {
	all, errPods := get[corev1.PodList](c, core+"pods")
	machine, err := get[corev1.Node](c, "/api/v1/nodes/machine")
	if err := errors.Join(errPods, err); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	wanted := map[types.UID]bool{}
	for _, object := range all.Items {
		wanted[object.UID] = object.DeletionTimestamp == nil
		if object.Spec.NodeName != "" || object.Name == machine.Annotations[Unschedulable] || !c.hasClaims(&object) {
			continue
		}
		binding := fmt.Appendf(nil, `{"metadata": {"name": %q, "uid": %q}, "target": {"name": "machine"}}`, object.Name, object.UID)
		if _, err := c.send(http.MethodPost, core+"pods/"+object.Name+"/binding", binding); err != nil {
			return err
		}
		p := &pod{Pod: object, c: c, host: c.network.Hosts[1+len(c.pods)%(len(c.network.Hosts)-1)]}
		p.wanted, p.stop = context.WithCancel(c.t.Context())
		c.pods = append(c.pods, p)
		c.running.Go(func() { c.check(p.run()) })
	}
	for _, p := range c.pods {
		if !wanted[p.UID] {
			p.stop()
		}
	}
	return nil
}

// pod returns the newest pod with a name, or nil.
func (c *Cluster) pod(name string) (found *pod) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pods {
		if p.Name == name {
			found = p
		}
	}
	return found
}

// File returns where the test finds a pod's file.
func (c *Cluster) File(pod, path string) string { return c.mounts.outside(c.pod(pod).root() + path) }
