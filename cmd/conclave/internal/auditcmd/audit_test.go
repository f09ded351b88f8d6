package auditcmd

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
)

// The table shows why a login was denied, which the client is not told.
func TestAuditTableTellsWhy(t *testing.T) {
	var out strings.Builder
	tableRecords(&out, []audit.Brief{{Time: time.Unix(0, 0).UTC(), Type: "access", Operation: "update", Path: "auth/jwt/login", Outcome: "denied",
		Remote: "127.0.0.1", Error: "the token has expired"}})
	if lines := strings.Split(out.String(), "\n"); !strings.HasSuffix(lines[0], "ERROR") || !strings.HasSuffix(lines[1], "the token has expired") {
		t.Errorf("the table is\n%s", out.String())
	}
}

func TestMergedResultsKeepTheNewestAndSaySo(t *testing.T) {
	at := func(second int64) audit.Brief { return audit.Brief{Time: time.Unix(second, 0)} }
	found := &auditFound{records: []audit.Brief{at(1), at(3)}, notes: []string{"a node is sealed"}}
	found.merge(&auditFound{records: []audit.Brief{at(2)}, notes: []string{"a node is sealed"}}, audit.Filter{Limit: 2})
	if r := found.records; len(r) != 2 || r[0].Time.Unix() != 2 || r[1].Time.Unix() != 3 {
		t.Errorf("the records are %v", r)
	}
	if w := found.warnings(); len(w) != 2 || !strings.HasPrefix(w[1], "More records exist") || strings.Contains(w[1], "A node") {
		t.Errorf("the warnings are %q", w)
	}
}

// A search for a value merges three results, each of which may have reached a limit in its own way.
func TestMergedResultsWarnOnce(t *testing.T) {
	for want, results := range map[string][]*auditFound{
		"More records exist: ":          {{more: []string{"node1"}}, {limited: true}, {}},
		"More records exist on node1: ": {{}, {more: []string{"node1"}}, {more: []string{"node2"}}},
	} {
		for _, other := range results[1:] {
			results[0].merge(other, audit.Filter{})
		}
		if w := results[0].warnings(); len(w) != 1 || !strings.HasPrefix(w[0], want) {
			t.Errorf("the warnings are %q, want one that begins with %q", w, want)
		}
	}
}

// An empty hash is what a script passes after 'audit hash' has failed. It must not match every record.
func TestQueryRejectsAnEmptyHash(t *testing.T) {
	inv, _, _ := clitest.World(t, "", nil)
	cmd := auditQuery(inv)
	if err := cmd.ParseFlags([]string{"--value-hash="}); err != nil {
		t.Fatal(err)
	}
	if err := cmd.RunE(cmd, nil); err == nil || !strings.Contains(err.Error(), "not an audit log hash") {
		t.Errorf("got %v", err)
	}
}

// A crafted path or login name cannot inject lines into the displayed audit log.
func TestForgedRecords(t *testing.T) {
	inv, out, _ := clitest.World(t, "", nil)
	forged := audit.Brief{Type: "access", Who: clitest.Hostile, Operation: clitest.Hostile, Path: clitest.Hostile,
		Outcome: clitest.Hostile, Reason: clitest.Hostile, Remote: clitest.Hostile}
	for name, table := range map[string]func(io.Writer){
		"query":  func(w io.Writer) { tableRecords(w, []audit.Brief{forged}) },
		"verify": func(w io.Writer) { tableReport(w, audit.Report{Node: clitest.Hostile, Cluster: clitest.Hostile}) },
	} {
		out.Reset()
		if err := inv.Render(nil, table); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "\nforged line") || !clitest.Harmless(out.String()) {
			t.Errorf("%s prints %q", name, out)
		}
	}
}

// A verification says that it tolerated a torn write, and that it cannot detect truncation without an anchor.
func TestReportSaysWhatIsUnproven(t *testing.T) {
	var torn, anchored strings.Builder
	tableReport(&torn, audit.Report{Records: 4, Last: audit.Head{Seq: 4}, TornBytes: 17})
	tableReport(&anchored, audit.Report{Records: 4, Anchored: 1})
	for _, want := range []string{"17 bytes of record 5", "missing at the end"} {
		if !strings.Contains(torn.String(), want) || strings.Contains(anchored.String(), want) {
			t.Errorf("want %q only in the first of\n%s\n%s", want, &torn, &anchored)
		}
	}
}

func TestOnlyAShortLogMayBeAnArchive(t *testing.T) {
	for kind, want := range map[audit.FaultKind]bool{audit.FaultTruncated: true, audit.FaultEdited: false} {
		if advice := adviceFor(&audit.Fault{Kind: kind}); strings.Contains(advice, "archive") != want {
			t.Errorf("%v: %s", kind, advice)
		}
	}
}

// Each node's result may be within the limit, while all of them together are not.
func TestRecordsOfAllNodesBeyondTheLimitAreReported(t *testing.T) {
	for limit, notes := range map[int]int{3: 1, 4: 0, 0: 0} {
		q, found := AuditQuestion{Filter: audit.Filter{Limit: limit}}, &auditFound{}
		for _, node := range []string{"node1", "node2"} {
			found.join(node, &auditlog.Search{Records: make([]audit.Brief, 2)}, q)
		}
		found.order(q.Filter)
		if len(found.warnings()) != notes {
			t.Errorf("with a limit of %d, the warnings are %q", limit, found.warnings())
		}
	}
}

// A node's limit also counts the records of searches for the value, which the command leaves out.
func TestSearchForAValueAsksForAllRecords(t *testing.T) {
	q := AuditQuestion{Filter: audit.Filter{Value: "hash", Limit: 2}}
	if limit := q.parameters()["limit"][0]; limit != "10000" {
		t.Errorf("the limit is %s", limit)
	}
}

func TestExactValueKeepsItsLineBreaks(t *testing.T) {
	for input, want := range map[string]string{"a\nb\n": "a\nb\n", "a\r\n\r\n": "a\r\n\r\n", "": "", "\xff": ""} {
		inv, _, _ := clitest.World(t, input, nil)
		if got, err := readValue(inv, true); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q and %v", input, got, err)
		}
	}
}
