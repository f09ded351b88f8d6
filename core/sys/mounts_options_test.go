package sys

import (
	"strings"
	"testing"

	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Tuning cannot add up a mount's options beyond their limit. Larger ones from an earlier release can stay or shrink.
func TestOptionsOfAMountStayBounded(t *testing.T) {
	text := func(n int) string { return strings.Repeat("x", n) }
	for name, c := range map[string]struct {
		stored, sent map[string]string
		ok           bool
	}{
		"up to the limit":   {map[string]string{"a": text(2047)}, map[string]string{"b": text(2047)}, true},
		"beyond it":         {map[string]string{"a": text(2047)}, map[string]string{"b": text(2048)}, false},
		"old and unchanged": {map[string]string{"a": text(1 << 20)}, nil, true},
		"old and reduced":   {map[string]string{"a": text(1 << 20), "b": text(1 << 20)}, map[string]string{"a": ""}, true},
		"old and enlarged":  {map[string]string{"a": text(1 << 20)}, map[string]string{"b": "x"}, false},
	} {
		if err := mergeOptions(&storev1.Mount{Options: c.stored}, c.sent); (err == nil) != c.ok {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
