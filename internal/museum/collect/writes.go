package main

import (
	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testldap"
)

// long is a TTL of 30 years.
const long = "262800h"

type object = museum.Object

type write struct {
	path string
	body object
}

// writes create, in this order, the records that depend on no response.
var writes = []write{
	{"sys/mounts/secret/tune", object{"max_lease_ttl": long}},
	{"sys/auth/token/tune", object{"max_lease_ttl": long}},
	{"sys/mounts/old", object{"type": "kv", "description": "without versions"}},
	{"sys/mounts/team-a", object{"type": "kv-v2", "options": object{"version": "2"}}},
	{"sys/auth/people", object{"type": "userpass", "config": object{"max_lease_ttl": long, "default_lease_ttl": long}}},
	{"sys/auth/machines", object{"type": "approle", "config": object{"max_lease_ttl": long, "default_lease_ttl": long}}},

	{"sys/policies/acl/reader", object{"policy": `path "secret/data/app/*" { capabilities = ["read"] }`}},
	{"sys/policies/acl/nothing", object{"policy": `path "secret/data/app/*" { capabilities = ["deny"] }`}},
	{"sys/policies/password/short", object{"policy": `length = 12
rule "charset" { charset = "abcdefghijkmnpqrstuvwxyz23456789" }`}},
	{"sys/quotas/rate-limit/machines", object{"path": "auth/machines", "rate": 1000}},
	{"sys/quotas/lease-count/jobs", object{"path": "database", "max_leases": 500}},
	{"sys/quotas/lease-count/one", object{"path": "auth/token/create/jobs", "max_leases": 1}},
	{"sys/quotas/rate-limit/daily", object{"path": "old/limited", "rate": 1, "interval": "24h"}},
	{"sys/config/auditing/request-headers/x-request-id", object{"hmac": true}},
	{"sys/config/names", object{"names": "conclave.museum.example"}},
	{"sys/insight/owners/secret/many", object{"owner": "platform"}},
	{"sys/quotas/config", object{"enable_rate_limit_audit_logging": true}},
	{"sys/match/config", object{"evaluations_per_hour": 5000}},
	{"sys/rotate/config", object{"interval": long}},

	{"secret/config", object{"max_versions": 12}},
	{"secret/data/app/db", object{"data": object{"user": "app", "password": "first"}}},
	{"secret/data/app/db", object{"data": object{"user": "app", "password": "second"}}},
	{"secret/data/app/db", object{"data": object{"user": "app", "password": "third", "retries": 5, "hosts": []string{"a", "b"}}}},
	{"secret/delete/app/db", object{"versions": []int{2}}},
	{"secret/metadata/app/db", object{"max_versions": 20, "custom_metadata": object{"owner": "payments"}}},
	{"secret/data/app/destroyed", object{"data": object{"gone": "for good"}}},
	{"secret/destroy/app/destroyed", object{"versions": []int{1}}},
	{"secret/data/app/Grüße 東京", object{"data": object{"text": "tab\t, quote \", nul \u0000, 🔑"}}},
	{"secret/data/elsewhere", object{"data": object{"not": "for the reader"}}},
	{"secret/rotators/app/db", object{"url": museum.ProviderURL + "/rotate", "username": "conclave", "password": museum.ProviderSecret, "rotation_period": long, "grace_period": "1h"}},
	{"team-a/data/deep/er/and/deeper", object{"data": object{"a": "1"}}},
	{"old/limited", object{"value": "once a day"}},
	{"old/plain", object{"value": "kept without versions"}},

	{"sys/mounts/findings", object{"type": "findings"}},
	{"findings/report/git:shop", object{"complete": true, "findings": []object{
		{"id": "3fa94c1b7d20e6a5", "rule": "github-pat", "masked": "ghp_****7Q8R", "place": object{"path": "config/prod.env", "line": 12}, "risk": object{"score": 87}},
		{"id": "9b01cc270a44d1f8", "rule": "password", "place": object{"path": "old.txt"}},
	}}},
	{"findings/finding/git:shop/3fa94c1b7d20e6a5", object{"state": "accepted", "until": "2056-01-01T00:00:00Z", "reason": "a test", "owner": "ann"}},

	{"sys/mounts/transit", object{"type": "transit"}},

	{"auth/people/users/ada", object{"password": "correct horse", "token_policies": []string{"reader"}}},
	{"auth/people/users/bob", object{"password": "left the company", "token_policies": []string{"reader"}}},
	{"auth/machines/role/batch", object{"token_policies": []string{"reader"}, "token_ttl": "1h"}},
	{"auth/machines/role/batch/role-id", object{"role_id": "batch-of-the-museum"}},
	{"auth/machines/role/batch/custom-secret-id", object{"secret_id": "secret-of-the-museum", "metadata": object{"host": "a"}}},
	{"auth/token/roles/jobs", object{"allowed_policies": []string{"reader"}, "period": long}},
	{"sys/auth/directory", object{"type": "ldap"}},
	{"auth/directory/config", object{"url": "ldap://" + museum.LDAPAddress, "userdn": testldap.People, "userattr": "uid", "groupdn": testldap.Groups,
		"binddn": "uid=alice," + testldap.People, "bindpass": testldap.Password, "nested_groups": 2}},
	{"auth/directory/groups/developers", object{"policies": "reader"}},
	{"auth/directory/users/ada", object{"groups": "developers"}},
	{"sys/auth/hosts", object{"type": "cert"}},
	{"auth/hosts/config", object{"enable_identity_alias_metadata": true}},
	{"sys/auth/company", object{"type": "oidc"}},
	{"auth/company/config", object{"oidc_discovery_url": museum.ProviderURL, "oidc_client_id": "conclave", "oidc_client_secret": museum.ProviderSecret}},
	{"auth/company/role/staff", object{"user_claim": "sub", "allowed_redirect_uris": museum.RedirectURI, "callback_mode": "any", "bound_subject": "ada", "token_policies": "reader"}},
	{"sys/auth/pods", object{"type": "kubernetes"}},
	{"auth/pods/role/web", object{"bound_service_account_names": "web", "bound_service_account_namespaces": "shop", "audience": "conclave", "token_sharing": "account", "token_policies": "reader"}},
	{"sys/auth/amazon", object{"type": "aws"}},
	{"auth/amazon/config/client", object{"iam_server_id_header_value": "museum", "sts_endpoint": museum.ProviderURL}},
	{"auth/amazon/config/identity", object{"ec2_alias": "role_id", "ec2_metadata": "default"}},
	{"auth/amazon/role/vm", object{"auth_type": "ec2", "bound_account_id": "123456789012", "token_policies": "reader"}},
	{"sys/auth/google", object{"type": "gcp"}},
	{"auth/google/config", object{"custom_endpoint": object{"api": museum.ProviderURL}}},
	{"auth/google/role/web", object{"type": "gce", "bound_projects": "museum", "token_policies": "reader"}},
	{"sys/auth/microsoft", object{"type": "azure"}},
	{"auth/microsoft/config", object{"tenant_id": museum.AzureID, "resource": "conclave", "jwks_url": museum.ProviderURL + "/keys"}},
	{"auth/microsoft/role/web", object{"bound_service_principal_ids": museum.AzureID, "token_policies": "reader"}},

	{"auth/people/users/cy", object{"password": "by a group"}},
	{"identity/entity/name/Cy", object{"metadata": object{"team": "shop"}}},
	{"identity/entity-alias", object{"canonical_id": "cy", "mount_accessor": "people", "name": "cy", "custom_metadata": object{"desk": "7"}}},
	{"identity/group/name/developers", object{"type": "external"}},
	{"identity/group-alias", object{"canonical_id": "developers", "mount_accessor": "directory", "name": "developers"}},
	{"identity/group/name/readers", object{"policies": "reader", "member_entity_ids": "cy", "member_group_ids": "developers"}},
	{"identity/mfa/method/totp", object{"method_name": "app", "enable_self_enrollment": true, "passkey_origins": "https://" + museum.PasskeyHost}},
	{"identity/mfa/login-enforcement/cy", object{"mfa_method_ids": "app", "identity_entity_ids": "cy"}},

	{"sys/auth/services", object{"type": "jwt"}},
	{"auth/services/role/build", object{"role_type": "jwt", "user_claim": "sub", "bound_audiences": []string{"conclave"}, "token_policies": []string{"reader"}}},
}
