package mysql

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine/database"
)

func TestUnverifiedHosts(t *testing.T) {
	for url, want := range map[string]bool{
		"tcp(db.example:3306)/":                                        true,
		"tcp(db.example:3306)/?tls=skip-verify":                        true,
		"tcp(db.example:3306)/?tls=false":                              true,
		"tcp(db.example:3306)/?tls=true&allowFallbackToPlaintext=true": true,
		"tcp(db.example:3306)/?tls=true":                               false,
		"unix(/run/mysql.sock)/":                                       false,
	} {
		hosts, err := Plugin{}.UnverifiedHosts(database.Settings{URL: url, Username: "u"})
		if err != nil || (len(hosts) > 0) != want || want && hosts[0] != "db.example" {
			t.Errorf("%s: got %q and %v, want unverified: %v", url, hosts, err, want)
		}
	}
}
