package operatorcmd

import (
	"bytes"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
)

// The members table names the live members that a node cannot reach.
func TestMembersShowCutLinks(t *testing.T) {
	var out bytes.Buffer
	inv := &cli.Invocation{Out: &out, Format: show.FormatTable}
	if err := renderMembers(inv, []client.Member{{ID: "n1", Alive: true}, {ID: "n2"}, {ID: "n3", Alive: true, CannotReach: "n1 n2"}}, 7); err != nil {
		t.Fatal(err)
	}
	if got := strings.TrimSpace(out.String()); !strings.Contains(got, "CANNOT REACH") || !strings.HasSuffix(got, " n1") {
		t.Errorf("n3 cannot reach the live member n1, and the table is\n%s", got)
	}
}

// While a node receives a snapshot, the members table shows the progress. Otherwise it has the columns that scripts rely on.
func TestMembersShowArrivingSnapshots(t *testing.T) {
	table := func(arrived, size uint64) string {
		var out bytes.Buffer
		inv := &cli.Invocation{Out: &out, Format: show.FormatTable}
		members := []client.Member{{ID: "n1", Alive: true, Voter: true}, {ID: "n2", Alive: true, SnapshotArrived: arrived, SnapshotSize: size}}
		if err := renderMembers(inv, members, 7); err != nil {
			t.Fatal(err)
		}
		return out.String()
	}
	if got := table(500_000_000, 2_000_000_000); !strings.Contains(got, "SNAPSHOT") || !strings.Contains(got, "25% of 2000.0 MB") {
		t.Errorf("a snapshot is on its way, and the table is\n%s", got)
	}
	if got := table(0, 0); strings.Contains(got, "SNAPSHOT") {
		t.Errorf("no snapshot is on its way, and the table is\n%s", got)
	}
}
