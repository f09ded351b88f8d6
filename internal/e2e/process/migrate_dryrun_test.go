package process_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/migrate"
)

// migrationTo starts a cluster, and returns a shell with the tokens of both sides.
func migrationTo(t *testing.T, old *oldServer, o testprocess.Options) shell {
	o.Nodes = 1
	c := startCluster(t, o)
	return shellOf(t, c.Nodes[0], c.RootToken).with("VAULT_ADDR="+old.address, "VAULT_TOKEN="+oldToken, "HOME="+t.TempDir(), "CONCLAVE_HOME="+t.TempDir())
}

func (s shell) assessmentOf(r migrate.Report) (a assessment.Summary) {
	s.t.Helper()
	must(s.t, json.Unmarshal(r.Assessment, &a))
	return a
}

// rehearsesAndMigrates demands that a dry run and the real run after it have the same result. It returns the paths that have failed.
func (s shell) rehearsesAndMigrates(code int, args ...string) []string {
	s.t.Helper()
	plan := s.migration(code, append(args, "--dry-run")...)
	done := s.migration(code, args...)
	if !reflect.DeepEqual(plan.Findings, done.Findings) {
		s.t.Errorf("the dry run finds\n%+v\nand the real run\n%+v", plan.Findings, done.Findings)
	}
	for kind, got := range done.Counts {
		if want := plan.Counts[kind]; got.Found != want.Found || got.Copied != want.Copied {
			s.t.Errorf("%s: %+v, after a plan of %+v", kind, got, want)
		}
	}
	if a := s.assessmentOf(plan); len(a.NotExamined) > 0 || (a.Verdict == assessment.Passed) != (code == 0) {
		s.t.Errorf("the dry run has the exit code %d, and the assessment %+v", code, a)
	}
	return paths(done, migrate.Failed)
}

// omits demands that a dry run finds nothing wrong, and says in each format that it has not examined exactly one subject.
func (s shell) omits(subject, why string, args ...string) {
	s.t.Helper()
	args = append(args, "--dry-run")
	a := s.assessmentOf(s.migration(11, args...))
	if a.Verdict != assessment.NotExamined || len(a.NotExamined) != 1 || a.NotExamined[0].Subject != subject || !strings.Contains(a.NotExamined[0].Text, why) {
		s.t.Errorf("got %+v, want that it has not examined %s, because of %s", a, subject, why)
	}
	s.run(append([]string{"setup", "migrate", "--from", "vault"}, args...)...).wants(s.t, 11, "Not examined: "+subject+": ", why)
}

// The dry run has the result of the real run, under the strict profile and compliance rules, with their exceptions.
func TestDryRunEqualsTheRunUnderTheStrictProfile(t *testing.T) {
	t.Parallel()
	old := startOldServer(t)
	old.do(`PUT sys/auth/approle {"type":"approle"}
		PUT auth/approle/role/limited {"secret_id_ttl":"24h"}
		PUT auth/approle/role/endless {}
		PUT auth/approle/role/excepted {}
		PUT sys/mounts/database {"type":"database"}
		PUT database/config/pg {"plugin_name":"postgresql-database-plugin","connection_url":"postgres://{{username}}:{{password}}@db.invalid/shop?sslmode=disable","username":"admin","password":"s3cret","verify_connection":false}
		PUT sys/quotas/rate-limit/all {"rate":5000}
		PUT secret/data/prod/strong {"data":{"password":"s3cret-and-long-enough-for-it"}}
		PUT secret/data/prod/weak {"data":{"password":"s3cret"}}
		PUT secret/data/prod/excepted {"data":{"password":"s3cret"}}
		PUT secret/data/dev/weak {"data":{"password":"s3cret"}}`)
	root := migrationTo(t, old, testprocess.Options{})
	root.shows("operator security --profile strict --except secret-id-lifetime:auth/approle/role/excepted")
	root.input(`rule "production" {
		paths      = ["secret/prod/*"]
		min_length = 20
		on_write   = "refuse"
	}`).shows("audit rule write -")
	root.shows("audit rule exception create production secret/prod/excepted --until 30d --owner ops --reason vendor")

	failed := root.rehearsesAndMigrates(7)
	for path, want := range map[string]bool{
		"auth/approle/role/endless": true, "database/config/pg": true, "secret/prod/weak": true,
		"auth/approle/role/excepted": false, "auth/approle/role/limited": false, "secret/prod/excepted": false, "secret/dev/weak": false,
	} {
		if slices.Contains(failed, path) != want {
			t.Errorf("%s has failed: %v, want %v", path, !want, want)
		}
	}

	// The real run leaves alone what the operator has written by hand, so its rejection on the temporary node does not count.
	root.shows("auth approle role write endless --secret-id-ttl 24h")
	root.rehearsesAndMigrates(5, "--only", "auth/approle")

	root.shows("operator security --except secret-id-lifetime")
	root.rehearsesAndMigrates(0, "--only", "auth/approle", "--overwrite")
}

