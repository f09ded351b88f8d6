package process_test

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/migrate"
)

var migrateSecrets = flag.Int("migrate-secrets", 0, "have TestMigrateMany copy this `number` of secrets")

// migration runs the command, and demands its exit code.
func (s shell) migration(code int, args ...string) (r migrate.Report) {
	s.t.Helper()
	got := s.runFor(20*time.Minute, append([]string{"migrate", "--from", "vault", "--format", "json"}, args...)...)
	if err := json.Unmarshal([]byte(got.out), &r); err != nil || got.code != code || strings.Contains(got.out+got.err, "s3cret") {
		s.t.Fatalf("migrate %v: exit code %d, want %d, and no secret\n%s%s", args, got.code, code, got.out, got.err)
	}
	return r
}

// command is a process that the caller starts.
func (s shell) command(args ...string) *exec.Cmd {
	cmd := exec.Command(binary, args...)
	cmd.Env, cmd.Dir = append(withoutSettings(os.Environ()), s.env...), s.dir
	return cmd
}

// shows demands that a command succeeds and prints pieces.
func (s shell) shows(command string, pieces ...string) string {
	s.t.Helper()
	got := s.run(strings.Fields(command)...)
	got.wants(s.t, 0, pieces...)
	return strings.TrimSpace(got.out)
}

func paths(r migrate.Report, state migrate.State) (all []string) {
	for _, f := range r.Findings {
		if f.State == state {
			all = append(all, f.Path)
		}
	}
	slices.Sort(all)
	return all
}

