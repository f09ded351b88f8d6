package leasecmd

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
)

// A command that waits for a revocation shows how many leases are left. It has its own exit code if an external system blocks the
// rest, or if it is interrupted.
func TestWaitingForRevocation(t *testing.T) {
	looks := func(all ...client.LeasesLeft) func(context.Context) (client.LeasesLeft, error) {
		return func(context.Context) (client.LeasesLeft, error) {
			left := all[0]
			if len(all) > 1 {
				all = all[1:]
			}
			return left, nil
		}
	}
	for name, c := range map[string]struct {
		look    func(context.Context) (client.LeasesLeft, error)
		timeout time.Duration
		code    int
		told    string
	}{
		"all end": {looks(client.LeasesLeft{Ending: 20000, More: true}, client.LeasesLeft{Ending: 3, Waiting: 2},
			client.LeasesLeft{Waiting: 1}, client.LeasesLeft{}), time.Hour, exit.OK,
			"more than 20000 leases are left\n5 leases are left; 2 of them need cleanup in an external system\n" +
				"1 lease is left; it needs cleanup in an external system\n"},
		"an outside system is down": {looks(client.LeasesLeft{Waiting: 7}), time.Nanosecond, exit.Waiting, "7 leases are left"},
		"the cluster cannot say": {func(context.Context) (client.LeasesLeft, error) {
			return client.LeasesLeft{}, &client.Error{Reason: client.ReasonNoLeader, Outcome: client.OutcomeNotDone}
		}, time.Hour, exit.Sealed, ""},
	} {
		var told bytes.Buffer
		inv := &cli.Invocation{Err: &told, Timeout: c.timeout}
		if err := awaitNone(t.Context(), inv, c.look); exit.Code(err) != c.code || !strings.HasPrefix(told.String(), c.told) {
			t.Errorf("%s: %v, with exit code %d, told %q", name, err, exit.Code(err), told.String())
		}
	}
	interrupted, stop := context.WithCancel(t.Context())
	inv := &cli.Invocation{Err: new(bytes.Buffer), Timeout: time.Hour}
	err := awaitNone(interrupted, inv, func(context.Context) (client.LeasesLeft, error) {
		stop()
		return client.LeasesLeft{Ending: 1}, nil
	})
	if exit.Code(err) != exit.Waiting || !strings.Contains(err.Error(), "interrupted") {
		t.Errorf("interrupted: %v, with exit code %d", err, exit.Code(err))
	}
}

// A TTL that is much shorter than requested is reported; a difference caused by latency is not.
func TestShorterLivesAreTold(t *testing.T) {
	for given, told := range map[time.Duration]bool{768 * time.Hour: true, 8760*time.Hour - time.Second: false, 8760 * time.Hour: false, 0: false} {
		inv, _, said := clitest.World(t, "", nil)
		warnIfShortened(inv, "--ttl", 8760*time.Hour, given)
		if (said.Len() > 0) != told {
			t.Errorf("%v: it said %q", given, said)
		}
	}
}
