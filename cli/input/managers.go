package input

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// managerColumns lists the headings that identify a password manager's export, and the columns that it has for its own use.
var managerColumns = []struct{ signs, own []string }{
	{[]string{"type", "reprompt"}, []string{"favorite", "type", "reprompt", "archiveddate"}},                                         // Bitwarden
	{[]string{"favorite", "archived"}, []string{"favorite", "archived"}},                                                             // 1Password
	{[]string{"group", "icon", "last_modified"}, []string{"icon", "last_modified", "created"}},                                       // KeePassXC
	{[]string{"grouping"}, []string{"fav"}},                                                                                          // LastPass
	{[]string{"httprealm"}, []string{"httprealm", "formactionorigin", "guid", "timecreated", "timelastused", "timepasswordchanged"}}, // Firefox
}

// bookkeeping returns the columns that a password manager has exported for its own use.
func (h headings) bookkeeping() (columns []int) {
	for _, m := range managerColumns {
		for _, name := range m.own {
			if h.has("password", name) && h.has(m.signs...) {
				columns = append(columns, h.first(name))
			}
		}
	}
	return columns
}

// isBitwardenItem reports whether a row has one of Bitwarden's types, which all layouts of its export have.
func (h headings) isBitwardenItem(row csvRow) bool {
	kind := row.at(h.first("type"))
	return h.has("name", "fields", "password") && (kind == "login" || kind == "note")
}

// recycleBins are names of KeePassXC's recycle bin in several languages. Its export has no other mark for deleted entries.
var recycleBins = []string{"recycle bin", "papierkorb", "corbeille", "papelera", "papelera de reciclaje", "cestino", "prullenbak", "lixeira",
	"reciclagem", "kosz", "koš", "papperskorg", "papirkurv", "roskakori", "lomtár", "корзина", "кошик", "смітник", "ゴミ箱", "ごみ箱", "回收站", "回收桶", "휴지통"}

// inRecycleBin looks below the root group, whose name is the user's choice.
func (r *csvReader) inRecycleBin(row csvRow) bool {
	if !r.has("group", "title", "password") {
		return false
	}
	groups := strings.Split(strings.ToLower(cleanName(row.at(r.first("group")))), "/")
	return sliceops.Overlap(sliceops.First(groups, 2), recycleBins)
}

// isFolderMarker reports whether a row is what LastPass exports for a folder.
func (r *csvReader) isFolderMarker(row csvRow) bool {
	return r.has("grouping") && row.at(r.first("url")) == "http://group" &&
		!slices.ContainsFunc([]string{"username", "password", "totp", "notes"}, func(h string) bool { return row.at(r.first(h)) != "" })
}

// folderOf returns a row's folder. LastPass writes "(none)" for an entry without one.
func (r *csvReader) folderOf(row csvRow) string {
	folder := row.at(r.first(folderHeadings...))
	if r.has("grouping") && folder == "(none)" {
		return ""
	}
	return strings.ReplaceAll(folder, `\`, "/")
}

func (r *csvReader) noteArchived(row csvRow) {
	if strings.EqualFold(row.at(r.first("archived")), "true") || row.at(r.first("archiveddate")) != "" {
		r.note(row.line, "it is archived, and is imported like the others")
	}
}

// splitCustomFields replaces Bitwarden's column "fields", which has a line "name: value" for each custom field, by those fields.
func (r *csvReader) splitCustomFields(row csvRow, fields map[string]json.RawMessage) {
	if !r.has("type", "fields", "password") || fields["fields"] == nil {
		return
	}
	var names, values []string
	for line := range strings.Lines(row.at(r.first("fields"))) {
		line = strings.TrimSuffix(line, "\n")
		name, value, found := strings.Cut(line, ": ")
		if !found {
			name, found = strings.CutSuffix(line, ":")
		}
		if name = strings.TrimSpace(name); !found || name == "" {
			r.note(row.line, `a custom field has several lines or no name, so all of them are kept in one field, "fields"`)
			return
		}
		names, values = append(names, name), append(values, value)
	}
	delete(fields, "fields")
	for i, name := range names {
		if strings.Contains(values[i], ": ") {
			r.note(row.line, "custom field %d has several colons, and its name ends at the first", i+1)
		}
		if fields[name] != nil {
			name = numbered(name, func(next string) bool { return fields[next] != nil || slices.Contains(names, next) })
			r.note(row.line, "custom field %d has the name of another field, and is called %q", i+1, name)
		}
		fields[name] = show.JsonText(values[i])
	}
}
