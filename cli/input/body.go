package input

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// BodyHelp explains the arguments that ParseBody takes.
const BodyHelp = `Each FIELD is one of
  name=text         literal text (name=\@text and name=\- if it begins with @ or is -)
  name=@FILE        the contents of a file, including any trailing newline
  name=-            standard input
  name:=JSON        a JSON document: a number, an object, a list, true, false, null
  @FILE.json        a file with one JSON object, whose members become fields
  -                 one JSON object on standard input
Arguments are visible in process lists and shell history, so pass a password as
password=@FILE or password=-.`

// A Body is the fields of a request, each as JSON.
type Body map[string]json.RawMessage

// ParseBody parses arguments into a body. Its errors never contain a value.
func ParseBody(stdin io.Reader, warnings io.Writer, args []string, typed ...string) (Body, error) {
	p := &FieldParser{Stdin: stdin, ReadFile: bounded.Data.ReadFile, data: client.Data{}, asTheyAre: true, typed: typed}
	if err := p.parseAll(args); err != nil {
		return nil, err
	}
	p.warn(warnings)
	out := Body{}
	for name, v := range p.data {
		switch v.Kind() {
		case client.KindBinary:
			text, err := textfile.Decode(v.Reveal()) // it may be UTF-16 text
			if err != nil && name == "crl" {         // the usual form of a CRL is DER, which the cert auth method takes in base64
				text, err = base64.StdEncoding.AppendEncode(nil, v.Reveal()), nil
			}
			if err != nil {
				if converted := certfile.Text(v.Reveal()); converted != "" {
					text, err = []byte(converted), nil
					show.Tell(warnings, "note", fmt.Sprintf("field %q is a binary certificate or key file, and is sent as text", name))
				}
			}
			if err != nil {
				return nil, exit.UsageError("Save it as UTF-8, or encode it, for example with base64.",
					"field %q contains binary data, which JSON cannot represent", name)
			}
			out[name] = show.JsonText(string(text))
		case client.KindJSON:
			out[name] = v.Reveal()
		default:
			out[name] = show.JsonText(string(v.Reveal()))
		}
	}
	return out, nil
}

// ParseParameters parses arguments into query parameters.
func ParseParameters(args []string) (map[string][]string, error) {
	var out map[string][]string
	for _, arg := range args {
		name, value, found := strings.Cut(arg, "=")
		if !found || name == "" {
			return nil, exit.UsageError("Write name=value.", "a parameter is not name=value")
		}
		if out == nil {
			out = map[string][]string{}
		}
		out[name] = append(out[name], value)
	}
	return out, nil
}
