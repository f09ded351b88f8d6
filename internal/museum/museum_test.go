package museum_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/internal/museum"
	"github.com/conclave-secrets/conclave/internal/testenv"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

var binaryFlag = flag.String("binary", "", "open the fixtures with this binary instead of the current source")

// unreleased are the fixtures of commits between two releases. Only TestFixturesAfterRestart opens them.
var unreleased = []string{"b62eb0d", "fb603c1"}

// The data directories and the snapshot of each release open, and their records work.
func TestFixtures(t *testing.T) {
	releases := slices.DeleteFunc(allFixtures(t), func(fixture string) bool { return slices.Contains(unreleased, filepath.Base(fixture)) })
	eachFixture(t, releases, func(t *testing.T, binary, fixture string) {
		t.Run("nodes", func(t *testing.T) { reopen(t, binary, fixture).verify() })
		if _, err := os.Stat(filepath.Join(fixture, "snapshot")); err == nil {
			t.Run("snapshot", func(t *testing.T) { restore(t, binary, fixture).verify() })
		}
	})
}

// They still work after this version has written to them, taken a Raft snapshot and restarted.
func TestFixturesAfterRestart(t *testing.T) {
	testenv.Extended(t)
	eachFixture(t, allFixtures(t), func(t *testing.T, binary, fixture string) {
		c := reopen(t, binary, fixture)
		for _, n := range c.Nodes {
			c.with(n, func(s *museum.Session) { writeUntilSnapshot(s, n) })
		}
		for _, n := range c.Nodes {
			must(t, n.Terminate())
			if out, err := exec.Command(binary, "audit", "verify", filepath.Join(n.DataDir, "audit", "audit.log")).CombinedOutput(); err != nil {
				t.Errorf("the audit log of %s: %v\n%s", n.Name, err, out)
			}
		}
		c.start()
		c.verify()
		if c.contents.Steps != nil {
			c.join()
		}
	})
}

func writeUntilSnapshot(s *museum.Session, n *testprocess.Node) {
	snapshots := func() string {
		entries, err := os.ReadDir(filepath.Join(n.DataDir, "snapshots"))
		s.Fail(err)
		return fmt.Sprint(entries)
	}
	before := snapshots()
	s.Await(func() error {
		if s.Write("root", "secret/data/many/00", museum.Object{"data": museum.Object{"by": n.Name}}); snapshots() == before {
			return fmt.Errorf("no snapshot after %s", before)
		}
		return nil
	})
}

// verify sends the repeatable requests to every node, and then the others once.
func (c *cluster) verify() {
	for _, n := range c.Nodes {
		c.with(n, func(s *museum.Session) {
			for _, e := range s.Exhibits {
				if !e.Once && c.answers(n, e) {
					c.compare(s, e)
				}
			}
		})
	}
	c.with(c.Nodes[0], c.singleUse)
	if c.contents.Steps == nil {
		return
	}
	c.with(c.Nodes[0], adopt, c.steps, logins, revokedCertificate, totpLogin, passkey, c.webhooks)
	if !c.restored {
		c.with(c.Nodes[0], c.finishRootToken)
	}
}

// answers reports whether a node must give the recorded response.
func (c *cluster) answers(n *testprocess.Node, e museum.Exhibit) bool {
	if c.restored {
		return e.Node == "" && e.Path != "sys/key-status" // a new cluster has a new data key
	}
	return e.Node == "" || e.Node == n.Name
}

func (c *cluster) compare(s *museum.Session, e museum.Exhibit) {
	c.t.Helper()
	if err := s.Compare(e); err != nil {
		c.t.Error(err)
	}
}

func (c *cluster) singleUse(s *museum.Session) {
	for _, e := range s.Exhibits {
		if !e.Once {
			continue
		}
		if c.compare(s, e); s.Compare(e) == nil {
			c.t.Errorf("%s worked twice", e.Path)
		}
	}
}

func (c *cluster) steps(s *museum.Session) {
	for _, e := range s.Steps {
		if e.Await {
			s.Await(func() error { return s.Compare(e) })
		} else if c.answers(c.Nodes[0], e) {
			c.compare(s, e)
		}
	}
}

func allFixtures(t *testing.T) []string {
	fixtures, err := filepath.Glob("pieces/*")
	if err != nil || len(fixtures) == 0 {
		t.Fatalf("there are no fixtures: %v", err)
	}
	return fixtures
}

// eachFixture runs a subtest for each fixture, one at a time, because they use the same addresses.
func eachFixture(t *testing.T, fixtures []string, test func(t *testing.T, binary, fixture string)) {
	binary := *binaryFlag
	if binary == "" {
		var err error
		binary, err = testprocess.Build(t.Context(), t.TempDir(), "-tags", "faultclock,"+testprocess.Tags)
		must(t, err)
	}
	for _, fixture := range fixtures {
		t.Run(filepath.Base(fixture), func(t *testing.T) { test(t, binary, fixture) })
	}
}

func readContents(t *testing.T, fixture string) (contents *museum.Contents) {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(fixture, "contents.json"))
	must(t, err)
	must(t, json.Unmarshal(raw, &contents))
	return contents
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
