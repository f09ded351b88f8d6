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
	"time"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/command/incidents"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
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
	old = startNode(t, withLogins(restarted(old)))
	names, err := filepath.Glob(filepath.Join(old.cfg.DataDir, "fenced-*.snap"))
	if len(names) != 1 {
		t.Fatalf("after a restart, it has saved %v: %v", names, err)
	}
	first, err := os.Stat(names[0])
	autotest.Must(t, err)
	autotest.Must(t, old.member.fencing.saveFenced())
	if second, err := os.Stat(names[0]); err != nil || !os.SameFile(first, second) {
		t.Errorf("it has saved the same state again, which needs twice the disk space: %v", err)
	}
}

// The old site is the first address of a new client, and still serves.
func TestFirstRequestGoesToThePromotedSite(t *testing.T) {
	t.Parallel()
	f, old := promotedAfterLostWrite(t)
	old = startNode(t, withLogins(Config{DataDir: old.cfg.DataDir}))
	f.unseal(old)
	testwait.For(t, "the old site is ready", caughtUp(old))
	newClient := func() *client.Client {
		c, err := client.New(client.Config{Addresses: []string{old.APIAddress(), f.first.APIAddress()}, CAFile: old.cfg.CAPath(),
			Token: client.NewToken(f.made.RootToken), DialTimeout: testwait.Timeout, AttemptTimeout: testwait.Timeout})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { autotest.Must(t, c.Close()) })
		return c
	}
	writeIn := func(want uint64) {
		t.Helper()
		if put, err := newClient().Secrets.Put(f.ctx, "new", client.Data{"v": client.Text("1")}, client.PutOptions{}); err != nil || epoch.Of(put.Index) != want {
			t.Errorf("got %+v, %v; want a write in epoch %d", put, err, want)
		}
	}
	writeIn(1)

	var saved bytes.Buffer
	_, err := newClient().Snapshots.Save(f.ctx, &saved)
	autotest.Must(t, err)
	about, _, err := backup.Read(&saved, func(_ backup.Manifest, body io.Reader) error { _, err := io.Copy(io.Discard, body); return err })
	if err != nil || epoch.Of(about.Index) != 1 {
		t.Errorf("the snapshot is of index %d: %v", about.Index, err)
	}
	for change, err := range newClient().Secrets.Watch(f.ctx, "app", client.WatchOptions{}) {
		if err != nil || epoch.Of(change.Index) != 1 {
			t.Errorf("the watch begins with %+v: %v", change, err)
		}
		break
	}
	f.write("sys/auth/promoted", map[string]any{"type": "approle"})
	login := map[string]any{"role_id": "only-at-the-promoted-site"}
	f.write("auth/promoted/role/web", map[string]any{"role_id": login["role_id"], "bind_secret_id": false, "token_bound_cidrs": "127.0.0.0/8"})
	anonymous, err := newClient().WithToken(client.Token{})
	autotest.Must(t, err)
	_, err = anonymous.Paths.Write(f.ctx, "auth/promoted/login", login, client.PathOptions{})
	autotest.Must(t, err)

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
		"sys/members/remove":   func() error { return standby.RemoveMember(f.ctx, callerOf(f.made.RootToken), "other") },
		"sys/members/transfer": func() error {
			_, err := standby.TransferLeadership(f.ctx, callerOf(f.made.RootToken), "other")
			return err
		},
	} {
		refusal := request()
		if got := auditedOutcomes(t, standby, path); refusal == nil || got != "failed" {
			t.Errorf("%s: %v; it is audited as %q", path, refusal, got)
		}
	}
}

// auditedOutcomes returns the outcomes in a node's audit records of a path.
func auditedOutcomes(t *testing.T, n *Node, path string) string {
	t.Helper()
	return auditedValues(t, n, path, "outcome")
}

// auditedValues returns one field of each audit record with a path, separated by spaces.
func auditedValues(t *testing.T, n *Node, path, field string) string {
	t.Helper()
	log, err := os.ReadFile(n.cfg.Audit.File)
	autotest.Must(t, err)
	var all []string
	for line := range strings.Lines(string(log)) {
		if _, rest, found := strings.Cut(line, `"`+field+`":"`); found && strings.Contains(line, `"path":"`+path+`"`) {
			value, _, _ := strings.Cut(rest, `"`)
			all = append(all, value)
		}
	}
	return strings.Join(all, " ")
}

