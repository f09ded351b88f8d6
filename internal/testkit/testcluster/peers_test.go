package testcluster_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A neighbourhood is a cluster whose nodes can unseal one another. Its first node is never restarted.
type neighbourhood struct {
	*testcluster.Sim
	t     *testing.T
	first *testcluster.Process
	last  *testcluster.Replica
}

type terms = conclavev1.PeerUnsealTerms

// among runs a scenario in a cluster whose key holders have allowed peer unseal on these terms; nil means not allowed.
func among(t *testing.T, seams testcluster.Seams, allowed *terms, story func(*neighbourhood)) {
	synctest.Test(t, func(t *testing.T) {
		s, done := start(t, testcluster.Options{Seed: 7, Peers: true, Seams: seams})
		defer done()
		awaitLevel(t, s.Replicas[0], fsm.FeatureLevel)
		n := &neighbourhood{s, t, s.Replicas[0].Process(), s.Replicas[2]}
		if allowed != nil {
			n.allow(allowed, s.Shares()[:2])
		}
		story(n)
	})
}

// allow has custodians show these shares, and gives the nodes time to get their tickets.
func (n *neighbourhood) allow(allowed *terms, shares []string) {
	n.t.Helper()
	const kind = conclavev1.CeremonyKind_CEREMONY_KIND_PEER_UNSEAL
	now, err := core.Send[*conclavev1.CeremonyStatus](within(n.t, time.Minute), n.first.Pipeline, core.Caller{},
		&conclavev1.BeginCeremonyRequest{Kind: kind, Share: shares[0], PeerUnseal: allowed})
	for _, share := range shares[1:] {
		if err == nil {
			_, err = core.Send[*conclavev1.CeremonyStatus](within(n.t, time.Minute), n.first.Pipeline, core.Caller{},
				&conclavev1.GiveCeremonyShareRequest{Kind: kind, Nonce: now.Nonce, Share: share})
		}
	}
	if err != nil {
		n.t.Fatal(err)
	}
	<-time.After(3 * time.Second)
}

func (n *neighbourhood) ask(as core.Caller, verb engine.Verb, path, body string) *core.Reply {
	n.t.Helper()
	q := core.Request{Verb: verb, Path: path, Raw: []byte(body)}
	var err error
	if body != "" {
		q.Input.Body, err = engine.ParseBody(q.Raw)
	}
	reply, serr := n.first.Pipeline.Serve(within(n.t, time.Minute), as, q)
	if err = errors.Join(err, serr); err != nil {
		n.t.Fatalf("%s: %v", path, err)
	}
	return reply
}

// returns restarts the last node, and wants it unsealed within three seconds, or sealed still after a minute.
func (n *neighbourhood) returns(unsealed bool, why string) {
	n.t.Helper()
	restart(n.t, n.last, testcluster.PowerCut)
	n.stands(n.last, unsealed, why)
}

func (n *neighbourhood) stands(r *testcluster.Replica, unsealed bool, why string) {
	n.t.Helper()
	<-time.After(3 * time.Second)
	if !unsealed {
		<-time.After(time.Minute)
	}
	if r.Process().Gate.Sealed() == unsealed {
		n.t.Fatalf("%s: %s is unsealed: %v, want %v", why, r.ID, !unsealed, unsealed)
	}
}

func (n *neighbourhood) giveShares(r *testcluster.Replica) {
	n.t.Helper()
	if err := r.Unseal(within(n.t, time.Minute)); err != nil {
		n.t.Fatal(err)
	}
	r.Process().Opener.Wake()
	<-time.After(time.Second)
}

// stall seals the last node and keeps it from asking. It returns a copy of its ticket.
func (n *neighbourhood) stall() *testcluster.Wallet {
	n.t.Helper()
	n.last.Process().Wallet.Break(errors.New("the disk hangs"))
	if err := n.last.Seal(); err != nil {
		n.t.Fatal(err)
	}
	return n.last.Process().Wallet.Copy()
}

