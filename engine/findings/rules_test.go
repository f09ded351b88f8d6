package findings

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// desk serves requests on a store, as the caller named who, who may read what may says.
type desk struct {
	testing.TB
	Backend
	store *enginetest.Store
	may   func(path string) bool // nil: all
}

func newDesk(t testing.TB, b Backend) *desk {
	return &desk{TB: t, Backend: b, store: enginetest.NewStore(start)}
}

// rights are the transaction of a caller whose policies the test decides.
type rights struct {
	engine.Tx
	may func(path string) bool
}

func (r rights) May(path string, _ ...engine.Verb) bool { return r.may == nil || r.may(path) }
func (r rights) MaySudo(string) bool                    { return false }
func (r rights) MayBelow(string) bool                   { return false }

func try[Resp any](d *desk, verb engine.Verb, path string, body engine.Object) (*Resp, error) {
	d.Helper()
	routes, err := d.Routes(nil)
	if err != nil {
		d.Fatal(err)
	}
	path, query, _ := strings.Cut(path, "?")
	match, _ := engine.CompileRoutes(routes).Find(verb, path)
	if match.Route == nil {
		d.Fatalf("no route for %v %s", verb, path)
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		d.Fatal(err)
	}
	request, err := match.Bind(engine.Input{Body: body, Query: values})
	if err != nil {
		return nil, err
	}
	tx := d.store.Begin(enginetest.Mount)
	answer, err := match.Serve(&engine.Call{Tx: rights{tx, d.may}, Caller: engine.Caller{DisplayName: "scanner"}}, request)
	if err != nil {
		return nil, err
	}
	if err := tx.Commit(); err != nil {
		d.Fatal(err)
	}
	out, _ := answer.Data.(*Resp)
	return out, nil
}

func ask[Resp any](d *desk, verb engine.Verb, path string, body engine.Object) *Resp {
	d.Helper()
	out, err := try[Resp](d, verb, path, body)
	if err != nil {
		d.Fatalf("%v %s: %v", verb, path, err)
	}
	return out
}

func body(pairs ...string) engine.Object {
	o := engine.Object{}
	for i := 0; i < len(pairs); i += 2 {
		o[pairs[i]] = []byte(pairs[i+1])
	}
	return o
}

func (d *desk) report(source, took string, complete bool, ids ...string) *reportResponse {
	d.Helper()
	return ask[reportResponse](d, engine.VerbWrite, "report/"+source, body("findings", facts(ids...), "complete", fmt.Sprint(complete), "took", took))
}

func (d *desk) state(source, id string) string {
	d.Helper()
	return ask[finding](d, engine.VerbRead, "finding/"+source+"/"+id, nil).State
}

// Two scanners scan one source concurrently, one at an older commit. What the other has changed since the slow one began is
// preserved.
func TestTwoScannersAtOnce(t *testing.T) {
	d := newDesk(t, Backend{})
	d.report(shop, "0", true, one)
	d.store.Advance(time.Hour) // here both begin, and the slow one sees finding one, and not finding two
	d.store.Advance(time.Minute)
	d.report(shop, "60", true, two)
	d.store.Advance(time.Minute)
	if got := d.report(shop, "120", true, one); len(got.New)+len(got.Back)+got.Gone != 0 {
		t.Errorf("the slow scan changes %+v", got)
	}
	if a, b := d.state(shop, one), d.state(shop, two); a != stateGone || b != stateOpen {
		t.Errorf("after both, the cured finding is %s and the new one %s", a, b)
	}
	d.store.Advance(time.Minute)
	d.report(shop, "30", true, one)
	if a, b := d.state(shop, one), d.state(shop, two); a != stateOpen || b != stateGone {
		t.Errorf("after a newer scan, the finding that it saw is %s and the other %s", a, b)
	}
}