func (s *oldServer) furnish() {
	s.do(`
		PUT sys/mounts/plain {"type":"kv","description":"old things","config":{"max_lease_ttl":"2h"}}
		PUT sys/mounts/team/a {"type":"kv","options":{"version":"2"}}
		PUT sys/mounts/nomad {"type":"nomad"}
		PUT sys/mounts/database {"type":"database"}
		PUT sys/auth/approle {"type":"approle"}
		PUT sys/auth/people {"type":"userpass"}
		PUT sys/auth/people/tune {"user_lockout_config":{"lockout_threshold":"7"}}
		PUT sys/auth/jwt {"type":"jwt"}
		PUT sys/auth/ldap {"type":"ldap"}
		PUT sys/auth/cert {"type":"cert"}
		PUT sys/auth/kubernetes {"type":"kubernetes"}`)
	s.await("team/a/config")
	accessor := s.do("GET sys/auth").Data["people/"].(map[string]any)["accessor"]
	s.do(strings.Repeat(`PUT secret/data/pruned {"data":{"v":"s3cret"}}`+"\n", 14) + `PUT team/a/config {"max_versions":15,"cas_required":false}` +
		strings.Repeat("\n"+`PUT team/a/data/long {"data":{"v":"s3cret"}}`, 13) + fmt.Sprintf(`
		PUT plain/x/y {"a":"s3cret","n":12345678901234567890123}
		PUT secret/data/shop/db {"data":{"password":"s3cret-1"}}
		PUT secret/data/shop/db {"data":{"password":"s3cret-2"}}
		PUT secret/data/shop/db {"data":{"password":"s3cret-3"}}
		PUT secret/data/shop/db {"data":{"password":"s3cret-4","port":5432,"deep":{"b":["<",null],"a":true}}}
		PUT secret/destroy/shop/db {"versions":[1]}
		PUT secret/delete/shop/db {"versions":[2]}
		PUT secret/metadata/shop/db {"max_versions":7,"cas_required":true,"custom_metadata":{"owner":"shop"}}
		PUT secret/data/shop/a%%20b%%25c%%3F {"data":{"user":"odd"}}
		PUT secret/data/shop {"data":{}}
		PUT secret/metadata/unwritten {"custom_metadata":{"a":"b"}}
		PUT secret/metadata/brief {"delete_version_after":"3h"}
		PUT secret/data/brief {"data":{"v":"s3cret"}}
		PUT sys/policies/acl/own {"policy":"path \"secret/data/{{identity.entity.aliases.%s.name}}/*\" { capabilities = [\"read\"] }"}
		PUT sys/policies/acl/shop {"policy":"path \"secret/+/shop/*\" { capabilities = [\"read\", \"list\"] }\npath \"secret/+/shop\" { capabilities = [\"read\", \"list\"] }"}
		PUT sys/policies/password/long {"policy":"length = 30\nrule \"charset\" { charset = \"abcdefghijklmnopqrstuvwxyz0123456789\" }"}
		PUT sys/quotas/rate-limit/slow {"path":"plain/","rate":5000}
		PUT auth/token/roles/ci {"allowed_policies":"shop","token_period":"1h"}
		PUT auth/approle/role/web {"policies":"shop","token_ttl":"20m","bind_secret_id":false,"token_bound_cidrs":"127.0.0.1"}
		PUT auth/approle/role/web/role-id {"role_id":"id-of-web"}
		PUT auth/people/users/bob {"password":"s3cret","token_policies":"own"}
		PUT auth/jwt/role/ci {"role_type":"jwt","user_claim":"sub","bound_audiences":"x","bound_claims":{"repo":"shop","ref":["a","b"]},"token_policies":"shop"}
		PUT auth/kubernetes/config {"kubernetes_host":"https://127.0.0.1:1","disable_local_ca_jwt":true,"token_reviewer_jwt":"","kubernetes_ca_cert":%s}
		PUT auth/kubernetes/role/web {"bound_service_account_names":"web","bound_service_account_namespaces":"shop","audience":"vault","token_policies":"shop"}
		PUT auth/jwt/role/people {"user_claim":"email","allowed_redirect_uris":"http://localhost:8250/oidc/callback","groups_claim":"groups"}
		PUT auth/ldap/config {"url":"ldaps://127.0.0.1:1","binddn":"cn=reader","bindpass":"s3cret","userdn":"ou=people","groupdn":"ou=groups"}
		PUT auth/ldap/groups/ops {"policies":"shop"}
		PUT auth/ldap/users/ann {"groups":"ops"}
		PUT auth/cert/certs/web {"certificate":%[2]s,"allowed_common_names":"web","token_policies":"shop"}
		PUT database/config/pg {"plugin_name":"postgresql-database-plugin","connection_url":"postgres://{{username}}:{{password}}@127.0.0.1:1/shop","username":"admin","password":"s3cret","allowed_roles":"*","verify_connection":false}
		PUT database/roles/app {"db_name":"pg","default_ttl":"1h","creation_statements":"CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"}`,
		accessor, someAuthority()))
	bob := s.do(`PUT identity/entity {"name":"robert","policies":["shop"],"metadata":{"desk":"7"}}`).Data["id"]
	inner := s.do(fmt.Sprintf(`PUT identity/group {"name":"z-inner","member_entity_ids":[%q]}`, bob)).Data["id"]
	outside := s.do(`PUT identity/group {"name":"outside","type":"external"}`).Data["id"]
	s.do(fmt.Sprintf(`
		PUT identity/group {"name":"a-outer","policies":["own"],"member_group_ids":[%q]}
		PUT identity/group-alias {"name":"ops","mount_accessor":%[2]q,"canonical_id":%[3]q}
		PUT identity/entity-alias {"name":"bob","mount_accessor":%[2]q,"canonical_id":%[4]q}`, inner, accessor, outside, bob))
}

func certificateOf(s *httptest.Server) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
}

// someAuthority is a certificate as a text of JSON.
func someAuthority() string {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	return fmt.Sprintf("%q", certificateOf(s))
}

