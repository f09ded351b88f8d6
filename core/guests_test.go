package core

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Guessing from one address is rate limited, whatever is guessed. Failures that are not the caller's fault do not count.
func TestWhichFailuresCount(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	made, err := seal.Init(c.pipeline.rand, c.config().Cluster, 3, 2)
	if err != nil {
		t.Fatal(err)
	}
	foreign := newCouncil(t).shares[1]
	now := c.mustGive(0, c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey}), c.shares[0])
	share := func(text string) func() error {
		return func() error { _, err := c.give(0, now, text); return err }
	}
	begin := func(r *conclavev1.BeginCeremonyRequest) func() error {
		return func() error {
			_, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], custodian, r)
			return err
		}
	}
	for name, f := range map[string]struct {
		ask    func() error
		why    conclavev1.Reason
		counts bool
	}{
		"a token for a wrapped answer": {func() error {
			_, err := c.nodes[0].Serve(t.Context(), Caller{Address: custodian.Address, Token: redact.New([]byte("guess"))},
				Request{Verb: engine.VerbWrite, Path: "sys/wrapping/unwrap"})
			return err
		}, conclavev1.Reason_REASON_INVALID, true},
		"a garbled share":            {share("swordfish"), conclavev1.Reason_REASON_SHARE_GARBLED, true},
		"a made-up share":            {share(made.Shares[1].ExposeText()), conclavev1.Reason_REASON_SHARE_WRONG, true},
		"a share of another cluster": {share(foreign), conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER, true},
		"many keys of recipients": {begin(&conclavev1.BeginCeremonyRequest{Kind: rootToken, Recipients: []string{strings.Repeat("x", 1<<20)}}),
			conclavev1.Reason_REASON_TOO_LARGE, true},
		"an end without a share": {func() error {
			_, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], custodian, &conclavev1.CancelCeremonyRequest{Kind: rekey})
			return err
		}, conclavev1.Reason_REASON_DENIED, true},
		"a share that counts already": {share(c.shares[0]), conclavev1.Reason_REASON_SHARE_REPEATED, false},
		"others have begun":           {begin(&conclavev1.BeginCeremonyRequest{Kind: rekey}), conclavev1.Reason_REASON_CONFLICT, false},
		"nobody leads": {begin(&conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0]}),
			conclavev1.Reason_REASON_NO_LEADER, false},
		"somebody only looks, and is ok": {func() error { c.status(rekey); return nil }, conclavev1.Reason_REASON_UNSPECIFIED, false},
	} {
		c.ledger.Hold = nil
		if f.why == conclavev1.Reason_REASON_NO_LEADER {
			c.ledger.Hold = func(*fsm.Batch) error { return fsm.ErrNotDone }
		}
		c.nodes[0].failureLimiter = newFailureLimiter(c.clock, 1)
		for i := range failureBurst + 1 {
			want := f.why
			if f.counts && i == failureBurst {
				want = conclavev1.Reason_REASON_QUOTA
			}
			if err := f.ask(); reason(err) != want {
				t.Errorf("%s: try %d ends with %v, want %v", name, i+1, err, want)
				break
			}
		}
	}
}

// A rejected request consumes one use of a limited-use token, and has no other effect: nothing that its handler staged is stored,
// or done externally.
func TestRefusedRequestsOnlyCostAUse(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	body := engine.Object{"num_uses": []byte("3"), "policies": []byte(`["root"]`)}
	made, err := h.pipeline.Serve(t.Context(), h.root, Request{Verb: engine.VerbWrite, Path: "auth/token/create", Input: engine.Input{Body: body}})
	if err != nil {
		t.Fatal(err)
	}
	done := 0
	ask := func() error {
		_, err := h.pipeline.submit(t.Context(),
			&request{name: "test", writes: true, caller: Caller{Token: redact.New(made.Auth.Text)}, route: func(t *tx) (*plan, error) {
				return &plan{free: true, access: policy.Request{Path: "secret/data/x", Capability: policy.CapabilityUpdate}, handle: func() (reply, error) {
					t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: touched, Value: []byte("mine")})
					t.First = append(t.First, func(context.Context) error { done++; return nil })
					return reply{}, &engine.NotFoundError{What: "it"}
				}}, nil
			}})
		return err
	}
	for range 3 {
		want(t, ask(), conclavev1.Reason_REASON_NOT_FOUND)
	}
	want(t, ask(), conclavev1.Reason_REASON_UNAUTHENTICATED)
	view := h.staleView()
	defer view.Close()
	if r, err := view.Record(touched); r != nil || err != nil || done > 0 {
		t.Errorf("refused requests have stored %v, %v, and done something outside %d times", r, err, done)
	}
}