// An accepted finding that goes and comes back is still accepted. One that was being cured is open.
func TestComingBack(t *testing.T) {
	d := newDesk(t, Backend{})
	d.report(shop, "0", true, one, two)
	ask[finding](d, engine.VerbWrite, "finding/"+shop+"/"+one, body("state", `"accepted"`, "until", `"2026-02-01T00:00:00Z"`, "reason", `"a test key"`))
	ask[finding](d, engine.VerbWrite, "finding/"+shop+"/"+two, body("state", `"curing"`))
	d.store.Advance(time.Hour)
	d.report(shop, "0", true)
	d.store.Advance(time.Hour)
	if got := d.report(shop, "0", true, one, two); !slices.Equal(got.Back, []string{one, two}) || !slices.Equal(got.Accepted, []string{one}) {
		t.Errorf("the report that finds both again says %+v", got)
	}
	if a, b := d.state(shop, one), d.state(shop, two); a != stateAccepted || b != stateOpen {
		t.Errorf("the accepted finding is %s, the one that was being cured %s", a, b)
	}
	d.store.Advance(31 * 24 * time.Hour)
	if got := d.state(shop, one); got != stateOpen {
		t.Errorf("after its date the accepted finding is %s", got)
	}
}

// A caller who may read one source sees neither findings nor counts of the others.
func TestOneSourceAlone(t *testing.T) {
	d := newDesk(t, Backend{})
	d.report(shop, "0", true, one)
	d.report("git:github.com/acme/shop-internal", "0", true, one, two)
	d.may = func(path string) bool { return strings.HasPrefix(path, "finding/"+shop+"/") }
	found := ask[searchResponse](d, engine.VerbRead, "search", nil)
	if len(found.Findings) != 1 || found.Count != 1 || found.Findings[0].Source != shop {
		t.Errorf("the search shows %+v", found)
	}
	if sum := ask[summaryResponse](d, engine.VerbRead, "summary", nil); sum.Unsolved != 1 || len(sum.Sources) != 1 {
		t.Errorf("the summary counts %+v", sum)
	}
}

// Searches go on where the page before has ended, with the greatest risk first.
func TestSearchPages(t *testing.T) {
	d := newDesk(t, Backend{PageFindings: 7})
	want := map[string]bool{}
	for _, source := range []string{"a", "b/c"} {
		var all []string
		for i := range 60 {
			id := fmt.Sprintf("%08x", i*77)
			want[source+id] = true
			all = append(all, strings.Replace(fact(id), `"score":87,"word":"critical"`, fmt.Sprintf(`"score":%d`, i*i%101), 1))
		}
		ask[reportResponse](d, engine.VerbWrite, "report/"+source, body("findings", "["+strings.Join(all, ",")+"]"))
	}
	last, after := 100, ""
	for page := 0; page == 0 || after != ""; page++ {
		got := ask[searchResponse](d, engine.VerbRead, "search?limit=7&after="+url.QueryEscape(after), nil)
		if got.Count != 120 || len(got.Findings) == 0 {
			t.Fatalf("page %d has %d findings of %d", page, len(got.Findings), got.Count)
		}
		for _, f := range got.Findings {
			if f.Risk.Score > last || !want[f.Source+f.ID] {
				t.Errorf("%s of %s with score %d comes again, or behind %d", f.ID, f.Source, f.Risk.Score, last)
			}
			delete(want, f.Source+f.ID)
			last = f.Risk.Score
		}
		after = got.After
	}
	if len(want) > 0 {
		t.Errorf("%d findings were on no page", len(want))
	}
	if got := ask[searchResponse](d, engine.VerbRead, "search?id=0000004d", nil); got.Count != 2 {
		t.Errorf("an id finds %d findings in two sources", got.Count)
	}
}

