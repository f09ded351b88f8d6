package identity_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
)

// An entity keeps the ids of those that were merged into it, up to a limit.
func TestMergedEntitiesStayBounded(t *testing.T) {
	t.Parallel()
	o := coretest.NewOrg(t)
	o.Must(o.Root, write, "identity/entity", `{"name": "all"}`)
	merge := func(first, count int) error {
		var names []string
		for n := range count {
			names = append(names, fmt.Sprint("e", first+n))
			o.Must(o.Root, write, "identity/entity", fmt.Sprintf(`{"name": %q}`, names[n]))
		}
		_, err := o.Send(o.Root, write, "identity/entity/merge", fmt.Sprintf(`{"to_entity_id": "all", "from_entity_ids": %q}`, strings.Join(names, ",")))
		return err
	}
	for first := 0; first < 1000; first += 10 {
		if err := merge(first, 10); err != nil {
			t.Fatalf("after %d entities: %v", first, err)
		}
	}
	if err := merge(1000, 1); !strings.Contains(fmt.Sprint(err), "at most 1000 entities") {
		t.Errorf("one more: got %v", err)
	}
}