func TestAuditLogClaimsNoChangeThatDidNotHappen(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	operator, root := f.client(f.first, f.made.RootToken).Operator, callerOf(f.made.RootToken)
	_, err := operator.SwitchSite(f.ctx, "main")
	autotest.Must(t, err)
	_, errSwitch := operator.SwitchSite(f.ctx, "dr") // which is sealed
	errRemove := f.first.RemoveMember(f.ctx, root, f.first.id.NodeID)
	for path, want := range map[string]string{"sys/sites/switch/main": "", "sys/sites/switch": "ok failed", "sys/members/remove": "failed"} {
		if got := auditedOutcomes(t, f.first, path); got != want {
			t.Errorf("%s is audited as %q, want %q; the errors: %v, %v", path, got, want, errSwitch, errRemove)
		}
	}
	_, err = f.first.TransferLeadership(f.ctx, root, standby.id.NodeID)
	refusedWith(t, err, "is not a voter")
	for path, want := range map[string]string{"sys/sites/switch": "main dr", "sys/members/remove": f.first.id.NodeID, "sys/members/transfer": standby.id.NodeID} {
		if got := auditedValues(t, f.first, path, "to"); got != want {
			t.Errorf("%s is audited with the targets %q, want %q", path, got, want)
		}
	}
}

func TestOwnRemovalIsAuditedBeforeTheNodeSeals(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"sys/members/remove", leavePath} {
		f, standby := withStandby(t)
		f.unseal(standby)
		root, id := callerOf(f.made.RootToken), standby.id.NodeID
		m := standby.member
		remove := func() error { return m.departure.leave(f.ctx) }
		if path != leavePath {
			remove = func() error {
				defer m.removal.handleRemoval() // the notice of the removal arrives before the response
				return m.changes.remove(f.ctx, id)
			}
		}
		autotest.Must(t, m.departure.performRemoval(f.ctx, root, core.Act{Path: path, Capability: policy.CapabilityUpdate}, id, remove))
		if got := auditedOutcomes(t, standby, path); got != "ok" || !m.gate.Sealed() {
			t.Errorf("%s is audited as %q; sealed: %v", path, got, m.gate.Sealed())
		}
	}
}

func TestPromotionIsAuditedWithItsReason(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	autotest.Must(t, f.first.Close())
	testwait.For(t, "the standby misses the active site", standby.member.node.CheckPromotion)
	_, err := standby.PromoteSite(f.ctx, core.Caller{Reason: "fire"}, &conclavev1.PromoteSiteRequest{Shares: f.made.Shares})
	autotest.Must(t, err)
	for field, want := range map[string]string{"outcome": "ok", "reason": "fire", "action": "cluster.operate", "actor": "key-holders"} {
		if got := auditedValues(t, standby, "sys/sites/promote/dr", field); got != want {
			t.Errorf("its %s is %q, want %q", field, got, want)
		}
	}
}

func TestFailedAdvanceOfClusterTimeIsAudited(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.unseal(standby)
	autotest.Must(t, f.client(f.first, f.made.RootToken).Operator.Seal(f.ctx))
	_, err := standby.advanceClock(f.ctx, callerOf(f.made.RootToken))
	if got := auditedOutcomes(t, standby, advanceClockPath); err == nil || got != "unknown" {
		t.Errorf("with a sealed leader, it is audited as %q; the error: %v", got, err)
	}
}

func TestSwitchNamesTheNewLeader(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.unseal(standby)
	for _, next := range []*Node{standby, f.first} {
		var leader string
		testwait.For(t, "the site is ready to lead", func(ctx context.Context) (err error) {
			leader, err = f.client(f.first, f.made.RootToken).Operator.SwitchSite(ctx, cluster.SiteOf(next.id.NodeID))
			return err
		})
		if leader != next.id.NodeID {
			t.Errorf("got the leader %q, want %s", leader, next.id.NodeID)
		}
	}
}

