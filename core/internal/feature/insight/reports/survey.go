package reports

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
)

// A Survey is the result of an inventory scan over all secrets, identities, tokens and leases. Its lists are cut to maxRows.
type Survey struct {
	Began     time.Time      `json:"began"`
	UsesSince time.Time      `json:"uses_since"`
	Counts    insight.Counts `json:"counts"`

	Oldest insight.List[insight.Secret]              `json:"oldest"`
	Unread insight.List[insight.Secret]              `json:"unread"`
	Copies insight.List[insight.List[insight.Field]] `json:"copies"`
	Leaks  map[string][]engine.Leak                  `json:"leaks"` // by secret

	Grants   insight.List[insight.Grant]   `json:"grants"` // longest unused first
	Accounts insight.List[insight.Account] `json:"accounts"`
	Broad    insight.List[insight.Reach]   `json:"broad"`
	Outside  insight.List[insight.Visitor] `json:"outside"`

	Newest        insight.List[insight.Secret]  `json:"newest"`
	Active        insight.List[insight.Visitor] `json:"active"`
	Bounds        insight.Judgement             `json:"bounds"`
	RulesRevision fsm.Revision                  `json:"rules_revision"`
	Expiring      *candidates                   `json:"expiring,omitempty"` // nil: the survey is from an earlier release
	Rotations     insight.List[insight.Secret]  `json:"rotations,omitzero"`
	Violators     map[string]int                `json:"violators,omitempty"` // secrets in violation, by owner

	Tokens     []tokenGroup               `json:"tokens"`
	TokenPiles insight.List[insight.Pile] `json:"token_piles"`
	LeasePiles insight.List[insight.Pile] `json:"lease_piles"`
}

// unreadSince returns since when a secret is known to have had no reads.
func (s *Survey) unreadSince(x insight.Secret) time.Time {
	return latest(cmp.Or(x.LastRead, x.Changed), s.UsesSince)
}

// oldestAndNewest returns the secrets of both lists, the oldest first. In a large cluster, those in between are missing.
func (s *Survey) oldestAndNewest() insight.List[insight.Secret] {
	rows := slices.Concat(s.Oldest.Rows, s.Newest.Rows)
	slices.SortFunc(rows, byAge)
	rows = slices.CompactFunc(rows, func(a, b insight.Secret) bool { return a.Path == b.Path })
	return insight.List[insight.Secret]{Rows: rows, More: s.Oldest.Total > len(rows)}
}

// views runs read on a view. Successive calls may use the same view or newer ones.
type views func(read func(reader) error) error

// slices calls step on successive views, until it returns no key to continue after.
func (v views) slices(step func(l reader, after fsm.Key) (fsm.Key, error)) (err error) {
	for after, first := fsm.Key(nil), true; err == nil && (first || after != nil); first = false {
		err = v(func(l reader) (err error) {
			after, err = step(l, after)
			return err
		})
	}
	return err
}

// A scanner runs one survey.
type scanner struct {
	*Survey
	views        views
	memory       *nodeCache
	mounts       []string // ids of the secret engines
	owners       owners
	fingerprints fingerprints
	checker      *ruleChecker
	// sample is a uniform random sample of the paths that read secrets. With few secrets it has all.
	sample  []string
	secrets int
}

const (
	sampleSize = 20_000
	maxLeaks   = 20 // of one secret
)

// runScan scans the whole cluster.
func runScan(v views, m *nodeCache, now time.Time) (*Survey, error) {
	s := &scanner{views: v, memory: m, Survey: &Survey{Began: now.UTC(), Leaks: map[string][]engine.Leak{}, Violators: map[string]int{},
		Counts: insight.Counts{Kinds: map[engine.ItemKind]int{}, Older: map[int]int{}}}}
	for _, step := range []func() error{s.begin, s.loadRules, s.fingerprintValues, s.walkSecrets, s.walkIdentities, s.walkTokens, s.walkLeases} {
		if err := step(); err != nil {
			return &Survey{}, err
		}
	}
	return s.Survey, nil
}

