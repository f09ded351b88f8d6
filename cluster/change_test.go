package cluster_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/clustertest"
	"github.com/conclave-secrets/conclave/fsm"
)

// Any node accepts a cluster change. The leader makes it, and transfers leadership first if it is the one being removed.
func TestChangeFromAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		leader := c.Leader().Node
		follower := c.Follower().Node
		ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
		defer cancel()
		if err := follower.Change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: "nobody"}); !errors.Is(err, cluster.ErrUnknownMember) {
			t.Errorf("removing a stranger: got %v, want ErrUnknownMember", err)
		}
		gone := leader.Stats().ID
		if err := follower.Change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: gone}); err != nil {
			t.Fatalf("removing the leader: %v", err)
		}
		for _, m := range follower.Members() {
			if m.ID == gone {
				t.Errorf("%s is still a member", gone)
			}
		}
		if err := follower.Change(ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: "late", Address: "late"}); err != nil {
			t.Errorf("adding a node: %v", err)
		}
		if err := follower.Change(ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: "late", Address: "elsewhere"}); err == nil {
			t.Error("a second node with the identity of a member is taken in")
		}
	})
}

// dropFirstResponse is a transport that drops the first response to a change.
type dropFirstResponse struct {
	cluster.Transport
	asked *int
}

func (d dropFirstResponse) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	answer, err := d.Transport.Change(ctx, to, c)
	if *d.asked++; *d.asked == 1 && err == nil {
		return cluster.ChangeAnswer{}, errors.New("the line was cut")
	}
	return answer, err
}

// A change whose response is lost is retried, and does not fail just because the first attempt succeeded.
func TestLostAnswersToChanges(t *testing.T) {
	for name, c := range map[string]struct {
		change cluster.Change
		member bool // n9, afterwards
	}{
		"adding":             {cluster.Change{Kind: cluster.ChangeAdd, ID: "n9", Address: "n9"}, true},
		"removing":           {cluster.Change{Kind: cluster.ChangeRemove, ID: "n9"}, false},
		"handing over to n1": {cluster.Change{Kind: cluster.ChangeLeader, ID: "n1"}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			all := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
				cfg.NoPromotion = true
				if cfg.ID == "n0" {
					cfg.Transport = dropFirstResponse{cfg.Transport, &asked}
				}
			})
			defer all.Close()
			leader := all.Leader()
			if leader.ID != "n2" {
				if err := leader.Node.TransferLeadership(timeout(10*time.Second), "n2"); err != nil {
					t.Fatal(err)
				}
				leader = all.Leader(leader)
			}
			if name != "adding" {
				if err := leader.Node.AddNonvoter(timeout(10*time.Second), cluster.Peer{ID: "n9", Address: "n9"}); err != nil {
					t.Fatal(err)
				}
			}
			<-time.After(time.Second)
			if err := all.Replicas[0].Node.Change(timeout(30*time.Second), c.change); err != nil || asked < 2 {
				t.Errorf("%s: asked for %d times, it ends with %v", name, asked, err)
			}
			<-time.After(time.Second)
			now := all.Leader()
			if has(now, "n9") != c.member || (now.ID == "n1") != (name == "handing over to n1") {
				t.Errorf("%s: n9 is a member: %v, and %s leads", name, has(now, "n9"), now.ID)
			}
		})
	}
}

// A caller that times out gets an unknown outcome if any attempt's response was lost, and otherwise "not done".
func TestChangesThatRunOutOfTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) {
			cfg.NoPromotion, cfg.Transport = true, dropFirstResponse{cfg.Transport, &asked}
		})
		defer c.Close()
		leader, follower := c.Leader(), c.Follower()
		adds := cluster.Change{Kind: cluster.ChangeAdd, ID: "n9", Address: "n9"}
		err := follower.Node.Change(timeout(30*time.Millisecond), adds)
		if !errors.Is(err, fsm.ErrUnknown) || errors.Is(err, fsm.ErrNotDone) || asked != 1 || !has(leader, "n9") {
			t.Errorf("after %d attempts, of which the first was carried out: %v", asked, err)
		}
		for _, r := range others(c, follower) {
			c.Kill(r)
		}
		for _, when := range []string{"while it believes in its leader", "without a leader"} {
			if err := follower.Node.Change(timeout(5*time.Second), adds); !errors.Is(err, cluster.ErrNoLeader) ||
				!errors.Is(err, context.DeadlineExceeded) || errors.Is(err, fsm.ErrUnknown) {
				t.Errorf("%s: %v", when, err)
			}
		}
	})
}

