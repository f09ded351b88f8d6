package reports_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// Usage follows moved mounts, including what was recorded at feature level 7. New mounts at the old paths inherit none of it.
func TestUsageFollowsMovedMounts(t *testing.T) {
	t.Parallel()
	f := coretest.Usage{Harness: coretest.New(t)}
	if _, err := f.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelPeople}}}); err != nil {
		t.Fatal(err)
	}
	const readAll = `path "+/data/app/*" { capabilities = ["read"] }`
	f.Write("sys/auth/approle", `{"type": "approle"}`)
	f.PutSecret("app/db", "s3cret")
	web := f.NewApp("web", readAll)
	f.NewApp("acme", readAll)
	f.Write("sys/partners/acme", `{"identity": "approle/acme", "paths": "secret/data/app/*", "until": "24h", "purpose": "audit", "sponsor": "ann"}`)
	f.Elapse(time.Second)
	f.ReadSecret(web, "app/db")
	f.ReadSecret(f.LoginApp("acme"), "app/db")
	f.FlushUsage()
	f.RaiseLevel()
	before := f.Snapshot()

	f.ReadSecret(web, "app/db") // still in the node's memory during the moves
	for _, move := range [][2]string{{"auth/approle", "auth/between"}, {"auth/between", "auth/apps"}, {"secret", "kv"}} {
		f.Write("sys/remount", fmt.Sprintf(`{"from": %q, "to": %q}`, move[0], move[1]))
	}
	f.Must(web, read, "kv/data/app/db", "")
	f.Write("sys/auth/approle", `{"type": "approle"}`)
	f.Write("sys/mounts/secret", `{"type": "kv", "options": {"version": "2"}}`)
	f.PutSecret("app/db", "s3cret")
	f.ReadSecret(f.NewApp("web", readAll), "app/db")
	f.FlushUsage()

	f.WantLines(coretest.Insight[insight.Detail](f, "secret/kv/app/db", ""), "apps/web web 3", "apps/acme acme 1", "!approle/")
	f.WantLines(coretest.Insight[insight.Detail](f, "secret/secret/app/db", ""), "approle/web web 1", "!apps/")
	f.WantLines(coretest.Insight[insight.Active](f, "active", ""), "apps/web", "approle/web", "!approle/acme", "!approle_")
	for who, want := range map[string]string{"apps/web": "kv/app/db", "approle/web": "secret/app/db"} {
		if i := coretest.Insight[insight.Identity](f, "identity/"+who, ""); i.Who != who || len(i.Paths.Rows) != 1 || i.Paths.Rows[0].Secret != want {
			t.Errorf("%s has read only %s, got %+v", who, want, i)
		}
	}
	coretest.WantText(t, coretest.DataJSON(t, f.Must(f.Root, read, "sys/partners/acme/report", "")), `"apps/acme"`, `"kv/data/app/db"`, `"times":1`)

	f.Restore(before)
	f.WantLines(coretest.Insight[insight.Detail](f, "secret/secret/app/db", ""), "approle/web", "approle/acme acme 1", "!apps/")
}

