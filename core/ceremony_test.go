package core

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"filippo.io/age/armor"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

const (
	rootToken = conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN
	rekey     = conclavev1.CeremonyKind_CEREMONY_KIND_REKEY
)

// ceremonyCluster is a cluster of two unsealed nodes with one ledger, and three key holders with a threshold of two.
type ceremonyCluster struct {
	*testCore
	nodes  [2]*Pipeline
	gates  [2]*Gate
	shares []string
}

var custodian = Caller{Address: netip.MustParseAddr("192.0.2.7")}

func newCouncil(t *testing.T) *ceremonyCluster {
	h := newHouse(t)
	if r, err := h.ledger.Propose(t.Context(),
		&fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelRekey}}}); err != nil || r.Code != fsm.Applied {
		t.Fatalf("raising the level: %+v %v", r, err)
	}
	c := &ceremonyCluster{testCore: h, shares: h.founding.Shares}
	c.gates = [2]*Gate{h.gate, NewGate(rand.Reader, Builtin, nil)}
	c.nodes = [2]*Pipeline{h.pipeline,
		NewPipeline(Options{Gate: c.gates[1], Ledger: h.ledger, Clock: h.clock, Rand: rand.Reader, Writable: func() error { return nil }})}
	c.unsealWith(1, c.shares[0], c.shares[2])
	return c
}

// config returns the seal configuration in the ledger.
func (c *ceremonyCluster) config() seal.Config {
	c.t.Helper()
	view, err := c.ledger.View()
	if err != nil {
		c.t.Fatal(err)
	}
	defer view.Close()
	cfg, ok, err := custody.ReadSealConfig(view)
	if err != nil || !ok {
		c.t.Fatal(ok, err)
	}
	return cfg
}

func (c *ceremonyCluster) unsealWith(node int, shares ...string) {
	c.t.Helper()
	for _, share := range shares {
		if _, err := c.gates[node].Submit(c.config(), share, netip.Addr{}); err != nil {
			c.t.Fatal(err)
		}
	}
	if c.gates[node].Sealed() {
		c.t.Fatal("the node is sealed with enough shares")
	}
}

func (c *ceremonyCluster) begin(node int, r *conclavev1.BeginCeremonyRequest) *conclavev1.CeremonyStatus {
	c.t.Helper()
	status, err := Send[*conclavev1.CeremonyStatus](c.t.Context(), c.nodes[node], custodian, r)
	if err != nil {
		c.t.Fatal(err)
	}
	return status
}

func (c *ceremonyCluster) give(node int, of *conclavev1.CeremonyStatus, share string) (*conclavev1.CeremonyStatus, error) {
	return Send[*conclavev1.CeremonyStatus](c.t.Context(), c.nodes[node], custodian,
		&conclavev1.GiveCeremonyShareRequest{Kind: of.Kind, Nonce: of.Nonce, Share: share})
}

func (c *ceremonyCluster) mustGive(node int, of *conclavev1.CeremonyStatus, share string) *conclavev1.CeremonyStatus {
	c.t.Helper()
	status, err := c.give(node, of, share)
	if err != nil {
		c.t.Fatal(err)
	}
	return status
}

func (c *ceremonyCluster) status(kind conclavev1.CeremonyKind) *conclavev1.CeremonyStatus {
	c.t.Helper()
	status, err := Send[*conclavev1.CeremonyStatus](c.t.Context(), c.nodes[0], Caller{}, &conclavev1.GetCeremonyRequest{Kind: kind})
	if err != nil {
		c.t.Fatal(err)
	}
	return status
}

// works checks that every node can read and write with a token.
func (c *ceremonyCluster) works(token string) {
	c.t.Helper()
	for i, node := range c.nodes {
		who := Caller{Token: redact.New([]byte(token))}
		if _, err := Send[*conclavev1.PutSecretResponse](c.t.Context(), node, who, &conclavev1.PutSecretRequest{Path: "a", Data: text("v")}); err != nil {
			c.t.Errorf("node %d: writing: %v", i, err)
		}
		if _, err := Send[*conclavev1.GetSecretResponse](c.t.Context(), node, who, &conclavev1.GetSecretRequest{Path: "a"}); err != nil {
			c.t.Errorf("node %d: reading: %v", i, err)
		}
	}
}

