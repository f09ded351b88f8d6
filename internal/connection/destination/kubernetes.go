package destination

import (
	"context"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

type kubernetes struct {
	*connection.Client
	namespace string
	api       func() (*rest.RESTClient, error)
}

func openKubernetes(p syncapi.Place, c *connection.Client) Driver {
	return kubernetes{c, p.Target, sync.OnceValues(func() (*rest.RESTClient, error) {
		cluster, err := c.Kubernetes()
		if err != nil {
			return nil, err
		}
		return cluster.Core()
	})}
}

// send sends a request about the namespace's Secrets. into may be nil.
func (d kubernetes) send(ctx context.Context, into *corev1.Secret, request func(*rest.RESTClient) *rest.Request) error {
	api, err := d.api()
	if err != nil {
		return err
	}
	result := request(api).Namespace(d.namespace).Resource("secrets").MaxRetries(0).Do(ctx)
	if into == nil {
		return result.Error()
	}
	return result.Into(into)
}

func (d kubernetes) Get(ctx context.Context, name string) (Remote, error) {
	var secret corev1.Secret
	err := d.send(ctx, &secret, func(api *rest.RESTClient) *rest.Request { return api.Get().Name(name) })
	if apierrors.IsNotFound(err) {
		return Remote{}, nil
	}
	fields := map[string]string{}
	for key, value := range secret.Data {
		fields[key] = string(value)
	}
	return Remote{Exists: true, Owner: secret.Labels[ownerTag], Revision: Digest(encodeFields(fields)), version: secret.ResourceVersion},
		d.Explain(ctx, "reading the Secret", err)
}

// Put replaces only the data of an existing Secret, and only at the version that Get has seen.
func (d kubernetes) Put(ctx context.Context, o Object, was Remote, s Stamp) (Remote, error) {
	fields, err := decodeFields(o.Value)
	if err != nil {
		return was, err
	}
	secret := corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: o.Name, Labels: map[string]string{ownerTag: s.Owner, "app.kubernetes.io/managed-by": "conclave"}},
		Data: map[string][]byte{}}
	for key, value := range fields {
		secret.Data[key] = []byte(value)
	}
	if !was.Exists {
		err = d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request { return api.Post().Body(&secret) })
		return written(o, s), d.Explain(ctx, "creating the Secret", err)
	}
	type operation struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}
	patch, err := engine.MarshalJSON([]operation{{"replace", "/metadata/resourceVersion", was.version}, {"add", "/data", secret.Data}})
	if err == nil {
		err = d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request {
			return api.Patch(types.JSONPatchType).Name(o.Name).Body(patch)
		})
	}
	return written(o, s), d.Explain(ctx, "updating the Secret", err)
}

func (d kubernetes) Delete(ctx context.Context, name string, was Remote, _ Stamp) error {
	options := &metav1.DeleteOptions{Preconditions: &metav1.Preconditions{ResourceVersion: &was.version}}
	if err := d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request { return api.Delete().Name(name).Body(options) }); !apierrors.IsNotFound(err) {
		return d.Explain(ctx, "deleting the Secret", err)
	}
	return nil
}