// robs impersonates the last node to the first. It must get the keys if why is empty, and otherwise be rejected with those words.
func (n *neighbourhood) robs(w *testcluster.Wallet, from, why string) {
	n.t.Helper()
	var told storev1.KeyGrant
	got, err := n.Rob(within(n.t, 150*time.Millisecond),
		testcluster.Thief{As: n.last.ID, Wallet: w, From: netip.MustParseAddr(from), Answer: func(ask func() ([]byte, error)) ([]byte, error) {
			answer, err := ask()
			return answer, errors.Join(err, proto.Unmarshal(answer, &told))
		}}, n.first)
	if err != nil || got != (why == "") || !strings.Contains(told.Refusal, why) || why != "" && len(told.RootKey) > 0 {
		n.t.Fatalf("got the keys: %v, refused: %q, %v; want %q", got, told.Refusal, err, why)
	}
}

// Peers unseal a node only while a threshold of custodians allows it, and a snapshot does not bring the permission back.
func TestPeersNeedPermission(t *testing.T) {
	among(t, testcluster.Seams{}, nil, func(n *neighbourhood) {
		n.allow(&terms{}, n.Shares()[:1])
		n.returns(false, "one custodian has allowed it")
		n.ask(n.Root(), engine.VerbDelete, "sys/peer-unseal/attempt", "")
		n.allow(&terms{}, n.Shares()[:2])
		n.stands(n.last, false, "it was sealed when custodians allowed it")
		n.giveShares(n.last)
		n.returns(true, "it has a ticket")
		if err := put(n.t, n.Sim, n.last, "a", "1"); err != nil {
			n.t.Error(err)
		}
		then := image(n.t, n.Replicas[0])
		stolen := n.last.Process().Wallet.Copy()
		n.ask(n.Root(), engine.VerbDelete, "sys/peer-unseal", "")
		<-time.After(2 * time.Second)
		if file, _ := n.last.Process().Wallet.Read(); file != nil {
			n.t.Error("the node keeps its ticket")
		}
		if _, err := goBack(n.t, n.Sim, n.first, then); err != nil {
			n.t.Fatal(err)
		}
		if err := n.last.Process().Wallet.Write(must(stolen.Read())); err != nil {
			n.t.Fatal(err)
		}
		n.returns(false, "it was forbidden after the snapshot")
	})
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A node that was sealed deliberately stays sealed after a restart, and an earlier copy of its disk gets no keys. That holds
// without a quorum too.
func TestSealedOnPurpose(t *testing.T) {
	among(t, testcluster.Seams{}, &terms{}, func(n *neighbourhood) {
		hold := func() {
			p := n.last.Process()
			if err := p.Opener.Hold(n.t.Context(), p.Gate.Close); err != nil {
				n.t.Fatal(err)
			}
		}
		stolen := n.last.Process().Wallet.Copy()
		hold()
		n.stands(n.last, false, "it was sealed on purpose")
		n.robs(stolen, "10.0.0.9", "no ticket")
		n.returns(false, "it was sealed on purpose before")
		n.giveShares(n.last)
		n.returns(true, "custodians have opened it since")

		n.Network.Isolate(n.last.ID)
		hold()
		n.Network.Heal()
		n.stands(n.last, false, "it was sealed while it was cut off")
		n.returns(false, "it was sealed while it was cut off, before")
	})
}

// A ticket is good from the addresses that were allowed, and so many times in a row. The audit log has each grant and each rejection.
func TestTermsOfPeers(t *testing.T) {
	among(t, testcluster.Seams{}, &terms{Addresses: []string{"10.0.0.0/24"}}, func(n *neighbourhood) {
		ticket := n.stall()
		n.robs(ticket, "10.0.1.1", "not among the addresses")
		n.robs(&testcluster.Wallet{}, "10.0.0.1", "not the newest one")
		for range 10 {
			n.robs(ticket, "::ffff:10.0.0.1", "")
		}
		n.robs(ticket, "10.0.0.1", "too often")
		<-time.After(30 * time.Second)
		n.robs(ticket, "10.0.0.1", "")
		n.robs(ticket, "10.0.0.1", "too often")
		for record, want := range map[string]int{"node-n2 10.0.1.1 denied": 1, "node-n2 ::ffff:10.0.0.1 ok": 10,
			"node-n2 10.0.0.1 ok": 1, "node-n2 10.0.0.1 denied": 3} {
			if got := n.Replicas[0].Trail.KeyRequests(record); got != want {
				n.t.Errorf("the audit log has %q %d times, want %d", record, got, want)
			}
		}
	})
}

// A ticket expires by the cluster's time, whatever wall clocks say. A node that runs replaces it in time, and a copy is then of no use.
func TestTicketsAge(t *testing.T) {
	among(t, testcluster.Seams{}, &terms{Within: durationpb.New(2 * time.Minute)}, func(n *neighbourhood) {
		old := n.last.Process().Wallet.Copy()
		<-time.After(3 * time.Minute)
		for _, r := range n.Replicas {
			r.Clock.Skew(60 * 24 * time.Hour)
		}
		n.returns(true, "it has run for longer than a ticket lives, and all clocks have jumped")
		ticket := n.stall()
		n.robs(old, "10.0.0.1", "not the newest one")
		<-time.After(100 * time.Second)
		n.robs(ticket, "10.0.0.1", "")
		<-time.After(20 * time.Second)
		n.robs(ticket, "10.0.0.1", "offline for too long")
	})
}

// A node that was down while shares and data key were replaced gets the new ones from its peers.
func TestPeersGiveTheNewestKeys(t *testing.T) {
	among(t, testcluster.Seams{}, &terms{}, func(n *neighbourhood) {
		n.last.Kill(testcluster.PowerCut)
		custodians(n.t, n.Sim)
		n.ask(n.Root(), engine.VerbWrite, "sys/rotate", "")
		if err := errors.Join(put(n.t, n.Sim, n.Replicas[0], "a", "new"), n.last.Start()); err != nil {
			n.t.Fatal(err)
		}
		n.stands(n.last, true, "there are new shares")
		if got, err := get(n.t, n.Sim, n.last, "a"); got != "new" {
			n.t.Errorf("it reads %q: %v", got, err)
		}
	})
}

// join has a new node join with a token of this caller.
func (n *neighbourhood) join(maker core.Caller) *testcluster.Replica {
	n.t.Helper()
	ctx := within(n.t, time.Minute)
	token := must(core.Send[*conclavev1.CreateJoinTokenResponse](ctx, n.first.Pipeline, maker, &conclavev1.CreateJoinTokenRequest{}))
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))))
	r := n.Newcomer()
	must(core.NewAdmission(n.first.Pipeline, time.Now).Admit(ctx, &conclavev1.JoinRequest{Token: token.Token, NodeId: r.ID,
		CsrPem: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: csr}), PeerAddress: "10.0.0.9:8201", ApiAddress: "10.0.0.9:8210"}))
	n.returns(true, "a member gets a new ticket while the new node is none yet")
	if err := errors.Join(r.Start(), n.first.Node.Change(ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: r.ID, Address: r.ID})); err != nil {
		n.t.Fatal(err)
	}
	return r
}

