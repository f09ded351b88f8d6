package findings

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Limits of a search.
const (
	defaultLimit = 100
	maxLimit     = 10_000
	shownBytes   = 8 << 20 // approximate size of the findings in a response
	maxSources   = 100_000 // looked at in one request
)

// A filter selects findings. An empty field matches all.
type filter struct {
	ID          string         `json:"id" doc:"the beginning of the id"`
	Fingerprint string         `json:"fingerprint" doc:"the same value, wherever it is"`
	Source      string         `json:"source" doc:"name of the source, or of a directory of sources; * stands for any text"`
	State       engine.Strings `json:"state" doc:"open, curing, accepted or gone, or several of them; empty: all but gone"`
	Owner       *string        `json:"owner" doc:"who is responsible for it; empty string: unassigned"`
	Unassigned  engine.Bool    `json:"unassigned" doc:"only those without an owner; an empty parameter of the query cannot say that"`
	Kind        string         `json:"kind" doc:"kind of the value, such as token"`
	Rule        string         `json:"rule" doc:"the rule that found it"`
	MinRisk     engine.Text    `json:"min_risk" doc:"least risk: a score from 0 to 100, or low, medium, high or critical"`
	MaxRisk     string         `json:"max_risk" doc:"highest risk: low, medium, high or critical"`
	NewSince    string         `json:"new_since" doc:"those that were new, or came back, at this time or later, such as 2027-01-31T00:00:00Z"`

	leastScore, leastRank int
	since                 time.Time
}

// check completes a filter.
func (f *filter) check() error {
	f.ID, f.Fingerprint = strings.ToLower(f.ID), strings.ToLower(f.Fingerprint)
	for _, id := range []struct{ field, value string }{{"id", f.ID}, {"fingerprint", f.Fingerprint}} {
		if !isHex(id.value) || len(id.value) > maxShort {
			return engine.Invalid("%s has other than hexadecimal digits, or more than %d", id.field, maxShort)
		}
	}
	for _, s := range f.State {
		if !slices.Contains(states, s) {
			return engine.Invalid("state must be one of %s", strings.Join(states, ", "))
		}
	}
	if risk := string(f.MinRisk); risk != "" {
		score, err := strconv.Atoi(risk)
		rank := slices.Index(riskWords, risk)
		if rank < 0 && (err != nil || score < 0 || score > 100) {
			return engine.Invalid("min_risk is neither a score from 0 to 100 nor one of %s", strings.Join(riskWords, ", "))
		}
		f.leastScore, f.leastRank = score, max(rank, 0)
	}
	if f.MaxRisk != "" && !slices.Contains(riskWords, f.MaxRisk) {
		return engine.Invalid("max_risk must be one of %s", strings.Join(riskWords, ", "))
	}
	if f.NewSince != "" {
		var err error
		if f.since, err = time.Parse(time.RFC3339, f.NewSince); err != nil {
			return engine.Invalid("new_since is not a time, such as 2027-01-31T00:00:00Z")
		}
	}
	f.Source = strings.TrimSuffix(f.Source, "/")
	return nil
}

func (f *filter) hasSource(source string) bool {
	return f.Source == "" || engine.Glob(f.Source, source) || strings.HasPrefix(source, f.Source+"/")
}

// hasPage reports whether a page of a source may contain a matching finding.
func (f *filter) hasPage(s *sourceStore, i int) bool {
	if s.Pages[i].Tally.There == 0 && !slices.Contains(f.State, stateGone) {
		return false
	}
	if f.ID == "" {
		return true
	}
	return (i == 0 || s.Pages[i].From <= f.ID+"g") && (i+1 == len(s.Pages) || s.Pages[i+1].From > f.ID) // "g" sorts after all hex digits
}

func (f *filter) has(one *finding, now time.Time) bool {
	state := one.state(now)
	return strings.HasPrefix(one.ID, f.ID) &&
		(f.Fingerprint == "" || one.Fingerprint == f.Fingerprint) &&
		(len(f.State) == 0 && state != stateGone || slices.Contains(f.State, state)) &&
		(f.Owner == nil || one.Owner == *f.Owner) && (!bool(f.Unassigned) || one.Owner == "") &&
		(f.Kind == "" || one.Kind == f.Kind) &&
		(f.Rule == "" || one.Rule == f.Rule) &&
		one.Risk.Score >= f.leastScore && one.rank() >= f.leastRank && (f.MaxRisk == "" || one.rank() <= slices.Index(riskWords, f.MaxRisk)) &&
		!one.since().Before(f.since)
}

