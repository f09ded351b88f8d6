package reports

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

// valueFingerprints finds secret values that occur more than once. A fingerprint is the first 8 bytes of a keyed hash of a value. The
// key is generated for each survey, and neither it nor the fingerprints leave the node's memory.
type valueFingerprints struct {
	seed      maphash.Seed
	all       []uint64 // once for each secret that has the value
	full      bool
	locations map[uint64]*insight.List[insight.Field] // of the first values that have duplicates
}

const (
	maxFingerprints = 2 << 20
	maxLocations    = 20 // listed for one value
)

func newValueFingerprints() valueFingerprints {
	return valueFingerprints{seed: maphash.MakeSeed(), locations: map[uint64]*insight.List[insight.Field]{}}
}

// fieldsByFingerprint returns the field names of an item by their fingerprint.
func (p *valueFingerprints) fieldsByFingerprint(item *engine.Item) map[uint64]string {
	fields := map[uint64]string{}
	for _, v := range credential.Find(item.Values) {
		print := maphash.String(p.seed, v.Text)
		fields[print] = cmp.Or(fields[print], v.Field)
	}
	return fields
}

func (p *valueFingerprints) add(item *engine.Item) {
	for print := range p.fieldsByFingerprint(item) {
		if p.full = len(p.all) == maxFingerprints; !p.full {
			p.all = append(p.all, print)
		}
	}
}

func (p *valueFingerprints) sort() { slices.Sort(p.all) }

// recordDuplicates adds the item's path to the list of each value that also occurs elsewhere. It returns how many other fields have
// one of the item's values.
func (p *valueFingerprints) recordDuplicates(path string, item *engine.Item) (copies int) {
	for print, field := range p.fieldsByFingerprint(item) {
		from, _ := slices.BinarySearch(p.all, print)
		to, _ := slices.BinarySearch(p.all, print+1)
		if to-from < 2 {
			continue
		}
		copies += to - from - 1
		if p.locations[print] == nil && len(p.locations) < maxRows {
			p.locations[print] = &insight.List[insight.Field]{Total: to - from}
		}
		if l := p.locations[print]; l != nil && len(l.Rows) < maxLocations {
			l.Rows = append(l.Rows, insight.Field{Path: path, Field: field})
		}
	}
	return copies
}

func (p *valueFingerprints) duplicateGroups() (all insight.List[insight.List[insight.Field]]) {
	for locations := range maps.Values(p.locations) {
		slices.SortFunc(locations.Rows, func(a, b insight.Field) int { return cmp.Compare(a.Path, b.Path) })
		all.Rows = append(all.Rows, *locations)
	}
	slices.SortFunc(all.Rows, func(a, b insight.List[insight.Field]) int {
		return cmp.Or(cmp.Compare(b.Total, a.Total), cmp.Compare(a.Rows[0].Path, b.Rows[0].Path), cmp.Compare(a.Rows[0].Field, b.Rows[0].Field))
	})
	for i := 1; i < len(p.all); i++ {
		all.Total += oneIf(p.all[i] == p.all[i-1] && (i == 1 || p.all[i] != p.all[i-2]))
	}
	all.More = p.full
	return all
}

// duplicatesOf returns the other fields that have one of a secret's values. The result's field More is true if the survey may have
// omitted some.
func (s *Survey) duplicatesOf(path string) insight.List[insight.Field] {
	out := insight.List[insight.Field]{Rows: []insight.Field{}, More: s.Copies.More || s.Copies.Total > len(s.Copies.Rows)}
	own := func(f insight.Field) bool { return f.Path == path }
	cut := false
	for _, locations := range s.Copies.Rows {
		cut = cut || locations.Total > len(locations.Rows)
		if slices.ContainsFunc(locations.Rows, own) {
			out.Rows, out.Total = append(out.Rows, slices.DeleteFunc(slices.Clone(locations.Rows), own)...), out.Total+locations.Total-1
		}
	}
	out.More = out.More || cut && out.Total == 0
	return out
}
