// Package kubedriver is the driver of Kubernetes connections: Secrets as a destination, and discovery.
package kubedriver

import (
	"context"

	authenticationv1 "k8s.io/api/authentication/v1"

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
		err = api.Post().Resource("selfsubjectreviews").Body(&review).Do(ctx).Into(&review)
	}
	if err == nil && review.Status.UserInfo.Username == "" {
		err = connection.ErrIncomplete
	}
	return connection.Identity{Identity: review.Status.UserInfo.Username}, kube.Explain(ctx, connection.TestRequest, err)
}
