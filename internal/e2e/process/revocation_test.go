package process_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// Once a revocation has succeeded without a warning, PostgreSQL rejects the user, whichever node has served it.
func TestRevocationIsSynchronousAtEachNode(t *testing.T) {
	t.Parallel()
	db := testpostgres.Own(t)
	c := startCluster(t, testprocess.Options{Nodes: 3, Production: true})
	admin := clientOf(t, c)
	for _, step := range [][2]string{
		{"sys/mounts/database", `{"type": "database"}`},
		{"database/config/main", fmt.Sprintf(`{"plugin_name": "postgresql", "connection_url": %q, "username": %q, "password": %q, "tls_ca": %q,
			"allowed_roles": "app"}`, db.URL("postgres"), testpostgres.Superuser, db.Password, db.Authority)},
		{"database/roles/app", `{"db_name": "main", "creation_statements": "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"}`},
		{"sys/policies/acl/app", `{"policy": "path \"database/creds/app\" { capabilities = [\"read\"] }"}`},
	} {
		_, err := admin.Paths.Write(testwait.Context(t), step[0], json.RawMessage(step[1]), client.PathOptions{})
		must(t, err)
	}
	app := client.NewToken(shellOf(t, c.Nodes[0], c.RootToken).shows("token create --policy app --field token"))

	// Each way reports whether it has warned, which only a very slow machine causes.
	ways := map[string]func(n *testprocess.Node, lease string) (warned bool){
		"HTTP": func(n *testprocess.Node, lease string) bool {
			body := map[string]any{"lease_id": lease, "sync": true}
			return len(overHTTPAt(t, c, n, http.MethodPut, "sys/leases/revoke", c.RootToken.Reveal(), body).Warnings) > 0
		},
		"the CLI": func(n *testprocess.Node, lease string) bool {
			return warns(t, shellOf(t, n, c.RootToken).run("lease", "revoke", lease))
		},
		"the CLI, for a prefix": func(n *testprocess.Node, _ string) bool {
			return warns(t, shellOf(t, n, c.RootToken).run("lease", "revoke", "--prefix", "database/creds"))
		},
		"the CLI, for its own lease": func(n *testprocess.Node, lease string) bool {
			return warns(t, shellOf(t, n, app).run("lease", "revoke", lease))
		},
	}
	for way, revoke := range ways {
		for _, n := range c.Nodes {
			var user struct {
				Lease string `json:"lease_id"`
				Data  struct{ Username, Password string }
			}
			must(t, json.Unmarshal([]byte(shellOf(t, n, app).shows("api read database/creds/app --format json")), &user))
			must(t, db.Login(t.Context(), user.Data.Username, user.Data.Password))
			if !revoke(n, user.Lease) && db.Login(t.Context(), user.Data.Username, user.Data.Password) == nil {
				t.Errorf("%s at %s has succeeded, and the user still logs in", way, n.Name)
			}
		}
	}
}

// warns reports whether a successful revocation has said that its credential is still valid.
func warns(t *testing.T, got said) bool {
	t.Helper()
	got.wants(t, 0)
	return strings.Contains(got.err, "is still valid")
}
