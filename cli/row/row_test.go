package row

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/client"
)

// Arguments fill in the path, and flags the body. An invalid command sends nothing.
func TestCommand(t *testing.T) {
	write := Command{
		Use: "write KIND NAME", Verb: Write, Path: "things/{KIND}/{NAME}", Done: "wrote {NAME}",
		Fields: []Field{{Flag: "max-age", Default: time.Hour}, {Flag: "n", Name: "count", Default: 3, Always: true}},
		Prepare: func(r *Request) error {
			if Value[int](r, "count") < 0 {
				return errors.New("negative")
			}
			return nil
		},
	}
	for line, want := range map[string]struct{ asked, out string }{
		"a b":                     {`VERB_WRITE things/a/b {"count":3}`, "wrote b\n"},
		"a b --max-age 90s --n 0": {`VERB_WRITE things/a/b {"count":0,"max_age":"1m30s"}`, "wrote b\n"},
		"{NAME} b":                {`VERB_WRITE things/{NAME}/b {"count":3}`, "wrote b\n"},
		"a b --n -1":              {},
		"a":                       {},
	} {
		asked, out, err := clitest.Typed(t, map[string]string{"things/a/b": "", "things/{NAME}/b": ""}, write.For, line)
		if got := strings.Join(asked, "; "); got != want.asked || out != want.out || (err != nil) != (want.out == "") {
			t.Errorf("%s: asked %q, printed %q, %v; want %+v", line, got, out, err, want)
		}
	}
	asked, _, err := clitest.Typed(t, map[string]string{"act": ""}, Command{Use: "act", Verb: Write, Path: "act"}.For, "")
	if err != nil || !slices.Equal(asked, []string{"VERB_WRITE act"}) {
		t.Errorf("without fields: asked %q, %v", asked, err)
	}
}

// A table omits a directory or record that no longer exists, and fails on one that is denied.
func TestTable(t *testing.T) {
	type record struct{ N int }
	data := map[string]string{"open": `{"keys": ["a", "gone", "b"]}`, "open/a": `{"N": 1}`, "open/b": `{"N": 2}`, "closed": `{"keys": ["a"]}`}
	table := Table[record]{Use: "list", Below: []string{"none", "open"}, Columns: []any{"N"}, Cells: func(r record) []any { return []any{r.N} }}
	if _, out, err := clitest.Typed(t, data, table.For, ""); err != nil || out != "N\n1\n2\n" {
		t.Errorf("printed %q, %v", out, err)
	}
	table.Below = []string{"open", "closed"}
	if _, out, err := clitest.Typed(t, data, table.For, ""); !errors.Is(err, client.ErrDenied) || out != "" {
		t.Errorf("with a refused record: printed %q, %v", out, err)
	}
}

func TestTerminalAsksBeforeADeletionWithEffects(t *testing.T) {
	for _, c := range []struct {
		effects, typed    string
		terminal, deletes bool
	}{
		{`["ann gains access"]`, "no\n", true, false},
		{`["ann gains access"]`, "yes\n", true, true},
		{`["ann gains access"]`, "", false, true},
		{`[]`, "", true, true},
	} {
		data := map[string]string{"thing": "", "sys/controls/deletion/thing": `{"effects": ` + c.effects + `}`}
		asked, _, err := clitest.Typed(t, data, func(inv *cli.Invocation) *cobra.Command {
			inv.In, inv.InIsTerminal = strings.NewReader(c.typed), c.terminal
			return Command{Use: "delete", Verb: Delete, Path: "thing"}.For(inv)
		}, "")
		if slices.Contains(asked, "VERB_DELETE thing") != c.deletes || (err == nil) != c.deletes {
			t.Errorf("%+v: asked %q, %v", c, asked, err)
		}
	}
}