func decoded(t *testing.T, encoded, otp string) string {
	t.Helper()
	raw, err := base64.RawStdEncoding.DecodeString(encoded)
	if err != nil || len(raw) != len(otp) {
		t.Fatalf("a token of %d bytes for a password of %d: %v", len(raw), len(otp), err)
	}
	for i := range raw {
		raw[i] ^= otp[i]
	}
	return string(raw)
}

// Two key holders, each at a different node, generate a root token. It can be decoded only with the one-time password, and the
// ceremony leaves nothing in the ledger.
func TestRootTokenCeremony(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0]})
	if len(began.Otp) != 28 || began.Required != 2 || len(began.Shown) != 1 || began.Shown[0].Index != 1 || began.Shown[0].Address != "192.0.2.7" {
		t.Fatalf("begun with %v", began)
	}
	if seen := c.status(rootToken); !seen.Started || seen.Nonce != began.Nonce || len(seen.Shown) != 1 || seen.Otp != "" ||
		seen.Shown[0].Address != "" || seen.BeganFrom != "" {
		t.Errorf("a stranger sees %v", seen)
	}
	done := c.mustGive(1, began, c.shares[2])
	if !done.Complete || done.Otp != "" {
		t.Fatalf("ended with %v", done)
	}
	token := decoded(t, done.EncodedToken, began.Otp)
	if !strings.HasPrefix(token, "hvs.") {
		t.Errorf("the token does not begin as one")
	}
	c.works(token)
	if c.status(rootToken).Started {
		t.Error("it goes on after its last step")
	}
	_, err := c.give(0, began, c.shares[1])
	want(t, err, conclavev1.Reason_REASON_INVALID)
}

// A root token can be encrypted for one recipient.
func TestRootTokenForRecipient(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	//lint:ignore SA1019 key holders may have X25519 keys
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0], Recipients: []string{id.Recipient().String()}})
	if began.Otp != "" || !slices.Equal(began.Recipients, []string{id.Recipient().String()}) {
		t.Errorf("begun with %v", began)
	}
	done := c.mustGive(0, began, c.shares[1])
	r, err := age.Decrypt(armor.NewReader(strings.NewReader(done.EncodedToken)), id)
	if err != nil {
		t.Fatal(err)
	}
	token, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	c.works(string(token))
}

// An invalid share is rejected with its cause, and changes nothing.
func TestCeremonyRefusesShares(t *testing.T) {
	t.Parallel()
	c, foreign := newCouncil(t), newCouncil(t)
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0]})
	for _, bad := range []struct {
		share string
		why   conclavev1.Reason
	}{
		{"", conclavev1.Reason_REASON_INVALID},
		{"conclave-share-", conclavev1.Reason_REASON_SHARE_GARBLED},
		{c.shares[1][:len(c.shares[1])-1] + "!", conclavev1.Reason_REASON_SHARE_GARBLED},
		{c.shares[0], conclavev1.Reason_REASON_SHARE_REPEATED},
		{foreign.shares[1], conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER},
	} {
		_, err := c.give(1, began, bad.share)
		want(t, err, bad.why)
	}
	_, err := c.give(1, &conclavev1.CeremonyStatus{Kind: rootToken, Nonce: "another"}, c.shares[1])
	want(t, err, conclavev1.Reason_REASON_INVALID)
	if got := c.status(rootToken); len(got.Shown) != 1 {
		t.Errorf("%d shares count, want 1", len(got.Shown))
	}
	if done := c.mustGive(1, began, c.shares[1]); !done.Complete {
		t.Error("the true share does not end it")
	}
}

