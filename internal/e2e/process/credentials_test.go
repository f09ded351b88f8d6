package process_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var credentialKillsFlag = flag.Int("credential-kills", 5, "how often TestKilledCredentials kills a node under each kind of database")

// ours begins the names of all users that Conclave makes here.
const ours = "ours-"

// Roles, by how long their credentials live: some end under the test, others never.
const (
	brief, lasting       = "brief", "lasting"
	lapsing              = "lapsing" // in the middle of an outage
	briefTTL, lastingTTL = 2 * time.Second, 24 * time.Hour
)

// introduce tells a cluster of a database, at a mount of its own.
func (o *outside) introduce(t *testing.T, cl *client.Client, mount string) {
	t.Helper()
	config := map[string]any{"allowed_roles": "*", "username_template": ours + "{{random 20}}"}
	maps.Copy(config, o.config)
	role := func(ttl time.Duration) map[string]any {
		return map[string]any{"db_name": "it", "default_ttl": ttl.String(), "max_ttl": "100h", "creation_statements": o.creation}
	}
	for _, write := range []struct {
		path string
		body map[string]any
	}{
		{"sys/mounts/" + mount, map[string]any{"type": "database"}},
		{mount + "/config/it", config},
		{mount + "/roles/" + brief, role(briefTTL)},
		{mount + "/roles/" + lasting, role(lastingTTL)},
		{mount + "/roles/" + lapsing, role(*outageFlag / 2)},
	} {
		if _, err := cl.Paths.Write(testwait.Context(t), write.path, write.body, client.PathOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// A credential is a user that Conclave made.
type credential struct {
	name, password, lease string
	until                 time.Time // its lease lasts at least until then, unless it is revoked
	revoked               bool      // or perhaps
}

// ask has a user made.
func ask(ctx context.Context, cl *client.Client, mount, role string) (*credential, error) {
	called := time.Now() // the lease begins later
	answer, err := cl.Paths.Read(ctx, mount+"/creds/"+role, client.PathOptions{})
	if err != nil {
		return nil, err
	}
	var user struct{ Username, Password string }
	if err := answer.Decode(&user); err != nil {
		return nil, err
	}
	return &credential{name: user.Username, password: user.Password, lease: answer.LeaseID, until: called.Add(answer.LeaseDuration)}, nil
}

// holders request credentials, log in with them, renew and revoke them until they are stopped. Each request is retried until it
// succeeds or is rejected.
type holders struct {
	outside *outside
	cancel  context.CancelFunc
	group   sync.WaitGroup

	mu                       sync.Mutex
	made                     []*credential // guarded by mu
	logins, renewed, revoked int           // guarded by mu
	errs                     []error       // guarded by mu
}

const manyHolders = 6

func startHolders(t *testing.T, c *testprocess.Cluster, o *outside) *holders {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	h := &holders{outside: o, cancel: cancel}
	for i := range manyHolders {
		cl, err := client.New(client.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Token: c.RootToken,
			AttemptTimeout: 3 * time.Second, Timeout: testwait.Timeout, RetryFor: testwait.Timeout})
		if err != nil {
			t.Fatal(err)
		}
		one := &holder{holders: h, client: cl, dice: rand.New(rand.NewPCG(rand.Uint64(), uint64(i)))}
		h.group.Go(func() {
			for ctx.Err() == nil && h.note(nil, one.step()) {
			}
			h.note(nil, cl.Close())
		})
	}
	return h
}

// note counts what was done, and keeps what went wrong: then it is false.
func (h *holders) note(done *int, err error) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		h.errs = append(h.errs, err)
	} else if done != nil {
		*done++
	}
	return err == nil
}

// stop lets all finish what they do.
func (h *holders) stop() error {
	h.cancel()
	h.group.Wait()
	return errors.Join(h.errs...)
}

// await returns when so many more credentials were made.
func (h *holders) await(t *testing.T, more int) {
	t.Helper()
	want := -1
	testwait.For(t, "waiting for credentials", func(context.Context) error {
		h.mu.Lock()
		defer h.mu.Unlock()
		if err := errors.Join(h.errs...); err != nil {
			t.Fatal(err)
		}
		if want < 0 {
			want = len(h.made) + more
		}
		if len(h.made) < want {
			return fmt.Errorf("%d of %d were made", len(h.made), want)
		}
		return nil
	})
}

// A holder is one of holders. What it has is its own.
type holder struct {
	*holders
	client *client.Client
	dice   *rand.Rand
	has    []*credential
}

func (h *holder) step() error {
	h.has = slices.DeleteFunc(h.has, func(c *credential) bool { return c.revoked || time.Now().After(c.until) })
	choice := h.dice.IntN(10)
	if len(h.has) == 0 || choice < 3 {
		return h.ask()
	}
	c := h.has[h.dice.IntN(len(h.has))]
	switch {
	case choice < 7:
		return h.logIn(c)
	case choice < 8:
		return h.renew(c)
	}
	return h.revoke(c)
}

