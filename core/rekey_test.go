package core

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// rekeyed runs a rekey up to the point where the new shares are returned.
func (c *ceremonyCluster) rekeyed(r *conclavev1.BeginCeremonyRequest) *conclavev1.CeremonyStatus {
	c.t.Helper()
	r.Kind, r.Share = rekey, c.shares[0]
	return c.mustGive(1, c.begin(0, r), c.shares[1])
}

// New shares take effect only once a threshold of them is verified. Unsealed nodes keep working, and afterwards only the new
// shares unseal a node.
func TestRekeyCeremony(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{NewShares: 5, NewThreshold: 3})
	if made.Complete || !made.Verifying || made.Required != 3 || len(made.Shares) != 5 || len(made.Shown) != 0 {
		t.Fatalf("after the last old share: %v", made)
	}
	if seen := c.status(rekey); len(seen.Shares) > 0 || !seen.Verifying {
		t.Errorf("a stranger sees %v", seen)
	}
	_, err := c.give(0, made, c.shares[0])
	want(t, err, conclavev1.Reason_REASON_SHARE_WRONG_GENERATION)
	c.mustGive(0, made, made.Shares[4])
	if err := c.gates[1].Close(); err != nil {
		t.Fatal(err)
	}
	_, err = c.gates[1].Submit(c.config(), made.Shares[0], netip.Addr{})
	want(t, err, conclavev1.Reason_REASON_SHARE_WRONG_GENERATION)
	c.unsealWith(1, c.shares[1], c.shares[0]) // the old ones are still valid
	c.mustGive(1, made, made.Shares[1])
	if done := c.mustGive(0, made, made.Shares[2]); !done.Complete || len(done.Shares) > 0 {
		t.Fatalf("after the last new share: %v", done)
	}
	root := string(c.root.Token.Expose())
	c.works(root)
	for node, gate := range c.gates {
		if err := gate.Close(); err != nil {
			t.Fatal(err)
		}
		_, err := gate.Submit(c.config(), c.shares[0], netip.Addr{})
		want(t, err, conclavev1.Reason_REASON_SHARE_WRONG_GENERATION)
		c.unsealWith(node, made.Shares[node], made.Shares[2], made.Shares[4])
	}
	c.works(root)
}

// A restored cluster can be rekeyed before it is adopted, because anyone who had the snapshot may have the old shares.
func TestRekeyOfARestoredCopy(t *testing.T) {
	t.Parallel()
	c, _ := newConnectedCouncil(t, fsm.FeatureLevel)
	MarkCopied(t, c.nodes[0])
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{NewShares: 3, NewThreshold: 2})
	c.mustGive(0, made, made.Shares[0])
	if done := c.mustGive(1, made, made.Shares[1]); !done.Complete {
		t.Fatalf("after the last new share: %v", done)
	}
}

// The data key is not rotated while new shares await verification, since they would not unlock it. Afterwards it is, on every
// node, and its age is the key's, not the shares'.
func TestRekeyAndRotation(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	c.ledger.Advance(time.Hour)
	rotate := func(node int) error {
		return c.nodes[node].readLocal(t.Context(), func(tx *tx) error {
			if err := tx.Custody.RotateKey(); err != nil {
				return err
			}
			_, err := c.ledger.Propose(t.Context(), &tx.Batch)
			return err
		})
	}
	since := func() (term uint32, at time.Time) {
		err := c.nodes[0].readLocal(t.Context(), func(tx *tx) (err error) {
			term, at, err = tx.Custody.KeyStatus()
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return term, at
	}
	if err := rotate(0); err != nil {
		t.Fatal(err)
	}
	_, before := since()
	c.ledger.Advance(time.Hour)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{})
	var refused *engine.InvalidError
	if err := rotate(1); !errors.As(err, &refused) {
		t.Errorf("rotating while new shares wait: got %v", err)
	}
	c.mustGive(0, made, made.Shares[0])
	c.mustGive(0, made, made.Shares[1])
	if term, at := since(); term != 2 || !at.Equal(before) {
		t.Errorf("after the rekey: key %d since %v, want 2 since %v", term, at, before)
	}
	if err := rotate(1); err != nil {
		t.Fatal(err)
	}
	if term, at := since(); term != 3 || at.Equal(before) {
		t.Errorf("after the rotation: key %d since %v", term, at)
	}
	c.works(string(c.root.Token.Expose()))
}

// A rekey that is cancelled, or not verified in time, leaves the old shares valid.
func TestRekeyCancelled(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*ceremonyCluster, *conclavev1.CeremonyStatus){
		"with an old share": func(c *ceremonyCluster, _ *conclavev1.CeremonyStatus) { c.cancel(c.shares[2]) },
		"with a new share":  func(c *ceremonyCluster, made *conclavev1.CeremonyStatus) { c.cancel(made.Shares[0]) },
		"by time": func(c *ceremonyCluster, _ *conclavev1.CeremonyStatus) {
			c.ledger.Advance(custody.CeremonyTime + time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCouncil(t)
			made := c.rekeyed(&conclavev1.BeginCeremonyRequest{})
			c.mustGive(0, made, made.Shares[0])
			_, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], Caller{}, &conclavev1.CancelCeremonyRequest{Kind: rekey})
			want(t, err, conclavev1.Reason_REASON_DENIED)
			end(c, made)
			_, err = c.give(0, made, made.Shares[1])
			want(t, err, conclavev1.Reason_REASON_INVALID)
			if err := c.gates[0].Close(); err != nil {
				t.Fatal(err)
			}
			c.unsealWith(0, c.shares[0], c.shares[1])
			again := c.rekeyed(&conclavev1.BeginCeremonyRequest{SkipVerification: true})
			if !again.Complete || len(again.Shares) != 3 {
				t.Errorf("another rekey came to %v", again)
			}
			_, err = c.gates[0].Submit(c.config(), made.Shares[0], netip.Addr{})
			if err != nil {
				t.Errorf("an open node refused a share: %v", err)
			}
			c.works(string(c.root.Token.Expose()))
		})
	}
}

