package guides

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// The guides of the secrets engines aws, kubernetes and ldap. Each creates a mount with one role, and a policy for its credentials.

// An engineSetup is what such a guide writes.
type engineSetup struct {
	kind, configPath, roles, creds, capability string
	config, role                               func(*run) object
	// trial is added to the role in a check, and test then uses that role.
	trial  object
	advice string
	test   func(r *run, mount string) error
	finish func(r *run, creds string)
	// bind makes the fields editable. Those of the credential are fixed if a connection has it.
	bind func(config, role *record)
}

func (e engineSetup) policy(r *run) string { return r.get("path") + "-" + r.get("name") }

func (e engineSetup) write(r *run, mount string, more object) error {
	if err := r.Write(mount+"/"+e.configPath, e.config(r), nil); err != nil {
		return during("writing the configuration", err, e.advice)
	}
	role := e.role(r)
	maps.Copy(role, more)
	return during("writing the role", r.Write(mount+"/"+e.roles+"/"+r.get("name"), role, nil), e.advice)
}

func (e engineSetup) try(r *run) error {
	mount, err := r.scratch("", e.kind)
	if err == nil {
		err = e.write(r, mount, e.trial)
	}
	if err != nil {
		return err
	}
	return during("testing the role", e.test(r, mount), e.advice)
}

func (e engineSetup) open(ed *edit) {
	mount, name := ed.locate("", e.kind, e.roles)
	ed.fixed.Set("name", name)
	config, role := ed.record(mount+"/"+e.configPath, partial), ed.record(mount+"/"+e.roles+"/"+name, partial)
	config.tested, ed.try = true, e.try
	if config.text("connection") != "" {
		config.bind("connection", "connection")
	}
	e.bind(config, role)
	ed.grants("groups", mount+"-"+name)
	switch {
	case len(role.bindings) == 0: // the guide cannot test this kind of role
		config.tested, ed.try = false, nil
	case e.trial == nil: // otherwise only a new role can be tested
		role.tested, ed.verify = true, func(r *run) error { return during("testing the role", e.test(r, mount), e.advice) }
	}
}

func (e engineSetup) in(g *Guide, roleExample string) *Guide {
	g.Task, g.Configured = taskIssue, recordsOf("", e.kind, e.roles)
	g.Fields = slices.Concat(g.Fields, []Field{{Name: "name", Label: "Name of the role", Example: roleExample, format: aName},
		{Name: "groups", Label: "Groups that get its credentials", Kind: Choices, Optional: true, from: groupOptions}, mountField(e.kind)})
	g.check = func(r *run) error {
		if _, err := r.mounted(r.get("path")); err != nil { // a mount has one configuration, which must not be replaced
			return err
		}
		if err := r.unused(policyPath + e.policy(r)); err != nil {
			return err
		}
		return e.try(r)
	}
	g.open = e.open
	g.apply = func(r *run) error {
		mount := r.get("path")
		creds := mount + "/" + e.creds + "/" + r.get("name")
		if err := r.newMount(mount, object{"type": e.kind}); err != nil {
			return err
		}
		r.changed("Created the mount %s with the role %s.", mount, r.get("name"))
		if err := r.grant(e.policy(r), e.capability, r.in["groups"], creds); err != nil {
			return err
		}
		e.finish(r, creds)
		return e.write(r, mount, nil) // last, because a new password cannot be undone
	}
	return g
}

var accountField = Field{Name: "account", Label: "Credential", Kind: Choice, Default: "new",
	options: options("new", "Enter it here", "connection", "Use an existing connection")}

var mountConnectionField = Field{Name: "connection", Label: "Connection", When: when("account", "connection"), format: aName}