func TestHalfDoneSwitchIsNoRefusal(t *testing.T) {
	for voters, want := range []conclavev1.Outcome{conclavev1.Outcome_OUTCOME_NOT_DONE, conclavev1.Outcome_OUTCOME_UNKNOWN} {
		err := explainSiteSwitchError(cluster.ErrUnsafe, "dr", []cluster.Site{{Name: "dr", Voters: voters}, {Name: "main", Voters: 3}})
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

func TestRemovedNodeDoesNotListTheOthersAsDead(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.unseal(standby)
	root := callerOf(f.made.RootToken)
	autotest.Must(t, f.first.RemoveMember(f.ctx, root, standby.id.NodeID))
	testwait.For(t, "the node knows of its removal", func(ctx context.Context) error {
		if list, _ := standby.Members(ctx, root); len(list.GetMembers()) == 1 && !list.Members[0].Alive {
			t.Fatalf("it lists %v", list.Members)
		}
		if !standby.member.node.Dismissed() {
			return errNotYet
		}
		return nil
	})
	_, err := standby.Members(f.ctx, root)
	refusedWith(t, err, "no longer a member")
	refusedWith(t, standby.RemoveMember(f.ctx, root, standby.id.NodeID), "no longer a member")
	_, err = standby.Leave(f.ctx, root)
	refusedWith(t, err, "no longer a member")
	testwait.For(t, "a read does not advise unsealing it", func(ctx context.Context) error {
		if _, err := standby.Rooms(); err == nil || !strings.Contains(err.Error(), "no longer a member") {
			return errNotYet
		}
		return nil
	})
}

func TestIncidentFindsTheReadsThatAPromotionHasLost(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.write("secret/data/pay", map[string]any{"data": map[string]any{"password": "invented"}})
	f.write("sys/policies/acl/pay", map[string]any{"policy": `path "secret/*" { capabilities = ["read"] }`})
	f.write("sys/auth/approle", map[string]any{"type": "approle"})
	f.write("auth/approle/role/web", map[string]any{"role_id": "web", "bind_secret_id": false, "token_bound_cidrs": "127.0.0.0/8", "token_policies": "pay"})
	testwait.For(t, "the standby has the role", caughtUp(standby))
	autotest.Must(t, standby.Close())
	login := f.write("auth/approle/login", map[string]any{"role_id": "web"})
	_, err := f.client(f.first, login.Auth.Token.Reveal()).Secrets.Get(f.ctx, "pay", client.GetOptions{})
	autotest.Must(t, errors.Join(err, f.first.Close()))

	old := f.first
	f.first = startNode(t, withLogins(restarted(standby)))
	_, err = f.client(f.first, "").Operator.PromoteSite(f.ctx, f.shares())
	autotest.Must(t, err)
	plan := func() *incident.Incident {
		i, err := incident.Plan(f.ctx, incidents.API{Paths: f.client(f.first, f.made.RootToken).Paths},
			incident.Wish{Identity: "approle/web", Since: time.Now().Add(-time.Hour)})
		autotest.Must(t, err)
		return i
	}
	early := plan()
	if gaps := strings.Join(early.Scope.Gaps, " "); !strings.Contains(gaps, "the node did not respond") {
		t.Errorf("without the old node, the gaps are: %s", gaps)
	}
	old = startNode(t, withLogins(restarted(old)))
	testwait.For(t, "the old site follows", func(context.Context) error {
		if in, _ := old.Epoch(); in == 0 {
			return errNotYet
		}
		return nil
	})
	f.unseal(old)
	if scope := plan().Scope; len(scope.Secrets) != 1 || scope.Secrets[0].Path != "secret/pay" {
		t.Errorf("the scope is %+v", scope)
	}
	// The incident that was planned without the old node finds the read in its last step, which need not wait if it is the only one.
	early.Steps = slices.DeleteFunc(early.Steps, func(s incident.Step) bool { return s.Kind != incident.Recheck })
	runner := incident.Runner{API: incidents.API{Paths: f.client(f.first, f.made.RootToken).Paths}}
	early, err = runner.Open(f.ctx, early)
	autotest.Must(t, err)
	if err := runner.Run(f.ctx, early); err != nil || len(early.Scope.Secrets) != 1 {
		t.Errorf("after the recheck, the scope is %+v: %v", early.Scope, err)
	}
}

// caughtUp returns a check that n has applied all that is committed.
func caughtUp(n *Node) func(context.Context) error {
	return func(ctx context.Context) error { return catchUp(ctx, n.member.node) }
}