// After a move, an identity's usual secrets are not new to it, its baseline is not relearned, and its alerts have its current
// name.
func TestProfilesFollowMovedMounts(t *testing.T) {
	t.Parallel()
	g := coretest.NewAlerts(t)
	f, auth, mount := coretest.Usage{Harness: g.Harness}, "approle", "secret"
	f.Write("sys/auth/approle", `{"type": "approle"}`)
	f.NewApp("web", `path "+/data/app/*" { capabilities = ["read"] }`)
	const secrets = 12
	for i := range secrets {
		f.PutSecret(fmt.Sprint("app/", i), "s3cret")
	}
	day := func(address string) {
		c := core.Caller{Address: netip.MustParseAddr(address)}
		c.Token = redact.New(g.Must(c, write, "auth/"+auth+"/login", `{"role_id": "id-web"}`).Auth.Text)
		for i := range secrets {
			g.Must(c, read, fmt.Sprint(mount, "/data/app/", i), "")
		}
		g.RunJobs()
		g.Advance(coretest.Day)
		g.RunJobs()
		g.NewLeader(g.Pipeline)
	}
	for range 9 {
		day("10.1.2.3")
	}
	auth, mount = "apps", "kv"
	f.Write("sys/remount", `{"from": "auth/approle", "to": "auth/apps"}`)
	f.Write("sys/remount", `{"from": "secret", "to": "kv"}`)
	day("10.1.2.3")
	if len(g.OpenAlerts()) > 0 {
		t.Fatalf("the moves have raised %+v", g.OpenAlerts())
	}
	day("198.51.100.9")
	f.Write("sys/remount", `{"from": "auth/apps", "to": "auth/services"}`)
	if a := g.AlertFor("services/web", "network"); !strings.HasSuffix(a.Next, " services/web") || slices.Contains(a.Paths, "secret/app/0") {
		t.Errorf("got %+v", a)
	}
	f.Write("sys/alerts/id/1/acknowledge", `{"fine": true}`)
	g.RunJobs()
	coretest.WantText(t, coretest.DataJSON(t, g.Must(g.Root, read, "sys/alerts/usual/services/web", "")), "10.1.2.0/24", "198.51.100.0/24")
}

// A name need not be a valid path.
func TestUsageOfNamesThatAreNoPaths(t *testing.T) {
	t.Parallel()
	g, signer := coretest.NewAlerts(t), josetest.NewSigner("ES256", "k")
	g.Must(g.Root, write, "sys/auth/sso", `{"type": "jwt"}`)
	g.Must(g.Root, write, "auth/sso/config", fmt.Sprintf(`{"jwt_validation_pubkeys": [%q]}`, josetest.PEM(signer.Key.Public())))
	g.Must(g.Root, write, "auth/sso/role/r", `{"user_claim": "sub", "bound_audiences": "c"}`)
	for _, name := range []string{"spiffe://example.test/web", "https://example.test/", "..", "a/../b", "100%"} {
		jwt := signer.Token(t, map[string]any{"sub": name, "aud": "c", "iat": 1, "exp": int64(1) << 33})
		g.Must(core.Caller{}, write, "auth/sso/login", fmt.Sprintf(`{"role": "r", "jwt": %q}`, jwt))
		g.RunJobs()
		who := "sso/" + name
		if got := coretest.ReadAs[insight.Identity](g, insight.Find("identity").Path(who)).Who; got != who {
			t.Errorf("asked for %s, got %s", who, got)
		}
		g.Must(g.Root, read, "sys/alerts/usual/"+pathname.Escape(who), "")
	}
}

// The node loses its memory right after the response. Further requests cost no commit each, and a failed commit fails no read.
func TestHoneyAlertSurvivesItsNode(t *testing.T) {
	t.Parallel()
	g := coretest.NewAlerts(t)
	ann, bob, cat := g.NewUser("ann", ""), g.NewUser("bob", `, "token_policies": "default"`), g.NewUser("cat", "")
	g.Must(ann, read, "secret/data/prod/aws", "")
	g.MustFail(bob, read, "secret/data/prod/aws", "")
	index := g.Index()
	g.Must(ann, read, "secret/data/prod/aws", "")
	g.Must(ann, read, "secret/data/prod/db", "")
	if g.Index() != index {
		t.Error("a repeated or ordinary read was committed at once")
	}
	g.Pipeline = g.NewNode()
	g.NewLeader(g.Pipeline)
	g.Ledger.Reject = func(*fsm.Batch) error { return fsm.ErrNotDone }
	g.Must(cat, read, "secret/data/prod/aws", "")
	g.Ledger.Reject = nil
	g.RunJobs()
	for _, name := range []string{"ann", "bob", "cat"} {
		g.AlertFor("userpass/"+name, "honey")
	}
}
