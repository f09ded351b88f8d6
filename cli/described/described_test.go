package described

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/engine"
)

// A host has a field of each kind.
type host struct {
	Note     string          `json:"note" doc:"any text"`
	Port     int64           `json:"port"`
	Up       bool            `json:"up"`
	Timeout  engine.Duration `json:"timeout"`
	Groups   engine.Strings  `json:"groups"`
	Steps    []string        `json:"steps"`
	Labels   engine.Map      `json:"labels"`
	Place    struct{ X int } `json:"place"`
	Password engine.Secret   `json:"password,omitzero" secret:"true"`
}

// fleet is a backend with the given rows.
type fleet []engine.Command

func (fleet) Type() string                 { return "fleet" }
func (fleet) Summary() string              { return "hosts" }
func (f fleet) Commands() []engine.Command { return f }

func (fleet) Routes(map[string]string) ([]engine.Route, error) {
	type search struct {
		Below  string   `path:"below"`
		Limit  int      `json:"limit"`
		States []string `json:"state"`
	}
	return append(engine.Records[host]{What: "host", Path: "hosts", Dir: "host"}.Routes(),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "search/{below...}", Summary: "find hosts"},
			func(*engine.Call, *search) (*host, error) { return nil, nil })), nil
}

var rows = append(fleet(engine.RecordCommands("host", "hosts", "web", "port", "up", "timeout", "groups")),
	engine.Command{Name: "search", Verb: engine.VerbRead, Path: "search/{below...}"},
	engine.Command{Name: "names", Verb: engine.VerbList, Path: "hosts"},
	engine.Command{Name: "burn", Verb: engine.VerbDelete, Path: "hosts/{name}", Danger: "burns {name}"})

func tree(m Mount) func(*cli.Invocation) *cobra.Command {
	return func(inv *cli.Invocation) *cobra.Command {
		root := &cobra.Command{Use: "conclave"}
		Add(root, inv, m)
		inv.In = strings.NewReader("piped\n")
		return root
	}
}

const mountsPath = "sys/internal/ui/mounts"

// typed runs a command against a cluster with some mounts. asked omits the request that lists them.
func typed(t *testing.T, data map[string]string, build func(*cli.Invocation) *cobra.Command, line string) (asked []string, out string, err error) {
	t.Helper()
	all := map[string]string{mountsPath: `{"secret": {"fleet/": {"type": "fleet"}, "other/": {"type": "fleet"}, "old/": {"type": "kv"}},
		"auth": {"fleet/": {"type": "fleet"}, "people/": {"type": "fleet"}}}`}
	maps.Copy(all, data)
	asked, out, err = clitest.Typed(t, all, build, line)
	return slices.DeleteFunc(asked, func(a string) bool { return a == "VERB_READ "+mountsPath }), out, err
}

