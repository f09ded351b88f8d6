package reports_test

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/internal/feature/insight/reports"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Reads write nothing, and each is counted once, whichever node served it and whatever a commit's outcome.
func TestUsesAreCountedOnce(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret-1")
	f.PutSecret("other", "s3cret-2")
	web, other := f.NewApp("web", coretest.ReadAppPolicy), f.NewNode()
	before := f.Index()
	for range 3 {
		f.ReadSecret(web, "app/db")
	}
	f.MustFail(web, engine.VerbRead, "secret/data/other", "")
	if _, err := other.Serve(t.Context(), web, core.Request{Verb: engine.VerbRead, Path: "secret/data/app/db"}); err != nil || f.Index() != before {
		t.Fatalf("%v; reads have moved the index from %d to %d", err, before, f.Index())
	}
	if err := f.Pipeline.CommitUses(t.Context(), f.Now(), usage.InTurn); err != nil {
		t.Fatal(err)
	}
	var piece *usage.Piece
	err := f.Pipeline.Look(t.Context(), func(tx *upkeep.Tx) (err error) { piece, err = usage.Oldest(tx.Tx, nil); return err })
	f.FlushUsage()
	// A deposed leader aggregates the same chunk again.
	if err != nil {
		t.Fatal(err)
	}
	if err := other.Commit(t.Context(), func(tx *upkeep.Tx) error { return usage.Fold(tx.Tx, piece) }); err != nil {
		t.Fatal(err)
	}
	f.Elapse(coretest.Day)
	f.ReadSecret(web, "app/db")
	f.FlushUsage()
	latest := f.Now()
	f.FlushUsage(other) // it was down for a day
	r := coretest.Insight[insight.Detail](f, "secret/app/db", "").Readers.Rows
	if len(r) != 1 || r[0].Who != "approle/web" || r[0].Times != 5 || latest.Sub(r[0].Last) > time.Minute || latest.Sub(r[0].First) < coretest.Day {
		t.Errorf("at %v the readers are %+v", latest, r)
	}
	if r := coretest.Insight[insight.Detail](f, "secret/secret/data/other", "").Readers; r.Total != 0 {
		t.Errorf("a refusal counts as a read: %+v", r)
	}
}

// A node that cannot commit keeps its usage records, and after an unknown outcome it counts none twice.
func TestUsesOfAFailedCommit(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret-1")
	web := f.NewApp("web", coretest.ReadAppPolicy)
	f.ReadSecret(web, "app/db")
	f.DiskErr = fmt.Errorf("the disk is full")
	if f.Pipeline.CommitUses(t.Context(), f.Now(), usage.InTurn) == nil {
		t.Fatal("uses are written to a full disk")
	}
	f.DiskErr = nil
	f.LoseResponse(fsm.OpPutRecord)
	if f.Pipeline.CommitUses(t.Context(), f.Now(), usage.InTurn) == nil {
		t.Fatal("the answer was not lost")
	}
	f.FlushUsage()
	if r := coretest.Insight[insight.Detail](f, "secret/app/db", "").Readers.Rows; len(r) != 1 || r[0].Times != 1 {
		t.Errorf("the readers are %+v", r)
	}
}

// Reading the metadata of many secrets, as an export does, creates no record for each.
func TestMetadataHasNoReaders(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret-1")
	web := f.NewApp("web", `path "secret/*" { capabilities = ["read"] }`)
	f.ReadSecret(web, "app/db")
	if _, err := f.Pipeline.Serve(t.Context(), web, core.Request{Verb: engine.VerbRead, Path: "secret/metadata/app/db"}); err != nil {
		t.Fatal(err)
	}
	if err := f.Pipeline.CommitUses(t.Context(), f.Now(), usage.InTurn); err != nil {
		t.Fatal(err)
	}
	var piece *usage.Piece
	if err := f.Pipeline.Look(t.Context(), func(tx *upkeep.Tx) (err error) { piece, err = usage.Oldest(tx.Tx, nil); return err }); err != nil {
		t.Fatal(err)
	}
	if given := slices.DeleteFunc(piece.Uses, func(u usage.Use) bool { return !u.Gave() }); len(given) != 1 || given[0].Path != "secret/data/app/db" {
		t.Errorf("these count as reads of secrets: %+v", given)
	}
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Identity](f, "identity/web", ""), "secret/metadata/app/db")
}

