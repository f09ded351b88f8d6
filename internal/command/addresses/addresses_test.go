package addresses

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
)

// threeNodes has a leader at 10.0.0.1, and a member that is down.
func threeNodes(publicURL string) Cluster {
	return Of(client.NodeStatus{PublicURL: publicURL, LeaderHTTPURL: "https://10.0.0.1:8200", Members: []client.MemberAddress{
		{ID: "a", APIAddress: "10.0.0.1:8210", HTTPURL: "https://10.0.0.1:8200"},
		{ID: "b", APIAddress: "10.0.0.2:8210", HTTPURL: "https://10.0.0.2:443"},
		{ID: "c"},
	}})
}

func TestURLPrefersThePublicOne(t *testing.T) {
	for _, c := range []struct{ public, used, want string }{
		{"https://public", "https://used", "https://public"},
		{"", "https://used", "https://used"},
		{"", "", "https://10.0.0.1:8200"},
	} {
		if got := threeNodes(c.public).URL(c.used); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestCLIGetsThePublicURLOrAllNodes(t *testing.T) {
	used := []string{"10.0.0.2:8210"}
	if got := threeNodes("").ForCLI(used); got != "10.0.0.2:8210,10.0.0.1:8210" {
		t.Errorf("without a public URL: %s", got)
	}
	if got := threeNodes("https://public").ForCLI(used); got != "https://public" {
		t.Errorf("with one: %s", got)
	}
}

func TestNodeURLsReportAMemberThatIsDown(t *testing.T) {
	if got, complete := threeNodes("").NodeURLs(); complete || !slices.Equal(got, []string{"https://10.0.0.1:8200", "https://10.0.0.2"}) {
		t.Errorf("got %q, %v", got, complete)
	}
}

func TestOneNodeWarnsOnlyOfAMembersOwnURL(t *testing.T) {
	single := Cluster{members: threeNodes("").members[:1]}
	for _, c := range []struct {
		cluster    Cluster
		link, want string
	}{
		{threeNodes(""), "https://10.0.0.1:8200/ui/invitation#code", "operator public-url"},
		{threeNodes("https://public"), "https://10.0.0.2", "public URL is https://public"},
		{threeNodes("https://10.0.0.2"), "https://10.0.0.2", "operator public-url"},
		{threeNodes(""), "https://balancer", ""},
		{single, "https://10.0.0.1:8200", ""},
	} {
		got := c.cluster.OneNode(c.link)
		if !strings.Contains(got, c.want) || (got == "") != (c.want == "") || strings.Contains(got, "code") {
			t.Errorf("%s: got %q, want %q", c.link, got, c.want)
		}
	}
}
