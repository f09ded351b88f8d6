package core

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// trustCluster are a cluster's members, and the CAs that each trusts.
type trustCluster struct {
	*door
	members map[string]*believer
	keeper  *duties.Duties // the leader's
	waited  int
}

type believer struct {
	trusts       []*x509.Certificate
	shows        *x509.Certificate
	revision     fsm.Revision
	follows      fsm.Revision
	sealed, down bool
}

func newBelievers(t *testing.T, level uint64, others ...string) *trustCluster {
	b := &trustCluster{door: newDoor(t), members: map[string]*believer{}}
	b.Admission.now = b.time
	g := &gossipCluster{testCore: b.h}
	g.raise(level)
	b.elect()
	// The first node's certificate is not issued by a join, but is signed the same way.
	for _, id := range append([]string{"n1"}, others...) {
		b.members[id] = b.admit(id)
	}
	b.h.ledger.Advance(custody.JoiningTime)
	return b
}

func (b *trustCluster) time() time.Time { return b.h.ledger.Machine.Time().Time() }

// elect switches to a new leader, which knows only the ledger.
func (b *trustCluster) elect() {
	b.keeper, b.waited = duties.New(b.h.pipeline, b.time, slog.New(slog.DiscardHandler)), 0
}

func (b *trustCluster) admit(id string) *believer {
	b.h.t.Helper()
	joined, err := b.join(b.token(time.Hour), id)
	if err != nil {
		b.h.t.Fatal(err)
	}
	return &believer{trusts: certificates(b.h.t, joined.CaPem), shows: certificates(b.h.t, joined.CertificatePem)[0], revision: joined.CaRevision}
}

func certificates(t *testing.T, text []byte) (all []*x509.Certificate) {
	t.Helper()
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	return all
}

func (b *trustCluster) Members() []string { return slices.Sorted(maps.Keys(b.members)) }

func (b *trustCluster) Revisions(context.Context) map[string]fsm.Revision {
	all := map[string]fsm.Revision{}
	for id, m := range b.members {
		if !m.down {
			all[id] = m.follows
		}
	}
	return all
}

func (b *trustCluster) trust() (trust custody.Trust) {
	b.h.t.Helper()
	v, err := b.h.ledger.View()
	if err == nil {
		trust, err = custody.ReadTrust(v)
		err = errors.Join(err, v.Close())
	}
	if err != nil {
		b.h.t.Fatal(err)
	}
	return trust
}

// follow makes members adopt the CAs in their ledger.
func (b *trustCluster) follow(ids ...string) {
	b.h.t.Helper()
	for _, id := range ids {
		m, now := b.members[id], b.trust()
		if m.down || now.Revision == 0 {
			continue
		}
		if now.Revision > m.revision {
			m.trusts, m.revision = certificates(b.h.t, now.PEM()), now.Revision
		}
		if !vouches(m.trusts[0], m.shows) {
			if m.sealed {
				continue
			}
			text, err := b.Certify(m.shows, "10.0.0.1:8201")
			if err != nil {
				b.h.t.Fatal(err)
			}
			m.shows = certificates(b.h.t, text)[0]
		}
		m.follows = now.Revision
	}
}

func vouches(authority, of *x509.Certificate) bool {
	return bytes.Equal(authority.SubjectKeyId, of.AuthorityKeyId)
}

func (b *trustCluster) rotate(finish bool) {
	b.h.t.Helper()
	if _, err := Send[*conclavev1.RotateAuthorityResponse](b.h.t.Context(), b.h.pipeline, b.h.root,
		&conclavev1.RotateAuthorityRequest{Finish: finish}); err != nil {
		b.h.t.Fatal(err)
	}
}

func (b *trustCluster) look() {
	b.h.t.Helper()
	if err := b.keeper.AdvanceAuthority(b.h.t.Context(), b, &b.waited); err != nil {
		b.h.t.Fatal(err)
	}
}

// expect checks how many CAs the members trust, and which one signs.
func (b *trustCluster) expect(when string, signs *x509.Certificate, count int) {
	b.h.t.Helper()
	if now := certificates(b.h.t, b.trust().PEM()); len(now) != count || !now[0].Equal(signs) {
		b.h.t.Errorf("%s: %d authorities, and the right one signs: %v; want %d", when, len(now), now[0].Equal(signs), count)
	}
}

