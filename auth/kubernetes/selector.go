package kubernetes

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth/platform"
	"go.yaml.in/yaml/v4"
)

// A selector is a LabelSelector of Kubernetes. All of its conditions must hold.
type selector struct {
	Labels      map[string]string `yaml:"matchLabels"`
	Expressions []expression      `yaml:"matchExpressions"`
}

type expression struct {
	Key, Operator string
	Values        []string
}

const maxSelectorBytes = 8 << 10

// parseSelector reads YAML, and so JSON, too. It rejects unknown fields and an empty selector, because a typing error would
// otherwise select every namespace.
func parseSelector(text string) (*selector, error) {
	const field = "the field \"bound_service_account_namespace_selector\" "
	s := &selector{}
	d := yaml.NewDecoder(strings.NewReader(text))
	d.KnownFields(true)
	if len(text) > maxSelectorBytes || d.Decode(s) != nil || !errors.Is(d.Decode(new(any)), io.EOF) || len(s.Labels)+len(s.Expressions) == 0 {
		return nil, platform.Invalid(field + "must be an object with matchLabels or matchExpressions, in at most 8 KiB of JSON or YAML")
	}
	for _, e := range s.Expressions {
		takesValues, known := map[string]bool{"In": true, "NotIn": true, "Exists": false, "DoesNotExist": false}[e.Operator]
		if !known || e.Key == "" || takesValues != (len(e.Values) > 0) {
			return nil,
				platform.Invalid(field + "has a wrong expression: each has a key, and the operator In or NotIn with values, or Exists or DoesNotExist without")
		}
	}
	return s, nil
}

func (s *selector) selects(labels map[string]string) bool {
	for key, want := range s.Labels {
		if value, has := labels[key]; !has || value != want {
			return false
		}
	}
	return !slices.ContainsFunc(s.Expressions, func(e expression) bool {
		value, has := labels[e.Key]
		found := has && (len(e.Values) == 0 || slices.Contains(e.Values, value))
		return found != (e.Operator == "In" || e.Operator == "Exists")
	})
}
