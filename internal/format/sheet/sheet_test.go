package sheet

import (
	"encoding/csv"
	"strings"
	"testing"
	"time"
)

// Names with markup, quotes and formulas stay text in each form.
func TestNamesStayText(t *testing.T) {
	names := []string{`<script>alert(1)</script>`, `=HYPERLINK("x")`, ` +1`, "@a", "a\"b,c\nd", "\x1b[2J", "\u202eevil"}
	s := &Sheet{Title: names[0], Notes: names}
	for _, name := range names {
		section := s.Add(name, "", "who", "when")
		section.Note, section.Code = name, name
		section.Row(Identity(name), time.Unix(0, 0))
	}
	var text, page, table strings.Builder
	s.Text(&text)
	if s.HTML(&page) != nil || s.CSV(&table) != nil {
		t.Fatal("the sheet cannot be written")
	}
	if strings.ContainsAny(text.String()+page.String(), "\x1b\u202e") || strings.Contains(page.String(), "<script") {
		t.Errorf("a name is no text:\n%q\n%q", &text, &page)
	}
	lines, err := csv.NewReader(strings.NewReader(strings.TrimPrefix(table.String(), "\ufeff"))).ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	var rows []string
	for _, line := range lines {
		for _, cell := range line {
			if strings.IndexAny(strings.TrimSpace(cell), "=+@") == 0 {
				t.Errorf("a spreadsheet would compute %q", cell)
			}
		}
		if line[1] == "row" {
			rows = append(rows, strings.TrimPrefix(line[2], "'"))
		}
	}
	if strings.Join(rows, "|") != strings.Join(names, "|") {
		t.Errorf("got %q, want %q", rows, names)
	}
}

// No cell is a formula, at whichever separator a spreadsheet splits the lines. A cell without a formula is unchanged.
func TestNoFormulaWithAnySeparator(t *testing.T) {
	row := []string{"a;b", "shop/a;=1+1", "a; @b;;-c", `a;"=1`, "a\t+1", "a\n=1", "a,=1", "=1;=2"}
	var text strings.Builder
	if err := WriteCSV(&text, [][]string{row}); err != nil || !strings.HasPrefix(text.String(), `"a;b","shop/a;'=1+1",`) {
		t.Fatalf("got %q, %v", &text, err)
	}
	cells, err := csv.NewReader(strings.NewReader(text.String())).Read()
	if err != nil || strings.ReplaceAll(strings.Join(cells, "|"), "'", "") != strings.Join(row, "|") {
		t.Errorf("got %q, %v; want %q", cells, err, row)
	}
	for _, cell := range append(cells, strings.FieldsFunc(text.String(), func(r rune) bool { return strings.ContainsRune(";\t\n", r) })...) {
		if strings.IndexAny(strings.TrimLeft(cell, ` "`), "=+-@") == 0 {
			t.Errorf("a spreadsheet would compute %q", cell)
		}
	}
}
