package main

import (
	"strconv"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
)

// standIns are the servers that a page's set-up script can name in its "needs" line. Each returns environment variables for the script.
var standIns = map[string]func(*testing.T) []string{
	"postgres": func(t *testing.T) []string {
		s := testpostgres.Own(t)
		return []string{"PGHOST=127.0.0.1", "PGPORT=" + strconv.Itoa(s.Port), "PGUSER=" + testpostgres.Superuser, "PGPASSWORD=" + s.Password,
			"PGDATABASE=postgres", "POSTGRES_CA=" + s.Authority}
	},
}
