package sys

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// alone is the backend with only one feature's manifest.
type alone struct {
	Backend
	feature.Feature
}

func (a alone) Manifest(map[string]string) manifest.Manifest { return a.Feature.Manifest }

func (a alone) Routes(map[string]string) (all []engine.Route, _ error) {
	for _, table := range a.Feature.Routes {
		all = append(all, table()...)
	}
	return all, nil
}

// No feature relies on the declarations or hooks of another.
func TestEachFeatureIsComplete(t *testing.T) {
	t.Parallel()
	for _, f := range features() {
		routes, _ := alone{Feature: f}.Routes(nil)
		own, whole := manifest.Of(alone{Feature: f}, nil, routes), manifest.Of(Backend{}, nil, routes)
		for _, r := range routes {
			if own.ClassOf(&r) != whole.ClassOf(&r) {
				t.Errorf("%s: classify %v %s in this feature's own manifest", own.Name, r.Verb, r.Path)
			}
		}
		if slices.ContainsFunc(own.Jobs, func(j manifest.Job) bool { return j.When != "" }) != (f.Waker != nil) {
			t.Errorf("%s: a job with When and a Waker need each other", own.Name)
		}
		for _, c := range own.Credentials {
			if (c.Revocation == manifest.ByStopping || c.Revocation == manifest.ByMount) && f.Issued == nil {
				t.Errorf("%s: a revocation needs the hook Issued to find a %s", own.Name, c.Name)
			}
		}
	}
}
