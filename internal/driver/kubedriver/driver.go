// Package kubedriver is the driver of Kubernetes connections: Secrets as a destination, and discovery.
package kubedriver

import (
	"context"
	"encoding/json"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"

	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/readonly"
	"github.com/conclave-secrets/conclave/internal/provider/kube"
)

// Driver implements connection.Driver.
type Driver struct{}

var _ interface {
	destination.Opener
	readonly.Forwarder
} = Driver{}

// Identify implements connection.Driver.
func (Driver) Identify(ctx context.Context, c *connection.Client) (connection.Identity, error) {
	cluster, err := kube.Of(c)
	if err != nil {
		return connection.Identity{}, kube.Explain(ctx, connection.TestRequest, err)
	}
	api, err := cluster.Group(authenticationv1.SchemeGroupVersion, authenticationv1.AddToScheme)
	var review authenticationv1.SelfSubjectReview
	if err == nil {
		err = decode(api.Post().Resource("selfsubjectreviews").Body(&review).Do(ctx), &review)
	}
	return connection.Identity{Identity: review.Status.UserInfo.Username}, kube.Explain(ctx, connection.TestRequest, err)
}

// decode returns the error of a request, or decodes its response. into may be nil. Each response of the API server has a kind, and
// the library takes one without it for an empty object.
func decode(result rest.Result, into runtime.Object) error {
	body, _ := result.Raw() // Error returns the API's own status instead
	var object metav1.TypeMeta
	switch {
	case result.Error() != nil:
		return result.Error()
	case json.Unmarshal(body, &object) != nil || object.Kind == "":
		return connection.ErrIncomplete
	case into != nil:
		return result.Into(into)
	}
	return nil
}
