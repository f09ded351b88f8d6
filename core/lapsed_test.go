package core

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// lapse advances time without an entry that expires leases.
func (h *testCore) lapse(d time.Duration) {
	h.t.Helper()
	h.ledger.Skip(d)
	h.touch()
}

// see runs read on the node's state.
func (h *testCore) see(read func(*tx) error) {
	h.t.Helper()
	if err := h.pipeline.readLocal(h.t.Context(), read); err != nil {
		h.t.Fatal(err)
	}
}

// stage commits what change stages.
func (h *testCore) stage(change func(*tx) error) {
	h.t.Helper()
	keys, err := h.gate.open()
	if err == nil {
		err = h.pipeline.commitUnlogged(h.t.Context(), keys, change)
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

// What has expired is immediately invisible, although its rows remain for a few more entries.
func TestWhatHasExpiredIsGoneAtOnce(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	grant := func(ttl time.Duration, owner string) string {
		t.Helper()
		r, err := Send[*conclavev1.GrantLeaseResponse](t.Context(), h.pipeline, h.root,
			&conclavev1.GrantLeaseRequest{Prefix: "jobs", Ttl: durationpb.New(ttl), Owner: owner})
		if err != nil {
			t.Fatal(err)
		}
		return r.Lease.Id
	}
	owner := grant(time.Hour, "")
	grant(time.Minute, owner)
	h.stage(func(t *tx) error {
		_, err := t.Tokens.CreateToken(tokens.TokenSpec{Path: "auth/token/create", Mount: "token", DefaultTTL: time.Minute, MaxTTL: time.Minute})
		return err
	})
	h.stage(func(t *tx) error {
		at := t.in(&mounts.Mount{ID: "secret"})
		if err := at.PutRecord(engine.Path{"stays"}, []byte("v")); err != nil {
			return err
		}
		return at.PutExpiring(engine.Path{"goes"}, []byte("v"), time.Minute)
	})
	there := func() (pending string) {
		h.see(func(t *tx) error {
			names, _, err := t.in(&mounts.Mount{ID: "secret"}).Records(nil, "", 10)
			if err != nil {
				return err
			}
			accessors, err := t.Tokens.Accessors(10)
			if err != nil {
				return err
			}
			tree, err := t.Leases.LeaseTree(&conclavev1.TreeLeasesRequest{Id: owner})
			pending = fmt.Sprintf("%v, %d tokens, a tree of %d", names, len(accessors), len(tree.GetNodes()))
			return err
		})
		return pending
	}
	if got, want := there(), "[goes stays], 2 tokens, a tree of 2"; got != want {
		t.Errorf("at first there are %s; want %s", got, want)
	}
	h.lapse(time.Minute)
	if got, want := there(), "[stays], 1 tokens, a tree of 1"; got != want {
		t.Errorf("after a minute there are %s; want %s", got, want)
	}
}

// A limited listing of tokens returns no more than the limit.
func TestSomeTokensOfMany(t *testing.T) {
	t.Parallel()
	h := newHouse(t)
	for range 3 {
		h.stage(func(t *tx) error {
			_, err := t.Tokens.CreateToken(tokens.TokenSpec{Path: "auth/token/create", Mount: "token", DefaultTTL: time.Minute,
				MaxTTL: time.Minute, Alias: &storev1.Alias{Name: "Ann"}})
			return err
		})
	}
	for limit, want := range map[int]int{1: 1, 2: 2, 3: 3, 4: 3} {
		h.see(func(tx *tx) error {
			of, err := tx.Tokens.TokensOf("ann", limit)
			if err != nil || len(of) != want {
				t.Errorf("of three tokens, %d are found when %d are asked for: %v", len(of), limit, err)
			}
			all, err := tx.Tokens.Accessors(limit) // the root token counts too
			if err != nil || len(all) != limit {
				t.Errorf("of four accessors, %d are listed when %d are asked for: %v", len(all), limit, err)
			}
			return nil
		})
	}
}

// With more leases than one scan reads, each is counted and listed once, in pages. A whole mount's count needs no scan.
func TestMoreLeasesThanOneLookReads(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	const atOnce = 20_000
	h := newHouse(t)
	barrier, err := h.gate.Barrier()
	if err != nil {
		t.Fatal(err)
	}
	batch := &fsm.Batch{}
	grant := func(name string, ttl time.Duration) {
		key, err := barrier.Blind(txn.SpaceLease, []string{"secret", name, fmt.Sprint(len(batch.Operations))})
		if err != nil {
			t.Fatal(err)
		}
		batch.Operations = append(batch.Operations,
			fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: ttl, State: fsm.LeaseActive, Tally: mounts.LeaseTally("secret")})
	}
	for range atOnce - 1 {
		grant("jobs", time.Hour)
	}
	grant("late", 2*time.Hour)
	grant("late", 3*time.Hour)
	grant("jobs", 4*time.Hour)
	grant("jobs", 4*time.Hour)
	for some := range slices.Chunk(batch.Operations, fsm.MaxOperations) {
		if r, err := h.ledger.Propose(t.Context(), &fsm.Batch{Operations: some}); err != nil || r.Code != fsm.Applied {
			t.Fatal(r, err)
		}
	}
	count := func(prefix string) (parts string) {
		t.Helper()
		r := &conclavev1.RemainingLeasesRequest{Prefix: prefix, GrantedUntil: 1 << 40}
		for more := true; more; {
			part, err := Send[*conclavev1.RemainingLeasesResponse](t.Context(), h.pipeline, h.root, r)
			if err != nil {
				t.Fatal(err)
			}
			parts += fmt.Sprint(part.Ending, " ")
			r.Cursor, more = part.Cursor, part.More
		}
		return parts
	}
	for prefix, want := range map[string]string{"secret/jobs": "20000 1 ", "secret": "20003 ", "secret/late": "2 "} {
		if got := count(prefix); got != want {
			t.Errorf("below %s there are %s, want %s", prefix, got, want)
		}
	}
	r, parts := &conclavev1.ListLeasesRequest{Prefix: "secret/late", ExpiringWithin: durationpb.New(5 * time.Hour)}, ""
	for more := true; more; {
		page, err := Send[*conclavev1.ListLeasesResponse](t.Context(), h.pipeline, h.root, r)
		if err != nil {
			t.Fatal(err)
		}
		parts += fmt.Sprint(len(page.Leases), " ")
		r.Cursor, more = page.Cursor, page.More
	}
	if parts != "1 1 " {
		t.Errorf("the late ones, behind all others, are listed as %s, want 1 1", parts)
	}
}

// A revoked lease is removed once everything that it owned is gone. A forced revocation of its prefix need not revoke it again.
func TestEndingLeasesAreForgottenAlready(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]fsm.OperationKind{"revoked": fsm.OpRevokeLease, "released": fsm.OpReleaseLease} {
		h := newHouse(t)
		barrier, err := h.gate.Barrier()
		if err != nil {
			t.Fatal(err)
		}
		owner, err := barrier.Blind(txn.SpaceLease, []string{"held", "a"})
		if err != nil {
			t.Fatal(err)
		}
		propose := func(all ...fsm.Operation) {
			t.Helper()
			if r, err := h.ledger.Propose(t.Context(), &fsm.Batch{Operations: all}); err != nil || r.Code != fsm.Applied {
				t.Fatal(name, r, err)
			}
		}
		grant := fsm.Operation{Kind: fsm.OpGrantLease, Key: owner, TTL: time.Hour, State: fsm.LeaseActive}
		propose(grant)
		grant.Lease = owner
		for i := range 600 { // more than one entry removes
			grant.Key = fsm.Key(fmt.Sprintf("%c%d", txn.SpaceExpiry, i))
			propose(grant)
		}
		forgets := func() (some bool) {
			h.see(func(t *tx) (err error) { some, err = t.Leases.ForgetLeases("held"); return err })
			return some
		}
		if !forgets() {
			t.Errorf("%s: a lease that lives is not forgotten", name)
		}
		propose(fsm.Operation{Kind: kind, Key: owner})
		h.see(func(tx *tx) error {
			if l, _, err := tx.View.Lease(owner); l == nil || err != nil {
				t.Errorf("%s: its row has gone already: the scene is wrong, %v", name, err)
			}
			return nil
		})
		if forgets() {
			t.Errorf("%s: a lease that ends is ended once more", name)
		}
	}
}
