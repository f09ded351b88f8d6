package migrate

import (
	"context"
	"maps"
	"slices"
)

// The rows of the secrets engines aws, kubernetes and ldap.

func staticRoles(dir string) row {
	return row{path: dir, stays: "two stores that rotate one credential would lock out each other's applications",
		next: "When its applications move, delete the role at the source and write it here."}
}

var awsRows = []row{
	{path: "config/root", kind: Settings, lacks: awsRoot, keeps: awsLogin, shape: without("identity_token_ttl", "disable_automated_rotation")},
	{path: "config/lease", kind: Settings},
	{path: "roles/", kind: Roles},
	staticRoles("static-roles/"),
}

var kubernetesRows = []row{
	config("config", always("the source does not export service_account_jwt, and Conclave never uses the token of its own pod",
		"Write the configuration again with kubernetes_host and service_account_jwt=@FILE."), kubernetesLogin...),
	{path: "roles/", kind: Roles, lacks: func(f fields) (why, next string) {
		if f.text("service_account_name") == "" {
			return "", ""
		}
		return "Conclave binds the tokens of an existing account to a Secret, so that it can revoke them",
			"Allow the engine's account to create and delete secrets, or write the role with unbound_tokens=true."
	}},
}

var ldapRows = []row{
	{path: "config", kind: Settings, lacks: ldapRoot, keeps: ldapLogin,
		shape: without("anonymous_group_search", "case_sensitive_names", "deny_null_bind", "discoverdn",
			"dereference_aliases", "enable_samaccountname_login", "groupattr", "groupdn", "groupfilter", "use_token_groups", "userfilter", "username_as_alias",
			"tls_max_version", "last_bind_password_rotation", "disable_automated_rotation")},
	staticRoles("static-role/"),
	{path: "role/", stays: "Conclave creates no LDAP accounts", next: "Use a static role, or keep the source for it."},
	{path: "library/", stays: "Conclave has no check-out of LDAP accounts", next: "Use a static role for each account, or keep the source for them."},
}

// without returns a shape that omits fields that have no effect here.
func without(names ...string) func(context.Context, side, string, fields) error {
	return func(_ context.Context, _ side, _ string, f fields) error {
		maps.DeleteFunc(f, func(name string, _ any) bool { return slices.Contains(names, name) })
		return nil
	}
}

// omit removes settings that restrict nobody and that the cluster lacks, and returns a sentence about those that were set.
func omit(f fields, names ...string) (sentence string) {
	for _, name := range names {
		if meaning(name, f[name]) != "" {
			sentence += " Conclave does not have the setting " + name + "."
		}
		delete(f, name)
	}
	return sentence
}

var rootSchedule = []string{"rotation_period", "rotation_schedule", "rotation_window", "rotation_policy"}

func awsRoot(f fields) (why, next string) {
	omitted := omit(f, append([]string{"sts_fallback_endpoints", "sts_fallback_regions"}, rootSchedule...)...)
	if f.text("identity_token_audience") != "" {
		return "the IAM role trusts the source's identity tokens", "Add the cluster's issuer to the role's trust policy." + omitted
	}
	delete(f, "access_key") // the cluster needs a key of its own, because rotate-root on either side deletes the old one
	return "the source does not export secret_key, and Conclave never uses the credentials of its own machine",
		"Write the configuration again with access_key and secret_key=@FILE." + omitted
}

func ldapRoot(f fields) (why, next string) {
	return "the source does not export bindpass",
		"Write the configuration again with bindpass=@FILE." + omit(f, append([]string{"length", "ttl", "max_ttl"}, rootSchedule...)...)
}