func TestWhatBreaks(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret-1")
	f.PutSecret("old/db", "s3cret-1")
	f.PutSecret("app/key", "s3cret-2")
	f.Write("sys/insight/owners/app", `{"owner": "team-a"}`)
	f.ReadSecret(f.NewApp("gone", coretest.ReadAppPolicy), "app/db")
	f.Elapse(31 * coretest.Day)
	f.ReadSecret(f.NewApp("batch", coretest.ReadAppPolicy), "app/db")
	watcher, poller := f.NewApp("watcher", coretest.ReadAppPolicy), f.NewApp("poller", coretest.ReadAppPolicy)
	f.Watch(watcher, "secret/data/app/db", 0).Next()
	f.ReadSecret(watcher, "app/db")
	for range 6 {
		f.Elapse(5 * time.Minute)
		f.ReadSecret(poller, "app/db")
	}
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Detail](f, "secret/app/db", ""), "owner team-a", "age 31 days", "by approle/poller",
		"3 readers in the last month: 1 will get a new value immediately, 1 at the next read, and 1 only after a restart", "about every 5 minutes",
		"approle/gone gone 1 31 days ago 1 1 gone 10.1.2.0/24 it has not read for a month", "secret/old/db password", "!host")
	f.WantLines(coretest.Insight[insight.Copies](f, "copies", ""), "2 secret/app/db#password, secret/old/db#password", "!app/key")
	f.PutSecret("app/key", "s3cret-3")
	f.WantLines(coretest.Insight[insight.Secrets](f, "old", `{"for": "30d"}`), "secret/app/db 31 days none team-a", "secret/old/db", "!app/key")
	f.WantLines(coretest.Insight[insight.Secrets](f, "old", `{"below": "secret/app/"}`), "secret/app/db", "app/key", "!old/db")
	f.WantLines(coretest.Insight[insight.Summary](f, "summary", ""), "stored secrets 3", "older than 30 days 2", "without an owner 1", "duplicated secrets 2")
}