// However reports are divided, and however findings lie in pages, what is there is what the last reports said.
func TestReportsAgainstModel(t *testing.T) {
	for seed := range testenv.Rounds(t, uint64(8)) {
		random := rand.New(rand.NewPCG(seed, 0))
		d := newDesk(t, Backend{PageFindings: 1 + random.IntN(9), PageBytes: 2000 + random.IntN(9000), CommitBytes: 1 + random.IntN(5000)})
		there, known := map[string]bool{}, map[string]bool{}
		id := func() string { return fmt.Sprintf("%08x", random.IntN(300)) }
		for range 20 {
			d.store.Advance(time.Hour)
			found := map[string]bool{}
			for range random.IntN(60) {
				found[id()] = true
			}
			o := body("complete", "false")
			if random.IntN(3) > 0 {
				after, through := "", ""
				if random.IntN(2) == 0 {
					after = id()
				}
				if random.IntN(2) == 0 {
					through = id()
				}
				outside := func(id string) bool { return id <= after || through != "" && id > through }
				maps.DeleteFunc(found, func(id string, _ bool) bool { return outside(id) })
				maps.DeleteFunc(there, func(id string, _ bool) bool { return !outside(id) })
				o = body("complete", "true", "after", `"`+after+`"`, "through", `"`+through+`"`)
			}
			o["findings"] = []byte(facts(slices.Collect(maps.Keys(found))...))
			fresh, want := 0, 0
			for id := range found {
				if !known[id] {
					want++
				}
				there[id], known[id] = true, true
			}
			for more := true; more; {
				got := ask[reportResponse](d, engine.VerbWrite, "report/"+shop, o)
				fresh, more = fresh+len(got.New), got.After != ""
				o["after"] = []byte(`"` + got.After + `"`)
			}
			if fresh != want {
				t.Fatalf("seed %d: %d findings are new, want %d", seed, fresh, want)
			}
			got := map[string]bool{}
			for _, f := range ask[searchResponse](d, engine.VerbRead, "search?limit=1000", nil).Findings {
				got[f.ID] = true
			}
			if !maps.Equal(got, there) {
				t.Fatalf("seed %d: %d findings are there, want %d", seed, len(got), len(there))
			}
		}
		for range 3 { // the handler asks to run again, and core does that
			ask[struct{}](d, engine.VerbDelete, "sources/"+shop, nil)
		}
		if names, _, err := d.store.Begin(enginetest.Mount).Records(nil, "", 10); err != nil || len(names) > 0 {
			t.Errorf("seed %d: after the source was forgotten there is still %q %v", seed, names, err)
		}
	}
}

// The numbers for metrics are those of a search, also after an acceptance has ended without any write.
func TestExposure(t *testing.T) {
	d := newDesk(t, Backend{PageFindings: 2})
	d.report(shop, "0", true, one, two, "cccccccc03")
	d.store.Advance(time.Hour)
	d.report("image:shop", "0", true, one)
	d.report(shop, "0", true, one, two)
	ask[finding](d, engine.VerbWrite, "finding/"+shop+"/"+one, body("state", `"accepted"`, "until", `"2026-02-01T00:00:00Z"`, "reason", `"a test key"`))
	ask[finding](d, engine.VerbWrite, "finding/"+shop+"/"+two, body("state", `"accepted"`, "until", `"2026-03-01T00:00:00Z"`, "reason", `"a test key"`))
	for _, want := range []struct {
		wait   time.Duration
		open   int
		oldest time.Time
	}{{0, 1, start.Add(time.Hour)}, {31 * 24 * time.Hour, 2, start}, {31 * 24 * time.Hour, 3, start}} {
		d.store.Advance(want.wait)
		got, err := d.Exposure(&engine.Call{Tx: d.store.Begin(enginetest.Mount)})
		if err != nil || got.Risks["critical"] != want.open || got.Risks["low"] != 0 || !got.Oldest.Equal(want.oldest) {
			t.Errorf("after %v more there are %+v, %v; want %d since %v", want.wait, got, err, want.open, want.oldest)
		}
	}
}

// A scan that finds the same as before writes no finding again, however many there are.
func TestSameAgainCostsNothing(t *testing.T) {
	d := newDesk(t, Backend{})
	ids := make([]string, 1000)
	for i := range ids {
		ids[i] = fmt.Sprintf("%08x", i)
	}
	d.report(shop, "0", true, ids...)
	p := &enginetest.Probe{Tx: d.store.Begin(enginetest.Mount)}
	var again reported
	if err := again.UnmarshalJSON([]byte(facts(ids...))); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Backend.report(&engine.Call{Tx: p}, &reportRequest{Source: shop, Findings: again, Complete: true}); err != nil {
		t.Fatal(err)
	}
	if len(p.Staged) != 1 || !strings.HasPrefix(p.Staged[0].Path, dirSources+"/") || len(p.Staged[0].Value) > 2000 {
		t.Errorf("the same scan again stages %d records, the first at %s with %d bytes", len(p.Staged), p.Staged[0].Path, len(p.Staged[0].Value))
	}
}

