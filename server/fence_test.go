package server

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/internal/epoch"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// promotedAfterLostWrite returns a cluster whose first node is the promoted standby, and the stopped node with version 2 of "app".
func promotedAfterLostWrite(t *testing.T) (f *testCluster, old *Node) {
	f, standby := withStandby(t)
	if err := standby.Close(); err != nil {
		t.Fatal(err)
	}
	f.write("sys/rotate", nil) // so the standby lacks the data key too
	f.write("secret/data/app", map[string]any{"data": map[string]any{"v": "lost"}})
	f.write("secret/data/large", map[string]any{"data": map[string]any{"v": strings.Repeat("x", 600<<10)}}) // for several chunks
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	old, f.first = f.first, startNode(t, withLogins(Config{DataDir: standby.cfg.DataDir})) // at addresses that the old node does not know
	if _, err := f.client(f.first, "").Operator.PromoteSite(f.ctx, f.shares()); err != nil {
		t.Fatal(err)
	}
	return f, old
}

func TestFencedNodeSavesTheLostWrites(t *testing.T) {
	t.Parallel()
	f, old := promotedAfterLostWrite(t)
	old = startNode(t, withLogins(restarted(old)))
	testwait.For(t, "the old site follows", func(context.Context) error {
		if in, _ := old.Epoch(); in == 0 {
			return errNotYet
		}
		return nil
	})
	names, err := filepath.Glob(filepath.Join(old.cfg.DataDir, "fenced-*.snap"))
	if err != nil || len(names) != 1 {
		t.Fatalf("the saved files: %v, %v", names, err)
	}
	saved, readErr := os.ReadFile(names[0])
	file, err := contents.Read(bytes.NewReader(saved))
	if err != nil {
		t.Fatal(err, readErr)
	}
	_, err = contents.Extract(rand.Reader, file, bytes.NewReader(saved), f.made.Shares, "secret", "app")
	refusedWith(t, err, "is not authenticated")

	var usable bytes.Buffer
	forged := bytes.Replace(plainArchive(t, saved), []byte("written by a sealed"), []byte("written by another "), 1)
	_, err = contents.Authenticate(rand.Reader, file, bytes.NewReader(forged), f.made.Shares, &usable)
	refusedWith(t, err, "was altered")
	if _, err := contents.Authenticate(rand.Reader, file, bytes.NewReader(saved), f.made.Shares, &usable); err != nil {
		t.Fatal(err)
	}
	found, err := contents.Extract(rand.Reader, file, bytes.NewReader(usable.Bytes()), f.made.Shares, "secret", "app")
	if err != nil || found["app"].Data["v"].GetText() != "lost" {
		t.Errorf("the snapshot has version %d: %v", found["app"].Version, err)
	}

	c, app := f.client(f.first, f.made.RootToken), client.RecoverOptions{Names: []string{"secret/app"}}
	_, err = c.Snapshots.Recover(f.ctx, bytes.NewReader(saved), nil, app)
	refusedWith(t, err, "key shares")
	lost, errRecover := c.Snapshots.Recover(f.ctx, bytes.NewReader(saved), f.shares(), app)
	got, err := c.Secrets.Get(f.ctx, "app", client.GetOptions{})
	if err := errors.Join(errRecover, err); err != nil || string(got.Data["v"].Reveal()) != "lost" {
		t.Errorf("after the recovery of %+v: %v, %v", lost, got, err)
	}
}

func plainArchive(t *testing.T, snapshot []byte) []byte {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(snapshot))
	if err == nil {
		snapshot, err = io.ReadAll(r)
	}
	if err != nil {
		t.Fatal(err)
	}
	return snapshot
}

func TestRemovedNodeIsStillFenced(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	old := f.first
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	testwait.For(t, "the standby misses the active site", standby.member.node.CheckPromotion)
	_, err := f.client(standby, "").Operator.PromoteSite(f.ctx, f.shares())
	if err := errors.Join(err, standby.RemoveMember(f.ctx, callerOf(f.made.RootToken), old.id.NodeID)); err != nil {
		t.Fatal(err)
	}
	old = startNode(t, withLogins(restarted(old)))
	f.hindered(old, conclavev1.Hindrance_HINDRANCE_FENCED)
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	startNode(t, withLogins(restarted(old)))
	if names, err := filepath.Glob(filepath.Join(old.cfg.DataDir, "fenced-*.snap")); len(names) != 1 {
		t.Errorf("after a restart, it has saved %v: %v", names, err)
	}
}