// Everything that a real Vault exports is migrated, and nothing in the cluster is lost without --overwrite.
func TestMigrate(t *testing.T) {
	t.Parallel()
	old := startOldServer(t)
	old.furnish()
	hasAWS := strings.Contains(fmt.Sprint(old.do("GET sys/plugins/catalog/auth?list=true").Data["keys"]), "aws") // OpenBao has not
	if hasAWS {
		old.do(`PUT sys/auth/aws {"type":"aws"}
			PUT auth/aws/role/vm {"auth_type":"ec2","bound_account_id":"123456789012"}`)
	}
	c := startCluster(t, testprocess.Options{Nodes: 1})
	root := shellOf(t, c.Nodes[0], c.RootToken).with("VAULT_ADDR="+old.address, "VAULT_TOKEN="+oldToken, "HOME="+t.TempDir(), "CONCLAVE_HOME="+t.TempDir())

	part := root.with(fmt.Sprint("VAULT_TOKEN=", old.do(`PUT auth/token/create {"policies":["shop"]}`).Auth["client_token"]))
	if r := part.migration(3, "--dry-run"); !slices.Contains(paths(r, migrate.Denied), "secret/") {
		t.Errorf("a token with rights for a part: %+v", r.Findings)
	}
	if r := part.migration(0, "--dry-run", "--only", "secret/shop"); r.Counts[migrate.Secrets].Copied != 3 {
		t.Errorf("of its part it would copy %+v, want 3", r.Counts[migrate.Secrets])
	}
	plan := root.migration(0, "--dry-run")
	root.migration(5, "--compare")
	root.shows("secrets list", "!plain/")
	done := root.migration(0)
	for _, kind := range migrate.Kinds {
		if got := done.Counts[kind]; got.Copied == 0 || got.Equal != got.Found || got.Copied != plan.Counts[kind].Copied {
			t.Errorf("%s: %+v, after a plan of %+v", kind, got, plan.Counts[kind])
		}
	}
	for _, path := range []string{"nomad/", "secret/shop/db", "auth/people/users/bob", "database/config/pg"} {
		if !slices.Contains(paths(done, migrate.Left), path) {
			t.Errorf("the report does not say what %s lacks: %+v", path, done.Findings)
		}
	}
	root.shows("read plain/x/y --field n", "12345678901234567890123")
	root.shows("kv get shop/db --version 3 --field password", "s3cret-3")
	root.shows("read secret/metadata/shop/db --format json", `"max_versions": 7`, `"cas_required": true`, `"owner": "shop"`, `"current_version": 4`)
	root.run("kv", "undelete", "shop/db", "--versions", "2").wants(t, 4, "destroyed")
	root.shows("read secret/metadata/pruned --format json", `"oldest_version": 5`, `"current_version": 14`, `"max_versions": 0`)
	root.shows("kv get --mount team/a long --version 1 --field v", "s3cret")
	root.shows("read secret/metadata/brief --format json", `"deletion_time": "2`)
	root.run("kv", "get", "shop/a b%c?").wants(t, 0, "odd")
	if hasAWS {
		root.shows("read auth/aws/config/identity --field ec2_alias", "role_id") // so the aliases of the source's entities go on to count
		root.shows("read auth/aws/role/vm --field role_id", fmt.Sprint(old.do("GET auth/aws/role/vm").Data["role_id"]))
	}
	root.shows("read sys/auth/people/tune", "user_lockout_threshold")
	root.shows("write auth/approle/login role_id=id-of-web", "shop")
	root.input("swordfish").shows("write auth/people/users/bob/password password=-")
	root.shows("kv put bob/own v=mine")
	bob := root.with("CONCLAVE_TOKEN=" + root.input("swordfish").shows("login userpass bob --path people --no-store --field token"))
	bob.shows("kv get bob/own", "mine")     // by the template
	bob.shows("kv get shop/db", "s3cret-4") // by his entity

	// Both sides change. The source's changes are copied, and the cluster's own are kept.
	old.do(`PUT secret/data/pruned {"data":{"v":"s3cret-15"}}
		PUT secret/data/brief {"data":{"v":"s3cret-there"}}`)
	root.shows("kv put brief v=here")
	root.shows("write plain/x/y a=here")
	root.shows("write auth/approle/role/web token_policies=own")
	root.shows("write secret/metadata/shop/db max_versions=9")
	want := []string{"auth/approle/role/web", "plain/x/y", "secret/brief", "secret/shop/db"}
	if r := root.migration(5); !slices.Equal(paths(r, migrate.Differs), want) || r.Counts[migrate.Secrets].Copied != 1 {
		t.Errorf("%+v with %+v, want one copy, and differences in %v", r.Counts[migrate.Secrets], r.Findings, want)
	}
	root.shows("kv get pruned --version 15 --field v", "s3cret-15")
	root.shows("kv get brief --field v", "here")
	root.migration(0, "--overwrite")
	root.shows("kv get brief --version 2 --field v", "s3cret-there")
	root.shows("migrate --from vault --compare", "left: Conclave has no mounts of type nomad", "!s3cret")

	for _, bad := range []struct {
		env  string
		code int
		says string
	}{
		{"VAULT_TOKEN=wrong", 3, "rejects the token"},
		{"VAULT_TOKEN=", 1, "no token for the source"},
		{"VAULT_ADDR=" + strings.TrimPrefix(old.address, "http://"), 1, "not a valid URL"},
		{"VAULT_ADDR=" + strings.Replace(old.address, "http", "https", 1), 2, "does not speak TLS"},
		{"VAULT_ADDR=http://" + testport.One(t), 2, "cannot be read"},
		{"VAULT_ADDR=https://" + c.Nodes[0].HTTP, 1, "the same cluster"},
	} {
		root.with(bad.env, "VAULT_CACERT="+c.CAFile()).run("migrate", "--from", "vault").wants(t, bad.code, bad.says)
	}
	root.run("migrate", "--from", "vault", "--only", "secrte").wants(t, 7, "cannot see such a mount")
}

