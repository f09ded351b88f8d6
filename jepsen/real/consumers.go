package real

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/internal/consumer"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// consumers is the workload of real applications. It replaces the other clients, whose histories allow no restore that loses a write.
type consumers struct {
	run    *run
	oracle *consumer.Oracle
	root   *client.Client
	tasks  sync.WaitGroup
	value  int // the last one that was written; guarded by run.resting, which the one writer holds for reading
}

func (r *run) playConsumers(ctx context.Context) (_ *Outcome, err error) {
	if r.database.missing != nil {
		return nil, fmt.Errorf("the consumer workload needs a database: %w", r.database.missing)
	}
	c := &consumers{run: r, oracle: consumer.NewOracle(r.report)}
	if c.root, err = r.cluster.Client(); err != nil {
		return nil, err
	}
	defer c.root.Close()
	defer c.tasks.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	r.consumers = c
	names, err := c.start(running)
	if err != nil {
		return nil, err
	}
	r.began = time.Now()
	working, cancel := context.WithTimeout(ctx, r.options.For)
	defer cancel()
	r.nemesis.work(working)
	pause(ctx, consumer.Bound+2*time.Second) // for what the last fault has left behind
	stop()
	c.tasks.Wait()
	out := &Outcome{Seed: r.options.Seed, Started: r.began, Took: r.now(), Faults: r.nemesis.done, Counts: count(nil, r.nemesis.done),
		NodeLogs: append(r.logs(), c.logFile()), Violations: r.found, Notes: append(r.notes, c.oracle.Summary()...)}
	for _, line := range c.oracle.Summary() {
		r.options.Progress(line)
	}
	for _, name := range names {
		if name != "keep" && c.oracle.Changes(name) < 2 {
			out.Invalid = append(out.Invalid, name+" has seen no change")
		}
	}
	if !slices.ContainsFunc(out.Faults, history.Fault.Bit) {
		out.Invalid = append(out.Invalid, "no fault had a visible effect")
	}
	return out, nil
}

func (c *consumers) logFile() string { return filepath.Join(c.run.options.Dir, "applications.log") }

// start returns the names of the applications that hold a value, when they do.
func (c *consumers) start(ctx context.Context) (holders []string, _ error) {
	r, secretID := c.run, rand.Text()
	web, err := r.webClientFrom(r.clientHost())
	if err := errors.Join(err, c.configure(ctx, secretID)); err != nil {
		return nil, err
	}
	log, err := os.Create(c.logFile())
	if err != nil {
		return nil, err
	}
	c.tasks.Go(func() { <-ctx.Done(); _ = log.Close(); web.CloseIdleConnections() })
	for name, argv := range consumer.Commands(r.options.Binary, r.options.Dir, workload.StaticRoles[0]) {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Dir, cmd.Env = r.options.Consumers, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + r.options.Dir, "ROLE_ID=" + consumer.Role,
			"SECRET_ID=" + secretID, "CONCLAVE_ADDR=" + strings.Join(r.cluster.Addresses(), ","), "CONCLAVE_CACERT=" + r.cluster.CAFile()}
		if err := c.launch(ctx, name, cmd, log); err != nil {
			return nil, err
		} else if name == consumer.Caller {
			continue
		}
		holders = append(holders, name)
		for began := time.Now(); c.oracle.Changes(name) == 0; pause(ctx, 50*time.Millisecond) {
			if ctx.Err() != nil || time.Since(began) > time.Minute {
				output, _ := os.ReadFile(c.logFile())
				return nil, fmt.Errorf("%s has got no value:\n%s", name, output)
			}
		}
	}
	for node := range r.options.Nodes {
		c.every(ctx, 400*time.Millisecond, func() {
			limited, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			c.oracle.Probed(node, !r.allDisksFull.Load() && r.writeAndRead(limited, web, node) == nil)
		})
	}
	c.every(ctx, 100*time.Millisecond, c.oracle.Check)
	c.every(ctx, 500*time.Millisecond, func() {
		c.oracle.LogIn(func(user, password string) (bool, error) { return c.accepts(ctx, user, password) })
	})
	lagging := &laggards{consumers: c}
	if err := lagging.configure(ctx); err != nil {
		return nil, err
	}
	c.tasks.Go(func() { lagging.play(ctx) })
	c.tasks.Go(func() { c.keepWriting(ctx) })
	return holders, nil
}