// understood checks that each member accepts the certificates of all others, including those that are down.
func (b *trustCluster) understood(when string) {
	b.h.t.Helper()
	for a, shows := range b.members {
		for id, m := range b.members {
			if !slices.ContainsFunc(m.trusts, func(by *x509.Certificate) bool { return vouches(by, shows.shows) }) {
				b.h.t.Fatalf("%s: %s does not believe %s", when, id, a)
			}
		}
	}
}

// The CA is rotated in steps, each under a different leader. One step waits for a member that is down, the next for a sealed one.
// In the end the old CA is not trusted, and could not be used to obtain a certificate from the new one.
func TestAuthorityChanges(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities, "n2", "n3")
	first, old := b.members["n1"].trusts[0], b.members["n2"].shows
	want(t, func() error {
		_, err := Send[*conclavev1.RotateAuthorityResponse](t.Context(), b.h.pipeline, b.h.root, &conclavev1.RotateAuthorityRequest{Finish: true})
		return err
	}(), conclavev1.Reason_REASON_CONFLICT)
	b.rotate(false)
	b.rotate(false) // changes nothing
	b.expect("begun", first, 2)
	second := certificates(t, b.trust().PEM())[1]
	made := b.token(time.Hour)
	b.follow("n1", "n2", "n3")
	b.look()
	b.expect("clients may not have the new one", first, 2)

	b.members["n3"].down = true
	b.rotate(true)
	b.follow("n1", "n2")
	for range 3 * duties.GossipPatience {
		b.look()
	}
	b.expect("one is down", first, 2)
	b.members["n3"].down, b.members["n3"].sealed = false, true
	b.follow("n3")
	b.elect()
	b.look()
	b.expect("all trust both", second, 2)
	b.understood("the new one signs")

	if _, _, err := b.Renew(old); reason(err) != conclavev1.Reason_REASON_DENIED {
		t.Errorf("a certificate of the old authority gets one of the new: %v", err)
	}
	_, err := b.join(made, "n4")
	want(t, err, conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED)
	b.follow("n1", "n2", "n3")
	b.elect()
	b.look()
	b.expect("one is sealed", second, 2)
	b.members["n3"].sealed = false
	b.follow("n3")
	b.look()
	b.expect("all have a new certificate", second, 1)
	b.follow("n1", "n2", "n3")
	b.understood("the old one is gone")
	if old.CheckSignatureFrom(b.members["n1"].trusts[0]) == nil || b.trust().Change() != 0 {
		t.Error("the old authority still counts")
	}
	if late := b.admit("n4"); !vouches(second, late.shows) || len(late.trusts) != 1 {
		t.Error("a new node has not the new authority alone")
	}
}

// A member of an earlier release would trust only the first CA.
func TestAuthorityStaysInAMixedCluster(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities-1)
	_, err := Send[*conclavev1.RotateAuthorityResponse](t.Context(), b.h.pipeline, b.h.root, &conclavev1.RotateAuthorityRequest{Finish: false})
	want(t, err, conclavev1.Reason_REASON_UNSAFE)
}

// The rotation waits for a node that was admitted before it began, and becomes a member during it.
func TestAuthorityWaitsForNewcomers(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities)
	first := b.members["n1"].trusts[0]
	late := b.admit("n2")
	b.rotate(false)
	b.rotate(true)
	b.follow("n1")
	b.look()
	b.expect("it is not here yet", first, 2)
	b.members["n2"] = late
	b.look()
	b.expect("it trusts the old one alone", first, 2)
	b.follow("n2")
	b.look()
	b.expect("it trusts both", certificates(t, b.trust().PEM())[0], 2)
	b.understood("the new one signs")
}

// Two nodes that both believe they lead perform a step only once.
func TestAuthorityStepIsTakenOnce(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities)
	b.rotate(false)
	b.rotate(true)
	before := b.trust()
	second := certificates(t, before.PEM())[1]
	for range 2 {
		if err := b.keeper.CommitAuthority(t.Context(), before.Due(), before.Revision); err != nil {
			t.Fatal(err)
		}
		b.expect("a leader has taken the step", second, 2)
	}
}

// The record of trusted CAs is not encrypted, and does not block a rewrap.
func TestRewrapWithAnotherAuthority(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities)
	b.rotate(false)
	for _, change := range []func(*tx) error{func(t *tx) error { return t.Custody.RotateKey() },
		func(t *tx) error { _, err := t.Upkeep.StartRewrap(); return err }} {
		if err := b.h.pipeline.commitSystemChange(t.Context(), "test", "sys/test", change); err != nil {
			t.Fatal(err)
		}
	}
	if err := duties.New(b.h.pipeline, b.time, slog.New(slog.DiscardHandler)).RewrapAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.rotate(true)
	b.follow("n1")
	b.look()
	b.follow("n1")
	b.understood("the new one signs")
}