// eachSource visits all sources below a directory.
func (b Backend) eachSource(tx engine.Tx, dir engine.Path, visit func(*sourceStore) error) error {
	for name, err := range engine.RecordsIn(tx, slices.Concat(engine.Path{dirSources}, dir)) {
		if err != nil {
			return err
		}
		inner, isDirectory := strings.CutSuffix(name, "/")
		below := append(slices.Clone(dir), inner)
		if isDirectory {
			if err := b.eachSource(tx, below, visit); err != nil {
				return err
			}
			continue
		}
		s, err := b.open(tx, below)
		if err != nil {
			return err
		}
		if err := visit(s); err != nil {
			return err
		}
	}
	return nil
}

// each visits the matching findings that the caller may read, in no particular order.
func (b Backend) each(c *engine.Call, f *filter, visit func(source string, one *finding)) error {
	return b.eachSource(c, nil, func(s *sourceStore) error {
		source := s.name.String()
		if !f.hasSource(source) {
			return nil
		}
		for i := range s.Pages {
			if !f.hasPage(s, i) {
				continue
			}
			all, err := s.read(i)
			if err != nil {
				return err
			}
			for n := range all {
				if f.has(&all[n], c.Now()) && c.May("finding/"+source+"/"+all[n].ID, engine.VerbRead) {
					visit(source, &all[n])
				}
			}
		}
		return nil
	})
}

type searchRequest struct {
	filter
	After string     `json:"after" doc:"continue after this cursor, from the previous response"`
	Limit engine.Int `json:"limit" doc:"maximum number of findings: up to 10000; 0: 100"`
}

type searchResponse struct {
	Findings []*finding `json:"findings"`
	Count    int        `json:"count" doc:"how many findings there are, also those that are not shown"`
	After    string     `json:"after" doc:"cursor for the next page; empty: no more results"`
}

// A cursor is a finding's position in the results, which are sorted by descending risk.
type cursor struct {
	rank, score int
	id, source  string
}

func cursorOf(f *finding) cursor { return cursor{f.rank(), f.Risk.Score, f.ID, f.Source} }

func (s cursor) compare(o cursor) int {
	return cmp.Or(cmp.Compare(o.rank, s.rank), cmp.Compare(o.score, s.score), strings.Compare(s.id, o.id), strings.Compare(s.source, o.source))
}

func (s cursor) String() string { return fmt.Sprintf("%d/%d/%s/%s", s.rank, s.score, s.id, s.source) }

// parseCursor reads what String has made.
func parseCursor(text string) (s cursor, err error) {
	parts := strings.SplitN(text, "/", 4)
	if len(parts) == 4 {
		var first, second error
		s.rank, first = strconv.Atoi(parts[0])
		s.score, second = strconv.Atoi(parts[1])
		s.id, s.source = parts[2], parts[3]
		if first == nil && second == nil {
			return s, nil
		}
	}
	return s, engine.Invalid("after is not from an earlier response")
}

func (b Backend) search(c *engine.Call, r *searchRequest) (*searchResponse, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	after := cursor{rank: len(riskWords)} // before all others
	if r.After != "" {
		var err error
		if after, err = parseCursor(r.After); err != nil {
			return nil, err
		}
	}
	limit := int(cmp.Or(r.Limit, defaultLimit))
	if limit < 0 || limit > maxLimit {
		return nil, engine.Invalid("limit is outside 0 to %d", maxLimit)
	}
	out := &searchResponse{Findings: []*finding{}}
	sorted := func() {
		slices.SortFunc(out.Findings, func(a, b *finding) int { return cursorOf(a).compare(cursorOf(b)) })
	}
	err := b.each(c, &r.filter, func(source string, one *finding) {
		out.Count++
		if shown := one.shown(source, c.Now()); cursorOf(&shown).compare(after) > 0 {
			out.Findings = append(out.Findings, &shown)
		}
		if len(out.Findings) > 2*limit+100 { // one beyond the limit says that there is more
			sorted()
			clear(out.Findings[limit+1:])
			out.Findings = out.Findings[:limit+1]
		}
	})
	if err != nil {
		return nil, err
	}
	sorted()
	if limit, err = fitting(out.Findings, limit); err != nil {
		return nil, err
	}
	if len(out.Findings) > limit {
		out.Findings = out.Findings[:limit]
		out.After = cursorOf(out.Findings[limit-1]).String()
	}
	for _, f := range out.Findings {
		if err == nil {
			err = f.hideSecret(c)
		}
	}
	return out, err
}

// fitting returns how many findings fit into a response: at least one, and at most limit.
func fitting(all []*finding, limit int) (int, error) {
	size := 0
	for i, f := range all {
		encoded, err := json.Marshal(f)
		if err != nil {
			return 0, err
		}
		if size += len(encoded); i > 0 && size > shownBytes {
			return min(i, limit), nil
		}
	}
	return limit, nil
}