// Leadership goes to the named node, or to any other. An unknown kind of change and the removal of a non-member are rejected
// immediately.
func TestChangesOfLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		for range 2 {
			for _, r := range c.Replicas { // on any node
				leader := c.Leader()
				if err := r.Node.Change(timeout(10*time.Second), cluster.Change{Kind: cluster.ChangeLeader, ID: leader.ID}); err != nil ||
					!leader.Node.IsLeader() {
					t.Errorf("%s, which leads, is to lead: %v", leader.ID, err)
				}
				err := r.Node.Change(timeout(10*time.Second), cluster.Change{Kind: cluster.ChangeLeader})
				c.Leader(leader)
				<-time.After(time.Second)
				if err != nil || leader.Node.IsLeader() {
					t.Errorf("another than %s is to lead: %v", leader.ID, err)
				}
				if err := r.Node.Change(timeout(10*time.Second), cluster.Change{Kind: cluster.ChangeLeader, ID: r.ID}); err != nil || c.Leader() != r {
					t.Errorf("%s is to lead: %v", r.ID, err)
				}
				<-time.After(time.Second)
			}
		}
		if err := c.Follower().Node.Change(timeout(10*time.Second), cluster.Change{Kind: 99, ID: "n1"}); err == nil {
			t.Error("a change of a kind that nobody knows was made")
		}
	})
}

// dropThenRedirect is a transport that drops the response to the first change, and answers the second from a node that no longer leads.
type dropThenRedirect struct{ dropFirstResponse }

func (f dropThenRedirect) Change(ctx context.Context, to cluster.Peer, c cluster.Change) (cluster.ChangeAnswer, error) {
	if *f.asked == 1 {
		*f.asked++
		return cluster.ChangeAnswer{Code: 2, Text: "not the leader"}, nil
	}
	return f.dropFirstResponse.Change(ctx, to, c)
}

// A removal's outcome stays unknown even if a later attempt certainly failed.
func TestRemovalsThatWereMadeLongAgo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked := 0
		c := clustertest.New(t, 2, 4, func(cfg *cluster.Config) { cfg.Transport = dropThenRedirect{dropFirstResponse{cfg.Transport, &asked}} })
		defer c.Close()
		leader, gone := c.Leader(), ""
		for _, r := range others(c, leader, c.Follower()) {
			gone = r.ID
		}
		if err := c.Follower().Node.Change(timeout(10*time.Second), cluster.Change{Kind: cluster.ChangeRemove, ID: gone}); err != nil ||
			asked != 3 || has(leader, gone) {
			t.Errorf("asked for %d times, it ends with %v, and %s is a member: %v", asked, err, gone, has(leader, gone))
		}
	})
}

// A node that does not lead makes no change and reports none as made, not even a transfer of leadership to itself.
func TestFollowersChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 3, 3, nil)
		defer c.Close()
		f := c.Follower()
		for _, change := range []cluster.Change{
			{Kind: cluster.ChangeLeader, ID: f.ID}, {Kind: cluster.ChangeLeader}, {Kind: cluster.ChangeRemove, ID: f.ID},
			{Kind: cluster.ChangeAdd, ID: "n9", Address: "n9"}, {Kind: cluster.ChangeLearn, ID: "n1"},
		} {
			answer, err := c.Network.Transport("asks").Change(timeout(time.Second), cluster.Peer{ID: f.ID, Address: f.ID}, change)
			if err != nil || !errors.Is(answer.Err(), cluster.ErrNotLeader) {
				t.Errorf("%+v: %v, %v", change, answer.Err(), err)
			}
		}
	})
}

func TestRefusedRemovalKeepsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, nil)
		defer c.Close()
		leader := c.Leader()
		c.Network.Isolate(c.Follower().ID)
		<-time.After(5 * time.Second)
		err := leader.Node.Change(timeout(time.Minute), cluster.Change{Kind: cluster.ChangeRemove, ID: leader.ID})
		if !errors.Is(err, cluster.ErrUnsafe) || !leader.Node.IsLeader() {
			t.Errorf("got %v; it still leads: %v", err, leader.Node.IsLeader())
		}
	})
}

// statusHook is a transport that fails a status request whose context has a function, after calling it.
type statusHook struct{ cluster.Transport }

func (h statusHook) Status(ctx context.Context, to cluster.Peer) (cluster.Status, error) {
	if hook, ok := ctx.Value(statusHook{}).(func()); ok {
		hook()
		return cluster.Status{}, context.DeadlineExceeded
	}
	return h.Transport.Status(ctx, to)
}

func TestLeaderThatIsDeposedDuringItsRemovalAsksTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.New(t, 1, 3, func(cfg *cluster.Config) { cfg.Transport = statusHook{cfg.Transport} })
		defer c.Close()
		leader, deposed := c.Leader(), false
		ctx := context.WithValue(timeout(time.Minute), statusHook{}, sync.OnceFunc(func() {
			if err := leader.Node.StepDown(timeout(time.Minute)); err != nil {
				t.Error(err)
			}
			deposed = true
		}))
		if err := leader.Node.Change(ctx, cluster.Change{Kind: cluster.ChangeRemove, ID: leader.ID}); err != nil || !deposed {
			t.Errorf("got %v; it was deposed: %v", err, deposed)
		}
	})
}
