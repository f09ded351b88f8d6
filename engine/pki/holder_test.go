package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// A requester is who asks for a certificate. All have the same display name.
type requester struct{ entity, token, instance, account string }

// An earlierLevel is a cluster whose feature level does not allow holders.
type earlierLevel struct{ engine.Tx }

func (earlierLevel) CheckLevel(record any) error {
	if r, ok := record.(*certificate); ok && r.Holder+r.Token+r.Instance != "" {
		return errors.New("it needs feature level 9")
	}
	if r, ok := record.(earlyRenewals); ok && !r.LastStart.IsZero() {
		return errors.New("it needs feature level 9")
	}
	return nil
}

// obtain gets a certificate for a.example.com. For an account it stores what an ACME order does.
func (m *testMount) obtain(who requester, ttl string, level8 bool) *x509.Certificate {
	m.Helper()
	defer m.store.Advance(2 * time.Second)
	var leaf *x509.Certificate
	if who.account != "" {
		m.patch("roles/web", object{"no_store": true})
		leaf = m.leaf("a", ttl)
		m.patch("roles/web", object{"no_store": false})
	}
	run := *m
	m.serve = func(handle func(*engine.Call) (engine.Answer, error)) (engine.Answer, error) {
		return run.run(func(c *engine.Call) (engine.Answer, error) {
			c.Caller.EntityID, c.Caller.TokenID = who.entity, who.token
			if level8 {
				c.Tx = earlierLevel{c.Tx}
			}
			return handle(c)
		})
	}
	defer func() { m.serve = nil }()
	if leaf == nil {
		return m.issue("web", object{"common_name": "a.example.com", "ttl": ttl, "instance": who.instance})
	}
	if _, err := m.run(func(c *engine.Call) (engine.Answer, error) {
		i, err := needIssuer(c, defaultRef)
		if err != nil {
			return engine.Answer{}, err
		}
		r := newCertificate(c, i, leaf)
		r.Role, r.Account = "web", who.account
		return engine.Answer{}, r.add(c)
	}); err != nil {
		m.Fatal(err)
	}
	return leaf
}

// An early renewal revokes a certificate only if the new one must be for the same server, even if that lives for a shorter time.
func TestOnlyTheServerThatHasRenewedLosesItsCertificate(t *testing.T) {
	a, b, c := requester{account: "a"}, requester{account: "b"}, requester{account: "c"}
	login := func(entity, token string) requester { return requester{entity: entity, token: token} }
	host := func(token, name string) requester { return requester{entity: "role", token: token, instance: name} }
	type all = []requester
	for name, test := range map[string]struct {
		before, after all
		level8        bool // while those before are issued
		want          string
	}{
		"three accounts":                {before: all{a, b, c}, after: all{b}, want: "valid revoked valid"},
		"three accounts, upgraded":      {before: all{a, b, c}, after: all{b}, level8: true, want: "valid revoked valid"},
		"an account with two":           {before: all{a, a, b}, after: all{a, a}, want: "revoked revoked valid"},
		"two tokens":                    {before: all{login("", "1"), login("", "2")}, after: all{login("", "1")}, want: "revoked valid"},
		"another token":                 {before: all{login("", "1")}, after: all{login("", "2")}, want: "valid"},
		"two entities":                  {before: all{login("x", "1"), login("y", "2")}, after: all{login("y", "3")}, want: "valid revoked"},
		"one role, own tokens":          {before: all{login("x", "1"), login("x", "2")}, after: all{login("x", "1")}, want: "revoked valid"},
		"one role, a new token":         {before: all{login("x", "1"), login("x", "2")}, after: all{login("x", "3")}, want: "ambiguous ambiguous"},
		"a shared token":                {before: all{login("", "1"), login("", "1")}, after: all{login("", "1"), login("", "1")}, want: "ambiguous ambiguous"},
		"one name, upgraded":            {before: all{login("x", "1"), login("y", "2")}, after: all{login("y", "2")}, level8: true, want: "ambiguous ambiguous"},
		"one server, upgraded":          {before: all{host("1", "h")}, after: all{host("1", "h")}, level8: true, want: "revoked"},
		"instances that share a token":  {before: all{host("1", "h"), host("1", "i")}, after: all{host("1", "i"), host("1", "j")}, want: "valid revoked"},
		"an instance that logs in anew": {before: all{host("1", "h"), host("2", "h")}, after: all{host("3", "h")}, want: "revoked revoked"},
	} {
		for _, ttl := range []string{"72h", "1h"} {
			m := newMount(t)
			var old []*x509.Certificate
			for _, who := range test.before {
				old = append(old, m.obtain(who, "72h", test.level8))
			}
			m.write("early-renewals/7", object{"all": true})
			m.store.Advance(time.Second)
			for _, who := range test.after {
				m.obtain(who, ttl, false)
			}
			m.write("early-renewals/7/revoke", nil)
			var status searchResult
			convert(t, m.read("early-renewals/7", nil).object, &status)
			var got []string
			for n, s := range status.Certificates {
				if m.isRevoked(old[n], "root") != (s.State == "revoked") {
					t.Errorf("%s: the CRL disagrees with the state %s", name, s.State)
				}
				got = append(got, s.State)
				if s.Ambiguous {
					got[n] = "ambiguous"
				}
			}
			if strings.Join(got, " ") != test.want {
				t.Errorf("%s, renewed for %s: got %s, want %s", name, ttl, got, test.want)
			}
		}
	}
}

