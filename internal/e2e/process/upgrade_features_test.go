package process_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A feature is a request that an upgraded node gets in the middle of TestRollingUpgrade.
type feature struct {
	level   uint64 // below it, the request must be rejected; 0: it works in every mixed cluster
	request string // METHOD PATH, and a JSON body
}

// features has what was added since the first release, with the requests that prepare it. A rejected request is repeated after the upgrade.
func features(t *testing.T) []feature {
	bucket := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	t.Cleanup(bucket.Close)
	policy := func(name, keys string) string {
		return fmt.Sprintf(`PUT sys/policies/acl/%s {"policy": %q}`, name, `path "secret/data/`+name+`" { capabilities = ["read"]`+"\n"+keys+"\n}")
	}
	incident := `{"incident": {"target": {"kind": "secret", "name": "secret/app"}, "since": "` + time.Now().UTC().Format(time.RFC3339) +
		`", "why": "leaked", "steps": [{"kind": "replace", "target": "secret/app"}]}}`
	return []feature{
		{0, `PUT sys/policies/acl/app {"policy": "path \"secret/*\" { capabilities = [\"read\"] }"}`},
		{0, `POST secret/data/app {"data": {"password": "correct horse battery staple"}}`},
		{0, `POST sys/auth/userpass {"type": "userpass"}`},
		{0, `POST sys/auth/approle {"type": "approle"}`},
		{0, `POST sys/auth/jwt {"type": "jwt"}`},
		{0, `POST auth/userpass/users/ann {"password": "first password", "token_policies": "app,controlled,mfa"}`},
		{0, `POST auth/userpass/users/ann/password {"password": "ann's password"}`},
		{0, `POST auth/userpass/users/bob {"password": "bob's password"}`},
		{0, `POST auth/userpass/login/bob {"password": "bob's password"}`},
		{0, `POST auth/approle/role/app {"token_policies": "app"}`},
		{0, `POST auth/approle/role/app/secret-id {}`},
		{0, `POST auth/jwt/role/ci {"user_claim": "sub", "bound_subject": "ci"}`},
		{0, `POST auth/token/create-orphan {"policies": ["app"], "ttl": "1h"}`},
		{0, `POST auth/token/create {"policies": ["app"], "ttl": "1h", "type": "batch"}`},
		{0, `POST sys/mounts/before {"type": "kv", "options": {"version": "2"}}`},
		{0, `POST before/data/app {"data": {"password": "moves with its mount"}}`},
		{0, `POST sys/remount {"from": "before", "to": "after"}`},
		{0, `POST sys/mounts/before {"type": "kv"}`},
		{fsm.LevelPeople, `POST sys/insight/survey {}`},
		{0, `GET sys/controls/check`},
		{0, `GET sys/insight/expiry`},
		{0, `GET sys/wrapping/links`},
		{0, `GET sys/identity/off/userpass/bob`},
		{0, `POST auth/userpass/users/shared {"password": "shared password"}`},

		{6, `POST sys/identity/off/userpass/bob {"service_credentials": true, "since": "24h"}`},
		{6, `POST sys/mounts/findings {"type": "findings"}`},
		{6, `POST auth/approle/role/bound {"token_strictly_bind_ip": true}`},

		{7, policy("controlled", `control_group = { factor "ops" { identity { group_names = ["ops"], approvals = 1 } } }`)},
		{7, policy("mfa", `mfa_methods = ["totp"]`)},
		{7, `PUT sys/policies/password/line {"policy": "length = 20 rule \"charset\" { charset = \"abcdefghij\" }"}`},
		{7, `POST auth/userpass/invite/invited {}`},
		{7, `POST auth/jwt/role/browser {"role_type": "oidc", "user_claim": "sub", "allowed_redirect_uris": "https://localhost/callback"}`},
		{7, `POST sys/mounts/transit {"type": "transit"}`},
		{7, `POST transit/keys/app {}`},
		{8, `POST transit/keys/signer {"type": "ed25519"}`},
		{9, `POST transit/reservations/stays {"source": "https://vault.example/v1/transit", "latest_version": 1}`},
		{8, `POST identity/oidc/key/signer {"algorithm": "ES256"}`},
		{8, `POST sys/mounts/totp {"type": "totp"}`},
		{7, `POST sys/auth/ldap {"type": "ldap"}`},
		{7, `POST sys/config/auditing/request-headers/x-request-id {"hmac": true}`},
		{7, `POST sys/config/names {"names": "conclave.example"}`},
		{7, `POST sys/peer-unseal/attempt {}`},
		{7, `POST identity/group {"name": "ops"}`},
		{7, `POST sys/alerts/honey {"secret_path": "after/app"}`},
		{7, `POST sys/partners/acme {"paths": "secret/data/app", "until": "90d", "sponsor": "ann", "purpose": "support"}`},
		{7, `POST sys/incidents ` + incident},
		{7, `POST sys/incidents/1/evaluate {}`},

		{8, `POST sys/incidents/1/confirm {"steps": "1"}`},
		{11, `POST sys/incidents/1/more {"incident": {"steps": [{"kind": "freeze", "target": "userpass/nobody", "asks": "it is in use"}]}}`},
		{8, `POST auth/userpass/users/shared {"disable_password_change": true}`},
		{8, `POST auth/userpass/users/migrated {"cutover": true}`},
		{9, `POST sys/audit/named {"type": "file"}`},
		{8, `POST sys/mounts/ssh {"type": "ssh"}`},
		{9, `POST ssh/roles/unstored {"allow_user_certificates": true, "no_store": true}`},
		{9, `POST ssh/config/reservation {"source": "https://vault.example/v1/ssh",
			"public_key": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINHpEdGSh3kbGx+T44KPHgtl00bfXRFgOa50zrFGWsSQ"}`},
		{9, `POST ssh/revoke {"key_id": "gone"}`},
		{8, `POST sys/mounts/aws {"type": "aws"}`},
		{8, `POST sys/mounts/kubernetes {"type": "kubernetes"}`},
		{8, `POST sys/mounts/ldap {"type": "ldap"}`},
		{8, `POST sys/mounts/pki {"type": "pki"}`},
		// From level 9 on, these also store their requester and the former path.
		{8, `POST pki/root/generate/internal {"common_name": "Root", "key_type": "ec"}`},
		{8, `POST pki/roles/web {"allow_any_name": true, "key_type": "ec", "ttl": "1h"}`},
		{8, `POST pki/issue/web {"common_name": "shop.example.com"}`},
		{9, `POST pki/roles/qualified {"key_type": "ec", "policy_identifiers": [{"oid": "1.2.3", "cps": "https://example.com"}]}`},
		{8, `POST pki/keys/generate/exported {"key_type": "ec"}`},
		{8, `POST pki/roles/unstored {"key_type": "ec", "no_store": true}`},
		{8, `POST pki/roles/unstored {"key_type": "ec"}`},
		{8, `POST pki/early-renewals/all {"all": true}`},
		{8, `POST pki/issue/web {"common_name": "shop.example.com", "instance": "a"}`},
		{9, `POST pki/roles/leased {"allow_any_name": true, "key_type": "ec", "ttl": "1h", "generate_lease": true}`},
		{8, `POST sys/mounts/old-ssh {"type": "ssh"}`},
		{8, `POST sys/remount {"from": "old-ssh", "to": "new-ssh"}`},
		{8, `POST auth/approle/role/migrated {"cutover": true}`},
		{8, `POST auth/approle/config {"secret_id_metadata_in_templates": true}`},
		{8, `POST auth/userpass/cutover {"address": "` + bucket.URL + `", "ttl": "1h"}`},
		{8, `POST sys/clock/advance {}`},
		{8, `POST sys/connections/hook {"type": "webhook", "url": "https://127.0.0.1:1", "username": "u", "password": "p"}`},
		{9, `POST sys/connections/limited {"type": "webhook", "url": "https://127.0.0.1:1", "username": "u", "password": "p", "allowed_prefixes": "shop/"}`},
		{9, `POST sys/connections/app {"type": "github", "url": "http://127.0.0.1:1", "app_id": 1, "installation_id": 2, "private_key": ` +
			strconv.Quote(testprovider.AppKey()) + `}`},
		{9, `POST sys/alerts/channels/office {"url": "smtp://127.0.0.1:1", "from": "a@example.com", "to": "b@example.com",
			"oauth_token_url": "http://127.0.0.1:1/token", "oauth_client_id": "app", "oauth_client_secret": "s"}`},
		{0, `PUT sys/policies/acl/syncs {"policy": "path \"sys/connections/hook/use\" { capabilities = [\"update\"] }"}`},
		{0, `POST auth/approle/role/syncs {"token_policies": "app,syncs"}`},
		{8, `POST sys/connections/cluster {"type": "kubernetes", "url": "https://127.0.0.1:1", "token": "t"}`},
		{8, `POST sys/syncs/plain {"source": "secret/app", "connection": "hook", "paused": true}`},
		{9, `POST sys/syncs/owned {"source": "secret/app", "connection": "hook", "paused": true, "owner": "machine:approle/syncs"}`},
		{9, `POST sys/syncs/exact {"source": "secret/app", "connection": "hook", "paused": true, "value_format": "auto", "key_names": "password=key"}`},
		{9, `POST sys/syncs/pods {"source": "secret/app", "connection": "cluster", "target": "shop", "paused": true, "restart_workloads": true}`},
		{9, `POST sys/rules {"text": "rule \"reuse\" {\n paths = [\"secret/*\"]\n no_reuse = true\n}"}`},
		{9, `DELETE sys/policies/role-overrides`},
		{9, `POST sys/device-login/start {}`},
		{0, `POST sys/projects/upgraded {}`},
		{0, `GET sys/environments/upgraded/staging`},
		{9, `POST sys/environments/upgraded {"edits": [{"environment": "staging", "name": "URL", "value": {"text": "{{conclave:app#password}}"}}]}`},
		{10, `POST sys/environments/upgraded {"edits": [{"environment": "staging", "name": "LINK", "value": {"text": "{{conclave:URL}}"}}]}`},
		{10, `POST sys/environments/upgraded {"edits": [{"environment": "staging/api", "name": "PORT", "value": {"text": "8080"}}]}`},
		{10, `POST sys/environments/upgraded {"edits": [{"environment": "staging", "name": "LOG", "value": {"text": "info"}, "not_secret": true}]}`},
		{10, `POST sys/security-profile {"exceptions": ["root-tokens"]}`},
		{9, `POST sys/projects/upgraded/protection/production {"approvers": "ops"}`},
		{9, `POST sys/syncs/variables {"source": "environment:upgraded/staging", "connection": "cluster", "target": "shop", "paused": true}`},
		{10, `POST sys/syncs/service {"source": "environment:upgraded/staging/api", "connection": "cluster", "target": "shop", "paused": true}`},
		{11, `POST sys/config/public-url {"url": "https://conclave.example"}`},
		{8, `POST sys/mounts/public {"type": "pki-external-ca"}`},
		{9, `POST public/config/dns/rfc2136/aliases {"identifiers": "example.org", "nameserver": "127.0.0.1:1", "tsig_key_name": "k", "tsig_secret": "a2V5",
			"dns_resolver": "127.0.0.1:1"}`},
		{8, `POST sys/rules {"text": "rule \"fresh\" {\n paths = [\"secret/*\"]\n min_validity = \"30d\"\n}"}`},
		{8, `POST sys/auth/github {"type": "github"}`},
		{8, `POST sys/auth/imported {"type": "userpass", "import_accessor": "auth_userpass_0123abcd"}`},
		{8, `PUT sys/policies/acl/repo {"policy": "path \"secret/{{identity.entity.name}}\" { capabilities = [\"read\"] }",
			"allow_slashes_in_identity_templates": true}`},
		{8, `POST auth/ldap/config {"url": "ldaps://127.0.0.1:1", "vault_names": true}`},
		{8, `POST auth/ldap/groups/ci/cd {"policies": "app"}`},
		{8, `POST sys/storage/raft/snapshot-auto/config/iam {"storage_type": "aws-s3", "interval": "24h", "path_prefix": "a", "aws_s3_bucket": "backups",
			"aws_s3_region": "eu-west-1", "aws_s3_endpoint": "` + bucket.URL + `", "aws_s3_disable_tls": true, "aws_s3_force_path_style": true,
			"aws_use_iam_role": true}`},
	}
}

