package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
)

// revealed shows fields with their kinds, for comparison.
func revealed(d client.Data) map[string]string {
	names := map[client.Kind]string{client.KindText: "text", client.KindBinary: "binary", client.KindJSON: "json"}
	out := map[string]string{}
	for name, v := range d {
		out[name] = fmt.Sprintf("%s %q", names[v.Kind()], v.Reveal())
	}
	return out
}

func parserWith(files map[string]string, stdin string) *FieldParser {
	return &FieldParser{Stdin: strings.NewReader(stdin), data: client.Data{}, ReadFile: func(name string) ([]byte, error) {
		text, ok := files[name]
		if !ok {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}}
}

// Every form of a field gives the value and the kind that the help promises.
func TestFieldForms(t *testing.T) {
	files := map[string]string{
		"text": "line\n", "bytes": "\x00\xff",
		"doc.json": `{"s":"x","n":5,"null":null,"list":[1,"2"],"b":{"$binary":"AP8="},"object":{"$binary":"AP8=","more":1}}`,
	}
	for arg, want := range map[string]map[string]string{
		`k=v`:        {"k": `text "v"`},
		`k=`:         {"k": `text ""`},
		`k=a=b`:      {"k": `text "a=b"`},
		`k=@text`:    {"k": `text "line\n"`},
		`k=@bytes`:   {"k": `binary "\x00\xff"`},
		`k=-`:        {"k": `text "from stdin"`},
		`k=\@v`:      {"k": `text "@v"`},
		`k=\-`:       {"k": `text "-"`},
		`k=\v`:       {"k": `text "\\v"`},
		`k=--`:       {"k": `text "--"`},
		`k:=5`:       {"k": `json "5"`},
		`k:={"a":1}`: {"k": `json "{\"a\":1}"`},
		"k=\xff":     {"k": `binary "\xff"`},
		`@doc.json`: {"s": `text "x"`, "n": `json "5"`, "null": `json "null"`, "list": `json "[1,\"2\"]"`,
			"b": `binary "\x00\xff"`, "object": `json "{\"$binary\":\"AP8=\",\"more\":1}"`},
	} {
		p := parserWith(files, "from stdin")
		if err := p.parse(arg); err != nil {
			t.Errorf("%s: %v", arg, err)
			continue
		}
		if d := cmp.Diff(want, revealed(p.data)); d != "" {
			t.Errorf("%s: (-want +got)\n%s", arg, d)
		}
	}
}

// Mistakes are usage errors, and none shows what may be a secret.
func TestFieldMistakesKeepSecrets(t *testing.T) {
	files := map[string]string{"bad.json": `{"k": {"$binary": "swordfish!"}}`, "broken.json": `{"k": swordfish`}
	for _, arg := range []string{"swordfish", "=swordfish", "k:=swordfish", "@bad.json", "@broken.json", "@none", "k=@none"} {
		err := parserWith(files, "").parse(arg)
		if exit.Code(err) != exit.Usage {
			t.Errorf("%s: exit code %d, want %d (%v)", arg, exit.Code(err), exit.Usage, err)
		}
		if err != nil && strings.Contains(err.Error()+exit.Hint(err), "swordfish") {
			t.Errorf("%s: the error shows the value: %v", arg, err)
		}
	}
	if err := parserWith(files, "").parse("k=@none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %v, want not exist", err)
	}
}

// "put @FILE" accepts the output of "get --format json".
func TestDataViewRoundTrip(t *testing.T) {
	data := client.Data{"t": client.Text("x"), "b": client.Binary([]byte{0, 255}), "j": client.JSON([]byte(`{"a":[1,null]}`)), "s": client.Text("12")}
	shown, err := json.MarshalIndent(DataView(data), "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	p := parserWith(map[string]string{"shown": string(shown)}, "")
	if err := p.parse("@shown"); err != nil {
		t.Fatal(err)
	}
	want, got := revealed(data), revealed(p.data)
	want["j"] = strings.Join(strings.Fields(strings.ReplaceAll(want["j"], `\n`, "")), " ")
	got["j"] = strings.ReplaceAll(strings.ReplaceAll(strings.ReplaceAll(got["j"], `\n`, ""), " ", ""), "json", "json ")
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got)\n%s", d)
	}
}

func TestTheNewlineAfterAnSSHKeyNeedsNoWarning(t *testing.T) {
	const key = "AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	for text, warns := range map[string]bool{key + "\n": false, "ssh-ed25519 " + key + " ann\r\n": false, "AAAApassword\n": true, "\ufeff" + key: true} {
		var out strings.Builder
		warnOfTrailingNewline(&out, client.Data{"k": client.Text(text)})
		if (out.Len() > 0) != warns {
			t.Errorf("%q: got %q", text, &out)
		}
	}
}
