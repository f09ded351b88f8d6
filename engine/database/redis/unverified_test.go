package redis

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine/database"
)

func TestUnverifiedHosts(t *testing.T) {
	for url, want := range map[string]bool{
		"redis://db.example":  true,
		"rediss://db.example": false,
	} {
		hosts, err := Plugin{}.UnverifiedHosts(database.Settings{URL: url, Username: "u"})
		if err != nil || (len(hosts) > 0) != want || want && hosts[0] != "db.example" {
			t.Errorf("%s: got %q and %v, want unverified: %v", url, hosts, err, want)
		}
	}
}