// Rotation needs permission.
func TestAuthorityNeedsTheRight(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities)
	for _, finish := range []bool{false, true} {
		_, err := Send[*conclavev1.RotateAuthorityResponse](t.Context(), b.h.pipeline, Caller{}, &conclavev1.RotateAuthorityRequest{Finish: finish})
		want(t, err, conclavev1.Reason_REASON_UNAUTHENTICATED)
	}
}

// A cluster created from a snapshot taken during a rotation trusts only its own CA.
func TestCopyTrustsItsOwnAuthority(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.LevelAuthorities)
	b.rotate(false)
	f, err := Refound(b.h.pipeline.rand, b.time(), b.h.founding.Config)
	if err == nil {
		err = b.h.pipeline.TakeOver(t.Context(), f, "n1", b.time())
	}
	if err != nil {
		t.Fatal(err)
	}
	if now := b.trust(); now.Revision != 0 {
		t.Error("it still has the original's")
	}
	if m := b.admit("n2"); len(m.trusts) != 1 || !m.trusts[0].Equal(f.Authority.Certificate) || !vouches(m.trusts[0], m.shows) {
		t.Error("a new node trusts another than the copy's own")
	}
}

var authoritiesFlag = flag.Int("authorities", 10, "with how many seeds the authority changes")

// Whatever happens to members and leaders, any two members keep trusting each other.
func TestAuthoritySplitsNobody(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("a long sweep of requests, one at a time")
	}
	for seed := range uint64(*authoritiesFlag) {
		b := newBelievers(t, fsm.LevelAuthorities, "n2", "n3")
		dice := rand.New(rand.NewPCG(seed, 2))
		type newcomer struct {
			*believer
			rounds int
		}
		coming, changes, last := map[string]*newcomer{}, 0, b.trust().Current
		for round := range 2000 {
			b.h.ledger.Advance(time.Second)
			ids := b.Members()
			id := ids[dice.IntN(len(ids))]
			m := b.members[id]
			switch n := dice.IntN(1000); {
			case n < 4 && len(ids) < 6:
				late := fmt.Sprint("late", round)
				coming[late] = &newcomer{b.admit(late), dice.IntN(15)}
			case n < 8 && len(ids) > 2:
				delete(b.members, id)
			case n < 16:
				m.down = true
			case n < 24:
				m.sealed = true
			case n < 80:
				m.down, m.sealed = false, false
			case n < 100:
				b.rotate(false)
			case n < 120 && b.trust().Change() != 0:
				b.rotate(true)
			case n < 140:
				b.elect()
			case n < 700:
				b.follow(id)
			}
			for id, c := range coming {
				if c.rounds--; c.rounds <= 0 {
					b.members[id] = c.believer
					delete(coming, id)
				}
			}
			b.look()
			b.understood(fmt.Sprintf("seed %d, round %d", seed, round))
			if now := b.trust().Current; !bytes.Equal(now, last) {
				changes, last = changes+1, now
			}
		}
		if changes < 3 {
			t.Errorf("seed %d: the authority changed %d times", seed, changes)
		}
	}
}

// While a rotation waits, the log periodically names the members that block it, since only an operator can help.
func TestTheLogNamesWhoHoldsUpAChange(t *testing.T) {
	t.Parallel()
	b := newBelievers(t, fsm.FeatureLevel, "n2", "n3")
	var log bytes.Buffer
	b.keeper = duties.New(b.h.pipeline, b.time, slog.New(slog.NewTextHandler(&log, nil)))
	b.rotate(false)
	b.members["n3"].down = true
	b.follow("n1", "n2")
	b.rotate(true)
	b.follow("n1", "n2")
	for look, lines := 1, 0; look <= 240; look++ {
		b.look()
		if look%120 == 0 {
			lines++
		}
		if got := strings.Count(log.String(), "nodes=[n3]"); got != lines {
			t.Fatalf("after %d looks, %d lines name n3, want %d:\n%s", look, got, lines, &log)
		}
	}
	b.members["n3"].down = false
	b.follow("n3")
	log.Reset()
	b.look()
	if !strings.Contains(log.String(), "step=use") {
		t.Errorf("when it has followed, the log says %q, want the next step", &log)
	}
}
