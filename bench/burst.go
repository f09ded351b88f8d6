package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// A burst of new instances: each logs in with its own AppRole and requests PostgreSQL credentials. For comparison, pgbench runs
// the same statements directly.

// databaseClients is the number of PostgreSQL connections per node, and of pgbench connections per node.
const databaseClients = 8

// burstRounds is how often a burst is measured.
const burstRounds = 3

// createUser is the creation statement. pgbench substitutes its own user names.
const createUser = `CREATE ROLE "%s" WITH LOGIN PASSWORD '%s' VALID UNTIL '%s'`

func burst(ctx context.Context, s settings, t *httpCluster, r *report) (err error) {
	server, err := testpostgres.Start()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Stop()) }()
	logins, err := t.createRoles(ctx, 2*s.burst, server)
	if err != nil {
		return err
	}
	spread, err := t.arrive(ctx, logins[:s.burst], arrival)
	if err != nil {
		return err
	}
	r.add("login and user, p99", spread.percentile(.99).Seconds(), "s",
		fmt.Sprintf("%d new identities that arrive within %v, each from its first request; no error, all users unique; p50 %.2f s",
			s.burst, arrival, spread.percentile(.5).Seconds())).atMost(3)
	var shares []float64
	for range burstRounds {
		if err := backoff.Sleep(ctx, quiet); err != nil {
			return err
		}
		all, err := t.arrive(ctx, logins[s.burst:], 0)
		if err != nil {
			return err
		}
		last := all.percentile(1).Seconds()
		r.add(fmt.Sprintf("%d more, all at once", s.burst), last, "s",
			fmt.Sprintf("until all have theirs; p50 %.2f s, p99 %.2f s; %s", all.percentile(.5).Seconds(), all.percentile(.99).Seconds(), all.cpu))
		rate, err := pgbench(ctx, s, t, server)
		if err != nil {
			return err
		}
		r.add("pgbench: the same statements", rate, "/s", fmt.Sprintf("%d clients", databaseClients*len(t.Nodes)))
		shares = append(shares, 100*float64(s.burst)/last/rate)
	}
	r.addMedian("of that rate, with logins", shares, "%", "rounds").atLeast(80)
	return nil
}

// quiet precedes each burst. The nodes prepare passwords then, as they do between real bursts.
const quiet = 15 * time.Second

// arrival is the period over which the instances start.
const arrival = 10 * time.Second

// arrive has instances log in and request credentials, evenly spread over a period. Each latency includes the connection setup.
func (t *httpCluster) arrive(ctx context.Context, logins [][]byte, over time.Duration) (outcome, error) {
	n := len(logins)
	names, took, failures := make([]string, n), make([]time.Duration, n), make([]error, n)
	out, err := metered(t.Cluster, func() outcome {
		var group sync.WaitGroup
		for i := range n {
			group.Go(func() {
				if failures[i] = backoff.Sleep(ctx, over*time.Duration(i)/time.Duration(n)); failures[i] != nil {
					return
				}
				began := time.Now()
				names[i], failures[i] = requestCredentials(ctx, t.addresses[i%len(t.addresses)], logins[i])
				took[i] = time.Since(began)
			})
		}
		group.Wait()
		slices.Sort(took)
		return outcome{done: n, each: took}
	})
	if err := errors.Join(append(failures, err)...); err != nil {
		return outcome{}, err
	}
	slices.Sort(names)
	if unique := len(slices.Compact(names)); unique != n {
		return outcome{}, fmt.Errorf("%d newcomers got %d users", n, unique)
	}
	return out, nil
}

