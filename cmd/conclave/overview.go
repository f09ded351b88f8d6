package main

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/internal/command/listing"
	"github.com/conclave-secrets/conclave/internal/command/spelling"
)

// A topCommand is a line of "conclave help all". Its summary names the main subcommands, so that users can guess a whole command.
type topCommand struct{ name, summary string }

// sections group the top-level commands by task.
var sections = []struct {
	title    string
	commands []topCommand
}{
	{"Common commands:", []topCommand{
		{"dev", "Run a local development cluster"},
		{"login", "Log in: login URL, or login METHOD"},
		{"logout", "Revoke the stored token and delete it"},
		{"whoami", "Show your name, policies and token expiry"},
		{"init", "Select the project and environment of this folder"},
		{"run", "Run a program with secrets in its environment: run -- COMMAND"},
		{"env", "A project's variables: list, get, set, unset, edit, diff, import, export, history, rollback"},
		{"kv", "Stored secrets: get, put, patch, list, search, diff, rollback, delete, undelete, import, export"},
		{"ui", "Open the web UI in a browser"},
		{"status", "Show whether a node is up and unsealed"},
	}},
	{"Secret commands:", []topCommand{
		{"secrets", "Secret engines: enable, list, disable; aws creds, kubernetes creds, tokens creds, registry, ldap, totp code"},
		{"database", "Database users: creds (a temporary one), config write, role write, static-role write"},
		{"pki", "TLS certificates: init, issue, sign, renew, revoke, list, role write, acme enable, external (public CAs)"},
		{"ssh", "SSH certificates: ssh HOST logs in; init, sign, revoke, setup-host, role write"},
		{"transit", "Encryption: encrypt, decrypt, sign, verify, key create, key rotate"},
		{"rotation", "Rotation of passwords and API keys: status, rotate, setup, stop"},
		{"sync", "Copies of secrets at AWS, Kubernetes, GitHub or GitLab: write, status, run, connection write"},
		{"lease", "Lifetimes of issued credentials: list, read, renew, revoke"},
		{"agent", "Keep a token and files with secrets current on a host; agent inject renders a template once"},
		{"share", "Secrets for outsiders: create (a one-time link), list, revoke, unwrap, partner create"},
	}},
	{"Access control commands:", []topCommand{
		{"user", "People: list, read, invite, suspend, resume, offboard, reset-password, mfa reset"},
		{"machine", "Applications, CI jobs and pods: list, create, read, rotate, revoke, suspend, resume, delete"},
		{"group", "Teams of users: list, create, read, member add, member remove, delete"},
		{"project", "Projects and their members: create, list, read, member add, member list, add-environment, protect"},
		{"policy", "Permissions: write, read, list, delete, grant, explain (why a request is denied)"},
		{"token", "Tokens: list, create, read, renew, revoke, capabilities"},
		{"auth", "Login methods: enable, list, disable, failures; approle role write, oidc, ldap, kubernetes, github-actions"},
		{"approval", "Temporary access: request, list, approve, deny, revoke"},
	}},
	{"Security and compliance commands:", []topCommand{
		{"audit", "Audit log and compliance: query (who did what), export, verify, rule write, review list"},
		{"scan", "Find leaked secrets: scan PATH, image, aws, kubernetes, install-hook"},
		{"alert", "Anomaly alerts: list, ack, channel write, honeytoken create"},
		{"incident", "Respond to a leak: open, list, read, report, close"},
		{"report", "Reports: dashboard, access (who can read a secret), expiry, unused, old, findings list; --for soc2"},
	}},
	{"Cluster commands:", []topCommand{
		{"server", "Run a node"},
		{"setup", "Guided setup: list, checklist, sso, database, backups, alerts, credential-helper (Git, Docker), migrate (from Vault)"},
		{"operator", "Operate a cluster: init, unseal, seal, members, join-token, remove, transfer (step down), rekey, diagnose, security"},
		{"backup", "Snapshots: list, save, restore, verify, schedule"},
		{"api", "Any API path: read, write, list, delete, path-help; quota write (rate limits)"},
	}},
}

