package differential

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/github/githubtest"
)

// The state that OpenTofu has from Vault gives an empty plan at Conclave after a migration.
func TestTerraformStateSurvivesMigration(t *testing.T) {
	t.Parallel()
	p, run := newPair(t), openTofu(t, "testdata/migrated.tf", githubtest.Start(t).URL)
	run(p.vault, "first", "apply", "-auto-approve")
	run(p.vault, "first", "apply", "-auto-approve", "-refresh-only")
	p.migrates(0, nil)
	run(p.conclave, "first", "plan", "-detailed-exitcode")
}

// unsettled returns the addresses of the resources that the output of "plan -json" would change, or has an error for.
func unsettled(t *testing.T, plan []byte) (addresses []string) {
	for line := range bytes.Lines(plan) {
		var m struct {
			Type       string
			Change     struct{ Resource struct{ Addr string } }
			Diagnostic struct{ Severity, Address string }
		}
		switch err := json.Unmarshal(line, &m); {
		case err != nil:
			t.Fatalf("%v in %s", err, line)
		case m.Type == "planned_change":
			addresses = append(addresses, m.Change.Resource.Addr)
		case m.Diagnostic.Severity == "error":
			addresses = append(addresses, m.Diagnostic.Address)
		}
	}
	return slices.Sorted(slices.Values(addresses))
}

// With pki, ssh and transit, the plan has only resources whose keys have stayed at Vault, and the dry run names each of them.
func TestTerraformStateWithKeys(t *testing.T) {
	t.Parallel()
	p, try := newPair(t), tryOpenTofu(t, everyResource(t, ""), "")
	for _, args := range [][]string{{"apply", "-auto-approve"}, {"apply", "-auto-approve", "-refresh-only"}} {
		if out, err := try(p.vault, "first", args...); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	stayed := map[string]string{
		"vault_aws_secret_backend.aws":                "aws/config/root",
		"vault_pki_secret_backend_key.spare":          "pki/keys",
		"vault_ssh_secret_backend_ca.generated":       "ssh-generated/config/ca",
		"vault_ssh_secret_backend_ca.imported":        "ssh-imported/config/ca",
		"vault_transit_secret_backend_key.convergent": "transit/keys/convergent",
		"vault_transit_secret_backend_key.hmac":       "transit/keys/hmac",
		"vault_transit_secret_backend_key.rotating":   "transit/keys/rotating",
	}
	r := p.migrates(0, nil, "--dry-run")
	for address, path := range stayed {
		if kind, _, _ := strings.Cut(address, "."); !r.names(path, "Terraform", kind) {
			t.Errorf("the dry run does not name %s at %s:\n%s", kind, path, r)
		}
	}
	p.migrates(0, nil)
	out, _ := try(p.conclave, "first", "plan", "-json") // its errors are among the unsettled resources
	if got, want := unsettled(t, out), slices.Sorted(maps.Keys(stayed)); !slices.Equal(got, want) {
		t.Errorf("the plan has %q, want %q:\n%s", got, want, out)
	}
}
