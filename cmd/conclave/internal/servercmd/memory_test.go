package servercmd

import "testing"

func TestCollector(t *testing.T) {
	const mib, small, large = 1 << 20, 16 << 20, 1 << 30
	for _, c := range []struct {
		allocated, live uint64
		want            int
	}{
		{0, small, gcAtRest}, {mib, small, gcAtRest}, {8 * mib, small, 200}, {large, small, 600}, {large, large, 100}, {mib, large, gcAtRest}, {large, 0, 2400},
	} {
		var now collector
		if !now.next(c.allocated, c.live, c.live) || now.percent != c.want {
			t.Errorf("%+v: %d", c, now.percent)
		}
	}
	var now collector
	now.next(large, 192*mib, small)
	if now.percent != 50 {
		t.Errorf("a busy node whose heap is mostly cache grows by %d %%", now.percent)
	}
	now = collector{}
	now.next(8*mib, small, small)
	if now.next(7*mib, small, small) || now.next(8*mib, small+mib, small) {
		t.Error("a load that hardly changes changes the pace")
	}
	for range 60 {
		now.next(0, small, small)
	}
	if now.percent != gcAtRest {
		t.Errorf("after a minute at rest the pace is %d", now.percent)
	}
}
