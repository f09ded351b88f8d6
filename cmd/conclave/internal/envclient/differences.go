package envclient

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// Cell shows a value in a table.
func Cell(v *environments.Value) string {
	switch {
	case v == nil:
		return show.Cell("")
	case v.Base64:
		return v.Text + "  (binary, shown as base64)"
	case v.Text == "":
		return "(empty)"
	}
	return v.Text
}

// WriteDifferences prints a table of changes, with the values if the cluster has sent any.
func WriteDifferences(w io.Writer, all []environments.Difference) {
	if len(all) == 0 {
		show.Row(w, "No differences.")
		return
	}
	columns := 3
	if slices.ContainsFunc(all, func(d environments.Difference) bool {
		return d.Action != environments.Inherits && (d.Before != nil || d.After != nil)
	}) {
		columns = 5
	}
	show.Row(w, []any{"ENVIRONMENT", "VARIABLE", "CHANGE", "BEFORE", "AFTER"}[:columns]...)
	for _, d := range all {
		show.Row(w, []any{d.Environment, show.Cell(d.Name), describe(d), Cell(d.Before), Cell(d.After)}[:columns]...)
	}
}

func describe(d environments.Difference) string {
	words := []string{string(d.Action)}
	if d.Action == environments.Inherits && d.Before != nil && d.After != nil {
		words[0] = "inherits from " + cmp.Or(d.After.Text, "nothing") + " instead of " + cmp.Or(d.Before.Text, "nothing")
	}
	if d.Public != nil {
		if d.Action == environments.Commented {
			words = nil
		}
		words = append(words, map[bool]string{true: "not secret", false: "secret"}[*d.Public])
	}
	if d.Service != "" {
		words = append(words, "only in the service "+d.Service)
	}
	if d.Personal {
		words = append(words, "personal override")
	}
	if d.Comment != nil && *d.Comment == "" {
		words = append(words, "comment removed")
	} else if d.Comment != nil {
		words = append(words, "comment: "+*d.Comment)
	}
	if uses := d.UsedBy.String(); uses != "" {
		words = append(words, "used by "+uses)
	}
	return strings.Join(words, "; ")
}