// ownAWSCredentials keeps a node with the IAM schedule of features from looking for the machine's credentials.
func ownAWSCredentials(int) []string {
	return []string{"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test", "AWS_EC2_METADATA_DISABLED=true"}
}

// probes read what features has stored. A node of an earlier release may not know a route, but must not fail.
var probes = []string{
	"GET sys/mounts", "GET sys/auth", "GET secret/data/app", "GET auth/userpass/users/ann", "GET auth/approle/role/app", "LIST auth/approle/role/app/secret-id",
	"GET auth/jwt/role/browser", `POST auth/userpass/login/invited {"password": "any password"}`, "GET sys/policies/password/line/generate",
	"GET transit/keys/app", "LIST auth/token/accessors", "GET sys/incidents/1", "GET sys/insight/summary", "GET sys/storage/raft/snapshot-auto/config/iam",
}

type response struct {
	status int
	text   string
	Auth   struct {
		Token  string `json:"client_token"`
		Entity string `json:"entity_id"`
	}
	Wrap struct{ Token string } `json:"wrap_info"`
}

// send sends a request in the form of feature.request, and fails the test on a server error.
func send(t *testing.T, c *testprocess.Cluster, n *testprocess.Node, token, request string, header ...string) (got response) {
	t.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(testwait.Context(t), method, "https://"+n.HTTP+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Vault-Token", token)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities(t, c.CAFile())}, DisableKeepAlives: true}
	answer, err := transport.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := io.ReadAll(answer.Body)
	if err == nil && len(raw) > 0 {
		err = json.Unmarshal(raw, &got)
	}
	if err = errors.Join(err, answer.Body.Close()); err != nil || answer.StatusCode >= 500 {
		t.Errorf("%s %s at %s: %s %s %v", method, path, n.Name, answer.Status, raw, err)
	}
	got.status, got.text = answer.StatusCode, string(raw)
	return got
}

// useFeatures sends requests to an upgraded node of a cluster at level, checks every node, and returns what was rejected.
func useFeatures(t *testing.T, c *testprocess.Cluster, upgraded *testprocess.Node, level uint64, all []feature) (rejected []feature) {
	t.Helper()
	root := c.RootToken.Reveal()
	succeed := func(n *testprocess.Node, token, request string, header ...string) response {
		t.Helper()
		got := send(t, c, n, token, request, header...)
		if got.status >= 300 {
			t.Errorf("level %d: %s at %s: %d %s", level, request, n.Name, got.status, got.text)
		}
		return got
	}
	for _, f := range all {
		if f.level <= level {
			succeed(upgraded, root, f.request)
			continue
		}
		rejected = append(rejected, f)
		got := send(t, c, upgraded, root, f.request)
		if strings.Contains(f.request, " sys/insight/survey ") && strings.Contains(got.text, `"live":true`) {
			continue // it stores nothing, and so needs no level, until the load has written 1,000 secrets
		}
		needsLevel7 := strings.Contains(f.request, " transit/") || strings.Contains(f.request, " auth/ldap/") ||
			strings.Contains(f.request, " sys/incidents/1/")
		if needsLevel7 && level < 7 && got.status == http.StatusNotFound { // the request that creates it was rejected
			continue
		}
		needsLevel8 := slices.ContainsFunc([]string{" pki/", `"old-ssh"`, " sys/syncs/", " ssh/", " public/"}, func(part string) bool {
			return strings.Contains(f.request, part)
		})
		if needsLevel8 && level < 8 && got.status >= http.StatusBadRequest { // likewise
			continue
		}
		if got.status != http.StatusBadRequest || !strings.Contains(got.text, "upgrade all nodes first") {
			t.Errorf("level %d: %s: %d %s, want that all nodes must be upgraded first", level, f.request, got.status, got.text)
		}
	}
	const login = `POST auth/userpass/login/ann {"password": "ann's password"}`
	for _, n := range c.Nodes {
		for _, probe := range probes {
			send(t, c, n, root, probe)
		}
		// Credentials work in both directions. Ann has the policies with new keywords, if they were accepted.
		succeed(n, succeed(upgraded, "", login).Auth.Token, "GET secret/data/app")
		succeed(upgraded, succeed(n, "", login).Auth.Token, "GET secret/data/app")
		succeed(n, succeed(upgraded, root, "GET secret/data/app", "X-Vault-Wrap-TTL", "5m").Wrap.Token, "POST sys/wrapping/unwrap")
		if got := send(t, c, n, "", `POST auth/userpass/login/bob {"password": "bob's password"}`); level >= 6 && got.Auth.Token != "" {
			t.Errorf("level %d: a suspended user has logged in at %s", level, n.Name)
		}
		if level < 8 {
			continue
		}
		got := send(t, c, n, "", `POST auth/userpass/password/shared {"password": "shared password", "new_password": "only mine now"}`)
		if got.status != http.StatusForbidden {
			t.Errorf("changing a shared account's password at %s: %d %s", n.Name, got.status, got.text)
		}
	}
	if level >= levels.Revocation {
		useScopedTokens(t, c, upgraded, level)
	}
	if level == fsm.LevelFirst {
		return rejected // the first release does not report its clock
	}
	testwait.For(t, "the upgraded node compares clocks", func(ctx context.Context) error { // unavailable just after a start
		_, err := clientOf(t, c, upgraded).Paths.Read(ctx, "sys/clock", client.PathOptions{})
		return err
	})
	succeed(upgraded, root, "GET sys/clock")
	return rejected
}

// useScopedTokens lets a user with an identity policy create a token without it. No node may give the token that policy.
func useScopedTokens(t *testing.T, c *testprocess.Cluster, upgraded *testprocess.Node, level uint64) {
	t.Helper()
	for _, request := range []string{
		`PUT sys/policies/acl/creates {"policy": "path \"auth/token/create\" { capabilities = [\"update\"] }"}`,
		`POST auth/userpass/users/creator {"password": "creator's password", "token_policies": "creates"}`,
	} {
		send(t, c, upgraded, c.RootToken.Reveal(), request)
	}
	login := send(t, c, upgraded, "", `POST auth/userpass/login/creator {"password": "creator's password"}`).Auth
	send(t, c, upgraded, c.RootToken.Reveal(), `POST identity/entity/id/`+login.Entity+` {"policies": "app"}`)
	got := send(t, c, upgraded, login.Token, `POST auth/token/create {"policies": "creates", "no_identity_policies": true}`)
	if level < levels.ScopedTokens && !strings.Contains(got.text, "upgrade all nodes first") {
		t.Errorf("level %d: a scoped token: %d %s", level, got.status, got.text)
	}
	for _, n := range c.Nodes {
		if level < levels.ScopedTokens {
			shellOf(t, n, client.NewToken(login.Token)).run("token", "create", "--policy", "creates").wants(t, 1, "Upgrade all nodes first")
			continue
		}
		own := send(t, c, n, got.Auth.Token, "GET auth/token/lookup-self")
		inherited := send(t, c, n, got.Auth.Token, "GET secret/data/app")
		if own.status != http.StatusOK || inherited.status != http.StatusForbidden {
			t.Errorf("a scoped token at %s: %d for its own policy, %d for its creator's", n.Name, own.status, inherited.status)
		}
	}
}

// useRestoreOptions tries them in a mixed cluster. A restore that happened all the same would lose acknowledged writes.
func useRestoreOptions(t *testing.T, c *testprocess.Cluster, upgraded *testprocess.Node, level uint64) {
	t.Helper()
	file, root := string(save(t, clientOf(t, c, upgraded))), c.RootToken.Reveal()
	if level >= fsm.LevelRevocation { // every node knows the options; restoreKeepingAccess does the real restore after the load
		shellOf(t, upgraded, c.RootToken).input(file).run("operator", "snapshot", "restore", "-", "--yes", "--dry-run", "--keep-access").
			wants(t, 0, "nothing has changed")
		return
	}
	for _, option := range []string{"--dry-run", "--keep-access"} {
		shellOf(t, upgraded, c.RootToken).input(file).run("operator", "snapshot", "restore", "-", "--yes", option).wants(t, 1, "upgrade all nodes first")
	}
	for path, needs := range map[string]uint64{"snapshot-dry-run": fsm.LevelPresent, "snapshot?keep_access=true": fsm.LevelRevocation} {
		got := send(t, c, upgraded, root, "POST sys/storage/raft/"+path+" "+file)
		rejected := got.status == http.StatusBadRequest && strings.Contains(got.text, "upgrade all nodes first")
		if level < needs && !rejected || level >= needs && got.status != http.StatusOK {
			t.Errorf("level %d: %s: %d %s", level, path, got.status, got.text)
		}
	}
}

// useRekey replaces the shares if the level allows it. Only a rekey that no earlier release takes part in adds a data key.
func useRekey(t *testing.T, c *testprocess.Cluster, upgraded *testprocess.Node, level uint64) {
	t.Helper()
	if level < fsm.LevelRekey {
		shellOf(t, upgraded, client.Token{}).input(c.Shares[0].Reveal()).run("operator", "rekey").wants(t, 5, "earlier release")
		return
	}
	dataKey := func() uint32 {
		s, err := statusOf(testwait.Context(t), c, upgraded)
		if err != nil {
			t.Fatal(err)
		}
		return s.DataKey
	}
	want := dataKey()
	got := rekey(t, c, upgraded)
	if level < fsm.LevelHandover {
		got.wants(t, 0, "upgrade all nodes, and rekey again")
	} else {
		got.wants(t, 0, "!Warning")
		want++
	}
	if got := dataKey(); got != want {
		t.Errorf("level %d: the data key after a rekey is %d, want %d", level, got, want)
	}
}

// useOldCLI runs everyday commands of an earlier release against the upgraded cluster.
func useOldCLI(t *testing.T, sh shell) {
	t.Helper()
	for _, command := range []string{"status", "operator members", "kv put old/cli v=1", "kv get old/cli", "kv list old", "kv delete old/cli",
		"policy list", "policy read controlled", "token create --policy app", "token lookup", "secrets list", "auth list", "read auth/userpass/users/ann"} {
		sh.run(strings.Fields(command)...).wants(t, 0)
	}
}

// restoreKeepingAccess restores a file in the running cluster, which undoes a later write and keeps a later user.
func restoreKeepingAccess(t *testing.T, c *testprocess.Cluster, file []byte) {
	t.Helper()
	sh := shellOf(t, c.Nodes[0], c.RootToken)
	sh.run("kv", "put", "late", "v=1").wants(t, 0)
	sh.run("write", "auth/userpass/users/late", "password=late password").wants(t, 0)
	restore := []string{"operator", "snapshot", "restore", "-", "--yes", "--keep-access"}
	sh.input(string(file)).run(append(restore, "--dry-run")...).wants(t, 0, "nothing has changed")
	sh.run("kv", "get", "late").wants(t, 0)
	sh.input(string(file)).run(restore...).wants(t, 0, "permissions are unchanged")
	sh.run("kv", "get", "late").wants(t, 4)
	sh.run("read", "auth/userpass/users/late").wants(t, 0)
}

// backUpWithOldCLI has an earlier release's CLI save and check a snapshot. It returns the file.
func backUpWithOldCLI(t *testing.T, c *testprocess.Cluster, sh shell, level uint64) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "old-cli.snap")
	verify := func(sh shell) said {
		return sh.input(c.Shares[0].Reveal()+"\n"+c.Shares[1].Reveal()+"\n").run("operator", "snapshot", "verify", "--open", path)
	}
	saved := sh.run("operator", "snapshot", "save", path)
	if level >= fsm.LevelLegacyForm && level < fsm.FeatureLevel { // such a CLI gets the real level, and says what it cannot check
		saved.wants(t, 0, "only its checksums")
		verify(sh).wants(t, 1, "is from a newer release", "Install release")
	} else {
		saved.wants(t, 0)
		verify(sh).wants(t, 0)
	}
	verify(shell{t: t}).wants(t, 0)
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := (shell{t: t}).run("operator", "snapshot", "inspect", "--format=json", path); !strings.Contains(got.out,
		fmt.Sprintf(`"feature_level": %d`, fsm.FeatureLevel)) {
		t.Errorf("this release does not see the file's real level: %s%s", got.out, got.err)
	}
	return file
}

// rejectsSnapshot offers a snapshot to the server of a release with a lower feature level.
func rejectsSnapshot(t *testing.T, c *testprocess.Cluster, old string, file []byte) {
	t.Helper()
	empty := startEmpty(t, old)
	testwait.For(t, "the old server refuses the snapshot", func(ctx context.Context) error {
		cl, err := empty.Client()
		if err != nil {
			return err
		}
		if _, err = cl.Snapshots.Restore(ctx, bytes.NewReader(file), c.Shares); err == nil {
			t.Fatal("the old server has restored data of a level that it does not know")
		}
		if errors.Is(err, client.ErrInvalid) {
			t.Logf("the old server said: %v", err)
			err = nil
		}
		return errors.Join(err, cl.Close())
	})
}
