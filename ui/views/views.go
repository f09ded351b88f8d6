// Package views contains the views of the web UI. Each file has the pages of one topic, their API requests and their templates.
// Start reading at versions.go, which is a small example.
package views

import "github.com/conclave-secrets/conclave/ui"

// Site lists the views in menu order, each with its page of the manual.
func Site() *ui.Site {
	return ui.NewSite(
		explained(home, "docs/getting-started/web-ui.md"),
		explained(start, "docs/getting-started/production.md"),
		explained(dashboardView, "docs/guides/dashboard.md"),
		explained(projectsView, "docs/guides/projects.md"),
		explained(variablesView, "docs/guides/environments.md"),
		explained(environmentsView, "docs/guides/environments.md"),
		explained(secrets, "docs/guides/kv.md"),
		explained(search, "docs/getting-started/web-ui.md"),
		explained(edit, "docs/guides/kv.md"),
		explained(versions, "docs/guides/kv.md"),
		explained(grid, "docs/getting-started/web-ui.md"),
		explained(renaming, "docs/guides/kv.md"),
		explained(promotion, "docs/getting-started/web-ui.md"),
		explained(secretReaders, "docs/guides/insight.md"),
		explained(usersView, "docs/guides/users.md"),
		explained(groupsView, "docs/guides/users.md"),
		explained(access, "docs/guides/policies.md"),
		explained(partners, "docs/guides/third-party-access.md"),
		explained(approvals, "docs/guides/approvals.md"),

		explained(databases, "docs/guides/dynamic-secrets.md"),
		explained(awsView, "docs/guides/aws-credentials.md"),
		explained(kubernetesView, "docs/guides/kubernetes-tokens.md"),
		explained(ldapView, "docs/guides/ldap-passwords.md"),
		explained(pkiView, "docs/guides/pki.md"),
		explained(sshView, "docs/guides/ssh.md"),
		explained(totpView, "docs/guides/totp.md"),
		explained(identityTokens, "docs/guides/identity-tokens.md"),
		explained(publicCertificates, "docs/guides/public-certificates.md"),
		explained(connectionsView, "docs/guides/connections.md"),
		explained(auditView, "docs/operations/audit-log.md"),
		explained(leaks, "docs/guides/scan-findings.md"),
		explained(insightView, "docs/guides/insight.md"),
		explained(reviewView, "docs/guides/access-review.md"),
		explained(reports, "docs/guides/compliance.md"),
		explained(incidents, "docs/guides/incident-response.md"),
		explained(alertsView, "docs/guides/anomaly-alerts.md"),
		explained(setupView, "docs/guides/setup.md"),
		explained(clusterView, "docs/operations/cluster.md"),
		explained(securityView, "docs/operations/security.md"),
		explained(share, "docs/guides/response-wrapping.md"),
		explained(own, "docs/guides/mfa.md"),
		explained(device, "docs/getting-started/cli.md"),
		explained(engines, "docs/reference/api.md"),
	)
}

func explained(view *ui.View, manual string) *ui.View {
	with := *view
	with.Manual = manual
	return &with
}
