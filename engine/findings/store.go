package findings

import (
	"cmp"
	"encoding/json"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// The directories of records in a mount.
const (
	dirSources = "source" // source/NAME: a contents
	dirPages   = "page"   // page/NUMBER/NAME: findings, sorted by id
)

// contents is the record of a source. Its findings are stored in pages, each covering a range of ids.
type contents struct {
	// Scanned is when the last complete scan was reported; zero: never. By is who reported it.
	Scanned time.Time `json:"scanned,omitzero"`
	By      string    `json:"by,omitempty"`
	Next    int       `json:"next"`  // number of the next new page
	Pages   []page    `json:"pages"` // sorted by From
}

// A page is a page's entry in the source's record. It covers the ids from From up to the next page's From; the first page also
// covers all lower ids.
type page struct {
	Number int    `json:"page"`
	From   string `json:"from"`
	Tally  tally  `json:"tally"`
}

// A tally summarizes the findings in a page, so that counting need not read the page.
type tally struct {
	There int `json:"there"` // those that are not gone
	// Went is when the oldest gone finding disappeared; zero if there is none.
	Went   time.Time      `json:"went,omitzero"`
	Open   map[string]int `json:"open,omitempty"` // open and curing findings, by risk level
	Oldest time.Time      `json:"oldest,omitzero"`
	// Until is when the tally becomes stale because an acceptance expires; zero if never.
	Until time.Time `json:"until,omitzero"`
}

// since returns when an open finding last appeared.
func (f *finding) since() time.Time { return cmp.Or(f.Back, f.First) }

func count(all []finding, now time.Time) tally {
	t := tally{Open: map[string]int{}}
	for i := range all {
		f := &all[i]
		switch f.state(now) {
		case stateGone:
			t.Went = earlier(t.Went, f.Gone)
			continue
		case stateAccepted:
			t.Until = earlier(t.Until, f.Until)
		default:
			t.Open[f.Risk.Word]++
			t.Oldest = earlier(t.Oldest, f.since())
		}
		t.There++
	}
	return t
}

// earlier is the earlier one of two times, of which the first may be zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}

// maxPages limits the pages of a source, because each change of a finding rewrites the source's record. It allows more than
// 100,000 findings.
const maxPages = 1000

// targetPageSize is how many findings a page has at most, if Backend says nothing else.
const targetPageSize = 256

// A sourceStore has the findings of one source, in one transaction.
type sourceStore struct {
	Backend
	tx   engine.Tx
	name engine.Path
	contents
	known   bool // the source was reported before
	changed bool
	written int // bytes of pages that were staged
}

func (b Backend) open(tx engine.Tx, source engine.Path) (*sourceStore, error) {
	s := &sourceStore{Backend: b, tx: tx, name: source}
	var err error
	s.known, err = engine.GetJSON(tx, slices.Concat(engine.Path{dirSources}, source), &s.contents)
	return s, err
}

func (s *sourceStore) pagePath(number int) engine.Path {
	return slices.Concat(engine.Path{dirPages, strconv.Itoa(number)}, s.name)
}

// at returns the index of the page that has an id, or would have it.
func (s *sourceStore) at(id string) int {
	return max(0, sort.Search(len(s.Pages), func(i int) bool { return s.Pages[i].From > id })-1)
}

// read returns the findings in a page.
func (s *sourceStore) read(i int) ([]finding, error) {
	all := make([]finding, 0, targetPageSize) // encoding/json would make room for them one by one
	_, err := engine.GetJSON(s.tx, s.pagePath(s.Pages[i].Number), &all)
	return all, err
}

// replace stages the findings of page i, split into as many pages as needed, and returns their number. An i past the last page
// appends.
func (s *sourceStore) replace(i int, all []finding) (pages int, err error) {
	var old []page
	if i < len(s.Pages) {
		old = s.Pages[i : i+1]
	}
	parts, err := s.divide(all)
	if err != nil {
		return 0, err
	}
	var entries []page
	for n, part := range parts {
		entry := page{From: part[0].ID, Tally: count(part, s.tx.Now())}
		if n < len(old) {
			entry.Number = old[n].Number
		} else {
			entry.Number = s.Next
			s.Next++
		}
		encoded, err := engine.EncodeRecord(s.tx, part)
		if err != nil {
			return 0, err
		}
		s.written += len(encoded)
		if err := s.tx.PutRecord(s.pagePath(entry.Number), encoded); err != nil {
			return 0, err
		}
		entries = append(entries, entry)
	}
	if len(parts) == 0 && len(old) > 0 {
		if err := s.tx.DeleteRecord(s.pagePath(old[0].Number)); err != nil {
			return 0, err
		}
	}
	s.changed = true
	if s.Pages = slices.Replace(s.Pages, i, i+len(old), entries...); len(s.Pages) > maxPages {
		return 0, engine.Invalid("the source has too many findings: report its parts as sources of their own")
	}
	return len(entries), nil
}

// divide divides findings evenly into parts that each fit into a page.
func (s *sourceStore) divide(all []finding) (parts [][]finding, err error) {
	sizes, total := make([]int, len(all)), 0
	for i := range all {
		encoded, err := json.Marshal(&all[i])
		if err != nil {
			return nil, err
		}
		sizes[i] = len(encoded)
		total += sizes[i]
	}
	mostFindings, mostBytes := cmp.Or(s.PageFindings, targetPageSize), cmp.Or(s.PageBytes, 256<<10)
	n := max((len(all)+mostFindings-1)/mostFindings, (total+mostBytes-1)/mostBytes, 1)
	for from, size, i := 0, 0, 0; i < len(all); i++ {
		size += sizes[i]
		if i+1 == len(all) || (i+1-from)*n >= len(all) || size*n >= total {
			parts = append(parts, all[from:i+1])
			from, size = i+1, 0
		}
	}
	return parts, nil
}

// save stages the contents, if something has changed.
func (s *sourceStore) save() error {
	if !s.changed {
		return nil
	}
	return engine.PutJSON(s.tx, slices.Concat(engine.Path{dirSources}, s.name), s.contents)
}

// find returns the findings in a page and the index of the one with an id, or an engine.NotFoundError.
func (s *sourceStore) find(id string) (at int, all []finding, i int, err error) {
	if len(s.Pages) > 0 {
		at = s.at(id)
		if all, err = s.read(at); err != nil {
			return 0, nil, 0, err
		}
	}
	i, found := slices.BinarySearchFunc(all, id, byID)
	if !found {
		return 0, nil, 0, &engine.NotFoundError{What: "finding"}
	}
	return at, all, i, nil
}

func byID(f finding, id string) int { return strings.Compare(f.ID, id) }
