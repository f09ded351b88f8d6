package integration_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// sixfold is an engine that counts how often its routes are built.
type sixfold struct{ made *atomic.Int64 }

func (sixfold) Type() string    { return "sixfold" }
func (sixfold) Summary() string { return "an engine for tests" }

func (s sixfold) Routes(options map[string]string) ([]engine.Route, error) {
	s.made.Add(1)
	return []engine.Route{engine.NewRoute(engine.Route{Verb: read, Path: "option", Summary: "Tell an option"},
		func(*engine.Call, *struct{}) (*engine.Object, error) {
			return &engine.Object{"is": []byte(fmt.Sprintf("%q", options["o"]))}, nil
		})}, nil
}

// All mounts are in one record. Concurrent changes on one node are serialized, so that none has to be retried.
func TestMountsAreMadeInTurn(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, read, "sys/mounts", "") // from then on the node knows its routes before a request runs
	var proposed atomic.Int64
	o.Ledger.Reject = func(*fsm.Batch) error { proposed.Add(1); return nil }
	var all sync.WaitGroup
	for i := range 20 {
		all.Go(func() { o.Must(o.Root, write, fmt.Sprintf("sys/mounts/m%d", i), `{"type": "kv"}`) })
	}
	all.Wait()
	if n := proposed.Load(); n != 20 {
		t.Errorf("20 mounts took %d batches", n)
	}
}

// An unknown kv option is stored, for programs that send it, with a warning that it has no effect.
func TestUnknownOptionOfAMount(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for _, c := range []struct {
		path, body string
		warnings   int
	}{
		{"sys/mounts/a", `{"type": "kv", "options": {"version": "2", "vresion": "2"}}`, 1},
		{"sys/mounts/b", `{"type": "kv-v2", "options": {"match": "off"}}`, 0},
		{"sys/mounts/b/tune", `{"options": {"nonsense": "1"}}`, 1},
	} {
		if got := o.Must(o.Root, write, c.path, c.body).Warnings; len(got) != c.warnings {
			t.Errorf("%s %s: got the warnings %q, want %d", c.path, c.body, got, c.warnings)
		}
	}
}

// Mounts of one type with the same options share their routes, and no others do.
func TestMountsShareRoutes(t *testing.T) {
	t.Parallel()
	made := &atomic.Int64{}
	o := coretest.NewWith(t, map[string]engine.Backend{"sixfold": sixfold{made}})
	for i := range 6 {
		o.Must(o.Root, write, fmt.Sprintf("sys/mounts/m%d", i), fmt.Sprintf(`{"type": "sixfold", "options": {"o": "%d"}}`, i/3))
	}
	for i := range 6 {
		if got := coretest.Data(t, o.Must(o.Root, read, fmt.Sprintf("m%d/option", i), ""))["is"]; got != fmt.Sprint(i/3) {
			t.Errorf("m%d has the option %v", i, got)
		}
	}
	o.Must(o.Root, write, "sys/mounts/m0/tune", `{"options": {"o": "x"}}`)
	// each of seven changes is checked, and three kinds are compiled
	if got := coretest.Data(t, o.Must(o.Root, read, "m0/option", ""))["is"]; got != "x" || made.Load() > 11 {
		t.Errorf("tuned, it has the option %v; routes were made %d times", got, made.Load())
	}
}

// An unauthenticated caller sees only the mounts that are listed for it, and only what it needs to log in.
func TestMountsForStrangers(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.Must(o.Root, write, "sys/auth/front", `{"type": "userpass", "description": "for people", "config": {"listing_visibility": "unauth"}}`)
	o.Must(o.Root, write, "sys/auth/back", `{"type": "userpass"}`)
	shown := coretest.Data(t, o.Must(coretest.CallerAt("192.0.2.1"), read, "sys/internal/ui/mounts", ""))
	logins := shown["auth"].(map[string]any)
	front, _ := logins["front/"].(map[string]any)
	if len(logins) != 1 || len(shown["secret"].(map[string]any)) != 0 || front["description"] != "for people" ||
		front["accessor"] != "" || front["uuid"] != "" {
		t.Errorf("a stranger sees %v", shown)
	}
	if all := coretest.Data(t, o.Must(o.Root, read, "sys/internal/ui/mounts", ""))["auth"].(map[string]any); len(all) != 3 ||
		all["front/"].(map[string]any)["accessor"] == "" {
		t.Errorf("root sees %v", all)
	}
	if _, err := o.Send(core.Caller{Token: redact.New([]byte("hvs.wrong"))}, read, "sys/internal/ui/mounts", ""); err == nil {
		t.Error("a token that is none is answered")
	}
	if _, err := o.Send(coretest.CallerAt("192.0.2.1"), read, "sys/internal/ui/mounts/auth/front", ""); err == nil {
		t.Error("a stranger is told about a mount by its name")
	}
}

// A lagging node has not seen that a mount was recreated. It rejects no write because of that; reads wait until it has caught up.
func TestLaggingNodeFindsNewMounts(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for path, body := range map[string]string{"again/data/x": `{"data": {"k": "v"}}`, "sys/mounts/again/tune": `{"description": "d"}`} {
		o.Must(o.Root, engine.VerbDelete, "sys/mounts/again", "")
		before, err := o.State().View()
		if err != nil {
			t.Fatal(err)
		}
		o.Must(o.Root, write, "sys/mounts/again", `{"type": "kv", "options": {"version": "2"}}`)
		o.Must(o.Root, write, "again/data/x", `{"data": {"k": "v"}}`)
		o.State().Stale(before)
		if _, err := o.Send(o.Root, write, path, body); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
}
