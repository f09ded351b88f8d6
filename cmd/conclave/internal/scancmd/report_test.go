package scancmd

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/engine/findings"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/match"
)

// Each state is preserved from the store's response through the scan and its report into the inventory. Of several locations, the
// most severe is reported.
func TestStatesReachTheInventory(t *testing.T) {
	const old, grace, current = `{"mount":"kv/","path":"a","use":"old"}`, `{"mount":"kv/","path":"b","use":"grace"}`, `{"mount":"kv/","path":"c","use":"current"}`
	cases := map[secretloc.State]struct {
		answer string
		want   client.FindingStore
	}{
		secretloc.Unasked: {`{}`, client.FindingStore{}},
		secretloc.Unknown: {`{"asked":true}`, client.FindingStore{State: "none"}},
		secretloc.Kept:    {`{"asked":true,"kept":true}`, client.FindingStore{State: "current"}},
		secretloc.Old:     {`{"asked":true,"kept":true,"places":[` + old + `]}`, client.FindingStore{State: "old", Path: "kv/a"}},
		secretloc.Grace:   {`{"asked":true,"kept":true,"places":[` + grace + `,` + old + `]}`, client.FindingStore{State: "grace", Path: "kv/b"}},
		secretloc.Current: {`{"asked":true,"kept":true,"places":[` + old + `,` + current + `,` + grace + `]}`,
			client.FindingStore{State: "current", Path: "kv/c"}},
	}
	for _, state := range secretloc.States {
		var answer match.Answer
		if err := json.Unmarshal([]byte(cases[state].answer), &answer); err != nil {
			t.Fatalf("the answer for %q: %v", state, err)
		}
		f := &scan.Finding{Rule: "any", Place: scan.Place{Path: ".env"}, Store: standing(answer)}
		if f.Store.State != state {
			t.Errorf("the scan takes %q for %q", state, f.Store.State)
		}
		if got := throughInventory(t, reported(f)).Store; got != cases[state].want {
			t.Errorf("the inventory has %q as %+v, want %+v", state, got, cases[state].want)
		}
	}
}

// throughInventory reports a finding to an empty inventory, and reads it back.
func throughInventory(t *testing.T, f client.Finding) (back client.Finding) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	routes, err := findings.Backend{}.Routes(nil)
	must(err)
	store := enginetest.NewStore(time.Unix(1e9, 0))
	ask := func(verb engine.Verb, path string, body engine.Object) []byte {
		route, _ := engine.CompileRoutes(routes).Find(verb, path)
		request, err := route.Bind(engine.Input{Body: body})
		must(err)
		tx := store.Begin(enginetest.Mount)
		answer, err := route.Serve(&engine.Call{Tx: &enginetest.Probe{Tx: tx}}, request)
		must(err)
		must(tx.Commit())
		text, err := json.Marshal(answer.Data)
		must(err)
		return text
	}
	list, err := json.Marshal([]client.Finding{f})
	must(err)
	ask(engine.VerbWrite, "report/dir:shop", engine.Object{"findings": list})
	must(json.Unmarshal(ask(engine.VerbRead, "finding/dir:shop/"+f.ID, nil), &back))
	return back
}

func TestOnlyARevokedValueClosesItsFinding(t *testing.T) {
	old := secretloc.Place{Mount: "kv/", Path: "a", State: secretloc.Old}
	revoked := secretloc.Place{Mount: "database/", Path: "static-creds/a", State: secretloc.Old, Revoked: true}
	result := &scan.Result{All: []*scan.Finding{
		{Rule: "replaced", Kind: scan.KindPassword, Store: standing(match.Answer{Asked: true, Kept: true, Places: []secretloc.Place{old}})},
		{Rule: "revoked", Kind: scan.KindPassword, Store: standing(match.Answer{Asked: true, Kept: true, Places: []secretloc.Place{revoked, old}})},
	}}
	(&scan.Scanner{}).Judge(result)
	if len(result.Findings) != 1 || result.Findings[0].Rule != "replaced" || result.Closed != 1 || result.Known != 0 {
		t.Errorf("got %+v", result)
	}
	report := (&scanRequest{}).reports(result)[0]
	if len(report.findings) != 1 || report.findings[0].Rule != "replaced" || !report.complete {
		t.Errorf("the inventory gets %+v", report)
	}
}

func TestAdoptionNeitherReplacesVariablesNorWaitsForApproval(t *testing.T) {
	added := []environments.Difference{{Name: "A", Action: environments.Added}}
	for want, result := range map[int]environments.Result{
		exit.OK:       {Differences: added},
		exit.Conflict: {Differences: []environments.Difference{{Name: "A", Action: environments.Changed}}},
		exit.Denied:   {Differences: added, Needs: "1 approval"},
	} {
		if got := exit.Code((&adoptedVariables{}).check(result)); got != want {
			t.Errorf("%+v: got the exit code %d, want %d", result, got, want)
		}
	}
}