// A killed migration resumes. Its source has its own CA, a namespace and a rate limit, and fails intermittently.
func TestMigrateKilled(t *testing.T) {
	t.Parallel()
	const secrets = 60
	old := startOldServer(t)
	old.fill(secrets)
	behind, err := url.Parse(old.address)
	if err != nil {
		t.Fatal(err)
	}
	var requests, reads, descriptions atomic.Int64
	var killed atomic.Bool
	halfway, pass := make(chan struct{}), httputil.NewSingleHostReverseProxy(behind)
	pass.ErrorLog = log.New(io.Discard, "", 0)
	front := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch n := requests.Add(1); {
		case r.Method != http.MethodGet:
			t.Errorf("the source got a %s", r.Method)
		case r.Header.Get("X-Vault-Namespace") != "team" && r.URL.Path != "/v1/sys/seal-status":
			w.WriteHeader(http.StatusNotFound)
		case n%97 == 0:
			w.WriteHeader(http.StatusTooManyRequests)
		case n%101 == 0:
			w.WriteHeader(http.StatusBadGateway)
		case strings.Contains(r.URL.Path, "/data/") && reads.Add(1) == secrets*5/2:
			close(halfway)
			<-r.Context().Done()
		case reads.Load() > secrets*5/2 && !killed.Load():
			<-r.Context().Done()
		default:
			if strings.Contains(r.URL.Path, "/metadata/") && r.URL.RawQuery == "" {
				descriptions.Add(1)
			}
			r.Header.Del("X-Vault-Namespace")
			pass.ServeHTTP(w, r)
		}
	}))
	front.Config.ErrorLog = pass.ErrorLog
	front.StartTLS()
	t.Cleanup(front.Close)
	authority := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(authority, certificateOf(front), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, testprocess.Options{Nodes: 1})
	root := shellOf(t, c.Nodes[0], c.RootToken).with("VAULT_ADDR="+front.URL, "VAULT_TOKEN="+oldToken)
	root.run("migrate", "--from", "vault").wants(t, 2, "--source-cacert")
	root = root.with("VAULT_CACERT=" + authority)
	root.run("migrate", "--from", "vault").wants(t, 2, "--source-namespace")
	home := t.TempDir()
	root = root.with("VAULT_NAMESPACE=team", "CONCLAVE_HOME="+home)

	first := root.command("migrate", "--from", "vault", "--parallel", "8")
	background(t, first)
	select {
	case <-halfway:
	case <-testwait.Context(t).Done():
		t.Fatal("the migration does not get half-way")
	}
	kill(first)
	killed.Store(true)
	// A kill can also leave a filler that is not destroyed yet.
	old.do("PUT secret/destroy/" + numbered(secrets-1) + ` {"versions":[1]}`)
	root.input(`{"data":{}}`).shows("write secret/data/" + numbered(secrets-1) + " -")
	root.shows("write sys/quotas/rate-limit/slow path=secret/ rate=150") // the cluster may limit the rate, too
	if got := root.migration(0).Counts[migrate.Secrets]; got.Equal != secrets || got.Copied == 0 || got.Copied == secrets {
		t.Errorf("%+v, want %d equal ones, of which some were there", got, secrets)
	}
	root.shows("delete sys/quotas/rate-limit/slow")
	root.shows("kv get "+numbered(secrets/2)+" --version 5 --field password", fmt.Sprintf("%032d-5", secrets/2))
	root.run("kv", "get", numbered(secrets-1), "--version", "1").wants(t, 4, "destroyed")

	// The saved state lets the next run skip unchanged versions. Anything that does not match it is read again.
	const versions = 5*secrets - 1
	readsOf := func(what string, s shell, want int64, args ...string) {
		t.Helper()
		before := reads.Load()
		if got := s.migration(0, args...).Counts[migrate.Secrets]; got.Equal != secrets || got.Copied != 0 || reads.Load()-before != want {
			t.Errorf("%s: %+v after %d reads of versions, want all equal after %d", what, got, reads.Load()-before, want)
		}
	}
	descriptions.Store(0)
	readsOf("with notes", root, 0)
	if descriptions.Load() > secrets {
		t.Errorf("a run that finds %d secrets equal reads metadata %d times, want at most once for each", secrets, descriptions.Load())
	}
	readsOf("--compare", root, versions, "--compare")
	readsOf("--no-notes", root, versions, "--no-notes")
	files, err := filepath.Glob(filepath.Join(home, "migrate", "*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("the notes are %v, want one file: %v", files, err)
	}
	notes, err := os.ReadFile(files[0])
	for i := 63; i < len(notes); i += 32 {
		notes[i]++
	}
	if err := errors.Join(err, os.WriteFile(files[0], notes, 0o600)); err != nil {
		t.Fatal(err)
	}
	readsOf("with rotten notes", root, versions, "--overwrite")
	readsOf("with another token", root.with("CONCLAVE_TOKEN="+root.shows("write auth/token/create policies=root --field token")), versions)
	root.with("CONCLAVE_HOME="+files[0]).run("migrate", "--from", "vault").wants(t, 0, "no digests are saved")
	root.shows("write secret/destroy/" + numbered(0) + " versions=5")
	root.migration(5)
}

