package idtoken

import (
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testcleanup"
)

func TestRetiredVersionsStayWhileCleanupWaits(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	rule := &testcleanup.Rule{Waits: true}
	c := &engine.Call{Tx: rule.On(enginetest.NewStore(now).Begin(enginetest.Mount))}
	k := &key{Retired: []version{{ID: "old", Until: now}, {ID: "published", Until: now.Add(time.Second)}}}
	k.deleteWithdrawn(c)
	if len(k.Retired) != 2 {
		t.Errorf("while clean-up waits, these are left: %v", k.Retired)
	}
	rule.Waits = false
	k.deleteWithdrawn(c)
	if len(k.Retired) != 1 || !slices.Equal(rule.Deleted, []string{"old"}) {
		t.Errorf("%v are left, and %v are logged", k.Retired, rule.Deleted)
	}
	rule.Waits, k.Retired = true, slices.Repeat([]version{{Until: now}}, 2*maxRetired)
	k.deleteWithdrawn(c)
	if len(k.Retired) != 0 {
		t.Errorf("a full record keeps %d versions", len(k.Retired))
	}
}
