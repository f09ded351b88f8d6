package process_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A database password has leaked, and fifty applications watch it. After one command all have the new one, and the old one is
// invalid. None of their logins fails, although the leader dies meanwhile.
func TestLeakedPasswordAtNight(t *testing.T) {
	t.Parallel()
	const path, readers = "database/static-creds/web", 50
	db, c := testpostgres.Own(t), startCluster(t, testprocess.Options{Nodes: 3})
	root := shellOf(t, c.Nodes[0], c.RootToken).with("CONCLAVE_ADDR=" + strings.Join(c.Addresses(), ","))
	admin, ctx := clientOf(t, c), within(t, 2*testwait.Timeout)
	write := func(path string, body map[string]any) *client.Answer {
		answer, err := admin.Paths.Write(ctx, path, body, client.PathOptions{})
		if err != nil {
			t.Fatal(path, err)
		}
		return answer
	}
	db.Exec(t, "CREATE ROLE web_a LOGIN", "CREATE ROLE web_b LOGIN")
	write("sys/mounts/database", map[string]any{"type": "database"})
	write("database/config/main", map[string]any{"plugin_name": "postgresql", "allowed_roles": "*", "connection_url": db.URL("postgres"),
		"username": testpostgres.Superuser, "password": db.Password, "tls_ca": db.Authority})
	write("database/static-roles/web", map[string]any{"db_name": "main", "username": "web_a", "second_username": "web_b", "rotation_period": "720h"})
	write("sys/policies/acl/web", map[string]any{"policy": `path "` + path + `" { capabilities = ["read"] }`})

	type credential struct{ Username, Password string }
	var (
		has      [readers]atomic.Pointer[credential]
		failures = make(chan error, 1)
		logins   atomic.Int64
		all      sync.WaitGroup
	)
	working, stop := context.WithCancel(ctx)
	defer func() { stop(); all.Wait() }()
	failed := func(err error) {
		if err != nil && working.Err() == nil {
			select {
			case failures <- err:
			default:
			}
		}
	}
	for n := range readers {
		token := write("auth/token/create", map[string]any{"policies": []string{"web"}, "display_name": "web"}).Auth.Token
		own, err := client.New(client.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Token: token})
		if err != nil {
			t.Fatal(err)
		}
		all.Go(func() {
			defer own.Close()
			for _, err := range own.Paths.Watch(working, path, client.WatchOptions{}) {
				answer, unread := own.Paths.Read(working, path, client.PathOptions{})
				got := &credential{}
				if err = errors.Join(err, unread); err == nil {
					err = answer.Decode(got)
					has[n].Store(got)
				}
				failed(err)
			}
		})
	}
	testwait.For(t, "all programs have the password", func(context.Context) error {
		for n := range has {
			if has[n].Load() == nil {
				return fmt.Errorf("program %d has none", n)
			}
		}
		return nil
	})
	leaked := *has[0].Load()
	all.Go(func() { // the programs log in to the database in turn
		pace := time.NewTicker(40 * time.Millisecond)
		defer pace.Stop()
		for ; working.Err() == nil; <-pace.C {
			with := has[logins.Add(1)%readers].Load()
			failed(db.Login(working, with.Username, with.Password))
		}
	})

	testwait.For(t, "the readers are known", func(context.Context) error {
		if got := root.run("insight", "secret", path); !strings.Contains(strings.Join(strings.Fields(got.out), " "), " ago 50 ") {
			return errors.New(got.out + got.err)
		}
		return nil
	})
	root.run("incident", "open", "--secret", path).wants(t, 1, "--yes")
	root.shows("incident open --drill --secret "+path, "would work", "changed nothing")
	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	all.Go(func() {
		if testwait.Poll(working, func(context.Context) error {
			if *has[readers-1].Load() == leaked {
				return errors.New("not rotated yet")
			}
			return nil
		}) == nil {
			failed(leader.Kill())
		}
	})
	report, began := filepath.Join(t.TempDir(), "report.html"), time.Now()
	got := root.run("incident", "open", "--secret", path, "--yes", "--output", report)
	t.Logf("%v, %d logins so far\n%s%s", time.Since(began), logins.Load(), got.out, got.err)
	got.wants(t, 0, "token/web", "immediately: it watches", "All steps are done")
	for n := range has {
		if with := has[n].Load(); *with == leaked || db.Login(ctx, with.Username, with.Password) != nil {
			t.Errorf("program %d lacks the new password", n)
		}
	}
	if err := db.Login(ctx, leaked.Username, leaked.Password); !testpostgres.Refused(err) {
		t.Errorf("the leaked password gets %v", err)
	}
	select {
	case err := <-failures:
		t.Errorf("a program has failed: %v", err)
	default:
	}
	page, err := os.ReadFile(report)
	if text := string(page); err != nil || !strings.Contains(text, "update database/rotate-role/web") || !strings.Contains(text, "read "+path) ||
		!strings.Contains(text, "the node did not respond") || strings.Contains(text, leaked.Password) {
		t.Errorf("the report: %v\n%s", err, page)
	}
	root.shows("incident close 2", "closed incident 2")
	root.shows("incident list", "closed", "drill")
}

// After the command has ended and the leader has died, the next leader finishes the incident, and reopens it after a rollback.
func TestIncidentOutlivesCommandAndLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	root := shellOf(t, c.Nodes[0], c.RootToken).with("CONCLAVE_ADDR=" + strings.Join(c.Addresses(), ","))
	until := func(text string, args ...string) {
		t.Helper()
		testwait.For(t, text, func(context.Context) error {
			if got := root.run(args...); !strings.Contains(got.out+got.err, text) {
				return errors.New(got.out + got.err)
			}
			return nil
		})
	}
	root.shows("kv put env STRIPE_KEY=leaked LOG_LEVEL=info")
	until("The leader continues it", "incident", "open", "--secret", "env", "--yes", "--wait", "0")
	root.shows("kv patch env STRIPE_KEY=replaced LOG_LEVEL=debug")
	leader, err := c.Leader(testwait.Context(t))
	if err == nil {
		err = leader.Kill()
	}
	if err != nil {
		t.Fatal(err)
	}
	until("0 of 2 steps left", "incident", "list")
	root.shows("kv patch env STRIPE_KEY=leaked")
	until("2 of 2 steps left", "incident", "list")
}