// Each of many servers with one name stays in the inventory until it has a certificate that is still valid.
func TestTheInventoryHasEachServerOfAName(t *testing.T) {
	m := newMount(t)
	const servers = 2 * maxSuccessors
	listed := func() (count map[string]int) {
		all, _, err := m.backend.Expiring(m.call(m.store.Begin(enginetest.Mount), nil),
			engine.ExpiryQuery{From: m.now(), To: m.now().Add(100 * time.Hour), Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		count = map[string]int{}
		for _, e := range all {
			count[e.Expires.Sub(e.Issued).String()]++
		}
		return count
	}
	for n := range servers {
		m.obtain(requester{account: fmt.Sprint(n)}, "72h", false)
	}
	m.obtain(requester{account: "0"}, "73h", false)
	m.obtain(requester{account: "1"}, "1h", false)
	m.equal("map[1h0m0s:1 72h0m0s:62 73h0m0s:1]", listed())
	m.store.Advance(2 * time.Hour)
	m.equal("map[72h0m0s:63 73h0m0s:1]", listed())
}

// The clock stands still, so only the order of the requests can tell old certificates from their replacements.
func TestAReplacementInTheSecondOfTheStartCounts(t *testing.T) {
	m := newCheckedMount(t)
	issue := func() string {
		return "cert/" + numberOf(m.issue("web", object{"common_name": "a.example.com", "instance": "a"}))
	}
	issue()
	old := issue()
	for _, covered := range []string{"2", "1", "1"} {
		m.write("early-renewals/7", object{"all": true})
		m.has(m.write("early-renewals/7/revoke", nil), "revoked=0", "pending="+covered)
		m.has(m.read(old, nil), "renew_early=true")
		old = issue()
		m.has(m.write("early-renewals/7/revoke", nil), "revoked="+covered, "pending=0")
		m.has(m.read(old, nil), "renew_early=<nil>", "revocation_time=0")
		m.must(engine.VerbDelete, "early-renewals/7", nil)
	}
}

func TestAStartFromAWrongClockDoesNotDateCertificates(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	r := earlyRenewals{LastStart: now.Add(time.Hour)}
	if issued, start := r.issueTime(now), r.nextStart(now); !issued.Equal(now) || !start.Equal(now.Add(time.Second)) {
		t.Errorf("got %v and %v", issued, start)
	}
}

func TestBelowLevel9AReplacementNeedsTheNextSecond(t *testing.T) {
	m := newMount(t)
	run := *m
	m.serve = func(handle func(*engine.Call) (engine.Answer, error)) (engine.Answer, error) {
		return run.run(func(c *engine.Call) (engine.Answer, error) { c.Tx = earlierLevel{c.Tx}; return handle(c) })
	}
	m.leaf("a", "1h")
	m.write("early-renewals/7", object{"all": true})
	m.leaf("a", "1h")
	m.has(m.write("early-renewals/7/revoke", nil), "revoked=0", "pending=2")
}
