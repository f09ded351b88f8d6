package deny

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A disclosure is the issued.Item of a manifest.Disclosed credential. Its ID has the names of variables, which are hidden with its path.

func (f Filter) disclosureKinds() (kinds []issued.Kind) {
	system, _ := f.table.Find(mounts.SystemPath)
	for _, c := range system.Manifest.Credentials {
		if c.Cause == manifest.Disclosure {
			kinds = append(kinds, c.Name)
		}
	}
	return kinds
}

// Disclosures returns a copy of items in which the disclosures of hidden secrets are masked.
func (f Filter) Disclosures(items []issued.Item) []issued.Item {
	items = slices.Clone(items)
	for n, i := range items {
		if f.Mentions(i.Path) && slices.Contains(f.disclosureKinds(), i.Kind) {
			items[n].Path, items[n].ID, items[n].Why = Mask, "", "your policies deny its secret: ask somebody who may read it"
		}
	}
	return items
}

// withoutVariables ends a text at the first disclosure whose path is masked.
func (f Filter) withoutVariables(text string) string {
	for _, kind := range f.disclosureKinds() {
		masked := issued.Item{Kind: kind, Path: Mask}.String()
		if before, _, found := strings.Cut(text, masked); found {
			text = before + masked
		}
	}
	return text
}