func (c *consumers) every(ctx context.Context, d time.Duration, do func()) {
	c.tasks.Go(func() {
		for ; ctx.Err() == nil; pause(ctx, d) {
			do()
		}
	})
}

// configure gives tokens and users short lives, so that renewals and new logins coincide with faults.
func (c *consumers) configure(ctx context.Context, secretID string) error {
	type object = map[string]any
	const role = "auth/approle/role/" + consumer.Role
	return errors.Join(
		c.write(ctx, "sys/mounts/transit", object{"type": "transit"}), c.write(ctx, "transit/keys/orders", nil),
		c.write(ctx, "sys/policies/acl/consumer", object{"policy": `path "secret/data/orders/*" { capabilities = ["create", "read", "update"] }
path "transit/encrypt/orders" { capabilities = ["update"] }
path "database/creds/*" { capabilities = ["read"] }
path "database/static-creds/*" { capabilities = ["read"] }`}),
		c.write(ctx, "sys/auth/approle", object{"type": "approle"}),
		c.write(ctx, role, object{"role_id": consumer.Role, "token_policies": "consumer", "token_ttl": "90s", "token_max_ttl": "4m"}),
		c.write(ctx, role+"/custom-secret-id", object{"secret_id": secretID}),
		// VALID UNTIL is omitted, because the database's clock does not follow the faults of the nodes' clocks.
		c.write(ctx, "database/roles/"+consumer.Role, object{"db_name": "it", "default_ttl": "1m", "max_ttl": "3m",
			"creation_statements": `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'`}),
		c.write(ctx, "database/static-roles/"+workload.StaticRoles[1], object{"rotation_period": "24h", "grace_period": "2s", "wait_for_readers": patience.String()}),
		os.WriteFile(filepath.Join(c.run.options.Dir, "secret-id"), []byte(secretID), 0o600), c.change(ctx))
}

// launch starts an application on the clients' host, and passes its output to the oracle.
func (c *consumers) launch(ctx context.Context, name string, cmd *exec.Cmd, log io.Writer) error {
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := c.run.fabric.Hosts[c.run.clientHost()].Start(cmd); err != nil {
		return err
	}
	c.tasks.Go(func() {
		for lines, last := bufio.NewScanner(output), ""; lines.Scan(); last = lines.Text() {
			line := lines.Text()
			c.oracle.Observe(name, line)
			if line == last {
				continue
			} else if strings.HasPrefix(line, "user ") {
				line = line[:strings.LastIndexByte(line, ' ')] // without the password
			}
			fmt.Fprintln(log, time.Now().Format("15:04:05.000"), name+":", line)
		}
		err := cmd.Wait()
		if ctx.Err() == nil {
			c.run.report("%s has exited: %v", name, err)
		}
	})
	return nil
}

// accepts returns an error if the database does not respond.
func (c *consumers) accepts(ctx context.Context, user, password string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	err := c.run.database.server.Login(ctx, user, password)
	if testpostgres.Refused(err) {
		return false, nil
	}
	return err == nil, err
}

// write repeats a request with one idempotency key until it succeeds, for up to two minutes.
func (c *consumers) write(ctx context.Context, path string, body map[string]any) error {
	o := client.PathOptions{IdempotencyKey: rand.Text()}
	for began := time.Now(); ; pause(ctx, 200*time.Millisecond) {
		limited, cancel := context.WithTimeout(ctx, 3*time.Second)
		_, err := c.root.Paths.Write(limited, path, body, o)
		cancel()
		if err == nil || ctx.Err() != nil || time.Since(began) > 2*time.Minute {
			return err
		}
	}
}

// change writes the next value.
func (c *consumers) change(ctx context.Context) error {
	c.value++
	value := strconv.Itoa(c.value)
	return c.oracle.Change(value, func() error {
		return c.write(ctx, "secret/data/"+consumer.Secret, map[string]any{"data": map[string]any{"password": value}})
	})
}

// keepWriting sometimes pauses for longer than the bound, because the next change would hide that one was missed.
func (c *consumers) keepWriting(ctx context.Context) {
	for rng := newRand(c.run.options.Seed, 4); ctx.Err() == nil; pause(ctx, time.Duration(rng.Int64N(int64(2*time.Second)))) {
		c.run.resting.RLock()
		err := c.change(ctx)
		c.run.resting.RUnlock()
		if err != nil && ctx.Err() == nil {
			c.run.report("writing the consumers' secret: %v", err)
		}
		if rng.IntN(20) == 0 {
			pause(ctx, consumer.Bound+2*time.Second)
		}
	}
}
