package integration_test

import (
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A publisher is an engine that stores its own path, and whose route "url" keeps working at former paths.
type publisher struct{}

var urlPath = engine.Path{"url"}

func (publisher) Type() string    { return "publisher" }
func (publisher) Summary() string { return "for tests" }

func (publisher) Routes(map[string]string) ([]engine.Route, error) {
	type response struct {
		URL string `json:"url"`
	}
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "url", Open: true}, func(c *engine.Call, _ *struct{}) (*response, error) {
		out := &response{}
		_, err := engine.GetJSON(c, urlPath, &out.URL)
		return out, err
	}), engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "url", Writes: true}, func(c *engine.Call, q *response) (*struct{}, error) {
		return nil, engine.PutJSON(c, urlPath, q.URL)
	})}, nil
}

func (publisher) Manifest(map[string]string) manifest.Manifest {
	find := func(c *engine.Call, change manifest.Change) ([]manifest.Reference, error) {
		r := manifest.Reference{Kind: "URL", Path: "url", Detail: "is removed", Carried: true}
		var old string
		_, err := engine.GetJSON(c, urlPath, &old)
		if change.To != "" {
			r.Detail, r.Write = fmt.Sprintf("is rewritten from %q", old), func() error { return engine.PutJSON(c, urlPath, change.To) }
		}
		return []manifest.Reference{r}, err
	}
	return manifest.Manifest{Data: []manifest.Data{{Name: "the URL", Class: manifest.Content, Dir: urlPath}}, Paths: []manifest.Path{
		{Name: "stored URLs", Moved: find, Disabled: find},
		{Name: "published URLs", Serves: func(r *engine.Route) bool { return r.Open }, Disabled: func(*engine.Call, manifest.Change) ([]manifest.Reference, error) {
			return []manifest.Reference{{Kind: "clients", Path: "clients", Detail: "stop working"}}, nil
		}},
	}}
}

func newPublisher(t *testing.T, level uint64) cluster {
	c := cluster{coretest.Org{Harness: coretest.NewWith(t, map[string]engine.Backend{"publisher": publisher{},
		"agency": coretest.AccountEngine{External: coretest.NewExternal()}})}}
	if _, err := c.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: level}}}); err != nil {
		t.Fatal(err)
	}
	c.AdminWrite("sys/mounts/a", `{"type": "publisher"}`)
	return c
}

func (c cluster) preview(mount, to string, want ...string) {
	c.T.Helper()
	change := map[bool]string{true: "delete", false: "move"}[to == ""]
	got := c.send(read, "sys/controls/dependents", fmt.Sprintf(`{"mount": %q, "change": %q, "to": %q}`, mount, change, to))
	c.compare("the preview", c.findings(got, "controls"), want)
}

func TestWhatAManifestDeclaresIsCarriedOrNamed(t *testing.T) {
	c := newPublisher(t, fsm.FeatureLevel)
	const kept = "path a/: published URLs keep working there"
	c.preview("a", "b", "+URL a/url: is rewritten", "+"+kept)
	c.preview("a", "", "+URL a/url: is removed", "clients a/clients: stop working")
	c.move("a", "b", "is rewritten", kept)
	coretest.WantText(t, c.Field("b/url", "url"), "b/")
	c.move("b", "a", "is rewritten", "path b/: published URLs keep working")
	c.change(write, "sys/mounts/b/below", `{"type": "kv"}`, "path b/: published URLs no longer reach the mount that is now at a/")
	c.move("a", "c", "is rewritten", kept)
	c.move("secret", "a", "path a/: published URLs no longer reach")

	caller := c.CallerWith("mover", `path "sys/*" { capabilities = ["read", "sudo"] } path "c/url" { capabilities = ["deny"] }`)
	got := c.findings(c.Must(caller, read, "sys/controls/dependents", `{"mount": "c", "change": "delete"}`), "controls")
	c.compare("the preview", got, []string{"policy mover", "+URL (denied): it is affected", "stop working"})
}

// A move must conflict with a concurrent change of what it rewrites.
func TestAMoveGuardsTheRecordsOfItsOwnMount(t *testing.T) {
	c := newPublisher(t, fsm.FeatureLevel)
	c.Interleave(write, "a/url", `{"url": "by hand"}`)
	c.compare("the move", c.Must(c.Root, write, "sys/remount", `{"from": "a", "to": "b"}`).Warnings, []string{`is rewritten from "by hand"`, "keep working"})
}

func TestAPathThatIsNotRememberedIsNamed(t *testing.T) {
	c := newPublisher(t, fsm.FeatureLevel)
	c.AdminWrite("sys/mounts/leased", `{"type": "agency"}`)
	c.AdminWrite("sys/mounts/idle", `{"type": "agency"}`)
	c.Must(c.Root, write, "leased/creds/db", "{}")
	for _, mount := range []string{"a", "leased", "idle"} {
		for i, from := 1, mount; i <= 8; i, from = i+1, fmt.Sprint(mount, i) {
			c.AdminWrite("sys/remount", `{"from": %q, "to": "%s%d"}`, from, mount, i)
		}
	}
	c.preview("a8", "new", "is rewritten", "path a/: published URLs stop working there, because only the last eight paths are remembered", "+path a8/")
	c.move("leased8", "leased9") // its first path is also its usage id
	c.move("idle8", "idle9")
	c.preview("leased9", "new", "path leased1/: leases that were issued there do not follow")
	c.preview("idle9", "new")

	c = newPublisher(t, fsm.LevelRevocation)
	c.preview("a", "b", "+URL a/url: is rewritten", "path a/: published URLs stop working there, because a node runs an earlier release")
	got := c.findings(c.send(read, "sys/controls/dependents", `{"mount": "a", "change": "delete"}`), "controls")
	if want := "[URL a/url: is removed; check that, because a node runs an earlier release clients a/clients: stop working]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}
