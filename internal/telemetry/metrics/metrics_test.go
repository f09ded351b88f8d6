package metrics

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "add new metrics to names.txt, and write the table of docs/reference/metrics.md")

// promises are what dashboards rely on: each name with its kind and labels, and the bounds of buckets.
func promises() []string {
	all := []string{fmt.Sprint("buckets ", Bounds)}
	for _, m := range All {
		rest := strings.TrimSpace(string(m.Kind) + " " + strings.Join(m.Labels, " "))
		for _, n := range (Samples{{Name: m.key()}}).Named("_") {
			all = append(all, n.As+" "+rest)
		}
	}
	slices.Sort(all)
	return all
}

// A name that names.txt has stays, with its kind and its labels. -update adds lines, and takes none away.
func TestNamesStay(t *testing.T) {
	text, err := os.ReadFile("names.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed, now := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' }), promises()
	for _, line := range listed {
		if !slices.Contains(now, line) {
			t.Fatalf("%q is gone or has changed, and dashboards rely on it: add a metric of another name instead", line)
		}
	}
	if len(byKey) != len(All) {
		t.Errorf("%d metrics have %d names", len(All), len(byKey))
	}
	if *update {
		if err := os.WriteFile("names.txt", []byte(strings.Join(now, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if len(listed) != len(now) {
		t.Error("names.txt lacks new metrics: run 'make generate'")
	}
}

// The manual lists every metric, in the words of its help.
func TestManual(t *testing.T) {
	const page, head = "../../../docs/reference/metrics.md", "| metric | kind | labels | meaning |\n|---|---|---|---|\n"
	var table strings.Builder
	for _, m := range All {
		var names []string
		for _, n := range (Samples{{Name: m.key()}}).Named("_") {
			names = append(names, "`"+n.As+"`")
		}
		fmt.Fprintf(&table, "| %s | %s | %s | %s |\n", strings.Join(names, ", "), m.Kind, strings.Join(m.Labels, ", "), m.Help)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, got, found := strings.Cut(string(text), head)
	if !found {
		t.Fatalf("%s does not end in a table with the head\n%s", page, head)
	}
	if *update {
		if err := os.WriteFile(page, []byte(before+head+table.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != table.String() {
		t.Error("docs/reference/metrics.md is out of date: run 'make generate'")
	}
}

func TestText(t *testing.T) {
	var h Histogram
	for _, d := range []time.Duration{time.Millisecond, 2 * time.Millisecond, time.Minute} {
		h.Observe(d)
	}
	text := string(
		Samples{Members.Is(3, "voter"), GRPCDuration.Shows(&h, "m"), Unsealed.Whether(true), Members.Is(0, "a\"b\\\n"), {Name: "of_a_later_release"}}.Text())
	for _, want := range []string{
		"# TYPE conclave_raft_members gauge\nconclave_raft_members{kind=\"voter\"} 3\nconclave_raft_members{kind=\"a\\\"b\\\\\\n\"} 0\n",
		"# TYPE vault_core_unsealed gauge\nvault_core_unsealed 1\n",
		"# TYPE conclave_grpc_request_duration_seconds histogram\n",
		"_bucket{method=\"m\",le=\"0.0005\"} 0\n",
		"_bucket{method=\"m\",le=\"0.001\"} 1\n", // a bound belongs to its bucket
		"_bucket{method=\"m\",le=\"10\"} 2\n",
		"_bucket{method=\"m\",le=\"+Inf\"} 3\n",
		"_sum{method=\"m\"} 60.003\n",
		"_count{method=\"m\"} 3\n",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("the text lacks %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "later") {
		t.Errorf("an unknown name is written:\n%s", text)
	}
}

func TestQuantiles(t *testing.T) {
	var h Histogram
	spread := func() Spread { return Samples{CommitDuration.Shows(&h)}.Spread(CommitDuration) }
	observe := func(n int, d time.Duration) {
		for range n {
			h.Observe(d)
		}
	}
	if d, known := spread().Quantile(.5); known {
		t.Errorf("the median of nothing is %v", d)
	}
	observe(1000, time.Hour)
	before := spread()
	observe(90, 7*time.Millisecond)
	observe(10, 700*time.Millisecond)
	for _, c := range []struct {
		of   Spread
		q    float64
		want time.Duration
	}{{spread().Since(before), .45, 7500 * time.Microsecond}, {spread().Since(before), .95, 750 * time.Millisecond}, {spread(), .5, 10 * time.Second}} {
		if got, known := c.of.Quantile(c.q); !known || (got-c.want).Abs() > time.Microsecond {
			t.Errorf("quantile %v of %v: got %v, want %v", c.q, c.of, got, c.want)
		}
	}
}
