package real

import (
	"testing"
	"time"
)

// The oracle reports a node that passes a health check between failed requests, after five seconds of failures, and no other.
func TestHealthOracle(t *testing.T) {
	t.Parallel()
	// Each character is a round of one second: x fails the request and the health check, H fails only the request, and . fails nothing.
	for rounds, want := range map[string]int{
		"..HHHHH..":     0, // it is allowed five seconds
		"HHHHHHH":       1,
		"xxxxxxxxxx":    0,
		"xxxxxxH.":      0, // it has just recovered
		"xxxxxxHx":      1,
		"HHHH.HHHH.HHH": 0,
	} {
		var o healthOracle
		got := 0
		for i, round := range rounds {
			at := time.Duration(i) * time.Second
			if o.request(at, round == '.') {
				got++
			}
			o.health(at, round != 'x')
		}
		if got != want {
			t.Errorf("%s: got %d violations, want %d", rounds, got, want)
		}
	}
}
