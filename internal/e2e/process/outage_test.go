package process_test

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var (
	outageFlag       = flag.Duration("outage", 5*time.Second, "for how long TestDatabaseOutage has databases out of order")
	outageLeasesFlag = flag.Int("outage-leases", 10, "how many leases of each of these end meanwhile")
)

// outageMark is how soon after an outage nothing may be left of leases that ended in it.
const outageMark = 5 * time.Minute

// Leases expire while one database is down and another hangs. Their users are dropped once those are back, and a third database's
// users are dropped on time throughout.
func TestDatabaseOutage(t *testing.T) {
	underEach(t, func(t *testing.T, start func(*testing.T) *outside) {
		c := startCluster(t, testprocess.Options{Nodes: 1})
		cl := clientOf(t, c)
		down, hung, well := start(t), start(t), start(t)
		down.introduce(t, cl, "down")
		hung.introduce(t, cl, "hung")
		well.introduce(t, cl, "well")
		revoked := append(endSoon(t, cl, "down"), endSoon(t, cl, "hung")...)
		for _, breaks := range []func() error{down.Kill, hung.Hang} {
			if err := breaks(); err != nil {
				t.Fatal(err)
			}
		}
		for _, c := range revoked {
			if _, err := cl.Leases.Revoke(testwait.Context(t), c.lease, client.WriteOptions{}); err != nil {
				t.Error(err)
			}
		}
		late := well.lateness(t, cl, "well", time.Now().Add(*outageFlag))
		t.Logf("beside the outage %d credentials ended, %v after their leases at most, %v in the middle", len(late), late[len(late)-1], late[len(late)/2])
		for _, mends := range []func() error{hung.Continue, down.Restart} {
			if err := mends(); err != nil {
				t.Fatal(err)
			}
		}
		back := time.Now()
		for what, o := range map[string]*outside{"down": down, "hung": hung} {
			if err := testwait.Poll(within(t, outageMark), func(ctx context.Context) error { return o.deserted(ctx) }); err != nil {
				t.Errorf("%v after it was %s: %v", outageMark, what, err)
			}
			t.Logf("%s for %v: nothing is left %v after it is back", what, *outageFlag, time.Since(back))
			again, err := ask(testwait.Context(t), cl, what, lasting)
			if err != nil {
				t.Fatal(err)
			}
			if err := o.login(testwait.Context(t), again.name, again.password); err != nil {
				t.Error(err)
			}
		}
	})
}

// endSoon makes credentials: half of them have leases that end by themselves in the middle
// of the outage, the others are returned, to be revoked.
func endSoon(t *testing.T, cl *client.Client, mount string) (toRevoke []*credential) {
	t.Helper()
	for i := range *outageLeasesFlag {
		c, err := ask(testwait.Context(t), cl, mount, []string{lapsing, lasting}[i%2])
		if err != nil {
			t.Fatal(err)
		}
		if i%2 == 1 {
			toRevoke = append(toRevoke, c)
		}
	}
	return toRevoke
}

// deserted returns nil if none of our users exist.
func (o *outside) deserted(ctx context.Context) error {
	names, err := o.names(ctx, ours)
	if err == nil && len(names) > 0 {
		err = fmt.Errorf("%d users are left", len(names))
	}
	return err
}

// lateness makes credentials until then, and returns how long after the end of its lease
// each still logged in, the longest last.
func (o *outside) lateness(t *testing.T, cl *client.Client, mount string, until time.Time) (late []time.Duration) {
	t.Helper()
	for len(late) == 0 || time.Now().Before(until) {
		c, err := ask(testwait.Context(t), cl, mount, brief)
		if err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "waiting for the end of a credential beside the outage", func(ctx context.Context) error {
			err := o.login(ctx, c.name, c.password)
			if o.refused(err) {
				return nil
			}
			return fmt.Errorf("it logs in, or: %v", err)
		})
		late = append(late, time.Since(c.until))
	}
	slices.Sort(late)
	return late
}
