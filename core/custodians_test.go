package core

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// with returns a caller whose token has these rules.
func (h *testCore) with(rules string) Caller {
	h.t.Helper()
	ask := func(path string, fields map[string]any) *Reply {
		body := engine.Object{}
		for name, value := range fields {
			raw, err := json.Marshal(value)
			if err != nil {
				h.t.Fatal(err)
			}
			body[name] = raw
		}
		r, err := h.pipeline.Serve(h.t.Context(), h.root, Request{Verb: engine.VerbWrite, Path: path, Input: engine.Input{Body: body}})
		if err != nil {
			h.t.Fatal(err)
		}
		return r
	}
	ask("sys/policies/acl/some", map[string]any{"policy": rules})
	return Caller{Token: redact.New(ask("auth/token/create", map[string]any{"policies": []string{"some"}}).Auth.Text)}
}

// Once key holders have submitted shares, a ceremony can be cancelled only with one of their shares, or by a token with sudo on
// that ceremony. This also holds while new shares await verification, because cancelling would invalidate them.
func TestWhoStopsCustodians(t *testing.T) {
	t.Parallel()
	const all = `"read", "update", "delete"`
	foreign := newCouncil(t).shares[0]
	for name, c := range map[string]struct {
		rules string // of the token; "": the caller has none
		share func(*ceremonyCluster) string
		may   bool
	}{
		"a stranger":                      {"", nil, false},
		"a stranger with a made-up share": {"", func(*ceremonyCluster) string { return foreign }, false},
		"a custodian":                     {"", func(c *ceremonyCluster) string { return c.shares[2] }, true},
		"a token for something else":      {`path "secret/*" { capabilities = [` + all + `, "sudo"] }`, nil, false},
		"a token without sudo":            {`path "sys/rekey/init" { capabilities = [` + all + `] }`, nil, false},
		"sudo on the other ceremony":      {`path "sys/generate-root/attempt" { capabilities = [` + all + `, "sudo"] }`, nil, false},
		"sudo, but no right to delete":    {`path "sys/rekey/init" { capabilities = ["read", "update", "sudo"] }`, nil, false},
		"sudo on this ceremony":           {`path "sys/rekey/init" { capabilities = [` + all + `, "sudo"] }`, nil, true},
	} {
		for _, verifying := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, verifying %v", name, verifying), func(t *testing.T) {
				house := newCouncil(t)
				var who Caller
				if c.rules != "" {
					who = house.with(c.rules)
				}
				now := house.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey, Share: house.shares[0]})
				if verifying {
					now = house.mustGive(1, now, house.shares[1])
				}
				house.ledger.Advance(time.Minute)
				_, err := Send[*conclavev1.CeremonyStatus](t.Context(), house.nodes[0], who, &conclavev1.BeginCeremonyRequest{Kind: rekey})
				want(t, err, conclavev1.Reason_REASON_CONFLICT) // it cannot be replaced
				r := &conclavev1.CancelCeremonyRequest{Kind: rekey}
				if c.share != nil {
					r.Share = c.share(house)
				}
				if _, err := Send[*conclavev1.CeremonyStatus](t.Context(), house.nodes[0], who, r); (err == nil) != c.may {
					t.Errorf("cancelling ends with %v, want it done: %v", err, c.may)
				}
				if after := house.status(rekey); after.Started == c.may || !c.may && (after.Nonce != now.Nonce || len(after.Shown) != len(now.Shown)) {
					t.Errorf("afterwards it is %v, and was %v", after, now)
				}
			})
		}
	}
}

// Only callers who may cancel a ceremony can see the addresses from which shares were submitted.
func TestWhoSeesWhereCustodiansAre(t *testing.T) {
	t.Parallel()
	for rules, sees := range map[string]bool{
		`path "sys/rekey/init" { capabilities = ["read"] }`:                   false,
		`path "sys/rekey/init" { capabilities = ["update", "sudo"] }`:         false,
		`path "sys/rekey/init" { capabilities = ["read", "sudo"] }`:           true,
		`path "sys/generate-root/*" { capabilities = ["read", "sudo"] }`:      false,
		`path "sys/rekey/*" { capabilities = ["read", "delete", "sudo"] }`:    true,
		`path "sys/rekey/init/*" { capabilities = ["read", "list", "sudo"] }`: false,
	} {
		c := newCouncil(t)
		who := c.with(rules)
		c.mustGive(1, c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey, NewThreshold: 3}), c.shares[1])
		seen, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], who, &conclavev1.GetCeremonyRequest{Kind: rekey})
		if err != nil || len(seen.Shown) != 1 || (seen.Shown[0].Address != "") != sees || (seen.BeganFrom != "") != sees {
			t.Errorf("%s\nsees %v, %v, want the addresses: %v", rules, seen, err, sees)
		}
	}
}

