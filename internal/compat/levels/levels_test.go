package levels_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A record needs the highest level of the fields that are set in it, however deep they are.
func TestCheck(t *testing.T) {
	type role struct{ engine.TokenSettings }
	bound := role{
		AliasMetadata: map[string]string{"team": "a"}}
	for _, c := range []struct {
		record any
		needs  uint64
		field  string
	}{
		{nil, 1, ""},
		{&storev1.MountTable{Mounts: []*storev1.Mount{nil, {Path: "a/", AuditedHeaders: []*storev1.AuditedHeader{}}}}, 1, ""},
		{&storev1.MountTable{Mounts: []*storev1.Mount{{Path: "a/"}, {UsageId: "b/"}}}, 8, "usage_id"},
		{map[string]any{"token": &storev1.JoinToken{FurtherUses: 1}}, 7, "further_uses"},
		{bound, 6, "alias_metadata"},
	} {
		if err := levels.Check(c.needs, c.record); err != nil {
			t.Errorf("%v at level %d: %v", c.record, c.needs, err)
		}
		if c.needs == 1 {
			continue
		}
		if err := levels.Check(c.needs-1, c.record); err == nil || !strings.Contains(err.Error(), c.field) ||
			!strings.HasSuffix(err.Error(), "upgrade all nodes first") {
			t.Errorf("%v at level %d: got %v, want an error that names %s", c.record, c.needs-1, err, c.field)
		}
	}
}
