package process_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var rotationsFlag = flag.Int("rotations", 2*rotatedAtOnce, "how many passwords TestKilledRotations rotates under each kind of database")

// rotatedAtOnce is how many static roles there are: each kill of the leader meets a
// rotation of every one of them.
const rotatedAtOnce = 6

// A turn is a static role whose two users take turns, and what its reader saw.
type turn struct {
	role   string
	logins int
	seen   []staticCredential // each once, the newest last
}

type staticCredential struct{ Username, Password string }

// hire makes two users in the database, and a static role of them. The old password is
// good until the reader has the new one, however slow the machine is.
func (o *outside) hire(t *testing.T, cl *client.Client, role string) *turn {
	t.Helper()
	o.enlist(t, role+"-a", role+"-b")
	if _, err := cl.Paths.Write(testwait.Context(t), "database/static-roles/"+role,
		map[string]any{"db_name": "it", "username": role + "-a", "second_username": role + "-b",
			"rotation_period": "24h", "grace_period": "1s", "wait_for_readers": "1h"}, client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	return &turn{role: role}
}

// use reads the password and logs in with what it last read, until ctx is done.
func (u *turn) use(ctx context.Context, o *outside, cl *client.Client) error {
	for ctx.Err() == nil {
		var now staticCredential
		err := untilUnsealed(func() error {
			answer, err := cl.Paths.Read(context.Background(), "database/static-creds/"+u.role, client.PathOptions{})
			if err != nil {
				return err
			}
			return answer.Decode(&now)
		})
		if err != nil {
			return err
		}
		if len(u.seen) == 0 || u.seen[len(u.seen)-1] != now {
			u.seen = append(u.seen, now)
		}
		for range 1 + rand.IntN(4) {
			trying, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
			err := o.login(trying, now.Username, now.Password)
			cancel()
			if err != nil {
				return fmt.Errorf("%s, password %d: %w", u.role, len(u.seen), err)
			}
			u.logins++
		}
	}
	return nil
}

// readerOf returns a client with a token of its own: by it the cluster knows who has read
// a password.
func readerOf(t *testing.T, c *testprocess.Cluster, cl *client.Client) *client.Client {
	t.Helper()
	made, err := cl.Paths.Write(testwait.Context(t), "auth/token/create", map[string]any{"policies": []string{"root"}}, client.PathOptions{})
	if err != nil {
		t.Fatal(err)
	}
	reader, err := client.New(client.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Token: made.Auth.Token,
		AttemptTimeout: 3 * time.Second, Timeout: testwait.Timeout, RetryFor: testwait.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := reader.Close(); err != nil {
			t.Error(err)
		}
	})
	return reader
}

// rotate rotates the role's password, signals when readers get the new one, and waits until the rotation is complete. After a
// lost response it checks the rotation's status and retries.
func (u *turn) rotate(ctx context.Context, cl *client.Client, promoted *atomic.Int64) error {
	before, err := u.stands(ctx, cl)
	if err != nil {
		return err
	}
	err = testwait.Poll(ctx, func(ctx context.Context) error {
		now, err := u.stands(ctx, cl)
		if err != nil || now.Rotations > before.Rotations {
			return err
		}
		_, err = cl.Paths.Write(ctx, "database/rotate-role/"+u.role, nil, client.PathOptions{})
		return errors.Join(fmt.Errorf("%s: %+v", u.role, *now), err)
	})
	if err != nil {
		return err
	}
	promoted.Add(1)
	return testwait.Poll(ctx, func(ctx context.Context) error {
		now, err := u.stands(ctx, cl)
		if err == nil && (now.Step != "idle" || now.Failure != "") {
			err = fmt.Errorf("%s: %+v", u.role, *now)
		}
		return err
	})
}

// A standing is how a rotation stands.
type standing struct {
	Step, Failure string
	Rotations     int
}

func (u *turn) stands(ctx context.Context, cl *client.Client) (*standing, error) {
	answer, err := cl.Paths.Read(ctx, "database/rotation/"+u.role, client.PathOptions{})
	if err != nil {
		return nil, err
	}
	now := &standing{}
	return now, answer.Decode(now)
}

// rotateUnderKill rotates all at once, and kills the leader when some have their new
// password and the others are somewhere before that.
func rotateUnderKill(t *testing.T, c *testprocess.Cluster, cl *client.Client, turns []*turn) {
	t.Helper()
	ctx := testwait.Context(t)
	var promoted atomic.Int64
	var rotating sync.WaitGroup
	for _, u := range turns {
		rotating.Go(func() {
			if err := u.rotate(ctx, cl, &promoted); err != nil {
				t.Error(err)
			}
		})
	}
	defer rotating.Wait()
	some := rand.Int64N(rotatedAtOnce)
	testwait.For(t, "waiting for rotations", func(context.Context) error {
		if n := promoted.Load(); n < some {
			return fmt.Errorf("%d of %d", n, some)
		}
		return nil
	})
	leader, err := c.Leader(testwait.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := leader.Kill(); err != nil {
		t.Fatal(err)
	}
	revive(t, leader)
}

// verify demands that of all passwords that were ever seen only the current one logs in.
func (u *turn) verify(t *testing.T, o *outside, cl *client.Client) {
	t.Helper()
	answer, err := cl.Paths.Read(testwait.Context(t), "database/static-creds/"+u.role, client.PathOptions{})
	if err != nil {
		t.Fatal(err)
	}
	var current staticCredential
	if err := answer.Decode(&current); err != nil {
		t.Fatal(err)
	}
	for i, had := range append(u.seen, current) {
		err := o.login(testwait.Context(t), had.Username, had.Password)
		if had == current && err != nil || had != current && !o.refused(err) {
			t.Errorf("%s, password %d of %d: %v", u.role, i+1, len(u.seen), err)
		}
	}
	if u.logins == 0 || len(u.seen) < 2 {
		t.Errorf("%s: %d logins with %d passwords prove nothing", u.role, u.logins, len(u.seen))
	}
}

// A user of a static role's password is never locked out, even if the leader is killed during rotations. Every rotation
// completes, and older passwords become invalid.
func TestKilledRotations(t *testing.T) {
	underEach(t, func(t *testing.T, start func(*testing.T) *outside) {
		o := start(t)
		c := startCluster(t, testprocess.Options{Nodes: 3})
		cl := clientOf(t, c)
		o.introduce(t, cl, "database")
		ctx, stop := context.WithCancel(context.Background())
		var turns []*turn
		var using sync.WaitGroup
		for i := range rotatedAtOnce {
			u := o.hire(t, cl, fmt.Sprintf("turn%d", i))
			reader := readerOf(t, c, cl)
			turns = append(turns, u)
			using.Go(func() {
				if err := u.use(ctx, o, reader); err != nil {
					t.Error(err)
				}
			})
		}
		rounds := *rotationsFlag / rotatedAtOnce
		for range rounds {
			rotateUnderKill(t, c, cl, turns)
		}
		stop()
		using.Wait()
		logins := 0
		for _, u := range turns {
			logins += u.logins
			u.verify(t, o, cl)
		}
		t.Logf("%d rotations, %d kills of the leader, %d logins", rounds*rotatedAtOnce, rounds, logins)
	})
}