// everyday has the subcommands that a large group lists first, in this order. A hint names them too.
var everyday = map[string]string{
	"audit":    "query export status",
	"auth":     "list failures enable",
	"backup":   "list save restore verify schedule",
	"env":      "list get set unset import export edit diff",
	"group":    "list read create member delete",
	"incident": "open list status close",
	"kv":       "get put patch list search delete",
	"operator": "diagnose members init unseal join-token remove security",
	"pki":      "init issue list renew revoke",
	"project":  "list read create member add-environment protect",
	"report":   "dashboard access secret expiry unused",
	"scan":     "install-hook image iac ci env",
	"secrets":  "list enable disable aws kubernetes tokens registry",
	"setup":    "checklist list sso mfa backups alerts database",
	"user":     "list read invite suspend resume offboard reset-password mfa",
}

// choices add a paragraph to the help of commands that answer similar questions. It names the one to begin with.
var choices = []struct{ commands, advice string }{
	{
		"status, operator diagnose, operator members, operator top, operator security, operator upgrade-check, setup checklist, " +
			"audit status, report dashboard, report summary, report safeguards",
		"To find out whether anything is wrong, begin with 'conclave operator diagnose'.\n" +
			"'conclave help checks' says when to use each of the other checks.",
	},
	{
		"user list, user search, user read, user inspect, user suspended",
		"To find people, use 'conclave user list'; 'conclave user search' is the same list for a few words.\n" +
			"'conclave user read' shows everything about one person. 'conclave user inspect' only previews a\n" +
			"suspension, and 'conclave user suspended' lists the suspensions, including those of machines.",
	},
}

// introductions replace the help of groups that collect the commands of several packages.
var introductions = map[string]string{
	"user": "Manage the people who use the cluster, however they log in. Name a user by their user name, their e-mail address,\n" +
		"or a login such as oidc/ann.",
	"group":         "A group gives its roles to its members. An SSO provider or a directory can supply the members.",
	"auth userpass": "The auth method for users with a password. 'conclave user' manages them.",
	"backup": "Back up and restore the cluster with snapshots. A snapshot is encrypted. Restoring it needs the key shares that were\n" +
		"valid when it was taken, so keep those in a separate place.",
}

