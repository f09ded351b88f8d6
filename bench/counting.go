package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// The cost of usage tracking per read is smaller than the variance between runs. So this file profiles the nodes and classifies
// the samples.

// A category is a category of CPU samples, identified by a function on the stack. The first match wins.
type category struct {
	name  string
	stack *regexp.Regexp
}

// categories lists the categories; all but the first and last belong to usage tracking. Reads write nothing, so all work on the log
// and state counts as usage tracking. Garbage collection, Raft heartbeats and the inventory scan count for neither side.
var categories = []category{
	{"neither", regexp.MustCompile(`runtime/pprof\.|\(\*Scrubber\)|insight/reports\.|runtime\.gcBgMarkWorker|runtime\.bgsweep|\.replicateTo`)},
	{"counting", regexp.MustCompile(`\(\*Pipeline\)\.(describeAccess|recordUse)|core\.requestsHoneytoken`)},
	{"committing", regexp.MustCompile(`\(\*usageRecorder\)`)},
	{"folding", regexp.MustCompile(`usagejob\.|alertjobs\.\(\*Detector\)`)},
	{"replicating",
		regexp.MustCompile(`\.runFSM|\.runSnapshots|storage/raftlog\.|\(\*proposer\)|\(\*DB\)\.(flush|compact)|newColumnarWriter|\(\*Txn\)\.Commit`)},
	{"get", regexp.MustCompile(``)},
}

// counting has the applications repeat their reads for one whole usage window, and waits until the counts are aggregated.
func counting(ctx context.Context, s settings, cluster *testprocess.Cluster, root *client.Client, applications []*client.Client, r *report) error {
	read := func(ctx context.Context, turn int) error {
		who, own := turn%len(applications), s.readBy(turn%len(applications))
		_, err := applications[who].Secrets.Get(ctx, own[turn/len(applications)%len(own)], client.GetOptions{})
		return err
	}
	begin := time.Now().Truncate(usage.Window).Add(usage.Window)
	fmt.Printf("reading from %s on, for %v …\n", begin.Format(time.TimeOnly), usage.Window)
	if err := backoff.Sleep(ctx, time.Until(begin)); err != nil {
		return err
	}
	const clients = 256
	var out outcome
	took, err := profiled(ctx, cluster, s.dir, categories, func() (err error) {
		out, err = metered(cluster, func() outcome {
			return closedLoop(ctx, clients, usage.Window, func(ctx context.Context, worker, n int) error { return read(ctx, n*clients+worker) })
		})
		if err := cmp.Or(err, out.first); err != nil {
			return err
		}
		return awaitAggregated(ctx, s, root, begin)
	})
	if err != nil {
		return err
	}
	total, parts := 0.0, ""
	for _, c := range categories[1 : len(categories)-1] {
		percent := 100 * took[c.name].Seconds() / took["get"].Seconds()
		total, parts = total+percent, fmt.Sprintf("%s%s %.2f %%, ", parts, c.name, percent)
	}
	r.add("insight: share of a get", total, "%", fmt.Sprintf("%sat %.0f gets a second; %s", parts, out.perSecond(), out.detail())).atMost(10)
	return nil
}

// awaitAggregated waits until the usage tables show reads after since, for enough secrets to cover every shard of batches.
func awaitAggregated(ctx context.Context, s settings, c *client.Client, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, usage.Window)
	defer cancel()
	for n := max(1, s.identities-200); n < s.identities; {
		d, err := detailOf(ctx, c, s.secretName(n))
		if slices.ContainsFunc(d.Readers.Rows, func(r insight.Reader) bool { return r.Last.After(since) }) {
			n++
			continue
		}
		if err == nil {
			err = backoff.Sleep(ctx, time.Second)
		}
		if err != nil {
			return fmt.Errorf("waiting for the repeats to be folded: %w", err)
		}
	}
	return nil
}

func detailOf(ctx context.Context, c *client.Client, secret string) (d insight.Detail, err error) {
	answer, err := c.Paths.Read(ctx, insight.Mount+"secret/"+secret, client.PathOptions{})
	if err == nil {
		err = answer.Decode(&d)
	}
	return d, err
}

// profiled runs work, and returns the CPU time of all nodes by category.
func profiled(ctx context.Context, cluster *testprocess.Cluster, dir string, categories []category,
	work func() error) (map[string]time.Duration, error) {
	working, done := context.WithCancel(ctx)
	var group errgroup.Group
	group.Go(func() error { defer done(); return work() })
	files := make([][]string, len(cluster.Nodes))
	for i, node := range cluster.Nodes {
		group.Go(func() error {
			c, err := node.Client()
			if err != nil {
				return err
			}
			for err == nil && working.Err() == nil {
				file := filepath.Join(dir, fmt.Sprintf("%d-%d.pprof", i, len(files[i])))
				files[i], err = append(files[i], file), saveProfile(ctx, c, file)
			}
			return errors.Join(err, c.Close())
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	traces, err := exec.CommandContext(ctx, "go", append([]string{"tool", "pprof", "-traces", "-symbolize=none"}, slices.Concat(files...)...)...).Output()
	if err != nil {
		return nil, fmt.Errorf("reading the profiles: %w", err)
	}
	return byCategory(string(traces), categories)
}

func saveProfile(ctx context.Context, c *client.Client, file string) error {
	answer, err := c.Paths.Read(ctx, "sys/node/cpu", client.PathOptions{Parameters: map[string][]string{"seconds": {"5"}}})
	if err != nil {
		return err
	}
	var got struct{ Profile []byte }
	if err := answer.Decode(&got); err != nil {
		return err
	}
	return os.WriteFile(file, got.Profile, 0o600)
}

// In the output of "go tool pprof -traces", each stack is between two separator lines. Its time precedes its first function,
// after any labels.
var ruler, timeOfStack = regexp.MustCompile(`(?m)^-+\+-+$`), regexp.MustCompile(`(?m)^ *([0-9.]+(?:ms|s|mins|hrs))  `)

func byCategory(traces string, categories []category) (map[string]time.Duration, error) {
	took := map[string]time.Duration{}
	for _, stack := range ruler.Split(traces, -1)[1:] {
		if strings.TrimSpace(stack) == "" {
			continue
		}
		found := timeOfStack.FindStringSubmatch(stack)
		if found == nil {
			return nil, fmt.Errorf("a stack of the profiles has no time: %.200s", stack)
		}
		d, err := time.ParseDuration(strings.NewReplacer("mins", "m", "hrs", "h").Replace(found[1]))
		if err != nil {
			return nil, err
		}
		took[categories[slices.IndexFunc(categories, func(c category) bool { return c.stack.MatchString(stack) })].name] += d
	}
	for _, c := range categories { // a renamed function would make its category look cheaper
		if took[c.name] == 0 {
			return nil, fmt.Errorf("no stack of the profiles is in the category %q", c.name)
		}
	}
	return took, nil
}