func TestDryRunSaysWhatItHasNotExamined(t *testing.T) {
	t.Parallel()
	old := startOldServer(t)
	old.do(`PUT secret/data/shop/production/db {"data":{"password":"s3cret"}}
		PUT sys/policies/acl/copier {"policy":"path \"secret/*\" { capabilities = [\"read\", \"list\"] }"}`)
	only := []string{"--only", "secret/shop"}
	const secret = "secret/shop/production/db"
	as := func(root shell, rules string) shell {
		root.input(rules).shows("policy write own -")
		return root.with("CONCLAVE_TOKEN=" + root.shows("token create --policy own --field token"))
	}
	const everything = `path "*" { capabilities = ["create", "read", "update", "list", "sudo"] } `

	root := migrationTo(t, old, testprocess.Options{})
	as(root, everything).migration(0, append(only, "--dry-run")...)
	as(root, everything+`path "sys/security-profile" { capabilities = ["deny"] }`).omits("the cluster's security profile", "may not read", only...)
	as(root, everything+`path "sys/rules" { capabilities = ["deny"] }`).omits("the cluster's compliance rules", "may not read", only...)
	const permissions = "the permissions of the cluster's token"
	as(root, everything+`path "secret/data/*" { capabilities = ["read"] }`).omits(permissions, "secret/data/shop/production/db", only...)

	copier := fmt.Sprint("VAULT_TOKEN=", old.do(`PUT auth/token/create {"policies":["copier"]}`).Auth["client_token"])
	root.with(copier).omits("the source's contents", "auth/token/accessors/", "--only", "secret/shop", "--only", "auth/token/accessors")

	root.shows("project create shop")
	root.shows("group write leads")
	root.shows("project protect shop/production --approvers leads")
	as(root, everything).omits(permissions, "protected environment", only...)

	root.input(`rule "inside" {
		paths      = ["secret/shop/*"]
		networks   = ["10.0.0.0/8"]
		min_length = 4
		on_read    = "refuse"
		on_write   = "refuse"
	}`).shows("audit rule write -")
	root.omits("the cluster's compliance rules", "limits the addresses that may read "+secret, only...)
	root.shows("audit rule delete inside")

	// The cluster has the first version, from before a rule that rejects it.
	root.migration(0, only...)
	old.do(`PUT secret/data/shop/production/db {"data":{"password":"s3cret-and-long-enough-for-it"}}`)
	root.input(`rule "long" {
		paths      = ["secret/shop/*"]
		min_length = 20
		on_write   = "refuse"
	}`).shows("audit rule write -")
	root.omits("the items to copy", "rejects a version of "+secret, only...)
	root.shows("audit rule delete long")

	root.shows("kv put shop/production/db password=other")
	root.shows("operator security --profile strict")
	root.omits("the cluster's security profile", "delete "+secret, append(only, "--overwrite")...)

	small := migrationTo(t, old, testprocess.Options{Args: []string{"--limits-max-value-bytes", "8"}})
	small.omits("the cluster's size limits", secret, only...)
}

// The temporary node has kv version 2 at secret/, like any new one. That does not count if the cluster has not.
func TestDryRunOfAnotherEngineAtSecret(t *testing.T) {
	t.Parallel()
	old := startOldServer(t)
	old.do(`DELETE sys/mounts/secret
		PUT sys/mounts/secret {"type":"kv"}
		PUT secret/db {"password":"s3cret"}`)
	root := migrationTo(t, old, testprocess.Options{})
	root.shows("secrets disable secret --yes")
	root.rehearsesAndMigrates(0)
}
