package tokens

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// The lowest limit applies: the request's, the login's or the mount's. Only a period overrides the maximum, and never an explicit
// one.
func TestHowLongTokensLive(t *testing.T) {
	const h = engine.Duration(time.Hour)
	for name, c := range map[string]struct {
		asked engine.TokenSettings
		ttl   engine.Duration
		most  engine.Duration // 0: unlimited while it is renewed
	}{
		"nothing is said":                     {engine.TokenSettings{}, 8 * h, 24 * h},
		"a time":                              {engine.TokenSettings{TTL: h}, h, 24 * h},
		"the most that the mount allows":      {engine.TokenSettings{TTL: 24 * h}, 24 * h, 24 * h},
		"more than the mount allows":          {engine.TokenSettings{TTL: 25 * h}, 24 * h, 24 * h},
		"a lower maximum":                     {engine.TokenSettings{MaxTTL: 12 * h}, 8 * h, 12 * h},
		"a maximum below the usual time":      {engine.TokenSettings{MaxTTL: 2 * h}, 2 * h, 2 * h},
		"a maximum above the mount's":         {engine.TokenSettings{TTL: 30 * h, MaxTTL: 40 * h}, 24 * h, 24 * h},
		"a period":                            {engine.TokenSettings{TTL: h, Period: 3 * h}, 3 * h, 0},
		"a period above the mount's maximum":  {engine.TokenSettings{Period: 48 * h}, 24 * h, 0},
		"a period and a maximum":              {engine.TokenSettings{Period: 3 * h, MaxTTL: h}, 3 * h, 0},
		"a period with an explicit maximum":   {engine.TokenSettings{Period: 3 * h, ExplicitMaxTTL: 5 * h}, 3 * h, 5 * h},
		"a period above the explicit maximum": {engine.TokenSettings{Period: 3 * h, ExplicitMaxTTL: h}, h, h},
		"an explicit maximum":                 {engine.TokenSettings{ExplicitMaxTTL: 4 * h}, 4 * h, 4 * h},
		"an explicit maximum above others":    {engine.TokenSettings{ExplicitMaxTTL: 48 * h}, 8 * h, 24 * h},
	} {
		s := &TokenSpec{Settings: c.asked, DefaultTTL: 8 * time.Hour, MaxTTL: 24 * time.Hour}
		s.cutPeriod()
		if ttl, most := s.times(); engine.Duration(ttl) != c.ttl || engine.Duration(most) != c.most {
			t.Errorf("%s: it lives for %v, and %v at most, want %v and %v", name, ttl, most, time.Duration(c.ttl), time.Duration(c.most))
		}
	}
}

// Without a maximum, a period is granted as requested.
func TestPeriodsWithoutAMaximum(t *testing.T) {
	s := &TokenSpec{Settings: engine.TokenSettings{Period: engine.Duration(3 * time.Hour)}}
	s.cutPeriod()
	if ttl, most := s.times(); ttl != 3*time.Hour || most != 0 {
		t.Errorf("it lives for %v, and %v at most, want 3h without a maximum", ttl, most)
	}
}

