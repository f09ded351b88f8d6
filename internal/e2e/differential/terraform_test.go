package differential

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/aws/awstest"
	"github.com/conclave-secrets/conclave/auth/cert/certtest"
	"github.com/conclave-secrets/conclave/auth/github/githubtest"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmoto"
)

// openTofu copies a configuration into a new directory, and returns a function that runs OpenTofu there against a server.
func openTofu(t *testing.T, file, github string) func(s server, description string, args ...string) {
	try := tryOpenTofu(t, file, github)
	return func(s server, description string, args ...string) {
		t.Helper()
		if out, err := try(s, description, args...); err != nil {
			t.Fatalf("%s: tofu %s: %v\n%s", s.name, args[0], err, out)
		}
	}
}

// tryOpenTofu is openTofu for commands that may fail.
func tryOpenTofu(t *testing.T, file, github string) func(s server, description string, args ...string) ([]byte, error) {
	tofu, provider, dir := testenv.Program(t, "tofu"), testenv.Program(t, "terraform-provider-vault"), t.TempDir()
	resources, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"main.tf": string(resources),
		"terraform.rc": `provider_installation { dev_overrides { "hashicorp/vault" = "` + filepath.Dir(provider) + `" } }`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return func(s server, description string, args ...string) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), tofu, append(args, "-input=false", "-no-color")...)
		cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "TF_CLI_CONFIG_FILE=terraform.rc", "CHECKPOINT_DISABLE=1", "AWS_EC2_METADATA_DISABLED=true",
			"SNOWFLAKE_DISABLE_PLATFORM_DETECTION=true", "VAULT_ADDR=" + s.address, "VAULT_CACERT=" + s.caFile, "VAULT_TOKEN=" + s.token,
			"TF_VAR_github=" + github + "/", "TF_VAR_description=" + description}
		return cmd.CombinedOutput()
	}
}

// everyResource writes a configuration with the provider's resources for pki, ssh, transit, aws, identity and kubernetes, and returns
// its path. more is appended to it.
func everyResource(t *testing.T, more string) string {
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	_, tokens, _ := strings.Cut(read("testdata/identity_tokens.tf"), `variable "description" { type = string }`)
	_, engines, _ := strings.Cut(read("testdata/engines.tf"), `variable "description" {}`)
	engines, _, _ = strings.Cut(engines, `resource "vault_ldap_`)
	dir, ca := t.TempDir(), certtest.Holder{}.Authority("Imported")
	public, private := sshKey(t)
	for name, text := range map[string]string{"ca.pem": ca.PEM() + ca.KeyPEM(), "ssh": private, "ssh.pub": public,
		"aws.crt": read("../../../auth/aws/testdata/rsa.crt"),
		"all.tf":  read("testdata/pki.tf") + strings.ReplaceAll(read("testdata/every.tf"), "DIR", dir) + tokens + engines + more} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "all.tf")
}

// withAWS returns the resources that call AWS: a static role at moto, and a login at a stand-in for STS.
func withAWS(t *testing.T, moto *testmoto.Server, user string) string {
	moto.User(t, user, "sts:GetCallerIdentity")
	const body = "Action=GetCallerIdentity&Version=2011-06-15"
	signed := httptest.NewRequest(http.MethodPost, "https://sts.amazonaws.com/", nil)
	signed.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	awstest.Sign(signed, []byte(body), "ASIAWEB", "us-east-1", time.Now())
	headers, err := json.Marshal(signed.Header)
	resources, errRead := os.ReadFile("testdata/aws.tf")
	if err := errors.Join(err, errRead); err != nil {
		t.Fatal(err)
	}
	return strings.NewReplacer("MOTO_URL", moto.URL, "MOTO_ID", moto.Admin.ID, "MOTO_SECRET", moto.Admin.Secret, "MOTO_USER", user,
		"STS_URL", awstest.Start(t).URL, "STS_BODY", body, "STS_HEADERS", base64.StdEncoding.EncodeToString(headers)).Replace(string(resources))
}

// Each of those resources applies at both servers, and then the plan is empty.
func TestTerraformEveryResource(t *testing.T) {
	t.Parallel()
	p, moto := newPair(t), testmoto.Start(t)
	for _, s := range p.both() {
		run := openTofu(t, everyResource(t, withAWS(t, moto, s.name)), "")
		for _, description := range []string{"first", "second"} {
			run(s, description, "apply", "-auto-approve")
			run(s, description, "plan", "-detailed-exitcode")
		}
	}
}

// OpenTofu applies testdata/resources.tf to each server, changes it, and destroys it. After each step the plan is empty.
func TestTerraformResources(t *testing.T) {
	t.Parallel()
	p, api := newPair(t), githubtest.Start(t)
	for _, s := range p.both() {
		run := openTofu(t, "testdata/resources.tf", api.URL)
		run(s, "first", "apply", "-auto-approve")
		s.write("generic/unmanaged", object{"a": "b"})
		run(s, "second", "apply", "-auto-approve")
		run(s, "second", "plan", "-detailed-exitcode")
		s.read("generic/unmanaged")
		run(s, "second", "destroy", "-auto-approve")
	}
}

func TestMountTypesAndVersions(t *testing.T) {
	t.Parallel()
	p := sharedPair(t, "sys/mounts/generic", "sys/mounts/kv", "sys/mounts/kv-v1", "sys/mounts/transit")
	for _, kind := range []string{"generic", "kv", "kv-v1"} {
		p.write("sys/mounts/"+kind, object{"type": kind})
		p.same("GET", "sys/mounts/"+kind, nil, "type")
		for _, version := range []string{"1", "1", "2"} {
			p.write("sys/mounts/"+kind+"/tune", object{"options": object{"version": version}})
			p.same("GET", "sys/mounts/"+kind, nil, "type", "options")
		}
		p.same("POST", "sys/mounts/"+kind+"/tune", object{"options": object{"version": "1"}})
	}
	p.write("sys/mounts/transit", object{"type": "transit"})
	p.write("transit/keys/k", nil)
	p.same("POST", "transit/keys/k/config", object{"min_encryption_versoin": 1}, "min_encryption_version")
	p.same("POST", "transit/hash/sha2-512", object{"input": "aGk=", "format": "base64"}, "sum")
	p.same("POST", "transit/random/16", nil)
}

// Clients delete an audit device that may not exist when they clean up. Both servers reject an Azure role without bindings, in the same words.
func TestRequestsOfClientSuites(t *testing.T) {
	t.Parallel()
	p := sharedPair(t, "sys/auth/azure")
	p.write("sys/auth/azure", object{"type": "azure"})
	for _, s := range p.both() {
		s.must("DELETE", "sys/audit/absent", nil)
		r := s.try("POST", "auth/azure/role/open", object{"token_policies": "app"})
		if r.Status != 400 || !strings.Contains(strings.Join(r.Errors, ""), "must have at least one bound constraint when creating/updating a role") {
			t.Errorf("%s: a role without bindings gets %d %v", s.name, r.Status, r.Errors)
		}
	}
}
