// Package kube makes clients of the Kubernetes API. It uses client-go's REST client with only the API groups that a caller names,
// because the generated clientset registers every group when the program starts.
//
// Start at Cluster.
package kube

import (
	"fmt"
	"net/http"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
)

// A Cluster is an API server, and how to authenticate there.
type Cluster struct {
	URL  string
	HTTP *http.Client // from package httpclient
	// Token is a bearer token; "": the HTTP client authenticates.
	Token string
}

// Core returns a client of the group core/v1.
func (c Cluster) Core() (*rest.RESTClient, error) {
	return c.Group(corev1.SchemeGroupVersion, corev1.AddToScheme)
}

// Group returns a client of an API group. register is the AddToScheme of the group's package.
func (c Cluster) Group(group schema.GroupVersion, register ...func(*runtime.Scheme) error) (*rest.RESTClient, error) {
	scheme := runtime.NewScheme()
	for _, add := range register {
		if err := add(scheme); err != nil {
			return nil, fmt.Errorf("registering the types of %s: %w", group, err)
		}
	}
	config := &rest.Config{Host: c.URL, APIPath: "/apis", QPS: -1, WarningHandler: rest.NoWarnings{},
		ContentConfig: rest.ContentConfig{GroupVersion: &group, NegotiatedSerializer: serializer.NewCodecFactory(scheme).WithoutConversion()}}
	if group.Group == "" {
		config.APIPath = "/api"
	}
	client := *c.HTTP
	if c.Token != "" {
		client.Transport = transport.NewBearerAuthRoundTripper(c.Token, client.Transport)
	}
	return rest.RESTClientForConfigAndClient(config, &client)
}
