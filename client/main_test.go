package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/e2e/testapp"
	"github.com/conclave-secrets/conclave/internal/testkit/testserver"
)

// The examples run against a single-node cluster, which their environment points to.
func TestMain(m *testing.M) {
	flag.Parse()
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAIL: the cluster for the examples:", err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if only := flag.Lookup("test.run").Value.String(); only != "" && !strings.Contains(only, "Example") {
		return m.Run(), nil
	}
	dir, err := os.MkdirTemp("", "client")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	c, err := testapp.Start(context.Background(), dir, 1, time.Minute)
	if testserver.Missing(err) {
		if err := flag.Set("test.skip", "^Example"); err != nil {
			return 0, err
		}
		examplesErr = err
		return m.Run(), nil
	}
	if err != nil {
		return 0, err
	}
	if err := enableServices(c); err != nil {
		return 0, errors.Join(err, c.Stop())
	}
	for _, variable := range c.Env {
		name, value, _ := strings.Cut(variable, "=")
		if err := os.Setenv(name, value); err != nil {
			return 0, err
		}
	}
	code = m.Run()
	return code, c.Stop()
}

// enableServices sets up what the examples of the other services use, and lets the application use everything.
func enableServices(c *testapp.Cluster) error {
	root, err := c.Client()
	if err != nil {
		return err
	}
	defer root.Close()
	for _, step := range [][2]string{
		{"sys/policies/acl/app", `{"policy": "path \"*\" { capabilities = [\"create\", \"read\", \"update\", \"list\", \"sudo\"] }"}`},
		{"sys/projects/shop", `{"environments": "development"}`}, {"sys/mounts/findings", `{"type": "findings"}`},
		{"sys/mounts/transit", `{"type": "transit"}`}, {"transit/keys/orders", `{}`},
		{"sys/mounts/pki", `{"type": "pki"}`}, {"pki/root/generate/internal", `{"common_name": "Root", "key_type": "ec", "ttl": "100h"}`},
		{"pki/roles/web", `{"allow_any_name": true, "key_type": "ec"}`},
		{"sys/mounts/ssh", `{"type": "ssh"}`}, {"ssh/config/ca", `{"key_type": "ed25519"}`},
		{"ssh/roles/deploy", `{"key_type": "ca", "allow_user_certificates": true, "allowed_users": "deploy"}`},
	} {
		if _, err := root.Paths.Write(context.Background(), step[0], json.RawMessage(step[1]), client.PathOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// examplesErr is why the examples do not run.
var examplesErr error

// An example cannot skip itself, so this test reports that they were left out.
func TestExamplesRun(t *testing.T) { testserver.Need(t, examplesErr) }