// Peers unseal a new node only if custodians have allowed that, and only if its token was made with sudo.
func TestPeersAndNewNodes(t *testing.T) {
	among(t, testcluster.Seams{}, &terms{}, func(n *neighbourhood) {
		n.stands(n.join(n.Root()), false, "new nodes are not in the terms")
		n.allow(&terms{NewNodes: true}, n.Shares()[:2])
		n.ask(n.Root(), engine.VerbWrite, "sys/policies/acl/joins", `{"policy": "path \"sys/members/join-token\" { capabilities = [\"update\"] }"}`)
		clerk := n.ask(n.Root(), engine.VerbWrite, "auth/token/create", `{"policies": ["joins"]}`)
		n.stands(n.join(core.Caller{Token: redact.New(clerk.Auth.Text)}), false, "its token was made without sudo")
		r := n.join(n.Root())
		n.stands(r, true, "it is new")

		// From now on the certificate alone opens nothing.
		n.last = r
		n.stall()
		n.robs(&testcluster.Wallet{}, "10.0.0.9", "not the newest one")
		told := string(must(json.Marshal(n.ask(n.Root(), engine.VerbRead, "sys/peer-unseal", "").Data)))
		if strings.Count(told, `"node"`) != 4 || !strings.Contains(told, r.ID) || !strings.Contains(told, `"new_nodes":true`) {
			n.t.Errorf("the status is %s", told)
		}
	})
}

