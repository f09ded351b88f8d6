package server

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/agent"
	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/engine/database/postgresql"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// runAgent runs an agent until the test ends or stop is called. log has its messages.
func (f *testCluster) runAgent(c *client.Client, host string, cfg agent.Config) (log *lockedLog, stop func()) {
	log = &lockedLog{}
	ctx, cancel := context.WithCancel(f.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := agent.Run(ctx, cfg, agent.World{Client: c, Host: host, Out: io.Discard, Env: []string{"PATH=" + os.Getenv("PATH")},
			Nodes: func(context.Context) []string { return []string{"https://" + f.first.cfg.HTTP.Address} },
			Tell: func(_ bool, text string) {
				if _, err := log.Write([]byte(text + "\n")); err != nil {
					f.t.Error(err)
				}
			}})
		if err != nil {
			f.t.Error(err)
		}
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	f.t.Cleanup(stop)
	return log, stop
}

// awaitFile waits until a file exists and has other contents than old, and returns them.
func awaitFile(t *testing.T, name, old string) (text string) {
	t.Helper()
	testwait.For(t, "new contents in "+filepath.Base(name), func(context.Context) error {
		raw, err := os.ReadFile(name)
		if text = string(raw); err == nil && (text == old || text == "") {
			return errNotYet
		}
		return err
	})
	return text
}

// awaitRotation waits until the status of a rotation contains a text.
func (f *testCluster) awaitRotation(root *client.Client, path, want string) {
	f.t.Helper()
	testwait.Contains(f.t, "the status of "+path, want, func() string {
		return string(got(root.Paths.Read(f.t.Context(), path, client.PathOptions{}))(f.t).Data.Reveal())
	})
}

// The old password of a static role works until the agent's reload command has succeeded, even if the agent restarts before that.
func TestRotationWaitsForTheAgentsCommand(t *testing.T) {
	t.Parallel()
	backend := database.New(postgresql.Plugin{})
	catalog := catalogue.Builtin(catalogue.Limits{})
	catalog.Engines["database"] = backend
	f := foundClusterWith(t, Config{Catalog: catalog})
	t.Cleanup(backend.Close) // the node's check for leaks would find its connection pool
	root := f.client(f.first, f.made.RootToken)
	f.write("sys/mounts/database", fields{"type": "database"})
	db := testpostgres.Own(t)
	db.Exec(t, "CREATE ROLE vault LOGIN CREATEROLE PASSWORD 'invented'", "CREATE ROLE shop_a LOGIN", "CREATE ROLE shop_b LOGIN",
		"GRANT shop_a, shop_b TO vault WITH ADMIN OPTION")
	f.write("database/config/main", fields{"plugin_name": "postgresql-database-plugin", "connection_url": db.URL("postgres"),
		"username": "vault", "password": "invented", "allowed_roles": "*"})
	f.write("database/static-roles/shop", fields{"db_name": "main", "username": "shop_a", "second_username": "shop_b",
		"rotation_period": "720h", "grace_period": "1s", "wait_for_readers": "1h"})
	f.appRole("shop", `path "database/static-creds/shop" { capabilities = ["read"] }`, nil)
	logIn := func(credential string) error {
		name, password, _ := strings.Cut(credential, " ")
		return db.Login(t.Context(), name, password)
	}

	// The application uses what the command has copied from the agent's file.
	dir := t.TempDir()
	file, loaded, broken := filepath.Join(dir, "db.conf"), filepath.Join(dir, "loaded"), filepath.Join(dir, "broken")
	cfg := agent.Config{Templates: []agent.Template{{Path: file,
		Contents: `{{ with secret "database/static-creds/shop" }}{{ .Data.username }} {{ .Data.password }}{{ end }}`,
		Command:  []string{"sh", "-c", `test ! -e "$1" && cp "$2" "$3.new" && mv "$3.new" "$3"`, "reload", broken, file, loaded}}}}
	c := f.appClient("shop", nil)
	log, stop := f.runAgent(c, "web-1", cfg)
	old := awaitFile(t, loaded, "")

	if err := os.WriteFile(broken, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f.write("database/rotate-role/shop", nil)
	f.hasText(log, "exit status 1")
	stop()
	log, _ = f.runAgent(c, "web-1", cfg)
	f.hasText(log, "exit status 1")
	f.awaitRotation(root, "database/rotation/shop", "previous credential (approle-shop@web-1)")
	f.awaitRotation(root, "sys/insight/secret/database/static-creds/shop", `"undelivered":["approle-shop@web-1"]`) // which an incident waits for
	if err := logIn(old); err != nil {
		t.Fatalf("the password that the application has is rejected: %v", err)
	}

	if err := os.Remove(broken); err != nil {
		t.Fatal(err)
	}
	current := awaitFile(t, loaded, old)
	f.awaitRotation(root, "database/rotation/shop", `"step":"idle"`)
	if err := logIn(current); err != nil {
		t.Errorf("the new password is rejected: %v", err)
	}
	if err := logIn(old); !testpostgres.Refused(err) {
		t.Errorf("a login with the old password gives %v, want a rejection", err)
	}
}

// A keyVendor is a provider whose API keys a webhook rotates.
type keyVendor struct {
	mu    sync.Mutex
	valid map[string]bool // guarded by mu
}

func (v *keyVendor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Action         string
		Next, Previous struct{ Key string }
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	switch q.Action {
	case "install":
		v.valid[q.Next.Key] = true
	case "revoke":
		delete(v.valid, q.Previous.Key)
	}
}

func (v *keyVendor) keys() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Collect(maps.Keys(v.valid))
}

// A key stays valid while one template of an agent cannot be rendered, although another one has delivered the new key through
// an environment. That also holds if the agent read the key before its rotator existed.
func TestRotationWaitsForABlockedTemplate(t *testing.T) {
	f, root := typedCluster(t)
	vendor := &keyVendor{valid: map[string]bool{"first": true}}
	hook := httptest.NewServer(vendor)
	t.Cleanup(hook.Close)
	f.write("secret/data/app/api", fields{"data": fields{"key": "first"}})
	f.write("secret/data/app/port", fields{"data": fields{"port": "80"}})
	f.write("sys/projects/shop", fields{"environments": "development"})
	got(root.Environments.Change(f.ctx, "shop", "development", client.VariableChange{Set: client.Data{"KEY": client.Text("{{conclave:app/api#key}}")}}))(t)
	f.appRole("shop", `path "secret/*" { capabilities = ["read", "list"] } path "sys/environments/shop/*" { capabilities = ["read"] }`, nil)
	dir := t.TempDir()
	blocked, healthy := filepath.Join(dir, "blocked"), filepath.Join(dir, "healthy")
	log, _ := f.runAgent(f.appClient("shop", nil), "web-1", agent.Config{Templates: []agent.Template{
		{Path: blocked, Contents: `{{ $port := (secret "secret/app/port").Data.data.port | parseInt }}{{ (secret "secret/app/api").Data.data.key }}`},
		{Path: healthy, Contents: `{{ (environment "shop/development").KEY }}`}}})
	inFile := awaitFile(t, blocked, "")
	awaitFile(t, healthy, "")
	f.write("secret/rotators/app/api", fields{"url": hook.URL, "username": "conclave", "password": "invented", "fields": "key",
		"rotation_period": "720h", "grace_period": "1s", "wait_for_readers": "1h"})

	for round := range 2 {
		f.write("secret/data/app/port", fields{"data": fields{"port": "eighty"}})
		testwait.Equal(t, "the failures of the template", round+1, func() int { return strings.Count(log.String(), "wrong format") })
		f.write("secret/rotate/app/api", nil)
		current := awaitFile(t, healthy, inFile)
		f.awaitRotation(root, "secret/rotation/app/api", "previous credential (approle-shop@web-1)")
		if valid := vendor.keys(); !slices.Contains(valid, inFile) {
			t.Fatal("the key in the blocked template's file was deleted")
		}

		f.write("secret/data/app/port", fields{"data": fields{"port": "80"}})
		inFile = awaitFile(t, blocked, inFile)
		f.awaitRotation(root, "secret/rotation/app/api", `"step":"idle"`)
		if valid := vendor.keys(); inFile != current || !slices.Equal(valid, []string{current}) {
			t.Fatalf("the vendor accepts %d keys, want only the one in both files", len(valid))
		}
	}
}

// A policy that is added to the agent's role reaches its templates and the applications behind its proxy.
func TestAgentGetsARepairedRole(t *testing.T) {
	f, _ := typedCluster(t)
	f.write("secret/data/app/db", fields{"data": fields{"password": "s3cret"}})
	f.write("sys/policies/acl/db", fields{"policy": `path "secret/data/app/db" { capabilities = ["read"] }`})
	f.appRole("shop", `path "secret/data/other" { capabilities = ["read"] }`, nil)
	clock := &shiftedClock{}
	file := filepath.Join(t.TempDir(), "db.conf")
	log, _ := f.runAgent(f.appClient("shop", clock), "", agent.Config{Templates: []agent.Template{
		{Path: file, Contents: `{{ (secret "secret/app/db").Data.data.password }}`}}})
	f.hasText(log, "rendering "+file)

	socket := filepath.Join(t.TempDir(), "s")
	f.runAgent(f.appClient("shop", clock), "", agent.Config{Listeners: []agent.Listener{{Socket: agent.File{Path: socket}}}})
	proxy := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	read := func() int {
		response, err := proxy.Get("http://localhost/v1/secret/data/app/db")
		if err != nil {
			return 0
		}
		defer response.Body.Close()
		return response.StatusCode
	}
	testwait.Equal(t, "the proxy's status code", http.StatusForbidden, read)

	f.write("auth/approle/role/shop", fields{"token_policies": "shop,db"})
	clock.skipReloginInterval()
	if code := read(); code != http.StatusOK {
		t.Errorf("after the repair the proxy responds with %d, want 200", code)
	}
	if text := awaitFile(t, file, ""); text != "s3cret" {
		t.Errorf("the file has %q", text)
	}
}
