package aws

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

func TestRolesAreChecked(t *testing.T) {
	policy := func(size int) string { return `{"a":"` + strings.Repeat("x", size-8) + `"}` }
	for _, c := range []struct {
		kind, field string
		value       any
		want        string
	}{
		{"root", "user_path", "", "credential_type must be"},
		{assumedRole, "role_arns", deployARN, ""},
		{assumedRole, "role_arns", "", "role_arns is missing"},
		{assumedRole, "role_arns", "deploy", "take ARNs"},
		{assumedRole, "user_path", "/a/", "do not apply"},
		{iamUser, "external_id", "x", "do not apply"},
		{iamUser, "max_sts_ttl", 1, "do not apply"},
		{iamUser, "policy_arns", "read", "take ARNs"},
		{iamUser, "permissions_boundary_arn", "read", "take ARNs"},
		{iamUser, "iam_groups", slices.Repeat([]string{"g"}, 100), ""},
		{iamUser, "iam_groups", slices.Repeat([]string{"g"}, 101), "more than 100"},
		{iamUser, "user_path", "/", ""},
		{iamUser, "user_path", "a/", "user_path must"},
		{iamUser, "user_path", "/a", "user_path must"},
		{iamUser, "user_path", strings.Repeat("/", 512), ""},
		{iamUser, "user_path", strings.Repeat("/", 513), "user_path must"},
		{iamUser, "policy_document", "{", "JSON object"},
		{iamUser, "policy_document", "[]", "JSON object"},
		{iamUser, "policy_document", policy(32 << 10), ""},
		{iamUser, "policy_document", policy(32<<10 + 1), "JSON object"},
		{federationToken, "policy_arns", "", "only the permissions of its policies"},
		{federationToken, "iam_groups", "g", ""},
		{sessionToken, "policy_arns", readARN, "do not apply"},
		{sessionToken, "default_sts_ttl", "2h", ""},
	} {
		testmount.New(t, New()).Write("roles/r", object{"credential_type": c.kind, c.field: c.value}).Accepted(c.want)
	}
}

func TestARoleIsStoredAsAWSTakesIt(t *testing.T) {
	m := testmount.New(t, New())
	m.Write("roles/session", `{"credential_type": "session_token", "default_sts_ttl": "1h", "max_sts_ttl": "1h"}`).Warns("all the permissions")
	m.Write("roles/session", `{"max_sts_ttl": "59m"}`).Invalid("must not be above")
	m.Write("roles/user", object{"credential_type": iamUser, "policy_document": "\ufeff{ \"a\": 1 }\r\n"}).Warns()
	m.Read("roles/user").Has(`policy_document={"a":1}`)
}
