package reports

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
)

// A Survey is the result of an inventory scan over all secrets, identities, tokens and leases. Each of its lists has at most maxRows
// entries.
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
	Expiring      *expiryCandidates             `json:"expiring,omitempty"` // nil: the survey is from an earlier release
	Rotations     insight.List[insight.Secret]  `json:"rotations,omitzero"`
	Violators     map[string]int                `json:"violators,omitempty"` // secrets in violation, by owner

	Tokens     []tokenGroup               `json:"tokens"`
	TokenPiles insight.List[insight.Pile] `json:"token_piles"`
	LeasePiles insight.List[insight.Pile] `json:"lease_piles"`

	updated time.Time // of the update that was applied to it; zero: none
}

// unreadSince returns the time after which no read of the secret was recorded.
func (s *Survey) unreadSince(x insight.Secret) time.Time {
	return latestTime(cmp.Or(x.LastRead, x.Changed), x.LastUsed, s.UsesSince)
}

// oldestAndNewest merges the survey's lists of the oldest and the newest secrets, the oldest first. In a large cluster, the secrets in
// between are missing.
func (s *Survey) oldestAndNewest() insight.List[insight.Secret] {
	rows := slices.Concat(s.Oldest.Rows, s.Newest.Rows)
	slices.SortFunc(rows, byAge)
	rows = slices.CompactFunc(rows, func(a, b insight.Secret) bool { return a.Path == b.Path })
	return insight.List[insight.Secret]{Rows: rows, More: s.Oldest.Total > len(rows)}
}

// A viewSource calls read with a view of the store. A later call may get a newer view.
type viewSource func(read func(storeReader) error) error

// forEachBatch calls step repeatedly, each time with a view and the key that the previous call has returned. It stops when step
// returns nil.
func (v viewSource) forEachBatch(step func(l storeReader, after fsm.Key) (fsm.Key, error)) (err error) {
	for after, first := fsm.Key(nil), true; err == nil && (first || after != nil); first = false {
		err = v(func(l storeReader) (err error) {
			after, err = step(l, after)
			return err
		})
	}
	return err
}

// A surveyScanner runs one survey.
type surveyScanner struct {
	*Survey
	views        viewSource
	memory       *queryCache
	settings     inventorySettings
	fingerprints valueFingerprints
	inventory    *inventory // gets each secret; nil: the survey is not followed by updates
	// sample is a uniform random sample of the API paths at which secrets are read. In a small cluster it has all of them.
	sample  []string
	secrets int
}

const (
	sampleSize = 20_000
	maxLeaks   = 20 // of one secret
)

// runSurvey scans the whole cluster.
func runSurvey(v viewSource, m *queryCache, now time.Time) (*Survey, error) {
	return newSurveyScanner(v, m, now).run()
}

func newSurveyScanner(v viewSource, m *queryCache, now time.Time) *surveyScanner {
	return &surveyScanner{views: v, memory: m, Survey: &Survey{Began: now.UTC(), Leaks: map[string][]engine.Leak{}}}
}

func (s *surveyScanner) run() (*Survey, error) {
	steps := []func() error{
		s.readSettings, s.readLeaks, s.fingerprintValues,
		s.walkSecrets, s.walkIdentities, s.walkTokens, s.walkLeases,
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return &Survey{}, err
		}
	}
	return s.Survey, nil
}

func (s *surveyScanner) readSettings() error {
	return s.views(func(l storeReader) (err error) {
		s.settings, err = l.readInventorySettings()
		if err != nil {
			return err
		}
		s.UsesSince = cmp.Or(s.settings.usesSince, s.Began)
		s.RulesRevision = s.settings.rules.Revision
		return nil
	})
}

func (s *surveyScanner) readLeaks() error {
	return s.views(func(l storeReader) error {
		table, err := l.Mounts.Table()
		if err != nil {
			return err
		}
		for _, m := range table.ByPath {
			if keeper := m.Manifest.Leaks; keeper != nil {
				if err := keeper.Leaks(l.Mounts.Call(l.ctx, m), s.addLeak); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (s *surveyScanner) addLeak(secret string, l engine.Leak) {
	if n := len(s.Leaks[secret]); n < maxLeaks && (n > 0 || len(s.Leaks) < maxRows) {
		s.Leaks[secret] = append(s.Leaks[secret], l)
	}
}

// eachItem visits all secrets and roles.
func (s *surveyScanner) eachItem(visit func(storeReader, itemLocation, *engine.Item) error) error {
	for _, id := range s.settings.mountIDs {
		err := s.views.forEachBatch(func(l storeReader, after fsm.Key) (fsm.Key, error) {
			table, err := l.Mounts.Table()
			if err != nil || table.ByID[id] == nil { // it may have been disabled meanwhile
				return nil, err
			}
			return l.visitItems(itemLocation{mount: table.ByID[id]}, after, func(p itemLocation, item *engine.Item) error { return visit(l, p, item) })
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// fingerprintValues hashes all secret values in a first pass. The second pass can then tell whether a value has duplicates, without
// keeping the names of all secrets in memory.
func (s *surveyScanner) fingerprintValues() error {
	s.fingerprints = newValueFingerprints()
	defer s.fingerprints.sort()
	return s.eachItem(func(l storeReader, p itemLocation, item *engine.Item) (err error) {
		var id secretID
		if s.inventory != nil {
			id, err = s.inventory.index.idAt(l, p)
		}
		s.fingerprints.add(id, item)
		return err
	})
}

func (s *surveyScanner) walkSecrets() error {
	oldest := topRows[insight.Secret]{order: byAge}
	unread := topRows[insight.Secret]{order: func(a, b insight.Secret) int {
		return cmp.Or(s.unreadSince(a).Compare(s.unreadSince(b)), a.LastRead.Compare(b.LastRead), byAge(a, b))
	}}
	newest := topRows[insight.Secret]{order: byLastChange}
	examiner := newExaminer(s.settings, &s.fingerprints, s.Began, s.UsesSince)
	census, lists := newCensus(), newSecretLists()
	err := s.eachItem(func(l storeReader, p itemLocation, item *engine.Item) error {
		x, err := examiner.examine(l, p, item, s.fingerprints.recordDuplicates(p.path(), item) > 0)
		if err != nil {
			return err
		}
		newest.add(x.Secret)
		oldest.add(x.Secret)
		unread.add(x.Secret)
		s.Counts.Unread += oneIf(s.Began.Sub(s.unreadSince(x.Secret)) >= insight.Quarter)
		s.Counts.Leaked += oneIf(s.Leaks[x.Path] != nil)
		s.addToSample(x.Read)
		if s.inventory != nil {
			return s.inventory.add(l, p, x)
		}
		census.add(x.class)
		lists.add(0, x)
		return nil
	})
	if err != nil {
		return err
	}
	s.Newest, s.Oldest, s.Unread = newest.list(), oldest.list(), unread.list()
	s.Copies = s.fingerprints.duplicateGroups()
	slices.Sort(s.sample)
	if s.inventory != nil {
		s.inventory.adopt(s)
		census, lists = s.inventory.census, s.inventory.lists
	}
	s.fingerprints = valueFingerprints{}
	s.setFigures(census.figures(&s.settings.rules.Book), lists.rows())
	return nil
}

func oneIf(counts bool) int {
	if counts {
		return 1
	}
	return 0
}

func (s *surveyScanner) addToSample(path string) {
	s.secrets++
	if len(s.sample) < sampleSize {
		s.sample = append(s.sample, path)
	} else if i := rand.IntN(s.secrets); i < sampleSize {
		s.sample[i] = path
	}
}
