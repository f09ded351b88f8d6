package fabric

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRateDelaysEachPacketBehindTheEarlierOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const anyClass = ^Class(0)
		l := &link{faults: []*Fault{{effect: Effect{Class: anyClass, Rate: 1_000_000}}}}
		for want := time.Millisecond; want <= 3*time.Millisecond; want += time.Millisecond {
			if got := l.applyFaults(anyClass, 1000); got.delay != want {
				t.Errorf("got %+v, want a delay of %v", got, want)
			}
		}
	})
}