// Restarting the verification of new shares needs the same permission as cancelling the rekey. Shares submitted before the
// restart no longer count, and a key holder who missed it is told.
func TestVerificationBeginsAnew(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	restart := func(who Caller) error {
		_, err := c.nodes[1].Serve(t.Context(), who, Request{Verb: engine.VerbDelete, Path: "sys/rekey/verify"})
		return err
	}
	want(t, restart(c.root), conclavev1.Reason_REASON_INVALID)
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{})
	shown := c.mustGive(0, made, made.Shares[0])
	for _, who := range []Caller{{}, c.with(`path "sys/rekey/*" { capabilities = ["read", "update", "delete"] }`)} {
		want(t, restart(who), conclavev1.Reason_REASON_DENIED)
	}
	if now := c.status(rekey); now.Nonce != shown.Nonce || len(now.Shown) != 1 {
		t.Errorf("after those who may not, it is %v", now)
	}
	if err := restart(c.root); err != nil {
		t.Fatal(err)
	}
	now := c.status(rekey)
	if !now.Verifying || len(now.Shown) != 0 || now.Nonce == made.Nonce {
		t.Errorf("begun anew, it is %v", now)
	}
	_, err := c.give(0, made, made.Shares[1])
	want(t, err, conclavev1.Reason_REASON_INVALID)
	if one := c.mustGive(0, now, made.Shares[1]); one.Complete {
		t.Error("one share was enough")
	}
	if done := c.mustGive(1, now, made.Shares[0]); !done.Complete {
		t.Errorf("two shares come to %v", done)
	}
}

// Each new share is encrypted to one key holder, in the order in which they were named. There must be as many recipients as
// shares.
func TestEachCustodianGetsAShare(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	var custodians []*age.X25519Identity
	var names []string
	for range 4 {
		//lint:ignore SA1019 key holders may have X25519 keys
		one, err := age.GenerateX25519Identity()
		if err != nil {
			t.Fatal(err)
		}
		custodians, names = append(custodians, one), append(names, one.Recipient().String())
	}
	for _, n := range []int{1, 2, 4} {
		_, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], custodian,
			&conclavev1.BeginCeremonyRequest{Kind: rekey, Share: c.shares[0], Recipients: names[:n]})
		want(t, err, conclavev1.Reason_REASON_INVALID)
	}
	made := c.rekeyed(&conclavev1.BeginCeremonyRequest{Recipients: names[:3]})
	for i, encrypted := range made.Shares {
		for who, one := range custodians {
			r, err := age.Decrypt(armor.NewReader(strings.NewReader(encrypted)), one)
			if (err == nil) != (who == i) {
				t.Fatalf("custodian %d reads share %d: %v", who+1, i+1, err)
			}
			if err != nil {
				continue
			}
			share, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			if i < 2 {
				made.Complete = c.mustGive(i, made, string(share)).Complete
			}
		}
	}
	if !made.Complete {
		t.Error("the shares that they read do not count")
	}
}

// The size limit for recipients' keys applies to their total. A caller with a token gets the same limit as a key holder.
func TestRecipientsAreBoundedTogether(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	for _, who := range []struct {
		caller Caller
		most   int
	}{{Caller{}, custody.StrangersRecipients}, {c.with(`path "secret/*" { capabilities = ["read"] }`), custody.MaxRecipients}} {
		for size, why := range map[int]conclavev1.Reason{who.most: conclavev1.Reason_REASON_INVALID, who.most + 1: conclavev1.Reason_REASON_TOO_LARGE} {
			_, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], who.caller, &conclavev1.BeginCeremonyRequest{Kind: rekey,
				Recipients: []string{strings.Repeat("A", size-20), strings.Repeat("A", 15), strings.Repeat("A", 5)}})
			want(t, err, why)
		}
	}
}