// Policy templates use an alias's metadata. So it holds only what the auth method has verified, or what an operator has set for
// that user, which takes precedence.
func TestAliasesHaveVouchedMetadata(t *testing.T) {
	chosen := map[string]string{"team": "chosen", "city": "chosen"}
	for name, c := range map[string]struct {
		login engine.Login
		want  string
	}{
		"nobody":                       {engine.Login{Metadata: chosen}, "none"},
		"nothing is vouched for apart": {engine.Login{Alias: "ann", Metadata: chosen}, "ann of m, apart false: map[]"},
		"some of it is": {engine.Login{Alias: "ann", Metadata: chosen, Vouched: map[string]string{"team": "vouched"}},
			"ann of m, apart true: map[team:vouched]"},
		"none of it is": {engine.Login{Alias: "ann", Metadata: chosen, Vouched: map[string]string{}}, "ann of m, apart true: map[]"},
		"an operator has written some": {engine.Login{Alias: "ann", Metadata: chosen,
			Token: engine.TokenSettings{AliasMetadata: map[string]string{"team": "written"}}},
			"ann of m, apart true: map[city:chosen team:written]"},
		"both": {engine.Login{Alias: "ann", Metadata: chosen, Vouched: map[string]string{"team": "vouched", "role": "vouched"},
			Token: engine.TokenSettings{AliasMetadata: map[string]string{"team": "written"}}}, "ann of m, apart true: map[role:vouched team:written]"},
	} {
		got := "none"
		if a := AliasOf(&mounts.Mount{Accessor: "m"}, &c.login); a != nil {
			got = fmt.Sprintf("%s of %s, apart %v: %v", a.Name, a.MountAccessor, a.Apart, a.Metadata)
		}
		if got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

// A renewal is denied if a new login would grant less than the token has, but not if it would grant more.
func TestWhatALoginWouldBringLess(t *testing.T) {
	for name, c := range map[string]struct {
		now  engine.TokenSettings
		has  *storev1.Token
		good bool
	}{
		"the same":      {engine.TokenSettings{Policies: engine.Strings{"a"}}, &storev1.Token{Policies: []string{"a", "default"}}, true},
		"more policies": {engine.TokenSettings{Policies: engine.Strings{"a", "b"}}, &storev1.Token{Policies: []string{"a"}}, true},
		"no default policy any more": {engine.TokenSettings{Policies: engine.Strings{"a"}, NoDefaultPolicy: true},
			&storev1.Token{Policies: []string{"a", "default"}}, false},
		"the first policy is gone":        {engine.TokenSettings{Policies: engine.Strings{"b"}}, &storev1.Token{Policies: []string{"a", "b"}}, false},
		"the last policy is gone":         {engine.TokenSettings{Policies: engine.Strings{"a"}}, &storev1.Token{Policies: []string{"a", "b"}}, false},
		"root never comes from a login":   {engine.TokenSettings{Policies: engine.Strings{"root"}}, &storev1.Token{Policies: []string{"root"}}, false},
		"bound to its login, as it was":   {engine.TokenSettings{BoundToLogin: true}, &storev1.Token{BoundCidrs: []string{"192.0.2.7/32"}}, true},
		"bound to its login, and was not": {engine.TokenSettings{BoundToLogin: true}, &storev1.Token{}, false},
		"bound to its login, and was wider": {engine.TokenSettings{BoundToLogin: true},
			&storev1.Token{BoundCidrs: []string{"192.0.2.7/32", "192.0.2.8/32"}}, false},
		"bound, and was free": {engine.TokenSettings{BoundCIDRs: engine.Strings{"192.0.2.0/24"}}, &storev1.Token{}, false},
		"bound more widely": {engine.TokenSettings{BoundCIDRs: engine.Strings{"192.0.0.0/16"}},
			&storev1.Token{BoundCidrs: []string{"192.0.2.0/24"}}, true},
		"bound more narrowly": {engine.TokenSettings{BoundCIDRs: engine.Strings{"192.0.2.0/25"}},
			&storev1.Token{BoundCidrs: []string{"192.0.2.0/24"}}, false},
		"free, and was bound":               {engine.TokenSettings{}, &storev1.Token{BoundCidrs: []string{"192.0.2.0/24"}}, true},
		"a number of uses, and it has one":  {engine.TokenSettings{NumUses: 1}, &storev1.Token{UsesLeft: 3}, true},
		"a number of uses, and it has none": {engine.TokenSettings{NumUses: 1}, &storev1.Token{}, false},
		"no number of uses, and it has one": {engine.TokenSettings{}, &storev1.Token{UsesLeft: 1}, true},
	} {
		if err := grantsLess(&c.now, &Token{Token: c.has}); (err == nil) != c.good {
			t.Errorf("%s: got %v, want a renewal: %v", name, err, c.good)
		}
	}
}
