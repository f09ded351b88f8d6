package tokencmd

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
)

// A token creation request has exactly the given options.
func TestTokenRequests(t *testing.T) {
	for _, test := range []struct {
		flags createFlags
		path  string
		want  map[string]any
	}{
		{createFlags{}, "auth/token/create", map[string]any{"no_default_policy": false, "renewable": true}},
		{createFlags{orphan: true, policies: []string{"a"}, ttl: time.Hour, uses: 3, metadata: []string{"k=v=w"}, notRenewable: true},
			"auth/token/create-orphan",
			map[string]any{"no_default_policy": false, "renewable": false, "policies": []string{"a"}, "ttl": "1h0m0s",
				"num_uses": uint64(3), "meta": map[string]string{"k": "v=w"}}},
		{createFlags{role: "r", kind: "batch", displayName: "d", period: time.Second, explicitMax: time.Minute}, "auth/token/create/r",
			map[string]any{"no_default_policy": false, "renewable": true, "no_parent": false, "type": "batch", "display_name": "d",
				"period": "1s", "explicit_max_ttl": "1m0s"}},
	} {
		path, got, err := test.flags.request()
		if err != nil || path != test.path {
			t.Errorf("%s: %v", path, err)
		}
		if d := cmp.Diff(test.want, got); d != "" {
			t.Errorf("%s: %s", path, d)
		}
	}
	for _, bad := range []createFlags{{ttl: -1}, {metadata: []string{"k"}}, {metadata: []string{"=v"}}, {metadata: []string{"k=1", "k=2"}}} {
		if _, _, err := bad.request(); exit.Code(err) != exit.Usage {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}

func TestWhoamiPrintsAllFieldsButTheTokenIntoAPipe(t *testing.T) {
	data := map[string]string{"auth/token/lookup-self": `{"id": "canary", "display_name": "ann", "policies": ["app"]}`}
	for terminal, want := range map[bool]string{
		true:  "name policies expires cluster",
		false: "name policies expires cluster display_name",
	} {
		_, out, err := clitest.Typed(t, data, func(inv *cli.Invocation) *cobra.Command {
			inv.Format = show.FormatTable
			inv.OutIsTerminal = terminal
			return WhoamiCommand(inv)
		}, "")
		var labels []string
		for line := range strings.Lines(out) {
			labels = append(labels, strings.Fields(line)[0])
		}
		if got := strings.Join(labels, " "); err != nil || got != want {
			t.Errorf("terminal %t: got %q and %v, want %q", terminal, got, err, want)
		}
	}
}