// A listing with metadata spares their reads. If a version has gone since, the secret's metadata are read after all.
func TestMigrateOutdatedListing(t *testing.T) {
	t.Parallel()
	old := startOldServer(t)
	old.fill(2)
	listed := map[string]any{}
	for i := range 2 {
		listed[path.Base(numbered(i))] = old.do("GET secret/metadata/" + numbered(i)).Data
	}
	old.do("PUT secret/destroy/" + numbered(1) + ` {"versions":[3]}`)
	behind, err := url.Parse(old.address)
	if err != nil {
		t.Fatal(err)
	}
	var listings, descriptions atomic.Int64
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.Contains(r.URL.Path, "/detailed-metadata/") && listings.Add(1) == 1:
			if err := json.NewEncoder(w).Encode(map[string]any{"data": map[string]any{"key_info": listed}}); err != nil {
				t.Error(err)
			}
			return
		case strings.Contains(r.URL.Path, "/metadata/") && r.URL.RawQuery == "" && listings.Load() == 1:
			descriptions.Add(1)
		}
		httputil.NewSingleHostReverseProxy(behind).ServeHTTP(w, r)
	}))
	t.Cleanup(front.Close)
	c := startCluster(t, testprocess.Options{Nodes: 1})
	root := shellOf(t, c.Nodes[0], c.RootToken).with("VAULT_ADDR="+front.URL, "VAULT_TOKEN="+oldToken)
	if got := root.migration(0, "--no-notes").Counts[migrate.Secrets]; got.Copied != 2 || got.Equal != 2 || descriptions.Load() != 1 {
		t.Errorf("%+v after %d reads of metadata in the copy, want both copied after one", got, descriptions.Load())
	}
	root.run("kv", "get", numbered(1), "--version", "3").wants(t, 4, "destroyed")
}

