package incident

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/insight"
)

// An agent whose command fails has been notified and has read the value, but its application still has the old one.
func TestAnUnfinishedReloadIsWaitedFor(t *testing.T) {
	x, d := &attempt{incident: &Incident{}}, &insight.Detail{Undelivered: []string{"approle-shop@web-1"}}
	d.Now = d.Secret.Written.Add(time.Hour)
	if waits := x.lateReaders(d); !strings.Contains(waits, "approle-shop@web-1") {
		t.Errorf("it waits %q", waits)
	}
	d.Undelivered = nil
	if waits := x.lateReaders(d); waits != "" {
		t.Errorf("after the reload, it waits %q", waits)
	}
}
