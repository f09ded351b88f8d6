package progress

import (
	"testing"
	"time"
)

func TestTimesKeepTheGuarantee(t *testing.T) {
	if MaxLag+Stale > 10*time.Second {
		t.Errorf("a client can miss a change for %v without a report", MaxLag+Stale)
	}
	if Interval >= Timeout || Timeout >= Stale {
		t.Error("a client must wait for a notification, and then try another node, before it reports a stale value")
	}
}
