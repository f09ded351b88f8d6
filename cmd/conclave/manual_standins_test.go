package main

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testldap"
	"github.com/conclave-secrets/conclave/internal/testkit/testoidc"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprovider"
)

// standIns are the servers that a page's set-up script can name in its "needs" line. Each returns environment variables for the script.
var standIns = map[string]func(*testing.T) []string{
	"active-directory":   activeDirectory,
	"aws-account":        awsAccount,
	"bucket":             bucket,
	"free-addresses":     freeAddresses,
	"kubernetes-cluster": kubernetesCluster,
	"mail-server":        mailServer,
	"old-vault":          oldVault,
	"public-ca":          publicCA,

	"postgres": func(t *testing.T) []string {
		s := testpostgres.Own(t)
		return []string{"PGHOST=127.0.0.1", "PGPORT=" + strconv.Itoa(s.Port), "PGUSER=" + testpostgres.Superuser, "PGPASSWORD=" + s.Password,
			"PGDATABASE=postgres", "POSTGRES_CA=" + s.Authority}
	},
	"oidc": func(t *testing.T) []string {
		p := testoidc.Start(t)
		return []string{"OIDC_ISSUER=" + p.Issuer, fmt.Sprint("OIDC_SECRET=", p.Config()["oidc_client_secret"])}
	},
	"ldap": func(t *testing.T) []string {
		s := testldap.Start(t)
		return []string{"LDAP_URL=" + s.URL(), "LDAP_CA=" + s.Authority, "LDAP_READER=" + testldap.Reader, "LDAP_PASSWORD=" + s.Password}
	},
	// One service with the APIs of AWS, GitHub and GitLab, and with an API key that /balance accepts.
	"provider": func(t *testing.T) []string {
		s := testprovider.New(t, time.Now)
		return []string{"PROVIDER_URL=" + s.URL, "AWS_CONNECTION=" + s.Connection("aws"), "GITHUB_APP_KEY=" + testprovider.AppKey(),
			"FIRST_KEY=" + s.NewKey().Secret, "SECOND_KEY=" + s.NewKey().Secret}
	},
}