// A node gets a certificate only for a key that it holds, and for an id that is a valid name. A rejected join does not consume
// the token.
func TestWhoMayBeANode(t *testing.T) {
	t.Parallel()
	d := newDoor(t)
	token := d.token(time.Hour)
	block, _ := pem.Decode(d.csr)
	forged := bytes.Clone(block.Bytes)
	forged[len(forged)-1] ^= 1 // the signature
	good := d.csr
	for name, csr := range map[string][]byte{"a request that another key has signed": pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: forged}),
		"half a request": pem.EncodeToMemory(&pem.Block{Type: block.Type, Bytes: block.Bytes[:40]}), "no PEM": block.Bytes, "nothing": nil} {
		d.csr = csr
		if _, err := d.join(token, "n1"); reason(err) != conclavev1.Reason_REASON_INVALID {
			t.Errorf("%s: %v", name, err)
		}
	}
	d.csr = good
	for _, id := range []string{"", "-n", "n-", "N1", "n.1", "n_1", "n 1", "n1\n", "n1.node.conclave", strings.Repeat("n", 64)} {
		if _, err := d.join(token, id); reason(err) != conclavev1.Reason_REASON_INVALID {
			t.Errorf("the id %q: %v", id, err)
		}
	}
	for _, id := range []string{"n", "7", "n-1", strings.Repeat("n", 63)} {
		if _, err := d.join(token, id); err != nil {
			t.Errorf("the id %q: %v", id, err)
		}
		token = d.token(time.Hour)
	}
}

// Key holders have an hour for the old shares, and another for the new ones.
func TestTimeToVerifyNewShares(t *testing.T) {
	t.Parallel()
	for late, good := range map[time.Duration]bool{-1: true, 0: false} {
		c := newCouncil(t)
		began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey, Share: c.shares[0]})
		c.ledger.Advance(50 * time.Minute)
		made := c.mustGive(1, began, c.shares[1])
		c.ledger.Advance(50 * time.Minute)
		c.mustGive(0, made, made.Shares[0])
		c.ledger.Advance(10*time.Minute + late)
		if done, err := c.give(1, made, made.Shares[1]); (err == nil) != good || good && !done.Complete {
			t.Errorf("%v after the second hour: %v, %v", late, done, err)
		}
	}
}

// Requesting a step of a CA rotation twice changes nothing, so members have nothing new to adopt.
func TestStepsOfAnAuthorityAreAskedForOnce(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.FeatureLevel)
	b.rotate(false)
	for _, finish := range []bool{false, true} {
		b.rotate(finish)
		before := b.trust()
		for _, again := range []bool{finish, false} {
			b.rotate(again)
			if b.trust().Revision != before.Revision {
				t.Errorf("asked for the step %v after %v, the record has changed", again, finish)
			}
		}
	}
}

// A node that joins again because the first response was lost is recorded once, and its time to become a member restarts.
func TestNodeThatJoinsAgain(t *testing.T) {
	t.Parallel()
	d := newDoor(t)
	for range 3 {
		if _, err := d.join(d.token(time.Hour), "n2"); err != nil {
			t.Fatal(err)
		}
		d.h.ledger.Advance(custody.JoiningTime - time.Second)
	}
	err := d.h.pipeline.readLocal(t.Context(), func(tx *tx) error {
		ring, err := tx.Custody.GossipRing()
		if joining := ring.Joining([]string{"n1"}, d.h.ledger.Now()); err == nil && (len(ring.Holders) != 2 || len(joining) != 1) {
			t.Errorf("%v have the gossip key, and %q join", ring.Holders, joining)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A node that has not yet adopted a new data key still signs with that key's signing key, and any node can verify it.
func TestSigningWithANewKey(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	sign := func(node int) Signer { return Signer{Gate: c.gates[node], View: c.ledger.View} }
	for range 2 {
		if _, err := c.nodes[0].Serve(t.Context(), c.root, Request{Verb: engine.VerbWrite, Path: "sys/rotate"}); err != nil {
			t.Fatal(err)
		}
		if err := c.nodes[0].FollowSeal(t.Context()); err != nil {
			t.Fatal(err)
		}
		number, public, err := sign(0).NewestKey()
		if err != nil {
			t.Fatal(err)
		}
		if behind, _, err := sign(1).NewestKey(); err != nil || behind != number-1 {
			t.Fatalf("the other node has the key %d already, %v; the newest is %d", behind, err, number)
		}
		if signature, err := sign(1).Sign(number, []byte("batch")); err != nil || !ed25519.Verify(public, []byte("batch"), signature) {
			t.Errorf("signing with the key %d: %v", number, err)
		}
	}
	if _, err := sign(1).Sign(99, []byte("batch")); err == nil {
		t.Error("it signs with a key that does not exist")
	}
	if err := c.gates[1].Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := sign(1).Sign(1, []byte("batch")); !errors.Is(err, seal.ErrSealed) {
		t.Errorf("a sealed node signs, or says %v", err)
	}
}

// Every admission check runs, and any one can reject the node.
func TestAnyReasonKeepsANodeOut(t *testing.T) {
	t.Parallel()
	d := newDoor(t)
	r := &conclavev1.JoinRequest{Token: d.token(time.Hour), NodeId: "n1", CsrPem: d.csr}
	yes := func() error { return nil }
	no := func() error { return fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "no", "") }
	for _, reasons := range [][]func() error{{no, yes, yes}, {yes, no, yes}, {yes, yes, no}} {
		_, err := d.Admit(t.Context(), r, reasons...)
		want(t, err, conclavev1.Reason_REASON_CONFLICT)
	}
	if _, err := d.Admit(t.Context(), r, yes, yes); err != nil {
		t.Error(err)
	}
}
