package differential

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/migrate"
)

// names reports whether a finding is about a path, and its cause has these words.
func (r report) names(path string, words ...string) bool {
	return slices.ContainsFunc(r.Findings, func(f migrate.Finding) bool {
		return f.Path == path && !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(f.Why, word) })
	})
}

// The dry run names what has data and is not copied, and says nothing about unused paths.
func TestDryRunNamesWhatStays(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v := p.vault
	for _, kind := range []string{"pki", "ssh", "transit", "aws", "kubernetes", "ldap", "database", "totp"} {
		v.write("sys/mounts/"+kind, object{"type": kind})
	}
	for _, kind := range []string{"approle", "userpass", "jwt", "github", "kubernetes", "ldap", "cert", "aws", "gcp", "azure"} {
		v.write("sys/auth/"+kind, object{"type": kind})
	}
	if r := p.migrates(0, nil, "--dry-run"); strings.Contains(r.String(), "not migrated") || strings.Contains(r.String(), "Terraform") {
		t.Errorf("unused mounts are reported:\n%s", r)
	}

	v.write("auth/token/create", object{"period": "24h", "policies": "default"})
	v.write("sys/quotas/config", object{"rate_limit_exempt_paths": []string{"secret/data/health"}})
	v.write("sys/config/auditing/request-headers/X-Request-Id", object{"hmac": true})
	v.write("pki/config/auto-tidy", object{"enabled": true, "tidy_cert_store": true, "tidy_expired_issuers": true, "interval_duration": "2h"})
	v.write("pki/root/generate/internal", object{"common_name": "ca", "key_type": "ec"})
	v.write("pki/roles/leased", object{"allow_any_name": true, "key_type": "ec", "generate_lease": true})
	v.write("pki/issue/leased", object{"common_name": "a", "ttl": "1h"})
	v.must("DELETE", "pki/roles/leased", nil)
	v.write("identity/oidc/scope/mail", nil)
	v.write("ssh/roles/otp", object{"key_type": "otp", "default_user": "ubuntu"})
	v.write("ssh/config/zeroaddress", object{"roles": "otp"})
	v.write("transit/cache-config", object{"size": 50})
	crl := v.read("pki/cert/crl").text("certificate")
	for _, args := range [][]string{{"--dry-run"}, nil, {"--compare"}} {
		r := p.migrates(7, []string{"failed ssh/roles/otp"}, args...)
		for path, word := range map[string]string{"auth/token/create": "periodic", "sys/quotas/config": "rate_limit_exempt_paths",
			"pki/config/auto-tidy": "tidy_expired_issuers", "sys/leases/lookup/pki/issue/leased": "has 1", "identity/oidc/scope": "1 at the source",
			"ssh/config/zeroaddress": "roles"} {
			if !r.names(path, word) {
				t.Errorf("%v: the report lacks %s with %q:\n%s", args, path, word, r)
			}
		}
	}
	p.same("GET", "sys/config/auditing/request-headers", nil, "headers")
	p.same("GET", "pki/config/auto-tidy", nil, "enabled", "tidy_cert_store", "interval_duration")
	p.same("GET", "transit/cache-config", nil, "size")
	if v.read("pki/cert/crl").text("certificate") != crl {
		t.Error("the migration has rotated the source's CRL")
	}
}

// Names that cannot be paths, and passwords in connection strings, are copied and then compare equal.
func TestMigrationOfOddValues(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	v, jwt := p.vault, p.vault.enableJWT()
	v.policy("ops", "secret/data/ops read")
	v.jwtRole("staff")
	ops := v.write("identity/group", object{"name": "/shop/ops", "type": "external", "policies": "ops"}).text("id")
	v.write("identity/group-alias", object{"name": "/shop/ops", "mount_accessor": v.accessor("jwt"), "canonical_id": ops})
	ann := v.write("identity/entity", object{"name": "spiffe://shop/ann"}).text("id")
	v.write("identity/entity-alias", object{"name": "ann", "mount_accessor": v.accessor("jwt"), "canonical_id": ann})
	shop := v.write("identity/group", object{"name": "/shop/", "member_group_ids": ops, "member_entity_ids": ann}).text("id")
	v.write("sys/mounts/database", object{"type": "database"})
	for name, c := range map[string][2]string{
		"url":      {"postgresql", "postgres://admin:s3cret@127.0.0.1:1/shop?sslmode=disable"},
		"query":    {"postgresql", "postgres://127.0.0.1:1/shop?user=admin&password=s3cret"},
		"keywords": {"postgresql", "host=127.0.0.1 port=1 user=admin password=s3cret"},
		"mysql":    {"mysql", "root:s3cret@tcp(127.0.0.1:1)/"},
	} {
		v.write("database/config/"+name, object{"plugin_name": c[0] + "-database-plugin", "connection_url": c[1], "verify_connection": false})
	}
	p.migrates(0, nil, "--dry-run")
	if r := p.migrates(0, nil); strings.Contains(r.String(), "s3cret") || !r.names("database/config/url", "does not export") ||
		!r.names("database/config/mysql", "was copied") {
		t.Errorf("the report shows a password, or does not say which ones are missing:\n%s", r)
	}
	p.reads("auth/jwt/login", jwt("staff", "ann", "/shop/ops"), []string{"secret/data/ops"}, "secret/data/other")
	p.same("GET", "identity/group/id/"+shop, nil, "name", "member_group_ids", "member_entity_ids")
	v.must("DELETE", "identity/group/id/"+shop, nil)
	if r := p.migrates(0, nil, "--overwrite", "--prune", "--yes"); r.Has(migrate.Replaced) {
		t.Errorf("an equal item is replaced:\n%s", r)
	}
	p.same("GET", "identity/group/id/"+shop, nil)
}
