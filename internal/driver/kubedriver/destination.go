package kubedriver

import (
	"cmp"
	"context"
	"errors"
	"sync"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/provider/kube"
)

type kubernetes struct {
	namespace string
	api       func() (*rest.RESTClient, error)
}

// Destination implements destination.Opener.
func (Driver) Destination(p syncapi.Place, c *connection.Client) (destination.Driver, error) {
	return kubernetes{p.Target, sync.OnceValues(func() (*rest.RESTClient, error) {
		cluster, err := kube.Of(c)
		if err != nil {
			return nil, err
		}
		return cluster.Core()
	})}, nil
}

// send sends a request about the namespace's Secrets. into may be nil.
func (d kubernetes) send(ctx context.Context, into runtime.Object, request func(*rest.RESTClient) *rest.Request) error {
	api, err := d.api()
	if err != nil {
		return err
	}
	return decode(request(api).Namespace(d.namespace).Resource("secrets").MaxRetries(0).Do(ctx), into)
}

func (d kubernetes) Get(ctx context.Context, name string) (destination.Remote, error) {
	var secret corev1.Secret
	err := d.send(ctx, &secret, func(api *rest.RESTClient) *rest.Request { return api.Get().Name(name) })
	if apierrors.IsNotFound(err) {
		return destination.Remote{}, nil
	}
	explained := kube.Explain(ctx, "reading the Secret", err)
	if denied, ok := errors.AsType[*engine.OutsideError](explained); ok && apierrors.IsForbidden(err) { // a missing namespace has no role bindings
		denied.Why += ", and that the namespace " + d.namespace + " exists"
	}
	return remoteSecret(&secret), explained
}

func remoteSecret(secret *corev1.Secret) destination.Remote {
	fields := map[string]string{}
	for key, value := range secret.Data {
		fields[key] = string(value)
	}
	return destination.Remote{Exists: true, Owner: secret.Labels[destination.OwnerTag], Revision: destination.Digest(destination.EncodeFields(fields)),
		Version: secret.ResourceVersion, Type: string(cmp.Or(secret.Type, corev1.SecretTypeOpaque)), Immutable: secret.Immutable != nil && *secret.Immutable}
}

// Probe implements destination.Prober with a dry run, because the connection needs no permission to read namespaces. The API server
// checks the namespace first, and then rejects the Secret for having no name.
func (d kubernetes) Probe(ctx context.Context) (string, error) {
	err := d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request {
		return api.Post().Param("dryRun", metav1.DryRunAll).Body(&corev1.Secret{})
	})
	if why := d.noNamespace(err); why != "" {
		return why, nil
	} else if err = kube.Explain(ctx, "checking the namespace", err); !engine.RefusedAlone(err) {
		return "", err
	}
	return "", nil
}

// noNamespace explains the error of a creation if its cause is the namespace, and otherwise returns "".
func (d kubernetes) noNamespace(err error) string {
	switch {
	case apierrors.IsNotFound(err):
		return "the namespace " + d.namespace + " does not exist: create it, or choose another target"
	case apierrors.HasStatusCause(err, corev1.NamespaceTerminatingCause):
		return "the namespace " + d.namespace + " is being deleted: choose another target"
	}
	return ""
}

// Put replaces only the data of an existing Secret, and only at the version that Get has seen.
func (d kubernetes) Put(ctx context.Context, o destination.Object, was destination.Remote, s destination.Stamp) (destination.Remote, error) {
	fields, err := destination.DecodeFields(o.Value)
	if err != nil {
		return was, err
	}
	secret := corev1.Secret{Name: o.Name, Labels: map[string]string{destination.OwnerTag: s.Owner, "app.kubernetes.io/managed-by": "conclave"},
		Type: corev1.SecretType(o.Type), Data: map[string][]byte{}}
	for key, value := range fields {
		secret.Data[key] = []byte(value)
	}
	if !was.Exists {
		err = d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request { return api.Post().Body(&secret) })
		if why := d.noNamespace(err); why != "" {
			return was, &engine.OutsideError{System: "Kubernetes", Why: why, Refused: true, Cause: err}
		}
		return destination.Written(o, s), kube.Explain(ctx, "creating the Secret", err)
	}
	type operation struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}
	patch, err := engine.MarshalJSON([]operation{{"replace", "/metadata/resourceVersion", was.Version}, {"add", "/data", secret.Data}})
	if err == nil {
		err = d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request {
			return api.Patch(types.JSONPatchType).Name(o.Name).Body(patch)
		})
	}
	return destination.Written(o, s), kube.Explain(ctx, "updating the Secret", err)
}

func (d kubernetes) Delete(ctx context.Context, name string, was destination.Remote, _ destination.Stamp) error {
	options := &metav1.DeleteOptions{Preconditions: &metav1.Preconditions{ResourceVersion: &was.Version}}
	if err := d.send(ctx, nil, func(api *rest.RESTClient) *rest.Request { return api.Delete().Name(name).Body(options) }); !apierrors.IsNotFound(err) {
		return kube.Explain(ctx, "deleting the Secret", err)
	}
	return nil
}
