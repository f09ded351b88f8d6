package iac

import (
	"strings"

	"github.com/conclave-secrets/conclave/scan/fields"
)

// isObject recognizes a Kubernetes object.
func isObject(_ []string, n *fields.Node) bool {
	return n.At("apiVersion") != nil && n.At("kind") != nil
}

// Object finds the secrets in a Kubernetes object.
func Object(search fields.Search, n *fields.Node) error { return (&file{search}).object(nil, n) }

func (f *file) object(names []string, n *fields.Node) error {
	name := n.Text("kind")
	if own := n.Text("metadata", "name"); own != "" && !strings.Contains(own, "$(") { // a template computes it
		name += " " + own
	}
	switch kind := n.Text("kind"); {
	case kind == "SealedSecret": // its values are encrypted
		return n.Fields([]string{name}, func(at fields.Field) error { return f.search.Harmless(at, at.Value) })
	case kind == "Secret":
		return f.as(rule{"kubernetes-secret", "Value in a Kubernetes Secret"}).KubernetesSecret(n, name)
	case kind == "ConfigMap":
		return f.as(rule{"kubernetes-configmap", "Secret-named value in a Kubernetes ConfigMap"}).In(n, name)
	case strings.HasSuffix(kind, "List"):
		for _, item := range n.At("items").Each() {
			if err := f.part(names, item); err != nil {
				return err
			}
		}
		return nil
	}
	return f.as(rule{"kubernetes-value", "Secret-named value in a Kubernetes object"}).In(n, name)
}
