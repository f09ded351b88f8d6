package principal

import (
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Lookup returns the record of the one login that a text means. find reads a record by display name, and returns nil if there is none.
// Logins without a record do not make the text ambiguous.
func Lookup[R any](t *tokens.Tx, text string, find func(display string) (*R, error)) (*R, error) {
	record, err := find(pathname.Unescape(text))
	if err != nil || record != nil {
		return record, err
	}
	d, err := Load(t, text)
	if err != nil {
		return nil, err
	}
	all := d.Displays(text)
	if len(all) == 0 {
		return nil, d.NotFound(text)
	}
	var names []string
	for _, name := range all {
		one, err := find(name)
		if err != nil {
			return nil, err
		} else if one != nil {
			record, names = one, append(names, name)
		}
	}
	switch len(names) {
	case 0:
		return nil, &engine.NotFoundError{What: "identity of this name that has made a request"}
	case 1:
		return record, nil
	}
	return nil, Several(names)
}

// Displays returns the display names that usage and alerts use for all identities that a text can mean.
func (d *Directory) Displays(text string) (names []string) {
	best, _ := d.Find(text)
	for _, m := range best {
		switch {
		case len(m.Members) > 0:
			names = append(names, m.Members...)
		case m.Login != nil:
			names = append(names, m.Name())
		default:
			names = append(names, m.Names()...)
		}
	}
	return sliceops.SortedSet(names)
}
