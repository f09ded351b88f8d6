package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// withStandby returns a cluster of one voter that has a secret, and its sealed standby.
func withStandby(t *testing.T) (*testCluster, *Node) {
	f := foundClusterWith(t, withLogins(Config{}))
	f.write("secret/data/app", map[string]any{"data": map[string]any{"v": "1"}})
	standby := f.joinWith(withLogins(Config{Site: "dr"}))
	testwait.For(t, "the standby catches up", func(context.Context) error { return catchUp(f.ctx, standby.member.node) })
	return f, standby
}

func (f *testCluster) shares() []client.Share {
	return []client.Share{client.NewShare(f.made.Shares[0])}
}

func (f *testCluster) status(n *Node) client.NodeStatus {
	f.t.Helper()
	s, err := n.Status(f.ctx)
	if err != nil {
		f.t.Fatal(err)
	}
	return client.NodeStatusFromProto(s)
}

func refusedWith(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func (f *testCluster) audited(n *Node, path string) {
	f.t.Helper()
	if log, err := os.ReadFile(n.cfg.Audit.File); err != nil || !bytes.Contains(log, []byte(`"path":"`+path+`"`)) {
		f.t.Errorf("the audit log has no record of %s: %v", path, err)
	}
}

// A drill needs the shares, leaves the standby sealed, and is recorded. A switch needs a token and an unsealed standby.
func TestDrillAndSwitch(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	holders, root := f.client(standby, "").Operator, f.client(f.first, f.made.RootToken).Operator
	_, err := holders.DrillSite(f.ctx, nil)
	refusedWith(t, err, "needs 1 key shares")
	_, err = root.DrillSite(f.ctx, f.shares())
	refusedWith(t, err, "no standby")
	if !f.status(standby).Sites[0].DrilledAt.IsZero() {
		t.Fatal("a failed drill is recorded")
	}
	drill, err := holders.DrillSite(f.ctx, f.shares())
	if s := f.status(standby); err != nil || drill.Values == 0 || !s.Sealed || s.Sites[0].DrilledAt.IsZero() {
		t.Fatalf("the drill: %+v, %v; then %+v", drill, err, s)
	}
	f.audited(f.first, "sys/sites/drill/dr")
	rekeyed := &conclavev1.GetStatusResponse{ShareGeneration: 2}
	if err := readApplied(standby.member.machine, func(v *fsm.View) error { return standby.member.sites.addSiteStatus(rekeyed, v) }); err != nil || rekeyed.Sites[0].DrilledAt != nil {
		t.Fatalf("a drill counts after a rekey: %v", err)
	}

	_, err = root.SwitchSite(f.ctx, "dr")
	refusedWith(t, err, "1 are sealed")
	_, err = root.SwitchSite(f.ctx, "other")
	refusedWith(t, err, "the cluster has dr and main")
	f.unseal(standby)
	if _, err := f.client(f.first, "").Operator.SwitchSite(f.ctx, "dr"); !errors.Is(err, client.ErrUnauthenticated) {
		t.Fatalf("a switch without a token: %v", err)
	}
	for _, leader := range []*Node{standby, f.first} {
		site := f.status(leader).Site
		if id, err := root.SwitchSite(f.ctx, site); err != nil || id != leader.id.NodeID {
			t.Fatalf("after the switch to %s, %s leads: %v", site, id, err)
		}
		f.audited(f.first, "sys/sites/switch/"+site)
	}
}

// The promoted site serves, changes no external system until it is adopted, and tells a watch that its last change is lost. The old
// site returns with a write and a data key of its own, and loses both.
func TestForcedPromotion(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	_, err := f.client(standby, "").Operator.PromoteSite(f.ctx, f.shares())
	refusedWith(t, err, "still responds")
	if err := standby.Close(); err != nil {
		t.Fatal(err)
	}
	f.write("secret/data/app", map[string]any{"data": map[string]any{"v": "lost"}})
	f.write("sys/rotate", nil)
	lost, old := f.status(f.first).AppliedIndex, f.first
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}

	f.first = startNode(t, withLogins(restarted(standby)))
	f.unseal(f.first)
	c := f.client(f.first, f.made.RootToken)
	_, err = c.Operator.PromoteSite(f.ctx, nil)
	refusedWith(t, err, "needs 1 key shares")
	p, err := c.Operator.PromoteSite(f.ctx, f.shares())
	if s := f.status(f.first); err != nil || p.Epoch != 1 || s.Epoch != 1 || s.Sealed || !s.CopiedAt.Equal(p.PromotedAt) {
		t.Fatalf("the promotion: %+v, %v; then %+v", p, err, s)
	}
	f.audited(f.first, "sys/sites/promote/dr")
	for change, err := range c.Secrets.Watch(f.ctx, "app", client.WatchOptions{After: lost}) {
		if err != nil || change.Index <= lost {
			t.Fatalf("a watch from the lost history: %+v, %v", change, err)
		}
		break
	}
	owns := func() error {
		return readApplied(f.first.member.machine, func(v *fsm.View) error { return leases.OwnsOutside(v) })
	}
	refusedWith(t, owns(), "promoted by force")
	if was, err := c.Snapshots.Adopt(f.ctx); !was || err != nil || owns() != nil {
		t.Fatalf("adopting: %v, %v; then %v", was, err, owns())
	}
	f.write("sys/rotate", nil)
	f.write("secret/data/other", map[string]any{"data": map[string]any{"v": "new"}})

	old = startNode(t, withLogins(restarted(old)))
	testwait.For(t, "the old site follows", func(context.Context) error {
		return errors.Join(catchUp(f.ctx, old.member.node), inEpoch(f.status(old), 1))
	})
	f.unseal(old)
	if _, err := c.Operator.SwitchSite(f.ctx, "main"); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"app", "other"} {
		if got, err := f.client(old, f.made.RootToken).Secrets.Get(f.ctx, path, client.GetOptions{}); err != nil || got.Version.Number != 1 {
			t.Errorf("after failback, %s is %+v: %v", path, got, err)
		}
	}
}

