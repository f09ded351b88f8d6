package postgresql

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine/database"
)

func TestUnverifiedHosts(t *testing.T) {
	for url, want := range map[string]bool{
		"postgresql://db.example/x":                     true,
		"postgresql://db.example/x?sslmode=disable":     true,
		"postgresql://db.example/x?sslmode=require":     true,
		"postgresql://db.example/x?sslmode=verify-ca":   false,
		"postgresql://db.example/x?sslmode=verify-full": false,
		"host=/run/postgresql":                          false,
	} {
		hosts, err := Plugin{}.UnverifiedHosts(database.Settings{URL: url, Username: "u"})
		if err != nil || (len(hosts) > 0) != want || want && hosts[0] != "db.example" {
			t.Errorf("%s: got %q and %v, want unverified: %v", url, hosts, err, want)
		}
	}
}