// A shakyKeeper wraps by inverting the bytes. It unwraps after delay, or returns a wrong value if delay is negative.
type shakyKeeper struct{ delay *atomic.Int64 }

func (shakyKeeper) Wrap(_ context.Context, key redact.Bytes) (turned []byte, err error) {
	for _, b := range key.Expose() {
		turned = append(turned, ^b)
	}
	return turned, nil
}

func (k shakyKeeper) Unwrap(ctx context.Context, wrapped []byte) (redact.Bytes, error) {
	if k.delay.Load() < 0 {
		return redact.New(make([]byte, len(wrapped))), nil
	}
	select {
	case <-time.After(time.Duration(k.delay.Load())):
	case <-ctx.Done():
		return redact.Bytes{}, ctx.Err()
	}
	return redact.New(must(k.Wrap(ctx, redact.New(wrapped)))), nil
}

// With a KMS, the disk alone is not enough. A wrong KMS result unseals nothing, and a slow one does not unseal a node that was
// sealed deliberately meanwhile.
func TestGuardedTickets(t *testing.T) {
	var delay atomic.Int64
	var thieves atomic.Bool
	seams := testcluster.Seams{Peers: func(n *peers.Node) {
		if !thieves.Load() {
			n.Keeper = shakyKeeper{&delay}
		}
	}}
	among(t, seams, &terms{}, func(n *neighbourhood) {
		n.returns(true, "its keeper answers")
		stolen := n.stall()
		if file := string(must(stolen.Read())); strings.Contains(file, `"seed"`) {
			n.t.Errorf("the disk has the ticket in clear")
		}
		thieves.Store(true)
		if got, err := n.Rob(within(n.t, time.Second), testcluster.Thief{As: n.last.ID, Wallet: stolen}, n.first); got || err != nil {
			n.t.Errorf("the disk alone gets the keys: %v, %v", got, err)
		}
		thieves.Store(false)
		delay.Store(-1)
		if n.first.Opener.Failing() {
			n.t.Error("a node that has its ticket says that it fails")
		}
		n.returns(false, "its keeper gives another key")
		if !n.last.Process().Opener.Failing() {
			n.t.Error("a node that is refused does not say so")
		}

		delay.Store(int64(10 * time.Second))
		restart(n.t, n.last, testcluster.Killed)
		<-time.After(3 * time.Second)
		p, began := n.last.Process(), time.Now()
		if err := errors.Join(n.last.Unseal(n.t.Context()), p.Opener.Hold(n.t.Context(), p.Gate.Close)); err != nil || time.Since(began) > time.Second {
			n.t.Errorf("sealing takes %v: %v", time.Since(began), err)
		}
		n.stands(n.last, false, "it was sealed while its keeper was thinking")
	})
}

// A file that is damaged or of a later release opens nothing, and is replaced once shares have opened the node.
func TestBadTickets(t *testing.T) {
	among(t, testcluster.Seams{}, &terms{}, func(n *neighbourhood) {
		for _, file := range []string{"", "{", `{"format":2}`, `{"format":1,"tickets":[{"seed":"AAAA"}]}`, `{"format":1,"tickets":[{"wrapped_seed":"AAAA"}]}`} {
			if err := n.last.Process().Wallet.Write([]byte(file)); err != nil {
				n.t.Fatal(err)
			}
			n.returns(false, file)
			n.giveShares(n.last)
		}
		n.returns(true, "it has a new ticket")
		for _, request := range [][]byte{nil, {0xff}, make([]byte, 1<<20), must(proto.Marshal(&storev1.KeyRequest{SessionKey: []byte("short")}))} {
			if answer, err := n.first.GrantKeys(n.t.Context(), n.last.ID, netip.Addr{}, request); err == nil {
				n.t.Errorf("a request of %d bytes is answered with %d", len(request), len(answer))
			}
		}
	})
}