// A caller without a share or permission can, at a limited rate, start a ceremony or replace one that has no shares yet. After
// the first share, that caller can neither replace nor cancel it.
func TestCeremonyStranger(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	stranger := func(what string, wanted conclavev1.Reason, call func() (*conclavev1.CeremonyStatus, error)) *conclavev1.CeremonyStatus {
		t.Helper()
		status, err := call()
		if reason(err) != wanted {
			t.Errorf("%s: got %v, want %v", what, err, wanted)
		}
		return status
	}
	begin := func() (*conclavev1.CeremonyStatus, error) {
		return Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], Caller{}, &conclavev1.BeginCeremonyRequest{Kind: rekey})
	}
	cancel := func() (*conclavev1.CeremonyStatus, error) {
		return Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], Caller{}, &conclavev1.CancelCeremonyRequest{Kind: rekey})
	}
	none := conclavev1.Reason_REASON_UNSPECIFIED
	c.ledger.Advance(time.Minute)
	first := stranger("beginning", none, begin)
	stranger("beginning again at once", conclavev1.Reason_REASON_QUOTA, begin)
	stranger("cancelling", none, cancel)
	stranger("beginning again after that", conclavev1.Reason_REASON_QUOTA, begin)
	c.ledger.Advance(2 * time.Second)
	second := stranger("beginning later", none, begin)
	_, err := c.give(0, first, c.shares[0])
	want(t, err, conclavev1.Reason_REASON_INVALID)
	c.mustGive(0, second, c.shares[0])
	c.ledger.Advance(2 * time.Second)
	stranger("replacing it", conclavev1.Reason_REASON_CONFLICT, begin)
	stranger("cancelling it", conclavev1.Reason_REASON_DENIED, func() (*conclavev1.CeremonyStatus, error) {
		status, err := cancel()
		var refused *Error
		if errors.As(err, &refused) && !strings.Contains(refused.Hint, "sudo on sys/rekey/init") {
			t.Errorf("the refusal does not say on which path it takes sudo: %q", refused.Hint)
		}
		return status, err
	})
	if got := c.status(rekey); got.Nonce != second.Nonce || len(got.Shown) != 1 {
		t.Errorf("after a stranger: %v", got)
	}
	// A key holder can, with a share that was already submitted, and so can an administrator.
	for _, who := range []struct {
		caller Caller
		share  string
	}{{Caller{}, c.shares[0]}, {c.root, ""}} {
		if _, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[1], who.caller,
			&conclavev1.CancelCeremonyRequest{Kind: rekey, Share: who.share}); err != nil {
			t.Fatal(err)
		}
		if c.status(rekey).Started {
			t.Error("it goes on after it was cancelled")
		}
		c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rekey, Share: c.shares[0]})
	}
}

// Checking keys is expensive, so an unauthenticated caller can name only a few.
func TestCeremonyRecipientsAreBounded(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	for _, share := range []string{"", c.shares[0]} {
		most := custody.StrangersRecipients
		if share != "" {
			most = custody.MaxRecipients
		}
		for size, why := range map[int]conclavev1.Reason{most: conclavev1.Reason_REASON_INVALID, most + 1: conclavev1.Reason_REASON_TOO_LARGE} {
			_, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], custodian,
				&conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: share, Recipients: []string{strings.Repeat("A", size)}})
			want(t, err, why)
		}
	}
}

// A ceremony expires on cluster time, and an invalid token is harmless.
func TestCeremonyExpires(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0]})
	c.ledger.Advance(custody.CeremonyTime + time.Second)
	if c.status(rootToken).Started {
		t.Error("it goes on after its time")
	}
	_, err := c.give(0, began, c.shares[1])
	want(t, err, conclavev1.Reason_REASON_INVALID)
	lost := Caller{Token: redact.New([]byte("hvs.lost"))}
	if _, err := Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[0], lost, &conclavev1.BeginCeremonyRequest{Kind: rootToken}); err != nil {
		t.Error(err)
	}
}

// When key holders submit the last shares concurrently at two nodes, exactly one gets the token.
func TestCeremonyRace(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	began := c.begin(0, &conclavev1.BeginCeremonyRequest{Kind: rootToken, Share: c.shares[0]})
	var group sync.WaitGroup
	var complete [2]bool
	for i := range 2 {
		group.Go(func() {
			status, err := c.give(i, began, c.shares[1+i])
			complete[i] = err == nil && status.Complete
			if !complete[i] {
				want(t, err, conclavev1.Reason_REASON_INVALID)
			}
		})
	}
	group.Wait()
	if complete[0] == complete[1] {
		t.Errorf("%v got a token, want one of them", complete)
	}
	// Two callers start concurrently, each with a share: one attempt proceeds, and it loses no share.
	var refused [2]error
	for i := range 2 {
		group.Go(func() {
			_, refused[i] = Send[*conclavev1.CeremonyStatus](t.Context(), c.nodes[i], custodian,
				&conclavev1.BeginCeremonyRequest{Kind: rekey, Share: c.shares[i]})
		})
	}
	group.Wait()
	if reason(refused[0]) == reason(refused[1]) || len(c.status(rekey).Shown) != 1 {
		t.Errorf("beginning at once: %v; %v", refused, c.status(rekey))
	}
}
