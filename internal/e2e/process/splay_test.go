package process_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

var splayFlag = flag.Duration("splay", 3*time.Second, "the --splay of TestRotationsBehindABalancer, which fails with 0")

// Twenty instances under "run --watch --splay" serve every request through ten rotations of their database password.
func TestRotationsBehindABalancer(t *testing.T) {
	const instances, rotations = 20, 10
	haproxy, err := testserver.Program("haproxy")
	testserver.Need(t, err)
	database := testpostgres.Own(t)
	m := newProductionMachine(t, 1, "")
	addStaticRole(m, database)
	addresses, _ := startWebApps(m, instances, *splayFlag, database)
	users := []string{"web_a", "web_b"}
	awaitUser(t, addresses, users[0])
	query := "http://" + startBalancer(m, haproxy, addresses) + "/query"
	testwait.For(t, "the balancer serves", func(ctx context.Context) error {
		_, err := getText(ctx, query)
		return err
	})

	stopLoad := sendRequests(t, query)
	for i := 1; i <= rotations; i++ {
		old := m.root.shows("read database/static-creds/web --field password")
		m.root.shows("rotation rotate web")
		awaitUser(t, addresses, users[i%2])
		m.root.shows("rotation rotate web --end-grace --yes") // a grace period in seconds would depend on the machine's speed
		testwait.Until(t, "the old password is rejected", func() bool {
			return testpostgres.Refused(database.Login(t.Context(), users[(i-1)%2], old))
		})
	}
	sent, failures := stopLoad()
	t.Logf("%d requests, %d failed", sent, len(failures))
	if len(failures) > 0 {
		t.Errorf("%d of %d requests have failed, the first with: %v", len(failures), sent, failures[0])
	}
	if sent < instances*rotations {
		t.Errorf("%d requests are too few to have reached each instance in each rotation", sent)
	}
}

// A splay that is longer than the grace period is shortened, and it ends when the command's password is revoked early.
func TestSplayEndsWithTheGracePeriod(t *testing.T) {
	database := testpostgres.Own(t)
	m := newProductionMachine(t, 1, "")
	addStaticRole(m, database)
	addresses, log := startWebApps(m, 1, 1000*time.Hour, database)
	awaitUser(t, addresses, "web_a")
	m.root.shows("rotation rotate web")
	testwait.Contains(t, "the delay is shortened", "before the old credential expires", log.String)
	m.root.shows("rotation rotate web --end-grace --yes")
	awaitUser(t, addresses, "web_b")
}

// An instance that has read the new password is late until it is restarted with it.
func TestRotationWaitsForARestart(t *testing.T) {
	database := testpostgres.Own(t)
	m := newProductionMachine(t, 1, "")
	addStaticRole(m, database)
	m.root.shows("write database/static-roles/web wait_for_readers=12h")
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	late := func() string { return m.root.shows("read database/rotation/web --field late_readers") }
	addresses, log := startWebApps(m, 1, 1000*time.Hour, database)
	awaitUser(t, addresses, "web_a")
	m.root.shows("rotation rotate web")
	testwait.Contains(t, "the new password is read", "has changed", log.String)
	if names := late(); !strings.Contains(names, "@"+host) {
		t.Errorf("the late readers are %s", names)
	}
	m.root.shows("rotation rotate web --end-grace --yes")
	awaitUser(t, addresses, "web_b")
	testwait.Until(t, "the restart is confirmed", func() bool { return !strings.Contains(late(), host) })
	m.root.shows("rotation status web", "these have the current credential: ", "@"+host)
}

// addStaticRole creates the static role web with two alternating users, and lets the machine read it.
func addStaticRole(m *machine, database *testpostgres.Server) {
	database.Exec(m.t, "CREATE ROLE web_a LOGIN; CREATE ROLE web_b LOGIN")
	m.file("database-password", database.Password)
	m.file("database-ca.pem", database.Authority)
	m.root.shows("secrets enable database")
	m.root.shows("write database/config/main plugin_name=postgresql allowed_roles=web connection_url=" + database.URL("postgres") +
		" username=" + testpostgres.Superuser + " password=@" + m.path("database-password") + " tls_ca=@" + m.path("database-ca.pem"))
	m.root.shows("write database/static-roles/web db_name=main username=web_a second_username=web_b rotation_period=24h grace_period=1h")
	m.root.input(`path "database/static-creds/web" { capabilities = ["read"] }`).shows("policy write web -")
}

// startWebApps starts instances of testdata/webapp, each with its own login, and returns their addresses and their common log.
func startWebApps(m *machine, count int, splay time.Duration, database *testpostgres.Server) (addresses []string, log *growing) {
	t := m.t
	out, err := exec.CommandContext(t.Context(), "go", "build", "-o", m.path("webapp"), "./testdata/webapp").CombinedOutput()
	if err != nil {
		t.Fatalf("building the application: %v\n%s", err, out)
	}
	addresses, err = testport.Free(count)
	if err != nil {
		t.Fatal(err)
	}
	log = &growing{}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(log)
		}
	})
	for _, address := range addresses {
		cmd := m.nobody.command("run", "--login", agentLogin, "--watch", "--splay", splay.String(),
			"database/static-creds/web", "--", m.path("webapp"), address, database.Address())
		cmd.Stdout, cmd.Stderr = log, log
		testserver.Background(t, cmd)
	}
	return addresses, log
}

// startBalancer starts HAProxy, which passes a request to the next instance if one does not accept it. It repeats no request that an
// instance has answered with an error.
func startBalancer(m *machine, haproxy string, instances []string) (address string) {
	address = testport.One(m.t)
	var config strings.Builder
	fmt.Fprintf(&config, `global
  maxconn 200
listen web
  bind %s
  mode http
  timeout connect 5m
  timeout client 5m
  timeout server 5m
  balance roundrobin
  option http-server-close
  option redispatch 1
  retry-on conn-failure empty-response
  retries %d
`, address, len(instances)-1)
	for i, instance := range instances {
		fmt.Fprintf(&config, "  server web%d %s\n", i, instance)
	}
	m.file("haproxy.cfg", config.String())
	startProxy(m.t, haproxy, "-db", "-f", m.path("haproxy.cfg"))
	return address
}

// awaitUser waits until all instances run with a database user.
func awaitUser(t *testing.T, instances []string, want string) {
	t.Helper()
	for _, address := range instances {
		testwait.For(t, address+" runs as "+want, func(ctx context.Context) error {
			got, err := getText(ctx, "http://"+address+"/user")
			if err != nil {
				return err
			}
			if got != want {
				return fmt.Errorf("it runs as %s", got)
			}
			return nil
		})
	}
}

// sendRequests sends up to 50 requests a second, one after the other, until stop is called.
func sendRequests(t *testing.T, url string) (stop func() (sent int, failures []error)) {
	sending, cancel := context.WithCancel(t.Context())
	var sender sync.WaitGroup
	var sent int
	var failures []error
	sender.Go(func() {
		for tick := time.Tick(20 * time.Millisecond); sending.Err() == nil; <-tick {
			sent++
			if _, err := getText(t.Context(), url); err != nil {
				failures = append(failures, err)
			}
		}
	})
	return func() (int, []error) {
		cancel()
		sender.Wait()
		return sent, failures
	}
}

// getText returns the body of a response with the status 200.
func getText(ctx context.Context, url string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	request.Close = true // Go would repeat a request that fails on a reused connection
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return "", err
	}
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), nil
}
