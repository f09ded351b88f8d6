package enginetest

import (
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// declared checks a request against the backend's manifest.
func (s *routeSuite) declared() {
	if _, has := s.backend.(manifest.Declarer); !has {
		return
	}
	m, got := manifest.Of(s.backend, s.Options, s.table), s.run(&Probe{}, s.ask)
	if got.route == nil {
		return
	}
	for _, staged := range got.probe.Staged {
		if strings.HasPrefix(staged.Call, "Put") && m.DataAt(strings.Split(staged.Path, "/")) == nil {
			s.Errorf("the manifest does not declare the record %q", staged.Path)
		}
	}
	question, asks := errors.AsType[*engine.Question](got.err)
	intends := got.answer.Intent != nil && got.answer.Intent.Wake == ""
	if (asks && question.Outside || intends || got.answer.Before != nil) && m.ClassOf(got.route)&manifest.Calls == 0 {
		s.Errorf("the manifest does not say that %v %s calls an external system", got.route.Verb, got.route.Path)
	}
}
