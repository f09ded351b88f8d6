package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
)

func TestCandidates(t *testing.T) {
	site := devicelogin.Site{Addresses: []string{"10.0.0.1:8210", "127.0.0.1:8310", "no port"}}
	for link, want := range map[string]string{
		" HTTPS://LB.invalid:443/ui/a?b#c": "lb.invalid:8210 lb.invalid:443 10.0.0.1:8210",
		"https://10.0.0.1:8200":            "10.0.0.1:8210 10.0.0.1:8200",
		"http://[::1]:8280#c":              "[::1]:8210 10.0.0.1:8210 127.0.0.1:8310",
	} {
		origin, err := webOrigin(link)
		if err != nil {
			t.Fatal(err)
		}
		if got := candidates(origin, site, nil); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s has the candidates %q", link, got)
		}
	}
}

// A URL may lead to any node, so it must not choose the one that is sealed.
func TestOperatorCommandsResolveNoURL(t *testing.T) {
	inv := &Invocation{Streams: Streams{Env: func(string) (string, bool) { return "", false }}, Addresses: []string{"https://lb.invalid"}}
	if inv.namedURL() == "" {
		t.Error("other commands do not resolve it")
	}
	inv.operates = true
	if inv.namedURL() != "" {
		t.Error("it is resolved")
	}
}
