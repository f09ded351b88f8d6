package syncplan

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// emptyPlans responds with plans that have no step.
type emptyPlans struct{ steps.API }

func (emptyPlans) Write(string, map[string]any, any) error { return nil }

func TestOnlyASourceWithoutASlashGetsTheHint(t *testing.T) {
	for source, hinted := range map[string]bool{"secret/shop": true, "secret/shop/": false} {
		plan, err := Of(emptyPlans{}, "s", map[string]any{"source": source}, nil)
		if err != nil {
			t.Fatal(err)
		} else if got := plan.Summary(); strings.Contains(got, "trailing slash") != hinted {
			t.Errorf("%s: %s", source, got)
		}
	}
}