var awsCredentials = engineSetup{kind: "aws", configPath: "config/root", roles: "roles", creds: "creds", capability: "read",
	advice: "Check the access key, that it may call sts:AssumeRole, and that the IAM role's trust policy allows that.",
	config: func(r *run) object {
		return object{"connection": r.get("connection"), "access_key": r.get("access-key"), "secret_key": r.get("secret-key"), "region": r.get("region"),
			"sts_endpoint": r.get("endpoint"), "iam_endpoint": r.get("endpoint")}
	},
	role: func(r *run) object { return object{"credential_type": "assumed_role", "role_arns": r.get("role-arn")} },
	test: func(r *run, mount string) error {
		_, err := r.cluster.Send(mount+"/sts/"+r.get("name"), object{"ttl": "15m"})
		r.passed("Assumed the role %s, and discarded its credentials.", r.get("role-arn"))
		return err
	},
	bind: func(config, role *record) {
		if role.text("credential_type") != "assumed_role" { // the test assumes a role
			return
		}
		role.bind("role-arn", "role_arns")
		if config.text("access_key") != "" {
			config.bind("access-key", "access_key", "secret-key", "secret_key", "region", "region")
			config.e.fixed.Set("endpoint", config.text("sts_endpoint"))
		}
	},
	finish: func(r *run, creds string) {
		r.warn("AWS cannot revoke STS credentials. They stay valid for their hour, even if their lease is revoked.")
		r.snippet("Run a command with them", "conclave run /"+creds+" -- aws sts get-caller-identity")
		r.snippet("Or add a profile to ~/.aws/config",
			"[profile "+r.get("name")+"]\ncredential_process = conclave secrets aws credential-process "+r.get("name")+" --mount "+r.get("path"))
	},
}.in(&Guide{Name: "aws-credentials", Title: "AWS credentials", Page: "/ui/aws/", PageLabel: "Get AWS credentials",
	Summary: "Issue short-lived AWS credentials for an IAM role",
	Example: "--account connection --connection production --role-arn arn:aws:iam::123456789012:role/deploy --name deploy",
	Fields: []Field{accountField, mountConnectionField,
		{Name: "access-key", Label: "Access key ID", When: when("account", "new")},
		{Name: "secret-key", Label: "Secret access key", Kind: Secret, When: when("account", "new")},
		{Name: "region", Label: "Region", Default: "us-east-1", When: when("account", "new"), format: aName},
		{Name: "endpoint", Label: "Endpoint", Help: "Only for a service that emulates AWS.", Optional: true, Advanced: true, When: when("account", "new"),
			format: anURL},
		{Name: "role-arn", Label: "IAM role to assume", Example: "arn:aws:iam::123456789012:role/deploy",
			format: format{lazyregexp.New(`^arn:[\w-]+:iam::\d+:role/[^\s,]+$`), "the ARN of an IAM role"}},
	}}, "deploy")

var kubernetesTokens = engineSetup{kind: "kubernetes", configPath: "config", roles: "roles", creds: "creds", capability: "update",
	advice: "Check the address, the CA and the token. Its account must manage service accounts and role bindings in the namespace, and may bind the role.",
	config: func(r *run) object {
		return object{"connection": r.get("connection"), "kubernetes_host": r.address("host"), "kubernetes_ca_cert": r.get("ca"),
			"service_account_jwt": r.get("jwt")}
	},
	role: func(r *run) object {
		return object{"allowed_kubernetes_namespaces": r.get("kubernetes-namespace"), "kubernetes_role_type": "ClusterRole",
			"kubernetes_role_name": r.get("cluster-role"), "token_default_ttl": "1h", "token_max_ttl": "24h"}
	},
	test: func(r *run, mount string) error {
		_, err := r.cluster.Send(mount+"/creds/"+r.get("name"), object{"ttl": "1m"})
		r.passed("Created a service account with a token in %s. It is deleted after the test.", r.get("kubernetes-namespace"))
		return err
	},
	bind: func(config, role *record) {
		role.bind("kubernetes-namespace", "allowed_kubernetes_namespaces", "cluster-role", "kubernetes_role_name")
		if config.text("connection") == "" {
			config.bind("host", "kubernetes_host", "ca", "kubernetes_ca_cert", "jwt", "service_account_jwt")
		}
	},
	finish: func(r *run, _ string) {
		r.snippet("Get a kubeconfig", "conclave secrets kubernetes kubeconfig "+r.get("name")+" --mount "+r.get("path"))
	},
}.in(&Guide{Name: "kubernetes-tokens", Title: "Kubernetes tokens", Page: "/ui/kubernetes/", PageLabel: "Get a token",
	Summary: "Issue short-lived service account tokens for a namespace",
	Example: "--host https://k8s.example.com:6443 --ca @ca.crt --jwt @token --kubernetes-namespace shop --name deploy",
	Fields: []Field{accountField, mountConnectionField,
		{Name: "host", Label: "API server", Example: "https://k8s.example.com:6443", When: when("account", "new"), format: anURL},
		{Name: "ca", Label: "CA certificate", Help: "In PEM. By default, the nodes' system CAs.", Kind: Lines, Optional: true, When: when("account", "new")},
		{Name: "jwt", Label: "Service account token", Help: "Its account creates the others.", Kind: Secret, When: when("account", "new")},
		{Name: "kubernetes-namespace", Label: "Namespace", format: aName},
		{Name: "cluster-role", Label: "ClusterRole that the tokens get in that namespace", Default: "view"},
	}}, "deploy")

