package migrate

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/dsn"
)

// A row says how to copy the records in one directory of a mount, or one record.
type row struct {
	path string // below the mount; a directory ends in a slash
	kind Kind
	// level is the feature level that the cluster needs for these records. Below it, the survey names them.
	level uint64
	// listed is where the source lists the directory; "": at path.
	listed string
	// shape converts a side's response to the fields of a write. Nil: they are the same.
	shape func(ctx context.Context, s side, path string, f fields) error
	// first returns fields that are sent when the record is created, and never compared.
	first func() fields
	// set has the settings that make the cluster behave as the source does. own means that the source has no such record.
	set fields
	own bool
	// initial has fields that the cluster returns for a configuration that nobody has written.
	initial fields
	// admits means that logins get policies from the record, and login returns the one alias that they all have.
	admits bool
	login  func(name string, f fields) string
	// restricts means that the mount's roles are held back until these records are equal. They are copied even if Options.Only
	// selects only roles.
	restricts bool
	// later is a field that the cluster accepts only together with a secret, so it is neither sent nor compared.
	later string
	// once is a secret that is sent only when the record is created, because the cluster may have rotated it since.
	once string
	// lacks describes what the source does not export, and what to do; "": nothing.
	lacks func(f fields) (why, next string)
	// keeps has the fields that the source's values must not replace.
	keeps []keeper
	// custom copies a record that is not read and written at its own path.
	custom func(p *pass, ctx context.Context, mount, name string) (changed bool, err error)
	// stays says why these records are not copied at all, and next what to do.
	stays, next string
}

func config(path string, lacks func(fields) (string, string), keeps ...keeper) row {
	return row{path: path, kind: Settings, lacks: lacks, keeps: keeps}
}

// account returns the row for a configuration with an account name and its secret. An invented secret could lock the account.
func account(path, name, secret string) row {
	r := config(path, func(f fields) (string, string) {
		if why, _ := withheld(secret, name)(f); why != "" {
			return why + ", so the configuration has no " + name + " either", "Write it again with " + name + " and " + secret + "=@FILE."
		}
		return "", ""
	})
	r.keeps = []keeper{login(name, "endpoint", "iam_endpoint")}
	r.later, r.restricts = name, true // the method admits logins even without a configuration
	return r
}

func roles(dir string) row { return row{path: dir, kind: Roles, admits: true} }

func (r row) loginOf(path string, f fields) string {
	if r.login == nil {
		return ""
	}
	return r.login(path[strings.LastIndex(path, "/")+1:], f)
}

// tables has the rows for each kind of mount, in the order in which they are written.
var tables = map[string][]row{
	"auth/token": {roles("roles/")},
	"auth/approle": {
		{path: "config", kind: Settings, own: true, restricts: true, set: fields{"secret_id_metadata_in_templates": true}},
		{path: "role/", kind: Roles, admits: true, login: func(_ string, f fields) string { return f.text("role_id") }, shape: withRoleID, lacks: secretIDs,
			first: func() fields { return fields{"cutover": true} }}},
	"auth/userpass": {{path: "users/", kind: Roles, admits: true, login: func(name string, _ fields) string { return name },
		// At the source, knowing a password is not enough to change it, and any account may be shared.
		first: func() fields { return fields{"cutover": true, "disable_password_change": true} },
		lacks: passwords}},
	"auth/jwt": {config("config", withheld("oidc_client_secret", "oidc_client_id"), oidcLogin...),
		{path: "role/", kind: Roles, admits: true, shape: jwtRole}},
	"auth/github": {{path: "config", kind: Settings, admits: true}, {path: "map/teams/", kind: Roles, admits: true, shape: mapping},
		{path: "map/users/", kind: Roles, admits: true, shape: mapping}},
	"auth/kubernetes": {{path: "config", kind: Settings, set: fields{"renew_unchecked": true}, keeps: reviewerLogin,
		lacks: withheld("token_reviewer_jwt", "token_reviewer_jwt_set")},
		roles("role/")},
	"auth/ldap": {{path: "config", kind: Settings, admits: true, set: fields{"vault_names": true}, lacks: ldapAccount, keeps: ldapLogin},
		roles("groups/"), roles("users/")},
	"auth/cert": {{path: "config", kind: Settings, restricts: true}, {path: "crls/", kind: Settings, restricts: true, shape: serials, lacks: fetchedCRL},
		roles("certs/")},
	"auth/aws": {account("config/client", "access_key", "secret_key"), {path: "config/identity", kind: Settings, restricts: true, shape: awsIdentity},
		{path: "config/certificate/", listed: "config/certificates", kind: Settings}, {path: "role/", kind: Roles, admits: true, shape: awsRole},
		{path: "config/sts/", kind: Settings, level: 9, shape: without("account_id")},
		{path: "config/tidy/identity-accesslist", kind: Settings, level: 9}, {path: "config/tidy/roletag-denylist", kind: Settings, level: 9}},
	"auth/gcp":   {{path: "config", kind: Settings, restricts: true}, roles("role/")},
	"auth/azure": {{path: "config", kind: Settings, shape: withoutDelays}, roles("role/")},
	"pki":        slices.Concat(pkiRows, []row{autoTidy}),
	"ssh":        sshRows,
	"aws":        awsRows,
	"kubernetes": kubernetesRows,
	"ldap":       ldapRows,
	"database": {
		{path: "config/", kind: Settings, shape: flatConnection, once: "password", first: func() fields { return fields{"verify_connection": false} },
			lacks: databasePassword, keeps: databaseLogin},
		{path: "roles/", kind: Roles},
		{path: "static-roles/", stays: "two stores that rotate one password would lock out each other's applications",
			next: "When its applications move, delete the role at the source and write it here."},
	},
	"transit": {{path: "config/keys", kind: Settings}, {path: "cache-config", kind: Settings}, {path: "keys/", kind: Secrets, custom: (*pass).transitKey}},
	"totp":    {{path: "keys/", stays: "the source does not export TOTP keys", next: "Enrol the account again, with a key that you create here."}},
	"pki-external-ca": {
		{path: "config/acme-account/", stays: "the source does not export the keys of ACME accounts",
			next: "Register one here: 'conclave pki external account write NAME'."},
		{path: "role/", stays: "a role needs its ACME account, and certificates are ordered at other paths here",
			next: "Write the role and a DNS provider, and then run 'conclave pki external certificate order'."},
	},
}

