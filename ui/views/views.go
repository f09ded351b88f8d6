// Package views contains the views of the web UI. Each file has the pages of one topic, their API requests and their templates.
// Start reading at versions.go, which is a small example.
package views

import "github.com/conclave-secrets/conclave/ui"

// Site lists the views in menu order.
func Site() *ui.Site {
	return ui.NewSite(
		home,
		start,
		dashboardView,
		projectsView,
		variablesView,
		environmentsView,
		secrets,
		search,
		edit,
		versions,
		grid,
		renaming,
		promotion,
		secretReaders,
		usersView,
		groupsView,
		access,
		partners,
		approvals,

		databases,
		awsView,
		kubernetesView,
		ldapView,
		pkiView,
		sshView,
		totpView,
		identityTokens,
		publicCertificates,
		connectionsView,
		auditView,
		leaks,
		insightView,
		reviewView,
		reports,
		incidents,
		alertsView,
		setupView,
		clusterView,
		share,
		own,
		device,
		engines,
	)
}