// A node that opens in another way while it looks for a peer asks nobody, because the peer would take it for a copy.
func TestOpenedMeanwhile(t *testing.T) {
	var meanwhile atomic.Pointer[func()]
	among(t, testcluster.Seams{Peers: func(n *peers.Node) { n.Cluster = aSearch{n.Cluster, &meanwhile} }}, &terms{}, func(n *neighbourhood) {
		meanwhile.Store(new(func() {
			if err := n.last.Unseal(n.t.Context()); err != nil {
				n.t.Error(err)
			}
		}))
		n.returns(true, "custodians were faster")
		for _, r := range n.Replicas {
			if asked := r.Trail.KeyRequests("node-n2  denied") + r.Trail.KeyRequests("node-n2  ok"); asked > 0 {
				n.t.Errorf("%s was asked %d times", r.ID, asked)
			}
		}
	})
}

// aSearch does something once while a node looks for unsealed members.
type aSearch struct {
	peers.Cluster
	meanwhile *atomic.Pointer[func()]
}

func (c aSearch) UnsealedMembers(ctx context.Context) []string {
	if do := c.meanwhile.Swap(nil); do != nil {
		(*do)()
	}
	return c.Cluster.UnsealedMembers(ctx)
}

// A dyingDisk ends its node before or after one of its writes.
type dyingDisk struct {
	peers.Disk
	steps *atomic.Int32 // until the death
	die   func()
}

func (d dyingDisk) Write(file []byte) error {
	step := func() {
		if d.steps.Add(-1) == 0 {
			d.die()
		}
	}
	step()
	defer step()
	return d.Disk.Write(file)
}

// Wherever a node dies while it replaces its ticket, peers unseal it again.
func TestDeathBetweenTickets(t *testing.T) {
	var steps atomic.Int32
	var last atomic.Pointer[testcluster.Replica]
	seams := testcluster.Seams{Peers: func(n *peers.Node) {
		if n.ID == "n2" {
			n.Disk = dyingDisk{n.Disk, &steps, func() { last.Load().Kill(testcluster.PowerCut) }}
		}
	}}
	among(t, seams, &terms{}, func(n *neighbourhood) {
		last.Store(n.last)
		n.last.Kill(testcluster.Killed)
		for _, step := range []int32{1, 2, 2, 3, 3, 2, 4} {
			steps.Store(step)
			if err := n.last.Start(); err != nil {
				n.t.Fatal(err)
			}
			<-time.After(5 * time.Second)
			if n.last.Process() != nil {
				n.t.Fatalf("the node has not come to step %d", step)
			}
		}
		if err := n.last.Start(); err != nil {
			n.t.Fatal(err)
		}
		n.stands(n.last, true, "it has died at each step")
	})
}

// aRemoval removes a member while a grant for it is being decided.
type aRemoval struct {
	peers.Cluster
	remove func()
}

func (c aRemoval) Belongs(id string) bool {
	defer c.remove()
	return c.Cluster.Belongs(id)
}

// A node that is removed between the decision and the commit of its grant gets no keys.
func TestRemovedDuringAGrant(t *testing.T) {
	var remove atomic.Pointer[func()]
	seams := testcluster.Seams{Peers: func(n *peers.Node) {
		n.Cluster = aRemoval{n.Cluster, func() {
			if do := remove.Swap(nil); do != nil {
				(*do)()
			}
		}}
	}}
	among(t, seams, &terms{}, func(n *neighbourhood) {
		ticket := n.stall()
		<-time.After(3 * time.Second) // it hands over, if it leads
		remove.Store(new(func() {
			if err := n.first.Node.Change(n.t.Context(), cluster.Change{Kind: cluster.ChangeRemove, ID: n.last.ID}); err != nil {
				n.t.Error(err)
			}
		}))
		n.robs(ticket, "10.0.0.1", "not a member")
		n.robs(ticket, "10.0.0.1", "not a member")
	})
}
