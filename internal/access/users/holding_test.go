package users

import (
	"slices"
	"testing"
	"time"
)

// The tokens of a suspended user that the leader has not removed yet are not called valid.
func TestTokensThatAwaitRemoval(t *testing.T) {
	var h Holding
	h.Credentials.Ended = 2
	if lines := h.Lines(); !slices.Contains(lines, "Has 2 valid tokens.") {
		t.Errorf("of an active user: %q", lines)
	}
	h.Credentials.Since = time.Unix(1, 0)
	if lines := h.Lines(); !slices.Equal(lines, []string{"The suspension has yet to remove 2 stored tokens."}) {
		t.Errorf("of a suspended user: %q", lines)
	}
}
