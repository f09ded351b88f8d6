package cli

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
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
	inv := &Invocation{Env: func(string) (string, bool) { return "", false }, Addresses: []string{"https://lb.invalid"}}
	if inv.namedURL() == "" {
		t.Error("other commands do not resolve it")
	}
	inv.local = true
	if inv.namedURL() != "" {
		t.Error("it is resolved")
	}
}

// A node that is cut off names only itself.
func TestDiscoveryPrefersANodeThatIsReady(t *testing.T) {
	for readyFrom, want := range map[int32]string{2: "ready:1", 9: "cut-off:1"} {
		var requests atomic.Int32
		balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			site := devicelogin.Site{ClusterID: "id", Addresses: []string{"ready:1"}, CA: string(devicelogin.CA{[]byte("ca")}.PEM())}
			if requests.Add(1) < readyFrom {
				site.Addresses = []string{"cut-off:1"}
				site.NotReady = true
			}
			if err := json.NewEncoder(w).Encode(site); err != nil {
				t.Error(err)
			}
		}))
		defer balancer.Close()
		origin, err := webOrigin(balancer.URL)
		if err != nil {
			t.Fatal(err)
		}
		site, err := new(Invocation).readSite(t.Context(), origin, nil)
		if err != nil || site.Addresses[0] != want {
			t.Errorf("got %v and %v, want %s", site.Addresses, err, want)
		}
	}
}

// Otherwise the user would get a link that leads nowhere, and the command would wait for their approval.
func TestBrowserLoginNeedsTheWebUI(t *testing.T) {
	site := devicelogin.Site{ClusterID: "id", Addresses: []string{"127.0.0.1:1"}, CA: string(devicelogin.CA{[]byte("ca")}.PEM()), UIDisabled: true}
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if err := json.NewEncoder(w).Encode(site); err != nil {
			t.Error(err)
		}
	}))
	defer node.Close()
	inv := &Invocation{Env: func(string) (string, bool) { return "", false }}
	if _, err := inv.Discover(t.Context(), node.URL, DiscoverOptions{Browser: true}); err == nil || !strings.Contains(err.Error(), "is disabled") {
		t.Errorf("got %v", err)
	}
}