// The data key may be rotated while key holders are still submitting their old shares. The new shares unlock the new key too.
func TestDataKeyIsReplacedDuringARekey(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey, Share: c.shares[0], SkipVerification: true})
	if _, err := c.nodes[1].Serve(t.Context(), c.root, Request{Verb: engine.VerbWrite, Path: "sys/rotate"}); err != nil {
		t.Fatal(err)
	}
	root := string(c.root.Token.Expose())
	c.works(root)
	made := c.mustGive(0, began, c.shares[1])
	if !made.Complete {
		t.Fatalf("the rekey came to %v", made)
	}
	for node, gate := range c.gates {
		if err := gate.Close(); err != nil {
			t.Fatal(err)
		}
		c.unsealWith(node, made.Shares[node], made.Shares[2])
	}
	c.works(root)
}

// A partitioned node can follow a rekey for exactly an hour. It can then rotate data keys like any other.
func TestLastMomentToFollowARekey(t *testing.T) {
	t.Parallel()
	for late, good := range map[time.Duration]bool{-1: true, 0: false} {
		c := newCouncil(t)
		c.rekeyed(&conclavev1.BeginCeremonyRequest{SkipVerification: true}) // at node 1
		c.ledger.Advance(custody.CeremonyTime + late)
		if err := c.nodes[0].readLocal(t.Context(), func(tx *tx) error { return tx.Custody.RotateKey() }); (err == nil) != good {
			t.Errorf("%v after the hour: %v, want a new data key: %v", late, err, good)
		}
	}
}

// A sealed node has received an old share when a rekey completes. That share is discarded, and the new ones unseal the node.
func TestSealedNodeForgetsSharesAfterARekey(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	if err := c.gates[0].Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.gates[0].Submit(c.config(), c.shares[0], netip.Addr{}); err != nil {
		t.Fatal(err)
	}
	began, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[1], custodian,
		&conclavev1.BeginCeremonyRequest{Kind: rekey, Share: c.shares[0], SkipVerification: true})
	if err != nil {
		t.Fatal(err)
	}
	made := c.mustGive(1, began, c.shares[1])
	if have := c.gates[0].Progress(c.config()).Have; have != 0 {
		t.Errorf("%d old shares count after the rekey", have)
	}
	if p, err := c.gates[0].Submit(c.config(), made.Shares[1], netip.Addr{}); err != nil || p.Have != 1 || !c.gates[0].Sealed() {
		t.Errorf("the first new share: %+v, %v", p, err)
	}
	c.unsealWith(0, made.Shares[2])
	c.works(string(c.root.Token.Expose()))
}

// Sealing a node removes its keys even from requests in progress. On a sealed node it discards the submitted shares.
func TestSealingForgetsEverything(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	before, err := h.gate.Barrier()
	if err != nil {
		t.Fatal(err)
	}
	if err := h.gate.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := before.ID("any", []byte("text")); !errors.Is(err, seal.ErrSealed) {
		t.Errorf("a request that has begun before still has the keys: %v", err)
	}
	cfg := h.founding.Config
	if p, err := h.gate.Submit(cfg, h.founding.Shares[0], netip.Addr{}); err != nil || p.Have != 1 {
		t.Fatalf("%+v, %v", p, err)
	}
	if err := h.gate.Close(); err != nil {
		t.Fatal(err)
	}
	if p := h.gate.Progress(cfg); p.Have != 0 {
		t.Errorf("sealed again, the node has %d shares", p.Have)
	}
	h.unseal()
}

// A node whose audit log cannot be opened stays sealed. The same shares unseal it once that is fixed.
func TestNodeWithoutItsLogStaysSealed(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	broken := errors.New("the disk is gone")
	var given *seal.Barrier
	gate := NewGate(h.pipeline.rand, Builtin, func(b *seal.Barrier) (Recorder, error) { given = b; return nil, broken })
	submit := func() (err error) {
		for _, share := range h.founding.Shares[:2] {
			if _, err = gate.Submit(h.founding.Config, share, netip.Addr{}); err != nil {
				return err
			}
		}
		return nil
	}
	if err := submit(); !errors.Is(err, broken) || !gate.Sealed() {
		t.Errorf("without a log: %v, sealed %v", err, gate.Sealed())
	}
	if _, err := given.ID("any", []byte("text")); !errors.Is(err, seal.ErrSealed) {
		t.Errorf("the keys are still there: %v", err)
	}
	broken = nil
	if err := submit(); err != nil || gate.Sealed() {
		t.Errorf("with a log: %v, sealed %v", err, gate.Sealed())
	}
}
