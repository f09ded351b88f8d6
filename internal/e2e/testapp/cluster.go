// Package testapp starts a cluster that is set up for an application: auth methods, a secret and a database. The Go SDK's
// examples and the programs in client/README.md run against it, under the strict profile.
package testapp

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// Cluster is a running cluster with its database.
type Cluster struct {
	*testprocess.Cluster
	Binary string   // path of the conclave binary
	Env    []string // the variables that an administrator would give to applications

	database *testpostgres.Server
}

// rules is the application's policy.
const rules = `
path "secret/data/app/*"  { capabilities = ["create", "read", "update"] }
path "database/creds/app" { capabilities = ["read"] }
`

// setupTimeout is the timeout for starting and configuring the cluster.
const setupTimeout = 5 * time.Minute

// Start starts a cluster in an empty directory. ttl is the maximum lifetime of tokens from a login. The caller must Stop it.
func Start(ctx context.Context, dir string, nodes int, ttl time.Duration) (c *Cluster, err error) {
	c = &Cluster{}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.Stop())
			c = nil
		}
	}()
	if c.database, err = testpostgres.Start(); err != nil {
		return c, err
	}
	if c.Binary, err = testprocess.Build(ctx, dir); err != nil {
		return c, err
	}
	ctx, cancel := context.WithTimeout(ctx, setupTimeout) // the timeout excludes compilation
	defer cancel()
	if c.Cluster, err = testprocess.Start(ctx, testprocess.Options{Binary: c.Binary, Dir: dir, Nodes: nodes, Production: true}); err != nil {
		return c, err
	}
	root, err := c.Client()
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	return c, c.setUp(ctx, root, dir, ttl.String())
}

// Stop stops the cluster and the database.
func (c *Cluster) Stop() (err error) {
	if c.Cluster != nil {
		err = c.Cluster.Stop()
	}
	if c.database != nil {
		err = errors.Join(err, c.database.Stop())
	}
	return err
}

type object = map[string]any

func (c *Cluster) setUp(ctx context.Context, root *client.Client, dir, ttl string) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		return err
	}
	for _, step := range []struct {
		path string
		body object
	}{
		{"sys/policies/acl/app", object{"policy": rules}},
		{"sys/auth/approle", object{"type": "approle"}},
		{"auth/approle/role/app", object{"token_policies": "app", "token_ttl": ttl, "token_max_ttl": ttl, "secret_id_ttl": "24h"}},
		{"sys/auth/jwt", object{"type": "jwt"}},
		{"auth/jwt/config", object{"jwt_validation_pubkeys": string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}))}},
		{"auth/jwt/role/deploy", object{"role_type": "jwt", "user_claim": "sub", "bound_audiences": "conclave",
			"bound_claims": object{"project_id": "42", "ref_protected": "true"}, "token_policies": "app", "token_ttl": ttl}},
		{"sys/mounts/database", object{"type": "database"}},
		{"database/config/main", object{"plugin_name": "postgresql", "allowed_roles": "app", "connection_url": c.database.URL("postgres"),
			"username": testpostgres.Superuser, "password": c.database.Password, "tls_ca": c.database.Authority}},
		{"database/roles/app", object{"db_name": "main", "default_ttl": "10m", "max_ttl": "1h",
			"creation_statements": `CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}'`}},
	} {
		if _, err := root.Paths.Write(ctx, step.path, step.body, client.PathOptions{}); err != nil {
			return err
		}
	}
	if _, err := root.Secrets.Put(ctx, "app/web", client.Data{"greeting": client.Text("Hello")}, client.PutOptions{}); err != nil {
		return err
	}
	var ids struct {
		Role   string `json:"role_id"`
		Secret string `json:"secret_id"`
	}
	role, err := root.Paths.Read(ctx, "auth/approle/role/app/role-id", client.PathOptions{})
	if err != nil {
		return err
	}
	secret, err := root.Paths.Write(ctx, "auth/approle/role/app/secret-id", nil, client.PathOptions{})
	if err != nil {
		return err
	}
	token, err := idToken(key)
	if err := errors.Join(err, role.Decode(&ids), secret.Decode(&ids)); err != nil {
		return err
	}
	c.Env = []string{
		"CONCLAVE_ADDR=" + strings.Join(c.Addresses(), ","), "CONCLAVE_CACERT=" + c.CAFile(), "CONCLAVE_TOKEN=", "CONCLAVE_HOME=" + filepath.Join(dir, "home"),
		"VAULT_ADDR=https://" + c.Nodes[0].HTTP, "VAULT_CACERT=" + c.CAFile(), "VAULT_TOKEN=",
		"ROLE_ID=" + ids.Role, "SECRET_ID=" + ids.Secret, "ID_TOKEN=" + token,
		"PGHOST=" + c.database.Network.Host, fmt.Sprintf("PGPORT=%d", c.database.Port), "PGDATABASE=postgres", "PGSSLMODE=require",
	}
	return nil
}

// idToken returns a JWT as a CI/CD system issues to a job (RFC 7515, ES256).
func idToken(key *ecdsa.PrivateKey) (string, error) {
	now := time.Now()
	claims, err := json.Marshal(object{"sub": "project-7", "aud": "conclave", "project_id": "42", "ref_protected": "true",
		"iat": now.Unix(), "exp": now.Add(time.Hour).Unix()})
	if err != nil {
		return "", err
	}
	encode := base64.RawURLEncoding.EncodeToString
	text := encode([]byte(`{"alg":"ES256"}`)) + "." + encode(claims)
	digest := sha256.Sum256([]byte(text))
	r, s, err := ecdsa.Sign(rand.Reader, key, digest[:])
	if err != nil {
		return "", err
	}
	return text + "." + encode(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...)), nil
}