// Records of format 1 are read forever. These are as the first release with this engine wrote them.
func TestFormat1(t *testing.T) {
	d := newDesk(t, Backend{})
	tx := d.store.Begin(enginetest.Mount)
	for path, text := range map[string]string{
		"source/git:shop": `{"scanned":"2025-12-01T00:00:00Z","by":"scanner","next":1,"pages":[{"page":0,"from":"aaaaaaaa01","tally":{"there":1,"open":{"critical":1},"oldest":"2025-11-01T00:00:00Z"}}]}`,
		"page/0/git:shop": `[{"id":"aaaaaaaa01","fingerprint":"0011223344556677","rule":"github-pat","title":"GitHub ` +
			`token","kind":"token","confidence":"high","masked":"ghp_****7Q8R",` +
			`"place":{"path":"prod.env","line":12,"commit":"5fb0e1c2","author":"Ann","date":"2025-10-01T00:00:00Z","layer":"l","origin":"history","past":true},"times":2,` +
			`"risk":{"score":87,"word":"critical","why":"It is valid."},"store":{"state":"current","path":"secret/shop","field":"token","version":3},` +
			`"first_seen":"2025-10-01T00:00:00Z","came_back":"2025-11-01T00:00:00Z","state":"accepted","accepted_until":"2025-12-24T00:00:00Z","owner":"ann",` +
			`"changes":[{"time":"2025-11-02T00:00:00Z","who":"ann","state":"accepted","accepted_until":"2025-12-24T00:00:00Z","owner":"ann","reason":"a test"}]}]`,
	} {
		if err := tx.PutRecord(strings.Split(path, "/"), append([]byte{1}, text...)); err != nil {
			t.Fatal(err)
		}
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	got := ask[finding](d, engine.VerbRead, "finding/git:shop/aaaaaaaa01", nil)
	until := time.Date(2025, 12, 24, 0, 0, 0, 0, time.UTC)
	owner := "ann"
	want := &finding{
		ID: "aaaaaaaa01", Fingerprint: "0011223344556677", Rule: "github-pat", Title: "GitHub token", Kind: "token",
		Confidence: "high", Masked: "ghp_****7Q8R", Source: "git:shop",
		Place: Place{Path: "prod.env", Line: 12, Commit: "5fb0e1c2", Author: "Ann", Date: "2025-10-01T00:00:00Z",
			Layer: "l", Origin: "history", Past: true}, Times: 2,
		Risk: Risk{Score: 87, Word: "critical", Why: "It is valid."}, Store: secretloc.Note{State: "current",
			Path: "secret/shop", Field: "token", Version: 3},
		First: time.Date(2025, 10, 1, 0, 0, 0, 0, time.UTC), Back: time.Date(2025, 11, 1, 0, 0, 0, 0, time.UTC), State: stateOpen, Owner: "ann",
		Changes: []change{{Time: time.Date(2025, 11, 2, 0, 0, 0, 0, time.UTC), Who: "ann", State: stateAccepted, Until: until, Owner: &owner, Why: "a test"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if sum := ask[summaryResponse](d, engine.VerbRead, "summary", nil); sum.Unsolved != 1 || sum.Sources[0].Scanned.IsZero() {
		t.Errorf("the summary is %+v", sum)
	}
}

// A report that is too large is rejected before it is read, and a source that is too large when it grows.
func TestLimits(t *testing.T) {
	d := newDesk(t, Backend{PageFindings: 1, CommitBytes: 1 << 30})
	report := func(findings string) string {
		_, err := try[reportResponse](d, engine.VerbWrite, "report/"+shop, body("findings", findings))
		return fmt.Sprint(err)
	}
	for want, findings := range map[string]string{
		"more than 1000 elements": facts(ids(0, 1001)...),
		"more than 1048576":       "[" + strings.Repeat(" ", 1<<20) + "]",
	} {
		if got := report(findings); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if got := report(facts(ids(0, maxPages)...)); got != "<nil>" {
		t.Fatal(got)
	}
	if got := report(facts(ids(maxPages, 1)...)); !strings.Contains(got, "too many findings") {
		t.Errorf("one page too many: %s", got)
	}
}