// manualPages lists the commands that each page of the manual explains. A command that is not listed has the page of its group.
var manualPages = map[string]string{
	"docs/getting-started/cli.md":                "api, login, logout, whoami",
	"docs/getting-started/vault-model.md":        "secrets, auth, user entity, group alias",
	"docs/getting-started/import-export.md":      "kv import, kv export",
	"docs/getting-started/migrate-from-vault.md": "setup migrate",
	"docs/getting-started/tutorial.md":           "dev",
	"docs/getting-started/web-ui.md":             "ui",
	"docs/guides/access-review.md":               "audit review",
	"docs/guides/acme.md":                        "pki acme",
	"docs/guides/agent.md":                       "agent",
	"docs/guides/anomaly-alerts.md":              "alert",
	"docs/guides/api-keys.md":                    "rotation",
	"docs/guides/approle.md":                     "auth approle",
	"docs/guides/approvals.md":                   "approval",
	"docs/guides/aws-credentials.md":             "secrets aws",
	"docs/guides/ci-cd.md":                       "auth github-actions, auth gitlab, auth buildkite, auth circleci, auth jenkins, auth azure-pipelines, auth bitbucket, auth jwt",
	"docs/guides/cloud-auth.md":                  "auth aws, auth azure, auth gcp",
	"docs/guides/discovery-aws.md":               "scan aws",
	"docs/guides/discovery-azure.md":             "scan azure",
	"docs/guides/discovery-gcp.md":               "scan gcp",
	"docs/guides/discovery-kubernetes.md":        "scan kubernetes",
	"docs/guides/compliance-rules.md":            "audit rule",
	"docs/guides/connections.md":                 "sync connection",
	"docs/guides/cutover.md":                     "setup migrate cutover",
	"docs/guides/dashboard.md":                   "report dashboard",
	"docs/guides/dynamic-secrets.md":             "database",
	"docs/guides/environments.md":                "env, init",
	"docs/guides/expiry.md":                      "report expiry",
	"docs/guides/identity-tokens.md":             "token identity",
	"docs/guides/incident-response.md":           "incident",
	"docs/guides/insight.md":                     "report",
	"docs/guides/kubernetes-auth.md":             "auth kubernetes",
	"docs/guides/kubernetes-tokens.md":           "secrets kubernetes",
	"docs/guides/kv.md":                          "kv",
	"docs/guides/ldap-passwords.md":              "secrets ldap",
	"docs/guides/leases.md":                      "lease",
	"docs/guides/machines.md":                    "machine",
	"docs/guides/mfa.md":                         "user mfa",
	"docs/guides/pipelines.md":                   "setup credential-helper",
	"docs/guides/provider-tokens.md":             "secrets tokens",
	"docs/guides/registry.md":                    "secrets registry",
	"docs/guides/pki.md":                         "pki",
	"docs/guides/policies.md":                    "policy",
	"docs/guides/projects.md":                    "project",
	"docs/guides/public-certificates.md":         "pki external",
	"docs/guides/response-wrapping.md":           "share",
	"docs/guides/scan-findings.md":               "report findings",
	"docs/guides/secret-injection.md":            "run, agent inject",
	"docs/guides/scan-sources.md":                "scan image, scan ci, scan iac, scan cloud, scan env, scan ssh",
	"docs/guides/secret-scanning.md":             "scan",
	"docs/guides/setup.md":                       "setup",
	"docs/guides/ssh.md":                         "ssh",
	"docs/guides/sso.md":                         "auth oidc, auth ldap, auth github-org",
	"docs/guides/sync.md":                        "sync",
	"docs/guides/third-party-access.md":          "share partner",
	"docs/guides/tokens.md":                      "token",
	"docs/guides/totp.md":                        "secrets totp",
	"docs/guides/transit.md":                     "transit",
	"docs/guides/users.md":                       "user, group, auth userpass",
	"docs/operations/audit-log.md":               "audit",
	"docs/operations/backup-restore.md":          "backup, operator adopt",
	"docs/operations/cluster.md":                 "server, operator, status",
	"docs/operations/disaster-recovery.md":       "operator recover, operator set-aside",
	"docs/operations/key-shares.md":              "operator unseal, operator rekey, operator generate-root, operator check-share, operator key-holders",
	"docs/operations/load-balancers.md":          "operator public-url",
	"docs/operations/security.md":                "operator security",
	"docs/operations/scaling.md":                 "operator leave, operator remove",
	"docs/operations/upgrading.md":               "operator upgrade-check",
	"docs/operations/monitoring.md":              "operator diagnose, operator top, operator debug",
	"docs/operations/standby-site.md":            "operator site",
	"docs/operations/site-failover.md":           "operator site promote, backup recover, backup authenticate",
}

// each calls do for the commands in a list that is separated by commas. TestTablesNameCommands checks that they all exist.
func each(root *cobra.Command, names string, do func(*cobra.Command)) {
	for name := range strings.SplitSeq(names, ", ") {
		if cmd := spelling.Find(root, name); cmd != nil {
			do(cmd)
		}
	}
}

// describe applies the tables above.
func describe(root *cobra.Command) {
	for name, text := range introductions {
		each(root, name, func(cmd *cobra.Command) { cmd.Long = text })
	}
	spelling.Walk(root, func(cmd *cobra.Command) { cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") })
	for _, s := range sections {
		root.AddGroup(&cobra.Group{ID: s.title, Title: s.title})
		for _, top := range s.commands {
			each(root, top.name, func(cmd *cobra.Command) {
				cmd.GroupID = s.title
				cmd.Short = top.summary
			})
		}
	}
	for name, subcommands := range everyday {
		each(root, name, func(group *cobra.Command) { listing.SetEveryday(group, subcommands) })
	}
	for _, c := range choices {
		each(root, c.commands, func(cmd *cobra.Command) { cmd.Long += "\n\n" + c.advice })
	}
	pages := map[*cobra.Command]string{root: "docs/getting-started/cli.md"}
	for page, names := range manualPages {
		each(root, names, func(cmd *cobra.Command) { pages[cmd] = page })
	}
	spelling.Walk(root, func(cmd *cobra.Command) {
		pages[cmd] = cmp.Or(pages[cmd], pages[cmd.Parent()])
		cmd.Long += "\n\nManual: " + pages[cmd]
	})
}
