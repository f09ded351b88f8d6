package people_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/fsm"
)

// The 10,000th group works, and the next is rejected. The others are stored in bulk, because each request reads all groups.
func TestLastGroupWithinTheLimit(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	for batch := range 3 {
		var groups []*people.Group
		for i := range 3333 {
			name := fmt.Sprint("g", batch, "-", i)
			groups = append(groups, &people.Group{ID: name, Name: name})
		}
		if err := f.Pipeline.Commit(t.Context(), func(tx *upkeep.Tx) error { return tx.Leases.Tokens.Rights.People.SaveGroup(groups...) }); err != nil {
			t.Fatal(err)
		}
	}
	f.AdminWrite("identity/group/name/last", `{"policies": "a", "add_entities": "userpass/ann"}`)
	f.WantReadable(f.LoginAnn(), "a")
	_, err := f.Send(f.Root, write, "identity/group/name/more", `{}`)
	coretest.WantText(t, fmt.Sprint(err), "10000 groups")
}

// Adding many new members takes several batches. If one fails, none has joined, and the request can be retried.
func TestManyMembersJoinTogether(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	var names []string
	for i := range 200 {
		names = append(names, fmt.Sprint("sso/u", i), "userpass/ann")
	}
	ann, body, batches := f.LoginAnn(), fmt.Sprintf(`{"policies": "a", "add_entities": %q}`, strings.Join(names, ",")), 0
	f.Ledger.Reject = func(b *fsm.Batch) error {
		if batches++; batches == 3 {
			return fsm.ErrNotDone
		}
		_, err := fsm.ValidateBatch(fsm.EncodeBatch(b))
		return err
	}
	if _, err := f.Send(f.Root, write, "identity/group/name/all", body); err == nil {
		t.Fatal("no batch has failed")
	}
	f.WantReadable(ann, "")
	f.Must(f.Root, write, "identity/group/name/all", body)
	f.WantReadable(ann, "a")
	f.WantReadable(f.Login("sso", "u199", `{}`), "a")
}

// One request fills a group to its limit, and its work for each member does not grow with their number. The test is not parallel,
// because it counts the process's allocations.
func TestLargestGroupTakesLinearWork(t *testing.T) {
	allocationsPerMember := func(members int) uint64 {
		f := coretest.NewOrg(t)
		names := make([]string, members)
		for i := range names {
			names[i] = fmt.Sprint("sso/u", i)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f.Must(f.Root, write, "identity/group/name/all", `{"policies": "a", "add_entities": ["`+strings.Join(names, `","`)+`"]}`)
		runtime.ReadMemStats(&after)
		f.WantReadable(f.Login("sso", fmt.Sprint("u", members-1), `{}`), "a")
		return (after.Mallocs - before.Mallocs) / uint64(members)
	}
	if few, most := allocationsPerMember(1000), allocationsPerMember(10_000); most > few*5/4 {
		t.Errorf("each of 10,000 members takes %d allocations, and each of 1,000 takes %d", most, few)
	}
}
