package views

import (
	"cmp"
	"net/url"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// A cell that is only opened is no edit, and an edited one keeps its line endings.
func TestAnOpenCellChangesOnlyWhatIsTyped(t *testing.T) {
	for _, test := range []struct {
		stored environments.Value
		want   string // after typing a line at the end
	}{
		{environments.Value{Text: ""}, "x\n"},
		{environments.Value{Text: "\na\n"}, "\na\nx\n"},
		{environments.Value{Text: "a\r\n"}, "a\r\nx\r\n"},
		{environments.Value{Text: "a\r\nb\n"}, "x\n"},
		{environments.Value{Text: "a\rb"}, "x\n"},
		{environments.Value{Text: "a\x00"}, "x\n"},
		{environments.Value{Text: "/w==", Base64: true}, "x\n"},
	} {
		text, was, _ := editable(&test.stored)
		form := url.Values{"value.dev/A": {text}, "comment.dev/A": {"one line"}, "literal.dev/A": {"on"}}
		before := opened{Value: was, Comment: "one \nline", Literal: true}
		if edits, err := cellEdits(form, "dev/A", before); err != nil || edits != nil {
			t.Errorf("%q is edited by opening it: %v", test.stored.Text, err)
		}
		form.Set("value.dev/A", text+"x\n")
		if edits, err := cellEdits(form, "dev/A", before); err != nil || len(edits) != 1 || edits[0].Value.Text != test.want || !edits[0].Literal {
			t.Errorf("%q: got %+v, %v; want %q as text", test.stored.Text, edits, err, test.want)
		}
		form.Set("unset.dev/A", "on")
		if _, err := cellEdits(form, "dev/A", before); err == nil {
			t.Errorf("%q can be both changed and removed", test.stored.Text)
		}
	}
}

func TestOnlyAnObviousChangeSkipsTheReview(t *testing.T) {
	changed := environments.Difference{Name: "A", Action: environments.Changed}
	for name, test := range map[string]struct {
		result environments.Result
		skips  bool
	}{
		"one variable": {environments.Result{Differences: []environments.Difference{changed, changed}}, true},
		"another":      {environments.Result{Differences: []environments.Difference{changed, {Name: "B", Action: environments.Added}}}, false},
		"a removal":    {environments.Result{Differences: []environments.Difference{{Name: "A", Action: environments.Removed}}}, false},
		"in use":       {environments.Result{Differences: []environments.Difference{{Name: "A", UsedBy: environments.Uses{Hidden: 1}}}}, false},
		"an approval":  {environments.Result{Differences: []environments.Difference{changed}, Needs: "1 of leads"}, false},
		"whitespace":   {environments.Result{Differences: []environments.Difference{{Name: "A", Environment: "padded"}}}, false},
		"steering":     {environments.Result{Differences: []environments.Difference{{Name: "NODE_OPTIONS", Action: environments.Added}}}, false},
		"a note":       {environments.Result{Differences: []environments.Difference{changed}, Notes: []string{"note"}}, false},
	} {
		p := proposal{obvious: func(d environments.Difference) bool { return d.Name != "B" },
			whitespace: map[editKey]string{{environment: "padded", name: "A"}: "ends with 1 space"},
			Result:     test.result}
		if p.needsNoReview() != test.skips {
			t.Errorf("%s: got %t", name, !test.skips)
		}
	}
}

func TestMarksOfARow(t *testing.T) {
	columns := []*variableColumn{{Name: "dev"}, {Name: "prod"},
		{Closed: true}, {Shared: true}}
	in := func(group string) *environments.Variable { return &environments.Variable{Secret: "s", Group: group} }
	for want, variables := range map[string][4]*environments.Variable{
		"set, same as dev, no access, set; reused":          {in("A"), in("A"), nil, in("B")},
		"set, set, no access, not set; different":           {in("A"), in("B")},
		"set rotated, missing, no access, not set; missing": {{Secret: "s", Group: "A", Rotated: true}},
		"not set overridden, not set, no access, set; ":     {{Personal: true}, nil, nil, in("A")},
		"cycle, set, no access, not set; problem":           {{Secret: "s", Problem: &environments.Problem{Kind: environments.Cycle}}, in("A")},
	} {
		var (
			row    variableRow
			labels []string
		)
		for _, variable := range variables {
			row.Cells = append(row.Cells, variableCell{of: variable})
		}
		row.mark(columns)
		for _, cell := range row.Cells {
			labels = append(labels, strings.Join(append([]string{cmp.Or(cell.Label, "set")}, cell.Marks...), " "))
		}
		if got := strings.Join(labels, ", ") + "; " + row.Kinds; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
