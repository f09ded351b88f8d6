package client

import (
	"fmt"
	"testing"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// After a reconnection, the caller hears of what has changed in the meantime, and of nothing else.
func TestPrefixAfterAReconnection(t *testing.T) {
	type event = []*conclavev1.ChangedSecret
	known := knownSecrets{}
	known.update(event{{Path: "a", Version: 1}, {Path: "b", Version: 1}, {Path: "c", Version: 1}}, true)
	got := known.update(event{{Path: "a", Version: 1}, {Path: "c", Version: 2}, {Path: "d", Version: 1}}, true)
	if want := "[{b 0 true} {c 2 false} {d 1 false}]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