func (s *scanner) begin() error {
	return s.views(func(l reader) error {
		span, err := usage.Known(l.Tx)
		if err != nil {
			return err
		}
		s.UsesSince = cmp.Or(span.Since, s.Began)
		if s.owners, err = ownersIn(l.Tx); err != nil {
			return err
		}
		table, err := l.Mounts.Table()
		if err != nil {
			return err
		}
		for _, m := range table.ByPath {
			if m.KeepsItems() {
				s.mounts = append(s.mounts, m.ID)
			}
			if keeper := m.Manifest.Leaks; keeper != nil {
				if err := keeper.Leaks(l.Mounts.Call(l.ctx, m), s.addLeak); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (s *scanner) addLeak(secret string, l engine.Leak) {
	if n := len(s.Leaks[secret]); n < maxLeaks && (n > 0 || len(s.Leaks) < maxRows) {
		s.Leaks[secret] = append(s.Leaks[secret], l)
	}
}

// eachItem visits all secrets and roles.
func (s *scanner) eachItem(visit func(reader, itemLocation, *engine.Item) error) error {
	for _, id := range s.mounts {
		err := s.views.slices(func(l reader, after fsm.Key) (fsm.Key, error) {
			table, err := l.Mounts.Table()
			if err != nil || table.ByID[id] == nil { // it may have been disabled meanwhile
				return nil, err
			}
			return l.items(itemLocation{mount: table.ByID[id]}, after, func(p itemLocation, item *engine.Item) error { return visit(l, p, item) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// fingerprintValues is a separate pass, so that the next pass knows whether each value has duplicates without keeping the names
// of all secrets in memory.
func (s *scanner) fingerprintValues() error {
	s.fingerprints = newFingerprints()
	defer s.fingerprints.sort()
	return s.eachItem(func(_ reader, _ itemLocation, item *engine.Item) error {
		s.fingerprints.add(item)
		return nil
	})
}

func (s *scanner) walkSecrets() error {
	oldest := top[insight.Secret]{order: byAge}
	unread := top[insight.Secret]{order: func(a, b insight.Secret) int {
		return cmp.Or(s.unreadSince(a).Compare(s.unreadSince(b)), a.LastRead.Compare(b.LastRead), byAge(a, b))
	}}
	newest, expiring := top[insight.Secret]{order: byLastChange}, newShortlist()
	rotations := top[insight.Secret]{order: byRotation}
	err := s.eachItem(func(l reader, p itemLocation, item *engine.Item) error {
		secret, readers, err := l.describe(p, item, s.owners)
		newest.add(secret)
		dated, failure := l.expiries(p, item, nil, l.wall())
		if failure != nil {
			return failure
		}
		expiring.add(dated)
		if secret.Failure != "" || !secret.NextRotation.IsZero() {
			rotations.add(secret)
		}
		oldest.add(secret)
		unread.add(secret)
		s.count(secret, s.fingerprints.locate(secret.Path, item))
		s.addToSample(secret.Read)
		if err != nil {
			return err
		}
		return s.checkRules(l, p, secret, item, readers)
	})
	s.Newest, s.Bounds, s.Expiring = newest.list(), s.checker.result(), expiring.candidates()
	s.Oldest, s.Unread, s.Copies = oldest.list(), unread.list(), s.fingerprints.list()
	s.Rotations, s.fingerprints = rotations.list(), fingerprints{}
	slices.Sort(s.sample)
	return err
}

func (s *scanner) count(x insight.Secret, copies int) {
	c := &s.Counts
	c.Kinds[x.Kind]++
	for _, days := range insight.Ages {
		c.Older[days] += one(!x.Changed.IsZero() && s.Began.Sub(x.Changed) >= time.Duration(days)*24*time.Hour)
	}
	c.Unread += one(s.Began.Sub(s.unreadSince(x)) >= insight.Quarter)
	c.Ownerless += one(x.Owner == "")
	c.Copied += one(copies > 0)
	c.Leaked += one(s.Leaks[x.Path] != nil)
	c.Failing += one(x.Failure != "")
}

func one(counts bool) int {
	if counts {
		return 1
	}
	return 0
}

func (s *scanner) addToSample(path string) {
	s.secrets++
	if len(s.sample) < sampleSize {
		s.sample = append(s.sample, path)
	} else if i := rand.IntN(s.secrets); i < sampleSize {
		s.sample[i] = path
	}
}