var ldapPasswords = engineSetup{kind: "ldap", configPath: "config", roles: "static-role", creds: "static-cred", capability: "read",
	advice: "Check the address, the CA, the bind DN and its password, and that the account is below the base DN.",
	config: func(r *run) object {
		return object{"schema": r.get("schema"), "url": r.get("url"), "starttls": true, "certificate": r.get("ca"), "binddn": r.get("binddn"),
			"bindpass": r.get("bindpass"), "userdn": r.get("userdn"),
			"userattr": cmp.Or(r.get("userattr"), map[string]string{"ad": "sAMAccountName", "openldap": "uid"}[r.get("schema")])}
	},
	role: func(r *run) object {
		role := object{"username": r.get("username"), "rotation_period": r.get("period")}
		if rule, err := waitingRule(r.get("period")); err == nil && r.get("second-username") != "" { // the server rejects an invalid period
			role["second_username"], role["wait_for_readers"] = r.get("second-username"), time.Duration(rule.Patience).String()
		}
		return role
	},
	trial: object{"skip_import_rotation": true},
	test: func(r *run, _ string) error {
		r.passed("Logged in as %s, and found the account %s.", r.get("binddn"), r.get("username"))
		r.warn("The test changes no password, so it cannot show that the bind DN may do that. Setting up a role replaces its password at once.")
		return nil
	},
	bind: func(config, role *record) {
		config.bind("url", "url", "ca", "certificate", "binddn", "binddn", "bindpass", "bindpass", "userdn", "userdn", "userattr", "userattr")
		role.duration("period", "rotation_period")
		config.e.fixed.Set("schema", config.text("schema"))
		config.e.fixed.Set("username", role.text("username"))
		config.e.fixed.Set("second-username", role.text("second_username"))
	},
	finish: func(r *run, creds string) {
		r.snippet("Run a command with the password", "conclave run /"+creds+" -- ./backup")
	},
}.in(&Guide{Name: "ldap-passwords", Title: "Directory passwords", Page: "/ui/ldap/", PageLabel: "Show the rotation",
	Summary: "Rotate the password of a service account in Active Directory or OpenLDAP",
	Example: "--url ldaps://dc.example.com --binddn conclave@example.com --bindpass @password.txt --userdn dc=example,dc=com --username backup --name backup",
	Fields: []Field{
		{Name: "schema", Label: "Directory", Kind: Choice, Default: "ad", options: options("ad", "Active Directory", "openldap", "OpenLDAP")},
		{Name: "url", Label: "Address", Help: "With ldap://, the server must offer StartTLS.", Example: "ldaps://dc.example.com"},
		{Name: "ca", Label: "CA certificate", Help: "In PEM. By default, the nodes' system CAs.", Kind: Lines, Optional: true},
		{Name: "binddn", Label: "Bind DN", Help: "It must be able to reset the account's password."},
		{Name: "bindpass", Label: "Its password", Kind: Secret},
		{Name: "userdn", Label: "Base DN of the accounts", Example: "ou=services,dc=example,dc=com"},
		{Name: "userattr", Label: "Attribute with an account's name", Help: "By default, sAMAccountName or uid.", Optional: true, Advanced: true},
		{Name: "username", Label: "Account whose password is rotated"},
		{Name: "second-username", Label: "Second account", Optional: true,
			Help: "With the same permissions. The two alternate, so that the old password stays valid until applications have the new one."},
		{Name: "period", Label: "Rotate every", Kind: Choice, Default: "720h", options: rotationPeriods},
	}}, "backup")