func (h *holder) ask() error {
	role := []string{brief, lasting}[h.dice.IntN(2)]
	return untilUnsealed(func() error {
		c, err := ask(context.Background(), h.client, "database", role)
		if err != nil {
			return err
		}
		h.has = append(h.has, c)
		h.mu.Lock()
		defer h.mu.Unlock()
		h.made = append(h.made, c)
		return nil
	})
}

// logIn must succeed as long as the lease lasts.
func (h *holder) logIn(c *credential) error {
	ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
	defer cancel()
	err := h.outside.login(ctx, c.name, c.password)
	if err != nil && ctx.Err() == nil && time.Now().After(c.until) {
		return nil // refused, or the session was ended with the user
	}
	if err != nil {
		return fmt.Errorf("%v before its lease %s ends: %w", time.Until(c.until), c.lease, err)
	}
	h.note(&h.logins, nil)
	return nil
}

func (h *holder) renew(c *credential) error {
	var l client.Lease
	err := untilUnsealed(func() (err error) {
		l, err = h.client.Leases.Renew(context.Background(), c.lease, 0, client.WriteOptions{})
		return err
	})
	if errors.Is(err, client.ErrNotFound) && time.Now().After(c.until) {
		return nil
	}
	if err == nil {
		c.until = l.ExpiresAt
		h.note(&h.renewed, nil)
	}
	return err
}

func (h *holder) revoke(c *credential) error {
	c.revoked = true
	err := untilUnsealed(func() error {
		_, err := h.client.Leases.Revoke(context.Background(), c.lease, client.WriteOptions{})
		return err
	})
	if errors.Is(err, client.ErrNotFound) && time.Now().After(c.until) {
		return nil
	}
	if err == nil {
		h.note(&h.revoked, nil)
	}
	return err
}

// Nodes are killed while credentials are created, renewed and revoked. Each credential works exactly until its lease expires, and
// no user is left without a lease.
func TestKilledCredentials(t *testing.T) {
	underEach(t, func(t *testing.T, start func(*testing.T) *outside) {
		o := start(t)
		c := startCluster(t, testprocess.Options{Nodes: 3, Args: []string{"--raft-snapshot-threshold", "256", "--raft-snapshot-interval", "500ms"}})
		cl := clientOf(t, c)
		o.introduce(t, cl, "database")
		h := startHolders(t, c, o)
		for range *credentialKillsFlag {
			h.await(t, 5+rand.IntN(20))
			victims := []*testprocess.Node{c.Nodes[rand.IntN(len(c.Nodes))]}
			if rand.IntN(5) == 0 {
				victims = c.Nodes
			}
			for _, n := range victims {
				if err := n.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			if len(victims) == 1 && rand.IntN(2) == 0 {
				h.await(t, rand.IntN(20))
			}
			revive(t, victims...)
		}
		if err := h.stop(); err != nil {
			t.Error(err)
		}
		leases := o.settle(t, cl, "database")
		t.Logf("%d kills; %d credentials made, %d logins, %d renewals, %d revocations; %d leases are left",
			*credentialKillsFlag, len(h.made), h.logins, h.renewed, h.revoked, len(leases))
		h.verify(t, leases)
	})
}

// settle waits until our users match the live leases and no lease is about to expire, and returns those leases. Abandoned intents
// expire at their deadline.
func (o *outside) settle(t *testing.T, cl *client.Client, mount string) map[string]bool {
	t.Helper()
	var live map[string]bool
	testwait.For(t, "waiting until users and leases are the same", func(ctx context.Context) error {
		live = map[string]bool{}
		for page := (client.LeasePage{More: true}); page.More; {
			var err error
			if page, err = cl.Leases.Walk(ctx, mount, client.LeaseWalk{Cursor: page.Cursor}); err != nil {
				return err
			}
			for _, l := range page.Leases {
				if left := time.Until(l.ExpiresAt); l.State != "active" || left < lastingTTL/2 {
					return fmt.Errorf("lease %s is %s, for %v", l.ID, l.State, left)
				}
				live[l.ID] = true
			}
		}
		users, err := o.names(ctx, ours)
		if err == nil && len(users) != len(live) {
			err = fmt.Errorf("%d users for %d leases", len(users), len(live))
		}
		return err
	})
	return live
}

// verify checks that exactly the credentials with a live lease can log in, and that leases ended only by expiry or revocation.
func (h *holders) verify(t *testing.T, live map[string]bool) {
	t.Helper()
	names := map[string]bool{}
	for _, c := range h.made {
		if names[c.name] || names[c.lease] {
			t.Errorf("%s or its lease %s was given twice", c.name, c.lease)
		}
		names[c.name], names[c.lease] = true, true
		if want := !c.revoked && time.Now().Before(c.until); live[c.lease] != want {
			t.Errorf("lease %s is live: %v, want %v", c.lease, live[c.lease], want)
		}
		err := h.outside.login(testwait.Context(t), c.name, c.password)
		if live[c.lease] && err != nil || !live[c.lease] && !h.outside.refused(err) {
			t.Errorf("%s, whose lease is live: %v, logs in with the error %v", c.name, live[c.lease], err)
		}
	}
	if h.logins == 0 || h.renewed == 0 || h.revoked == 0 {
		t.Error("some kind of request never succeeded")
	}
}