var (
	passwordPolicies = []row{{path: "policies/password/", kind: Policies}}
	quotas           = []row{{path: "quotas/rate-limit/", kind: Settings}, {path: "quotas/lease-count/", kind: Settings}}
	kvConfig         = row{path: "config", kind: Settings}
)

// informative lists fields that describe a record, and optional has the settings that restrict nobody, with Vault's defaults. Any
// other field that is set and unknown to the cluster blocks its record: without it, a role might allow more than it did.
var (
	informative = []string{"name", "type", "counter", "inheritable", "running_plugin_version", "token_reviewer_jwt_set", "role_id",
		"private_key_id", "client_email", "project_id", "disable_iss_validation"}
	optional = map[string]string{"plugin_version": "", "verbose_oidc_logging": "", "callback_mode": "client", "namespace_in_state": "true",
		"iam_alias": "unique_id", "gce_alias": "instance_id",
		"schema": "openldap", "gce_metadata": "", "iam_metadata": "", "request_timeout": "90", "connection_timeout": "30", "max_page_size": "",
		"max_retries": "-1", "use_pre111_group_cn_behavior": "", "dereference_aliases": "never", "ocsp_max_retries": "4", "root_password_ttl": "15768000",
		"skip_static_role_import_rotation": "", "enable_metadata_on_failures": "", "ocsp_cache_size": "100", "role_cache_size": "200"}
)

// meaningfulIfEmpty lists fields that are sent even if they are empty, because the cluster's default is not.
var meaningfulIfEmpty = []string{"serials", "userfilter", "groupfilter", "key_usage"}

// notMigrated lists directories outside of mounts whose contents Conclave does not support.
var notMigrated = []row{
	{path: "sys/namespaces/", stays: "Conclave has no namespaces", next: "Migrate each with --source-namespace, into a cluster whose mounts have other names."},
	{path: "sys/policies/egp/", stays: "Conclave has no Sentinel policies", next: "Express their restrictions in ordinary policies."},
	{path: "sys/policies/rgp/", stays: "Conclave has no Sentinel policies", next: "Express their restrictions in ordinary policies."},
	{path: "identity/oidc/client/", stays: noProvider, next: keepForProvider},
}

func always(why, next string) func(fields) (string, string) {
	return func(fields) (string, string) { return why, next }
}

// withheld returns a lacks function for a secret field that is in use if the field sign is set.
func withheld(secret, sign string) func(fields) (string, string) {
	return func(f fields) (string, string) {
		if meaning(sign, f[sign]) == "" {
			return "", ""
		}
		return "the source does not export " + secret, "Write the configuration again with " + secret + "=@FILE."
	}
}

