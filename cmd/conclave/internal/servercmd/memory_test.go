package servercmd

import "testing"

// The pace follows the load, and does not swing: at rest the collector runs up to eight times as often for the same work.
func TestCollector(t *testing.T) {
	const small, large = 20 << 20, 1 << 30
	for _, c := range []struct {
		busy              bool
		collections, live uint64
		want              int
	}{
		{true, 0, small, gcAtRest}, {true, 1, small, gcMost}, {true, 100, 100 << 20, 128}, {true, 100, large, gcUsual},
		{false, 0, small, gcAtRest}, {false, 9, small, gcAtRest}, {false, 10, small, gcMost}, {false, 10, large, gcUsual}, {false, 10, 0, gcMost},
	} {
		now := collector{c.busy}
		if got := now.next(c.collections, c.live); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
	now := collector{busy: true}
	if now.next(0, small); now.next(gcMost/gcAtRest, small) != gcAtRest {
		t.Error("less than one collection when busy leads to and fro")
	}
}