// fastClock makes a client's waits a hundred times shorter.
type fastClock struct{}

func (fastClock) Now() time.Time { return time.Now() }

func (fastClock) Wait(ctx context.Context, d time.Duration) error { return backoff.Sleep(ctx, d/100) }

// A client with both sites leaves an old site that is isolated and still serves. Its watch moves too, and it never returns.
func TestClientsFollowAPromotion(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	if err := errors.Join(standby.Close(), f.first.Close()); err != nil {
		t.Fatal(err)
	}
	// At new addresses, the two cannot find each other.
	old, promoted := startNode(t, withLogins(Config{DataDir: f.first.cfg.DataDir})), startNode(t, withLogins(Config{DataDir: standby.cfg.DataDir}))
	f.unseal(old)
	testwait.For(t, "the old site is ready", func(context.Context) error { return catchUp(f.ctx, old.member.node) })
	c, err := client.New(client.Config{Addresses: []string{old.APIAddress(), promoted.APIAddress()}, CAFile: old.cfg.CAPath(),
		Token: client.NewToken(f.made.RootToken), Clock: fastClock{}, RetryFor: time.Millisecond,
		DialTimeout: testwait.Timeout, AttemptTimeout: testwait.Timeout})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Paths.Write(f.ctx, "secret/data/app", map[string]any{"data": map[string]any{"v": "lost"}}, client.PathOptions{}); err != nil {
		t.Fatal(err)
	}
	for change, err := range c.Secrets.Watch(f.ctx, "app", client.WatchOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		if epoch.Of(change.Index) == 1 && change.Version.Number == 1 {
			break
		}
		if _, err := f.client(promoted, "").Operator.PromoteSite(f.ctx, f.shares()); err != nil {
			t.Fatal(err)
		}
	}
	if err := promoted.Close(); err != nil {
		t.Fatal(err)
	}
	_, err = c.Secrets.Get(f.ctx, "app", client.GetOptions{})
	refusedWith(t, err, "has seen a later epoch")
	if _, err := f.client(old, f.made.RootToken).Secrets.Get(f.ctx, "app", client.GetOptions{}); err != nil {
		t.Fatalf("the old site does not serve other clients: %v", err)
	}
}

