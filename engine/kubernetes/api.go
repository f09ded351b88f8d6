package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"github.com/conclave-secrets/conclave/engine/internal/provision"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/provider/kube"
)

// An object is a reference to a Kubernetes object.
type object struct {
	Resource  string `json:"resource"`
	Namespace string `json:"namespace"` // "": it belongs to the cluster
	Name      string `json:"name"`
}

// The resources that the engine uses.
const (
	namespaces      = "namespaces"
	secrets         = "secrets"
	serviceAccounts = "serviceaccounts"

	rbacRoles           = "roles"
	clusterRoles        = "clusterroles"
	roleBindings        = "rolebindings"
	clusterRoleBindings = "clusterrolebindings"
)

// An api has the clients of the mount's API server.
type api struct {
	core, rbac *rest.RESTClient
}

// connect runs outside the transaction, because it may sign an identity token.
func connect(client *connection.Client) (*api, error) {
	cluster, err := kube.Of(client)
	if err != nil {
		return nil, err
	}
	a := &api{}
	if a.core, err = cluster.Group(corev1.SchemeGroupVersion, corev1.AddToScheme, authenticationv1.AddToScheme); err != nil {
		return nil, err
	}
	a.rbac, err = cluster.Group(rbacv1.SchemeGroupVersion, rbacv1.AddToScheme)
	return a, err
}

// request begins a request for the collection that has an object.
func (a *api) request(method string, o object) *rest.Request {
	client := a.rbac
	if o.Resource == namespaces || o.Resource == secrets || o.Resource == serviceAccounts {
		client = a.core
	}
	return client.Verb(method).NamespaceIfScoped(o.Namespace, o.Namespace != "").Resource(o.Resource).MaxRetries(0)
}

// send sends a request, and repeats it while it is throttled. into may be nil.
func (a *api) send(ctx context.Context, doing string, request *rest.Request, into runtime.Object) error {
	err := provision.Retry(ctx, 6, func(err error) bool { return hasStatus(err, http.StatusTooManyRequests) }, func() error {
		result := request.Do(ctx)
		if into != nil {
			return result.Into(into)
		}
		var confirmation runtime.TypeMeta
		body, err := result.Raw()
		if err == nil && (json.Unmarshal(body, &confirmation) != nil || confirmation.Kind == "") {
			return errors.New("the response is not that of an API server")
		}
		return result.Error()
	})
	return kube.Explain(ctx, doing, err)
}

func hasStatus(err error, want int) bool {
	status, _ := kube.Status(err)
	return status == want
}

// create creates an object, and updates it with the response.
func (a *api) create(ctx context.Context, at object, body runtime.Object) error {
	return a.send(ctx, "create "+at.Resource, a.request(http.MethodPost, at).Body(body), body)
}