// createRoles mounts a database engine and creates an AppRole for each instance. It returns their login request bodies.
func (t *httpCluster) createRoles(ctx context.Context, n int, server *testpostgres.Server) (logins [][]byte, err error) {
	all, err := t.connect(ctx, httpClients)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	write := func(w *httpConn, path string, body map[string]any) ([]byte, error) {
		raw, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		code, answer, err := w.exchange("POST", path, t.RootToken.Reveal(), raw)
		if err == nil && code/100 != 2 {
			err = fmt.Errorf("preparing %s: %d %s", path, code, answer)
		}
		return answer, err
	}
	for _, step := range []struct {
		path string
		body map[string]any
	}{
		{"sys/mounts/database", map[string]any{"type": "database"}},
		{"database/config/pg",
			map[string]any{"plugin_name": "postgresql-database-plugin", "connection_url": server.URL("postgres"), "username": testpostgres.Superuser,
				"password": server.Password, "allowed_roles": "*", "max_open_connections": databaseClients, "max_idle_connections": databaseClients}},
		{"database/roles/app",
			map[string]any{"db_name": "pg", "default_ttl": "1h", "creation_statements": fmt.Sprintf(createUser, "{{name}}", "{{password}}", "{{expiration}}")}},
		{"sys/policies/acl/newcomer", map[string]any{"policy": `path "database/creds/app" { capabilities = ["read"] }
			path "secret/data/*" { capabilities = ["read"] }
			path "bench-pki/issue/web" { capabilities = ["update"] }`}},
	} {
		if _, err := write(all[0], step.path, step.body); err != nil {
			return nil, err
		}
	}
	logins = make([][]byte, n)
	failures := make([]error, len(all))
	var group sync.WaitGroup
	for k, w := range all {
		group.Go(func() {
			for i := k; i < n && failures[k] == nil; i += len(all) {
				logins[i], failures[k] = createRole(w, fmt.Sprintf("newcomer%d", i), write)
			}
		})
	}
	group.Wait()
	return logins, errors.Join(failures...)
}

func createRole(w *httpConn, name string, write func(*httpConn, string, map[string]any) ([]byte, error)) ([]byte, error) {
	role := "auth/approle/role/" + name
	if _, err := write(w, role, map[string]any{"token_policies": "newcomer", "token_ttl": "1h"}); err != nil {
		return nil, err
	}
	if _, err := write(w, role+"/role-id", map[string]any{"role_id": name}); err != nil {
		return nil, err
	}
	answer, err := write(w, role+"/secret-id", map[string]any{})
	if err != nil {
		return nil, err
	}
	var made struct {
		Data struct {
			SecretID string `json:"secret_id"`
		}
	}
	if err := json.Unmarshal(answer, &made); err != nil {
		return nil, err
	}
	return json.Marshal(map[string]string{"role_id": name, "secret_id": made.Data.SecretID})
}

// requestCredentials connects, logs in and returns the name of its database user.
func requestCredentials(ctx context.Context, address string, login []byte) (name string, err error) {
	w, err := dial(ctx, address)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, w.conn.Close()) }()
	var answer struct {
		Auth struct {
			Token string `json:"client_token"`
		}
		Data struct {
			Username string
		}
	}
	ask := func(method, path, token string, body []byte) error {
		code, text, err := w.exchange(method, path, token, body)
		if err == nil && code != http.StatusOK {
			err = fmt.Errorf("%s: answered %d %s", path, code, text)
		}
		if err != nil {
			return err
		}
		return json.Unmarshal(text, &answer)
	}
	if err := ask("POST", "auth/approle/login", "", login); err != nil {
		return "", err
	}
	err = ask("GET", "database/creds/app", answer.Auth.Token, nil)
	return answer.Data.Username, err
}

var tps = regexp.MustCompile(`tps = ([0-9.]+)`)

// pgbench creates the same number of users directly in PostgreSQL, and returns the rate per second.
func pgbench(ctx context.Context, s settings, t *httpCluster, server *testpostgres.Server) (rate float64, err error) {
	program, err := testserver.Program("pgbench", "/usr/lib/postgresql/*/bin/pgbench")
	if err != nil {
		return 0, err
	}
	script := t.dirOf("pgbench.sql")
	text := "\\set n random(1, 1000000000000)\n" + fmt.Sprintf(createUser, "bench-:client_id-:n", "a password of pgbench", "2100-01-01") + ";\n"
	if err := os.WriteFile(script, []byte(text), 0o600); err != nil {
		return 0, err
	}
	clients := databaseClients * len(t.Nodes)
	cmd := exec.CommandContext(ctx, program, "-n", "-h", "127.0.0.1", "-p", strconv.Itoa(server.Port), "-U", testpostgres.Superuser,
		"-c", strconv.Itoa(clients), "-t", strconv.Itoa(max(1, s.burst/clients)), "-f", script, "postgres")
	cmd.Env = append(os.Environ(), "PGPASSWORD="+server.Password, "PGSSLMODE=require")
	out, err := cmd.CombinedOutput()
	found := tps.FindSubmatch(out)
	if err != nil || found == nil {
		return 0, fmt.Errorf("pgbench: %w\n%s", err, out)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}