func (c *ceremonyCluster) cancel(share string) {
	c.t.Helper()
	if _, err := Send[*conclavev1.CeremonyStatus](c.t.Context(), c.nodes[1], Caller{},
		&conclavev1.CancelCeremonyRequest{Kind: rekey, Share: share}); err != nil {
		c.t.Fatal(err)
	}
}

// A node that was partitioned during the root key's handover keeps its current keys, and cannot rekey.
func TestRekeyMissed(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{SkipVerification: true})
	if err := c.nodes[1].FollowSeal(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.ledger.Advance(custody.CeremonyTime + time.Second)
	c.works(string(c.root.Token.Expose()))
	if err := c.nodes[0].readLocal(t.Context(), func(tx *tx) error { return tx.Custody.RotateKey() }); err == nil {
		t.Error("it makes a data key, which the others could not open")
	}
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey, Share: made.Shares[0]})
	_, err := c.give(0, began, made.Shares[1])
	want(t, err, conclavev1.Reason_REASON_CONFLICT)
	if again := c.mustGive(1, began, made.Shares[1]); !again.Verifying {
		t.Errorf("the node that has followed came to %v", again)
	}
}

// Unverified new shares are void if any data key exists that they do not unlock: a restored snapshot can bring back a cancelled
// rekey.
func TestRekeyOfOldKeys(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{})
	barrier, err := c.gates[0].Barrier()
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := barrier.RotateData(c.config())
	if err != nil {
		t.Fatal(err)
	}
	value, err := cfg.Marshal()
	if err != nil {
		t.Fatal(err)
	}
	if r, err := c.ledger.Propose(t.Context(),
		&fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpPutRecord, Key: seal.ConfigKey, Value: value}}}); err != nil || r.Code != fsm.Applied {
		t.Fatal(r, err)
	}
	_, err = c.give(0, made, made.Shares[0])
	want(t, err, conclavev1.Reason_REASON_INVALID)
	c.works(string(c.root.Token.Expose()))
}

// A rekey voids other ceremonies that used the old shares.
func TestRekeyEndsOtherCeremonies(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	token := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0]})
	c.rekeyed(&conclavev1.BeginCeremonyRequest{SkipVerification: true})
	if c.status(rootToken).Started {
		t.Error("the old shares count still")
	}
	_, err := c.give(1, token, c.shares[1])
	want(t, err, conclavev1.Reason_REASON_INVALID)
}

// A rekey is rejected while a member runs a release that could not follow it.
func TestRekeyNeedsLevel(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	_, err := Send[*conclavev1.CeremonyStatus](t.Context(), h.pipeline, custodian, &conclavev1.BeginCeremonyRequest{Kind: rekey, Share: h.founding.Shares[0]})
	want(t, err, conclavev1.Reason_REASON_CONFLICT)
}

// The error for a share of the wrong generation names the expected one: the new shares during verification, and otherwise those
// of the last rekey.
func TestWhichSharesAreWanted(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{})
	hint := func(of *conclavev1.CeremonyStatus, share string) string {
		t.Helper()
		_, err := c.give(0, of, share)
		want(t, err, conclavev1.Reason_REASON_SHARE_WRONG_GENERATION)
		var pending *Error
		if !errors.As(err, &pending) {
			return ""
		}
		return pending.Hint
	}
	if got := hint(made, c.shares[2]); got != "enter one of the shares that this rekey returned" {
		t.Errorf("an old share during the verification: %q", got)
	}
	token := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken})
	if got := hint(token, made.Shares[0]); !strings.Contains(got, "a later one was not completed") {
		t.Errorf("a new share before it counts: %q", got)
	}
	c.mustGive(0, made, made.Shares[0])
	c.mustGive(1, made, made.Shares[2])
	token = c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken})
	if got := hint(token, c.shares[0]); got != "use the shares of the last rekey" {
		t.Errorf("an old share after the rekey: %q", got)
	}
}

func TestRekeyNamesItsHolders(t *testing.T) {
	t.Parallel()
	c, _ := newConnectedCouncil(t, fsm.FeatureLevel)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{NewShares: 3, NewThreshold: 2, Holders: []string{"ann", "bob", "cat"}})
	c.mustGive(0, made, made.Shares[0])
	c.mustGive(0, made, made.Shares[2])
	err := c.nodes[0].Look(t.Context(), func(tx *upkeep.Tx) error {
		if _, err := tx.Custody.BeginCeremony(&conclavev1.BeginCeremonyRequest{Kind: rekey, Share: made.Shares[1]}); err == nil {
			t.Error("a late key holder starts a rekey without names")
		}
		h, err := keyholders.Get(tx.Tx, 2, 3)
		if h.All[2].Name != "cat" || h.All[2].Checked.IsZero() || !h.All[1].Checked.IsZero() {
			t.Errorf("got %v", h)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
