package humanize

import (
	"testing"
	"time"
)

func TestAgeHasNoPluralOfOne(t *testing.T) {
	for d, want := range map[time.Duration]string{
		-time.Second:            "0 seconds",
		1500 * time.Millisecond: "1 second",
		2 * time.Second:         "2 seconds",
		time.Minute:             "60 seconds",
		time.Hour:               "60 minutes",
		24 * time.Hour:          "24 hours",
		48 * time.Hour:          "2 days",
	} {
		if got := Age(d); got != want {
			t.Errorf("%v: got %q, want %q", d, got, want)
		}
	}
}
