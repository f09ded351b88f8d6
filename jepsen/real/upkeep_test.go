package real_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

const (
	// largestValue is a little less than the most that limits.max_value_bytes allows.
	largestValue = 16<<20 - 1<<10
	largeValues  = 16
	// docs/operations/disk-space.md promises these.
	mostBesideData = 160 << 20
	upkeepTime     = 10 * time.Minute
)

// A node maintains itself: values of the maximum size can be written, deleted data leaves the disk without a restart, and all
// stored data is scrubbed repeatedly.
func TestUpkeep(t *testing.T) {
	testenv.Extended(t)
	if testing.Short() {
		testenv.Optional(t, "two rounds of the scrub take minutes")
	}
	binary, err := testprocess.Build(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	if found := neglect(ctx, t, binary); found != "" {
		t.Error(found)
	}
}

// Each of these is one change of a source file, and what it must be caught by. Without -mutants, the test checks only that it applies.
func TestUpkeepMutantsAreCaught(t *testing.T) {
	for _, m := range []struct{ name, file, old, new, by string }{
		{"deleted rows stay on the disk", "fsm/machine.go", "if !room(2 * outlinePart) {", "if true {", "on disk"},
		{"large values are too large for the cluster", "fsm/keys.go", "return MaxBatchSize", "return firstBatchSize", "writing"},
		{"nobody scrubs", "server/scrub.go", "s.scrubber.Run(ctx)", "(&scrub.Scrubber{}).Run(ctx)", "scrub"},
	} {
		t.Run(m.name, func(t *testing.T) {
			dir := t.TempDir()
			changed := overlay(t, dir, m.file, m.old, m.new)
			if !*mutantsFlag {
				return
			}
			binary, err := testprocess.Build(t.Context(), dir, "-overlay", changed)
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
			defer cancel()
			if found := neglect(ctx, t, binary); !strings.Contains(found, m.by) {
				t.Errorf("found %q, want something with %q", found, m.by)
			} else {
				t.Log(found)
			}
		})
	}
}

// neglect runs a node and tells what it leaves undone; "": nothing.
func neglect(ctx context.Context, t *testing.T, binary string) string {
	t.Helper()
	c, err := testprocess.Start(ctx,
		testprocess.Options{Binary: binary, Dir: testenv.LogDir(t), Nodes: 1, Args: []string{"--limits-max-value-bytes", strconv.Itoa(16 << 20)}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	}()
	// Patience is for slow disks: the node writes a value four times.
	asker, err := client.New(client.Config{Addresses: c.Addresses(), CAFile: c.CAFile(), Token: c.RootToken, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer asker.Close()
	value := client.Text(strings.Repeat("x", largestValue))
	for i := range largeValues {
		if _, err := asker.Secrets.Put(ctx, fmt.Sprintf("large/%d", i), client.Data{"v": value}, client.PutOptions{}); err != nil {
			return fmt.Sprintf("writing %d bytes: %v", largestValue, err)
		}
	}
	full := onDisk(t, c.Nodes[0])
	for i := range largeValues {
		if _, err := asker.Secrets.DeleteMetadata(ctx, fmt.Sprintf("large/%d", i), client.WriteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	read := metrics(ctx, t, c)["conclave_scrub_rounds_total"]
	began := time.Now()
	promised, cancel := context.WithTimeout(ctx, upkeepTime)
	defer cancel()
	var undone string
	err = testwait.Poll(promised, func(context.Context) error {
		now := metrics(ctx, t, c)
		used, rows, rounds := onDisk(t, c.Nodes[0]), int64(now["conclave_state_rows_bytes"]), now["conclave_scrub_rounds_total"]-read
		if rounds >= 2 && used <= rows+rows/2+mostBesideData { // the first may have begun before the deletions
			t.Logf("%d MiB on disk, and %d after %v", full>>20, used>>20, time.Since(began))
			return nil
		}
		undone = fmt.Sprintf("%d MiB on disk for %d of data", used>>20, rows>>20)
		if rounds < 2 {
			undone = fmt.Sprintf("%v rounds of the scrub in %v", rounds, upkeepTime)
		}
		return errors.New(undone)
	})
	if err != nil {
		return undone
	}
	return ""
}

// onDisk is what a node's data takes up, without the audit log.
func onDisk(t *testing.T, n *testprocess.Node) (bytes int64) {
	t.Helper()
	for _, dir := range []string{"state", "raft", "snapshots"} {
		err := filepath.WalkDir(filepath.Join(n.DataDir, dir), func(_ string, d fs.DirEntry, err error) error {
			if err != nil {
				return ignoreGone(err)
			}
			info, err := d.Info()
			if err != nil {
				return ignoreGone(err)
			}
			bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return bytes
}

// ignoreGone is for files that the node removes while someone looks.
func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// metrics are what the first node tells of itself.
func metrics(ctx context.Context, t *testing.T, c *testprocess.Cluster) map[string]float64 {
	t.Helper()
	pem, err := os.ReadFile(c.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(pem)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+c.Nodes[0].HTTP+"/v1/sys/metrics?format=prometheus", nil)
	if err != nil {
		t.Fatal(err)
	}
	q.Header.Set("X-Vault-Token", c.RootToken.Reveal())
	answer, err := transport.RoundTrip(q)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]float64{}
	for line := range strings.Lines(string(body)) {
		name, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		if value, err := strconv.ParseFloat(text, 64); err == nil { // else it is a comment, or has labels
			all[name] = value
		}
	}
	return all
}