// Exactly the identities that are reported as able to read can read.
func TestWhoCanRead(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/web", "s3cret-1")
	accessor := accessorOf(f, "approle/")
	own := `path "secret/data/app/{{identity.entity.aliases.` + accessor + `.metadata.role_name}}" { capabilities = ["read"] }`
	callers := map[string]core.Caller{}
	for name, rules := range map[string]string{"all": coretest.ReadAppPolicy, "web": own, "api": own, "member": `path "x" { capabilities = ["read"] }`,
		"barred": coretest.ReadAppPolicy, "left": coretest.ReadAppPolicy, "stale": coretest.ReadAppPolicy,
		"denied": coretest.ReadAppPolicy + `path "secret/+/app/web" { capabilities = ["read"] } path "secret/data/app/w*" { capabilities = ["deny"] }`,
		"why":    `path "secret/*" { capabilities = ["read"], required_reason = true }`} {
		callers[name] = f.NewApp(name, rules)
	}
	f.PutPolicy("no", `path "secret/data/app/web" { capabilities = ["deny"] }`)
	f.Write("identity/group/name/readers", `{"policies": "all", "add_entities": "approle/id-member"}`)
	f.Write("identity/group/name/never", `{"policies": "no", "add_entities": "approle/id-barred"}`)
	f.Write("sys/identity/off/left", "")
	f.Write("auth/approle/role/stale", `{"token_policies": "member"}`) // its token keeps the old policy
	f.CreateToken(`{"policies": ["all"], "display_name": "ci"}`)
	f.ReadSecret(callers["all"], "app/web")
	f.FlushUsage()
	a := coretest.Insight[insight.Access](f, "access/app/web", "")
	for name, c := range callers {
		c.Reason = "a test"
		_, err := f.Send(c, engine.VerbRead, "secret/data/app/web", "")
		if said := slices.ContainsFunc(a.Holders.Rows, func(h insight.Holder) bool { return h.Who == "approle/"+name }); said != (err == nil) {
			t.Errorf("%s: said to read: %t, but it gets %v", name, said, err)
		}
	}
	f.WantLines(a, "approle/all application read all secret/data/app/* 0 seconds ago", "approle/why application read with a reason", "readers group read all",
		"approle/stale 1 token read stale", "token/ci 1 token", "token/root 1 token read root", "!never")
	f.PutPolicy("all", `path "x" { capabilities = ["read"] }`)
	f.WantLines(coretest.Insight[insight.Access](f, "access/secret/data/app/web", ""), "!approle/all", "!readers", "approle/why")
	f.WantLines(coretest.Insight[insight.Access](f, "access/app/api", ""), "There is no secret at secret/data/app/api", "approle/api", "!approle/web")
	_, err := f.Send(callers["why"], engine.VerbRead, "sys/insight/access/app/web", "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
}

// Pages of any size give the same list, and the rows of one name stay together.
func TestHoldersComeInPages(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	for _, name := range []string{"e", "b", "d", "a", "c"} {
		f.NewApp(name, coretest.ReadAppPolicy)
	}
	f.Write("auth/approle/role/b", `{"token_policies": "e,default,a"}`) // its token keeps the old policy
	f.Write("identity/group/name/all", `{"policies": "d"}`)
	want := []string{"all group [d]", "approle/a application [a default]", "approle/b 1 token [b default]", "approle/b application [a default e]",
		"approle/c application [c default]", "approle/d application [d default]", "approle/e application [default e]", "token/root 1 token [root]"}
	for limit := 1; limit <= len(want); limit++ {
		var got []string
		for page := (&insight.Holders{}); got == nil || page.Next != ""; {
			page = coretest.Insight[insight.Holders](f, "holders", fmt.Sprintf(`{"limit": %d, "after": %q}`, limit, page.Next))
			if left := len(want) - len(got); page.Holders.Total != left {
				t.Fatalf("pages of %d: %d rows are left, and it says %d: %v", limit, left, page.Holders.Total, page.Holders.Rows)
			}
			for _, h := range page.Holders.Rows {
				got = append(got, fmt.Sprint(h.Who, " ", h.Kind, " ", h.Policies))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("pages of %d: %q", limit, got)
		}
	}
}

func accessorOf(f coretest.Usage, login string) string {
	raw, err := engine.MarshalJSON(f.Must(f.Root, engine.VerbRead, "sys/auth/"+login, "").Data)
	var mount struct{ Accessor string }
	if err != nil {
		f.T.Fatal(err)
	}
	if err := json.Unmarshal(raw, &mount); err != nil {
		f.T.Fatal(err)
	}
	return mount.Accessor
}

func TestUnusedAndBroad(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	for i := range 12 {
		f.PutSecret(fmt.Sprint("app/", i), fmt.Sprint("s3cret-", i))
	}
	f.NewApp("idle", coretest.ReadAppPolicy)
	f.ReadSecret(
		f.NewApp("web", coretest.ReadAppPolicy+`path "sys/mounts" { capabilities = ["read"] } path "secret/data/old/*" { capabilities = ["read"] }`), "app/0")
	f.Elapse(coretest.Day)
	f.WantLines(coretest.Insight[insight.Unused](f, "unused", ""), "nothing can count as unused yet", "!approle/idle", "!secret/app")
	f.Elapse(90 * coretest.Day)
	web := f.LoginApp("web")
	web.Address = netip.MustParseAddr("203.0.113.9")
	f.ReadSecret(web, "app/1")
	f.Must(web, engine.VerbRead, "sys/mounts", "")
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Unused](f, "unused", ""), "idle secret/data/app/* 1", "web secret/data/old/*", "!web secret/data/app", "!sys/mounts",
		"approle/idle application", "!approle/web application", "secret/app/0", "!secret/app/1 ")
	f.WantLines(coretest.Insight[insight.Broad](f, "broad", ""), "approle/web 12 1", "!idle")
	f.WantLines(coretest.Insight[insight.Outside](f, "outside", ""), "approle/web 203.0.113.0/24", "!10.1.2")
	f.WantLines(coretest.Insight[insight.Outside](f, "outside", `{"inside": "203.0.0.0/16"}`), "!approle/web")
	f.LoginApp("web")
	f.WantLines(coretest.Insight[insight.Piles](f, "piles", ""), "approle/web 2 2")

	f.PutPolicy("web", coretest.Insight[insight.Identity](f, "identity/web", "").Narrower)
	f.ReadSecret(web, "app/1")
	f.Must(web, engine.VerbRead, "sys/mounts", "")
	f.MustFail(web, engine.VerbRead, "secret/data/app/0", "")
	f.WantLines(coretest.Insight[insight.Broad](f, "broad", ""), "!approle/web")

	f.Elapse(usage.Memory + coretest.Day)
	if err := (reports.Keeper{Cluster: f.Pipeline, Now: f.Now}).Forget(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Send(f.Root, engine.VerbRead, "sys/insight/identity/approle/web", ""); err == nil ||
		coretest.Insight[insight.Detail](f, "secret/app/1", "").Readers.Total > 0 {
		t.Error("old uses are not forgotten")
	}
}

// A large cluster responds from the leader's survey, and an identity with many paths takes bounded space.
func TestLargeClusterIsSurveyed(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	web := f.NewApp("web", coretest.ReadAppPolicy)
	for i := range 2100 {
		f.PutSecret(fmt.Sprint("app/", i), fmt.Sprint("s3cret-", i/2))
		f.ReadSecret(web, fmt.Sprint("app/", i))
		f.Advance(time.Second)
	}
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Secrets](f, "old", ""), "first inventory scan has not finished")
	keeper := reports.Keeper{Cluster: f.Pipeline, Now: f.Now}
	survey := func() {
		f.Write("sys/insight/survey", "")
		if _, err := keeper.Step(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	survey()
	f.WantLines(coretest.Insight[insight.Secrets](f, "old", `{"limit": 2}`), "first 2 of 2100", "secret/app/0 ", "secret/app/1 ", "from an inventory scan")
	f.WantLines(coretest.Insight[insight.Copies](f, "copies", ""), "first 100 of 1050")
	f.WantLines(coretest.Insight[insight.Identity](f, "identity/approle/web", ""), "first 1000 of at least 1000", "more paths than are recorded")
	f.PutSecret("app/0", "s3cret-new")
	survey()
	f.WantLines(coretest.Insight[insight.Secrets](f, "old", `{"limit": 2}`), "!secret/app/0 ", "secret/app/2 ")
	before := f.Index()
	if _, err := keeper.Step(t.Context()); err != nil || f.Index() != before {
		t.Errorf("a survey that is not due: %v", err)
	}
}

// Partners and temporary policies are shown until they expire; the policies of a partner's role never are.
func TestWhoCanReadForATime(t *testing.T) {
	t.Parallel()
	f := coretest.NewPartners(t)
	f.NewApp("acme", `path "secret/*" { capabilities = ["read"] }`)
	f.AddPartner("acme", `, "identity": "approle/acme"`)
	f.WantLines(coretest.Insight[insight.Access](f.Usage, "access/acme/key", ""), "approle/acme partner acme read until", "!application")
	f.WantLines(coretest.Insight[insight.Access](f.Usage, "access/ours", ""), "!acme")
	f.WantLines(coretest.Insight[insight.Outside](f.Usage, "outside", ""), "acme approle/acme")
	f.Elapse(time.Hour)
	f.WantLines(coretest.Insight[insight.Access](f.Usage, "access/acme/key", ""), "!approle/acme")

	b := coretest.NewApprovals(t)
	o := coretest.Usage{Harness: b.Harness}
	b.AdminWrite("sys/control-group/offers/b", `{"approvers": "judges"}`)
	b.Approve(b.RequestAccess("1h"), b.Bob, b.Cat)
	o.WantLines(coretest.Insight[insight.Access](o, "access/b", ""), "/ann approved for a time read until")
	o.Elapse(2 * time.Hour)
	o.WantLines(coretest.Insight[insight.Access](o, "access/b", ""), "!/ann")
}

// The journal advances even if a chunk changes more than one batch can hold. The chunk counts once, and observers see it once.
func TestLargeRecordsDoNotBlockTheJournal(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	const identities = 24 // of a MiB each
	seen := map[string]int{}
	fold := func(uses []usage.Use) {
		t.Helper()
		for n := 0; len(uses) > 0; uses = uses[n:] {
			n = usage.Cut(uses)
			err := f.Pipeline.Commit(t.Context(), func(tx *upkeep.Tx) error { return usage.Append(tx.Tx, uses[:n], f.Now()) })
			if err != nil {
				t.Fatal(err)
			}
			if err := duties.Fold(t.Context(), f.Pipeline, func(_ context.Context, p *usage.Piece) error { seen[p.ID]++; return nil }); err != nil {
				t.Fatal(err)
			}
		}
	}
	var small, large []usage.Use
	for i := range identities {
		use := usage.Use{Who: fmt.Sprint("approle/", i), Operation: usage.Read, Mount: "m", Path: "a", Last: f.Now(), Times: 1}
		small = append(small, use)
		use.Path, use.Operation = strings.Repeat("x", 1<<20), "list"
		large = append(large, use)
	}
	fold(large)
	fold(small)
	err := f.Pipeline.Look(t.Context(), func(tx *upkeep.Tx) error {
		readers, err := usage.ReadersOf(tx.Tx, "m", "a")
		if len(readers.List) != identities || slices.ContainsFunc(readers.List, func(r usage.Reader) bool { return r.Times != 1 }) {
			t.Errorf("the readers are %+v", readers.List)
		}
		if err != nil {
			return err
		}
		return usage.Identities().Each(tx.Tx, func(i *usage.Identity) error {
			if strings.HasPrefix(i.Who, "approle/") && len(i.Paths) != 2 {
				t.Errorf("%s has %d paths", i.Who, len(i.Paths))
			}
			return nil
		})
	})
	if err != nil || slices.Max(slices.Collect(maps.Values(seen))) != 1 {
		t.Errorf("%v; the pieces were seen so often: %v", err, seen)
	}
}

// A node caches the name of a token's holder, but not across a move of its auth method.
func TestBearersFollowTheirLogin(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	f.PutSecret("app/db", "s3cret")
	web := f.NewApp("web", coretest.ReadAppPolicy)
	f.ReadSecret(web, "app/db")
	f.Write("sys/remount", `{"from": "auth/approle", "to": "auth/machines"}`)
	f.ReadSecret(web, "app/db")
	f.FlushUsage()
	f.WantLines(coretest.Insight[insight.Detail](f, "secret/app/db", ""), "!approle/web", "machines/web")
}
