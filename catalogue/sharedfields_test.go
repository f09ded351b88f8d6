package catalogue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const sharedPage = "shared-fields.md"

// A fieldGroup is a run of request fields that many endpoints have, with the same descriptions.
type fieldGroup struct {
	title, summary string
	// The group is the fields from first to last of this endpoint.
	endpoint, first, last string
	rows                  [][]string
}

type sharedFields []*fieldGroup

func newSharedFields(t *testing.T, all []endpoint) sharedFields {
	groups := sharedFields{
		{title: "Token settings", summary: "These fields of a role, user or auth method apply to the tokens that its logins create.",
			endpoint: "POST auth/approle/role/:role_name", first: "token_policies", last: "num_uses"},
		{title: "Paging", summary: "To read the next page of a list, send the last name of the previous page as `after`.",
			endpoint: "LIST totp/keys", first: "after", last: "limit"},
		{title: "Rotation schedule", summary: "These fields say when a credential is rotated, and how long the previous one stays valid.",
			endpoint: "POST ldap/static-role/:name", first: "rotation_period", last: "wait_for_readers"},
		{title: "Certificate names", summary: "These fields name the subject of an X.509 certificate.",
			endpoint: "POST pki/issue/:role", first: "alt_names", last: "exclude_cn_from_sans"},
	}
	for _, g := range groups {
		var rows [][]string
		if i := slices.IndexFunc(all, func(e endpoint) bool { return e.heading() == g.endpoint }); i >= 0 {
			rows = all[i].requestRows()
		}
		first, last := rowIndex(rows, g.first), rowIndex(rows, g.last)
		if first < 0 || last < first {
			t.Fatalf("%s does not have the fields from %s to %s", g.endpoint, g.first, g.last)
		}
		g.rows = rows[first : last+1]
	}
	return groups
}

func rowIndex(rows [][]string, field string) int {
	return slices.IndexFunc(rows, func(row []string) bool { return row[0] == "`"+field+"`" })
}

// link replaces each group that a table contains by one row with a link. A required field also keeps its own row.
func (groups sharedFields) link(rows [][]string) [][]string {
	same := func(row, shared []string) bool {
		return slices.Equal(row, shared) || row[0] == shared[0] && strings.HasSuffix(row[2], "**: "+shared[2])
	}
	for _, g := range groups {
		start := rowIndex(rows, g.first)
		end := start + len(g.rows)
		if start < 0 || end > len(rows) || !slices.EqualFunc(rows[start:end], g.rows, same) {
			continue
		}
		var kept [][]string
		var names []string
		for i, row := range rows[start:end] {
			if slices.Equal(row, g.rows[i]) {
				names = append(names, row[0])
			} else {
				kept = append(kept, row)
			}
		}
		if len(names) > 3 {
			names = append(names[:3], "…")
		}
		link := fmt.Sprintf("see [%s](%s#%s)", strings.ToLower(g.title), sharedPage, anchorOf(g.title))
		rows = slices.Replace(rows, start, end, append(kept, []string{strings.Join(names, ", "), "", link})...)
	}
	return rows
}

func (groups sharedFields) text() (text string) {
	for _, g := range groups {
		text += fmt.Sprintf("\n## %s\n\n%s\n\n%s", g.title, g.summary, markdownTable("request field | type | description", g.rows))
	}
	return text
}