// The old site is the first address of a new client, and still serves.
func TestFirstWriteGoesToThePromotedSite(t *testing.T) {
	t.Parallel()
	f, old := promotedAfterLostWrite(t)
	old = startNode(t, withLogins(Config{DataDir: old.cfg.DataDir}))
	f.unseal(old)
	testwait.For(t, "the old site is ready", old.member.catchUp)
	writeIn := func(want uint64) {
		t.Helper()
		c, err := client.New(client.Config{Addresses: []string{old.APIAddress(), f.first.APIAddress()}, CAFile: old.cfg.CAPath(),
			Token: client.NewToken(f.made.RootToken), DialTimeout: testwait.Timeout, AttemptTimeout: testwait.Timeout})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		if put, err := c.Secrets.Put(f.ctx, "new", client.Data{"v": client.Text("1")}, client.PutOptions{}); err != nil || epoch.Of(put.Index) != want {
			t.Errorf("got %+v, %v; want a write in epoch %d", put, err, want)
		}
	}
	writeIn(1)
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	writeIn(0) // to this client, the standby site is merely down
}

func TestRefusalsAreAudited(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.unseal(standby)
	operator := f.client(standby, f.made.RootToken).Operator
	for path, request := range map[string]func() error{
		"sys/sites/switch":     func() error { _, err := operator.SwitchSite(f.ctx, "other"); return err },
		"sys/sites/drill/dr":   func() error { _, err := operator.DrillSite(f.ctx, nil); return err },
		"sys/sites/promote/dr": func() error { _, err := operator.CheckPromotion(f.ctx); return err },
		"sys/members/transfer": func() error {
			_, err := standby.TransferLeadership(f.ctx, callerOf(f.made.RootToken), "other")
			return err
		},
	} {
		refusal := request()
		log, err := os.ReadFile(standby.cfg.Audit.File)
		records := strings.Join(slices.DeleteFunc(strings.Split(string(log), "\n"), func(line string) bool {
			return !strings.Contains(line, `"path":"`+path+`"`)
		}), "\n")
		if refusal == nil || !strings.Contains(records, `"outcome":"failed"`) || strings.Contains(records, `"outcome":"ok"`) {
			t.Errorf("%s: %v; its records (%v):\n%s", path, refusal, err, records)
		}
	}
}

func TestHalfDoneSwitchIsNoRefusal(t *testing.T) {
	for voters, want := range []conclavev1.Outcome{conclavev1.Outcome_OUTCOME_NOT_DONE, conclavev1.Outcome_OUTCOME_UNKNOWN} {
		err := explainSwitch(cluster.ErrUnsafe, "dr", []cluster.Site{{Name: "dr", Voters: voters}, {Name: "main", Voters: 3}})
		if got := fault.Explain(err, true).Outcome; got != want {
			t.Errorf("with %d voters in the new site: %v", voters, got)
		}
	}
}

func TestSuspensionWarnsOfASealedActiveSite(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.unseal(standby)
	c := f.client(standby, f.made.RootToken)
	awaitWarning := func(want bool) {
		testwait.For(t, "the standby knows whether the active site is sealed", func(ctx context.Context) error {
			answer, err := c.Paths.Write(ctx, "sys/identity/off/ann", nil, client.PathOptions{})
			if err == nil && strings.Contains(strings.Join(answer.Warnings, " "), "Critical: The active site main is sealed") != want {
				return errNotYet
			}
			return err
		})
	}
	if err := f.client(f.first, f.made.RootToken).Operator.Seal(f.ctx); err != nil {
		t.Fatal(err)
	}
	awaitWarning(true)
	f.unseal(f.first)
	awaitWarning(false)
}