// After a planned switch, a client moves from the standby to the active site.
func TestClientsFollowASwitch(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	f.unseal(standby)
	c, err := client.New(client.Config{Addresses: []string{f.first.APIAddress(), standby.APIAddress()}, CAFile: standby.cfg.CAPath(),
		Token: client.NewToken(f.made.RootToken), Clock: fastClock{}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, site := range []string{"dr", "main"} {
		if _, err := c.Operator.SwitchSite(f.ctx, site); err != nil {
			t.Fatal(err)
		}
		testwait.For(t, "the client uses "+site, func(context.Context) error {
			_, err := c.Secrets.Get(f.ctx, "app", client.GetOptions{})
			s, serr := c.Status(f.ctx)
			if s.Site != site {
				return errNotYet
			}
			return errors.Join(err, serr)
		})
	}
}

// Rewrapping and restoring neither adopt a promoted site, nor undo its adoption or a drill. A new cluster from its snapshot is a copy.
func TestAdoptionAndDrillsLast(t *testing.T) {
	t.Parallel()
	f, standby := withStandby(t)
	save := func() *bytes.Reader {
		var image bytes.Buffer
		if _, err := f.client(f.first, f.made.RootToken).Snapshots.Save(f.ctx, &image); err != nil {
			t.Fatal(err)
		}
		return bytes.NewReader(image.Bytes())
	}
	early, c := save(), f.client(standby, f.made.RootToken)
	if _, err := c.Operator.DrillSite(f.ctx, f.shares()); err != nil || f.first.Close() != nil {
		t.Fatal(err)
	}
	f.first = standby
	testwait.For(t, "the promotion", func(context.Context) error { _, err := c.Operator.PromoteSite(f.ctx, f.shares()); return err })
	drilled, unadopted := f.status(standby).Sites[0].DrilledAt, save()
	for _, adopted := range []bool{false, true} {
		f.write("sys/rotate", nil)
		f.write("sys/rewrap", nil)
		if err := duties.New(standby.member.services.Pipeline, time.Now, slog.New(slog.DiscardHandler)).RewrapAll(f.ctx); err != nil {
			t.Fatal(err)
		}
		for _, image := range []*bytes.Reader{save(), early, unadopted} {
			_, err := c.Snapshots.Restore(f.ctx, image, nil)
			if s := f.status(standby); err != nil || s.Epoch != 1 || s.CopiedAt.IsZero() != adopted || drilled.IsZero() || !s.Sites[0].DrilledAt.Equal(drilled) {
				t.Fatalf("adopted: %v; after a restore: %+v, %v", adopted, s, err)
			}
		}
		if was, err := c.Snapshots.Adopt(f.ctx); err != nil || was == adopted {
			t.Fatalf("adopted: %v; adopting: %v, %v", adopted, was, err)
		}
	}
	for _, image := range []*bytes.Reader{unadopted, save()} {
		fresh := startNode(t, withLogins(anywhere(t)))
		if _, err := fresh.RestoreSnapshot(f.ctx, core.Caller{}, f.made.Shares[:1], io.NewSectionReader(image, 0, image.Size()), func() {}); err != nil {
			t.Fatal(err)
		}
		for _, want := range []bool{true, false} {
			copied := !f.status(fresh).CopiedAt.IsZero()
			if done, err := fresh.Adopt(f.ctx, callerOf(f.made.RootToken), &conclavev1.AdoptRequest{}); err != nil || done.WasQuarantined != want || copied != want {
				t.Fatalf("the new cluster is a copy: %v, want %v; adopting: %v, %v", copied, want, done, err)
			}
		}
	}
}

func inEpoch(s client.NodeStatus, epoch uint64) error {
	if s.Epoch != epoch || s.Hindrance == client.HindranceFenced {
		return errNotYet
	}
	return nil
}

// A node cannot change its site, and cannot omit it where all members have one.
func TestSiteIsFixed(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, Config{Site: "east"})
	token, err := f.joinToken()
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.first.Join(f.ctx, joinRequest(t, token))
	refusedWith(t, err, "the members are in east")
	if err := f.first.Close(); err != nil {
		t.Fatal(err)
	}
	cfg := f.first.cfg
	cfg.Site, cfg.HTTP.Address = "west", testport.One(t)
	_, err = Start(f.ctx, cfg, slog.New(slog.DiscardHandler))
	refusedWith(t, err, "member of site east")
	cfg.Site = "a--b"
	refusedWith(t, cfg.Validate(), "single dashes")
}

func joinRequest(t *testing.T, token JoinToken) *conclavev1.JoinRequest {
	id, err := generateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	csr, err := id.certificateRequest()
	if err != nil {
		t.Fatal(err)
	}
	return &conclavev1.JoinRequest{Token: token.Reveal(), NodeId: id.NodeID, CsrPem: csr, FeatureLevel: fsm.FeatureLevel}
}

// A gate that refuses cannot be unsealed, even with the right shares.
func TestFencedGateStaysSealed(t *testing.T) {
	t.Parallel()
	f := foundCluster(t)
	m := f.first.member
	m.gate.RefuseWhile(func() error { return errNotYet })
	m.fencing.fence()
	if err := submitShares(m.machine, m.gate, f.made.Shares, core.Caller{}.Address); !errors.Is(err, errNotYet) || !m.gate.Sealed() {
		t.Fatalf("unsealing: %v", err)
	}
}