func ldapAccount(f fields) (why, next string) {
	if f.text("binddn") == "" && f.text("upndomain") != "" {
		return "Conclave stores no passwords, so without binddn it cannot check an Active Directory account when a token is renewed",
			"Add binddn and bindpass to the configuration on both sides, or users must log in again instead."
	}
	return withheld("bindpass", "binddn")(f)
}

const cutoverHint = "To keep them, run 'conclave setup migrate cutover start'. A user or role that was ever deleted in the cluster needs new ones."

func passwords(f fields) (why, next string) {
	why, next = "the source does not export passwords", cutoverHint
	if len(f.list("token_bound_cidrs")) > 0 {
		why += ", and a cut-over works for these users only if their token_bound_cidrs include the nodes"
	}
	return why, next
}

func secretIDs(f fields) (why, next string) {
	if f["bind_secret_id"] == false {
		return "", ""
	}
	return "the source does not export secret ids", cutoverHint
}

func withRoleID(ctx context.Context, s side, path string, f fields) error {
	var id fields
	err := s.read(ctx, path+"/role-id", &id)
	f["role_id"] = id["role_id"]
	return err
}

// jwtRole denies a login without the groups claim, as Vault does.
func jwtRole(_ context.Context, s side, _ string, f fields) error {
	if _, here := s.(target); !here {
		f["groups_claim_required"] = f.text("groups_claim") != ""
	}
	return nil
}

// mapping recognises a missing GitHub mapping, for which both sides return empty data.
func mapping(_ context.Context, _ side, _ string, f fields) error {
	if blank(f) {
		return errAbsent
	}
	return nil
}

// serials turns the serial numbers of a CRL, which are all that Vault exports of it, into a list.
func serials(_ context.Context, _ side, _ string, f fields) error {
	list := []any{}
	for serial := range f.object("serials") {
		list = append(list, serial)
	}
	f["serials"] = list
	return nil
}

func fetchedCRL(f fields) (why, next string) {
	defer delete(f, "cdp")
	if meaning("cdp", f["cdp"]) == "" {
		return "", ""
	}
	return "the source fetches this CRL from a URL, and the cluster has only its current serial numbers", "Write each new CRL to this path."
}

// awsRole handles a default that has no effect on a role without principals. The cluster sets it for ec2, and rejects it for iam.
func awsRole(_ context.Context, _ side, _ string, f fields) error {
	if f["auth_type"] == "ec2" {
		delete(f, "resolve_aws_unique_ids")
	} else if len(f.list("bound_iam_principal_arn")) == 0 {
		f["resolve_aws_unique_ids"] = false
	}
	return nil
}

// awsIdentity drops the defaults that the cluster returns when it has no configuration, so that the source's values replace them.
func awsIdentity(_ context.Context, s side, _ string, f fields) error {
	if _, here := s.(target); here && f["iam_alias"] == "unique_id" && f["ec2_alias"] == "instance_id" && f["iam_metadata"] == nil && f["ec2_metadata"] == nil {
		f["iam_alias"], f["ec2_alias"] = "", ""
	}
	return nil
}

// withoutDelays omits two durations that are returned in nanoseconds but written in seconds.
func withoutDelays(_ context.Context, _ side, _ string, f fields) error {
	delete(f, "retry_delay")
	delete(f, "max_retry_delay")
	return nil
}

// flatConnection moves the fields of a database configuration to where a write expects them.
func flatConnection(_ context.Context, _ side, _ string, f fields) error {
	maps.Copy(f, f.object("connection_details"))
	f["root_rotation_statements"] = f["root_credentials_rotate_statements"]
	for _, name := range []string{"connection_details", "root_credentials_rotate_statements", "verify_connection", "backend"} {
		delete(f, name)
	}
	address := f.text("connection_url")
	if plain, err := url.PathUnescape(address); err == nil && !strings.ContainsAny(address, " @") && !strings.Contains(address, "://") {
		address = plain // Vault returns a keyword/value string as if it were the path of a URL
	}
	without, password := dsn.CutPassword(address)
	if address != "" {
		f["connection_url"] = without
		if password != "" && password != redactedPassword {
			f["password"] = password
		}
	}
	return nil
}

// redactedPassword is what Vault returns for the password of a URL. It returns those of other connection strings as they are.
const redactedPassword = "xxxxx"

func databasePassword(f fields) (why, next string) {
	if f.text("password") != "" {
		return "its password was copied from connection_url, and is not compared", "If either side rotates it, write the new one on the other side."
	}
	return "the source does not export database passwords", "Set it: 'conclave api write database/config/NAME password=- verify_connection=true'."
}

func (r row) isDirectory() bool { return strings.HasSuffix(r.path, "/") }
