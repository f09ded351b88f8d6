package manifest

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

func TestJobOfAWakeUp(t *testing.T) {
	m := Manifest{Jobs: []Job{{Name: "acme", When: "x", Reason: "challenge"}, {Name: "tidy", When: "x"}, {Name: "polled", Every: 1}}}
	for reason, want := range map[string]string{"challenge/1": "acme", engine.WentBack: "tidy"} {
		if got := m.JobOf(reason).Name; got != want {
			t.Errorf("%q belongs to %q, want %q", reason, got, want)
		}
	}
}