// Many secrets with five versions each reach three nodes within five minutes, with a kill half-way:
//
//	go test ./internal/e2e/process -run TestMigrateMany -v -timeout 30m -migrate-secrets 50000
func TestMigrateMany(t *testing.T) {
	if *migrateSecrets == 0 {
		testenv.Optional(t, "needs -migrate-secrets")
	}
	old := startOldServer(t)
	old.fill(*migrateSecrets)
	c := startCluster(t, testprocess.Options{Nodes: 3})
	leader, err := c.Leader(testwait.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	root, reader := shellOf(t, leader, c.RootToken).with("VAULT_ADDR="+old.address, "VAULT_TOKEN="+oldToken, "CONCLAVE_HOME="+t.TempDir()), clientOf(t, c)
	began, sourceBefore := time.Now(), processorTime(t, old.pid)
	first := root.command("migrate", "--from", "vault")
	background(t, first)
	// Directories are copied side by side, so a sample tells when half of the secrets are there.
	const sample = 41
	arrived, turn := map[int]bool{}, 0
	if err := testwait.Poll(within(t, 10*time.Minute), func(ctx context.Context) error {
		turn = (turn + 1) % sample
		if _, err := reader.Secrets.Get(ctx, numbered(turn*(*migrateSecrets-1)/sample), client.GetOptions{}); err == nil {
			arrived[turn] = true
		}
		if len(arrived) <= sample/2 {
			return fmt.Errorf("%d of %d secrets have arrived", len(arrived), sample)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	kill(first)
	killed := time.Since(began)
	second := root.command("migrate", "--from", "vault", "--format", "json")
	out, err := second.Output()
	took := time.Since(began)
	var report migrate.Report
	if err != nil || json.Unmarshal(out, &report) != nil {
		t.Fatalf("%v\n%.2000s", err, out)
	}
	var nodes, copies time.Duration
	for _, n := range c.Nodes {
		nodes += processorTime(t, n.PID())
	}
	for _, ended := range []*os.ProcessState{first.ProcessState, second.ProcessState} {
		copies += ended.UserTime() + ended.SystemTime()
	}
	got := report.Counts[migrate.Secrets]
	t.Logf("killed after %.1f s, done after %.1f s; the second run: %+v", killed.Seconds(), took.Seconds(), *got)
	t.Logf("processor time: source %v, nodes %v, migrate %v", processorTime(t, old.pid)-sourceBefore, nodes, copies.Round(time.Second/100))
	if got.Equal != *migrateSecrets || took > 5*time.Minute {
		t.Errorf("want %d equal secrets within 5 minutes", *migrateSecrets)
	}
}

// processorTime is how much a process has used so far.
func processorTime(t *testing.T, pid int) time.Duration {
	cost, err := testprocess.CostOf(pid)
	if err != nil {
		t.Fatal(err)
	}
	return cost.Processor
}