// Arguments and flags become one request to the row's route. An invalid command sends nothing and quotes no value.
func TestRequests(t *testing.T) {
	file := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(file, []byte("hunter2\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const write = "VERB_WRITE fleet/hosts/a "
	for line, want := range map[string]string{
		"host write a":                                      write + `{}`,
		"host write a --note x --port 22 --up":              write + `{"note":"x","port":22,"up":true}`,
		"host write a --up=false --note x --note=":          write + `{"note":"","up":false}`,
		"host write a --fleet-timeout 7d":                   write + `{"timeout":"7d"}`,
		"host write a --groups a,b --groups c":              write + `{"groups":"a,b,c"}`,
		"host write a --steps a,b --steps @" + file:         write + `{"steps":["a,b","hunter2\r\n"]}`,
		`host write a --labels k=v --place {"X":1}`:         write + `{"labels":{"k":"v"},"place":{"X":1}}`,
		"host write a --password @" + file:                  write + `{"password":"hunter2"}`,
		`host write a --password - --note \@x`:              write + `{"note":"@x","password":"piped"}`,
		"host read a --mount /other/":                       "VERB_READ other/hosts/a",
		"search eu/west --limit 3 --state up --state down":  "VERB_READ fleet/search/eu/west?limit=3&state=up&state=down",
		"burn a --yes":                                      "VERB_READ fleet/hosts/a; VERB_DELETE fleet/hosts/a",
		"burn a":                                            "error: this burns a",
		"host write a --password hunter2":                   "error: a password must not be passed as an argument",
		"host write a --password=":                          "error: --password is empty",
		"host write a --password - --note -":                "error: standard input can be read only once",
		"host write a --port hunter2":                       "error: --port takes a number",
		"host write a --port NaN":                           "error: --port takes a number",
		"host write a --up=hunter2":                         "error: --up takes true or false",
		"host write a --fleet-timeout hunter2":              "error: --fleet-timeout takes a duration",
		"host write a --place hunter2":                      "error: --place takes JSON",
		"host write a/rotate":                               "error: NAME must not contain a slash",
		"search /":                                          "error: BELOW is empty",
		"host delete a --mount /":                           "error: --mount is empty",
		"host delete a --mount old":                         "error: old is not an accessible secret engine of type fleet",
		"host list --mount people":                          "error: people is not an accessible secret engine of type fleet",
		"host write":                                        "error: conclave fleet host write needs NAME",
		"host write a --note @" + file + ".missing":         `error: field "note"`,
		"host write a --field note":                         "error: unknown flag",
		"host read a --idempotency-key k":                   "error: unknown flag",
		"host write a --labels k=1 --labels k=2 --port 1e3": `error: --labels: "k" is given twice`,
	} {
		asked, _, err := typed(t, nil, tree(Mount{Backend: rows}), "fleet "+line)
		got := strings.Join(asked, "; ")
		if len(asked) == 0 {
			got = fmt.Sprint("error: ", err)
		}
		if refused := strings.HasPrefix(want, "error: "); got != want && !(refused && strings.HasPrefix(got, want)) ||
			refused && strings.Contains(got, "hunter2") {
			t.Errorf("%s:\n got %s\nwant %s", line, got, want)
		}
	}
}

// An auth mount may be given with or without auth/.
func TestMountOfALogin(t *testing.T) {
	for flag, want := range map[string]string{"": "fleet", "--mount people": "people", "--mount auth/people/": "people"} {
		asked, _, _ := typed(t, nil, tree(Mount{Backend: rows, Prefix: "auth/"}), "fleet host read a "+flag)
		if got := strings.Join(asked, "; "); got != "VERB_READ auth/"+want+"/hosts/a" {
			t.Errorf("%q: asked %q", flag, got)
		}
	}
}

// A list continues after a truncated page, and shows only its columns in every format.
func TestList(t *testing.T) {
	data := map[string]string{
		"fleet/hosts":         `{"keys": ["a"]} ! there are more`,
		"fleet/hosts?after=a": `{"keys": ["b"]}`,
		"fleet/hosts/a":       `{"port": 22, "up": true, "timeout": 90, "groups": ["x", "y"], "note": "left out"}`,
		"fleet/hosts/b":       `{"port": 0, "up": false, "timeout": 0, "groups": []}`,
	}
	const table = "NAME  PORT  UP   TIMEOUT  GROUPS\na     22    yes  1m30s    x, y\nb     0     no   -        -\n"
	if _, out, err := typed(t, data, tree(Mount{Backend: rows}), "fleet host list"); err != nil || out != table {
		t.Errorf("%v:\n%s", err, out)
	}
	asJSON := func(inv *cli.Invocation) *cobra.Command {
		inv.Format = "json"
		return tree(Mount{Backend: rows})(inv)
	}
	if _, out, err := typed(t, data, asJSON, "fleet host list"); err != nil || !strings.Contains(out, `"timeout": 90`) || strings.Contains(out, "left out") {
		t.Errorf("%v:\n%s", err, out)
	}
	if asked, out, err := typed(t, data, tree(Mount{Backend: rows}), "fleet names"); err != nil || out != "NAME\na\nb\n" || len(asked) != 2 {
		t.Errorf("without columns: asked %q, printed %q, %v", asked, out, err)
	}
	data["fleet/hosts?after=a"] = data["fleet/hosts"]
	if _, out, err := typed(t, data, tree(Mount{Backend: rows}), "fleet names"); err != nil || out != "NAME\na\n" {
		t.Errorf("a route that does not know pages: %q, %v", out, err)
	}
}

// A row that does not match its route stops the program at startup.
func TestWrongRows(t *testing.T) {
	for want, row := range map[string]engine.Command{
		"no route matches patch hosts/{name}": {Verb: engine.VerbPatch, Path: "hosts/{name}"},
		"lacks one of the fields":             {Verb: engine.VerbWrite, Path: "hosts/{name}", Flags: []string{"port", "colour"}},
		"the column colour":                   {Verb: engine.VerbList, Path: "hosts", Columns: []string{"colour"}},
		"the column password":                 {Verb: engine.VerbList, Path: "hosts", Columns: []string{"password"}},
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, want) {
					t.Errorf("got %q, want %q in it", got, want)
				}
			}()
			row.Name = "try"
			tree(Mount{Backend: fleet{row}})(&cli.Invocation{})
		}()
	}
}
