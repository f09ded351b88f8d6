// Package input parses a command's input: fields as arguments, files of fields, and times. Its errors never contain a value.
package input

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/sshkey"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// FieldsHelp explains the arguments that ParseFields takes.
const FieldsHelp = `Each FIELD is one of
  name=text         literal text (name=\@text and name=\- if it begins with @ or is -)
  name=@FILE        the contents of a file
  name=-            standard input
  name:=JSON        a JSON document: a number, an object, a list, true, false, null
  @FILE.json        a file with one JSON object, whose members become fields;
                    {"$binary": "base64"} represents binary data
  @.env, @FILE.yaml fields from NAME=text lines, YAML or a Kubernetes Secret
  @- or -           any of these formats on standard input
Values that are not UTF-8 are stored as binary. Arguments are visible in process lists and
shell history, so pass a secret as name=@FILE or name=-.`

// binaryMember is the JSON member that represents a binary value, in input and output.
const binaryMember = "$binary"

// A FieldParser turns arguments into the fields of a secret. Its errors never contain a value.
type FieldParser struct {
	Stdin    io.Reader
	ReadFile func(string) ([]byte, error)
	// asTheyAre keeps the members of documents as JSON, whatever their type.
	asTheyAre bool

	// typed lists the fields from which the cluster strips a trailing newline, because users type them elsewhere.
	typed []string

	data      client.Data
	notes     []string // warnings about syntax that other tools parse differently
	stdinUsed bool
}

// ParseFields parses all the arguments of one command.
func ParseFields(stdin io.Reader, warnings io.Writer, args []string) (client.Data, error) {
	p := &FieldParser{Stdin: stdin, ReadFile: bounded.Data.ReadFile, data: client.Data{}}
	if err := p.parseAll(args); err != nil {
		return nil, err
	}
	p.warn(warnings)
	return p.data, nil
}

func (p *FieldParser) parseAll(args []string) error {
	for _, arg := range args {
		if err := p.parse(arg); err != nil {
			return err
		}
	}
	return nil
}

// warn prints warnings about input that the user may not have intended.
func (p *FieldParser) warn(to io.Writer) {
	for _, note := range p.notes {
		show.Tell(to, "warning", note)
	}
	data := maps.Clone(p.data)
	for _, name := range p.typed {
		delete(data, name)
	}
	warnOfTrailingNewline(to, data)
}

func (p *FieldParser) parse(arg string) error {
	if file, isDocument := strings.CutPrefix(arg, "@"); isDocument {
		return p.document(file)
	}
	if arg == "-" { // as in Vault's CLI
		return p.document(arg)
	}
	name, text, found := strings.Cut(arg, "=")
	if !found {
		use := "Write name=text, name=@FILE or name=-."
		switch {
		case IsFile(arg):
			use = "To read the fields from this file, write " + show.ShellWord("@"+arg) + "."
		case strings.HasPrefix(arg, "{"):
			use = "Pass a JSON object in a file (@FILE.json) or on standard input (-)."
		}
		return exit.UsageError(use, "a field has no '='")
	}
	name, isJSON := strings.CutSuffix(name, ":")
	if name == "" {
		return exit.UsageError("Write name=text, name=@FILE or name=-.", "a field has no name before '='")
	}
	value, err := p.value(name, text)
	if err != nil {
		return err
	}
	if isJSON {
		if !json.Valid(value) {
			return exit.UsageError("Write name=text for text.", "field %q: the value after ':=' is not JSON", name)
		}
		return p.set(name, client.JSON(value))
	}
	return p.set(name, TextOrBinary(value))
}

func (p *FieldParser) value(name, text string) ([]byte, error) {
	switch {
	case text == "-":
		return p.readStdin(fmt.Sprintf("field %q", name), bounded.Data)
	case strings.HasPrefix(text, "@"):
		value, err := p.ReadFile(text[1:])
		if errors.As(err, new(*bounded.TooLargeError)) {
			return nil, exit.UsageError("", "field %q: %w", name, err)
		} else if err != nil {
			return nil, exit.UsageError(`For text that begins with @ write name=\@text.`, "field %q: %w", name, err)
		}
		return value, nil
	case strings.HasPrefix(text, `\@`), text == `\-`:
		text = text[1:]
	}
	return []byte(text), nil
}

func (p *FieldParser) readStdin(what string, limit bounded.Limit) ([]byte, error) {
	if p.stdinUsed {
		return nil, exit.UsageError("", "%s: standard input can be read only once", what)
	}
	p.stdinUsed = true
	text, err := limit.Read(p.Stdin, bounded.Stdin)
	if errors.As(err, new(*bounded.TooLargeError)) {
		return nil, exit.UsageError("", "%s: %w", what, err)
	} else if err != nil {
		return nil, exit.UsageError("", "%s: reading standard input: %w", what, err)
	}
	return text, nil
}

func (p *FieldParser) set(name string, value client.Value) error {
	if _, twice := p.data[name]; twice {
		return exit.UsageError("", "field %q is given twice", name)
	}
	p.data[name] = value
	return nil
}

// document takes the members of a JSON object as fields.
func (p *FieldParser) document(file string) error {
	if file == "-" {
		text, err := p.readStdin("the fields", bounded.Data)
		if err != nil {
			return err
		}
		return p.members("standard input", text)
	}
	text, err := p.ReadFile(file)
	if err != nil {
		return exit.UsageError("", "reading fields: %w", err)
	}
	return p.members(file, text)
}

func (p *FieldParser) members(file string, text []byte) error {
	members, notes, err := ReadFields(file, text)
	for _, note := range notes {
		p.notes = append(p.notes, file+": "+note)
	}
	if err != nil {
		return exit.UsageError("To store a file as one value, write name=@FILE.", "reading fields from %s: %w", file, err)
	}
	for _, name := range slices.Sorted(maps.Keys(members)) { // sorted, so that the error is deterministic
		raw := members[name]
		value, err := client.JSON(raw), error(nil)
		if !p.asTheyAre {
			value, err = ValueFromJSON(raw)
		}
		if err != nil {
			return exit.UsageError("", "%s: field %q: %w", file, name, err)
		}
		if err := p.set(name, value); err != nil {
			return err
		}
	}
	return nil
}

var errNotBase64 = errors.New(binaryMember + " is not valid base64")

// ValueFromJSON reads a member of a document as text, bytes or JSON.
func ValueFromJSON(raw json.RawMessage) (client.Value, error) {
	var text string
	if json.Unmarshal(raw, &text) == nil && !bytes.Equal(bytes.TrimSpace(raw), []byte("null")) {
		return client.Text(text), nil
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(raw, &object) == nil && len(object) == 1 && object[binaryMember] != nil {
		var encoded string
		if err := json.Unmarshal(object[binaryMember], &encoded); err != nil {
			return client.Value{}, errNotBase64
		}
		decoded, err := base64.StdEncoding.DecodeString(encoded)
		if err != nil {
			return client.Value{}, errNotBase64
		}
		return client.Binary(decoded), nil
	}
	return client.JSON(raw), nil
}

// warnOfTrailingNewline warns about single-line values with a trailing newline or a byte-order mark: such a password, saved by an
// editor, never matches the typed one.
func warnOfTrailingNewline(to io.Writer, data client.Data) {
	for _, name := range slices.Sorted(maps.Keys(data)) {
		if v := data[name]; v.Kind() == client.KindText && textfile.Line(string(v.Reveal())) != string(v.Reveal()) {
			what := "trailing newline"
			if strings.HasPrefix(string(v.Reveal()), "\ufeff") {
				what = "byte-order mark"
			} else if _, isKey := sshkey.Parse(string(v.Reveal())); isKey { // its newline does no harm
				continue
			}
			show.Tell(to, "warning", fmt.Sprintf("the %s is part of the value of %q; use printf %%s to omit it", what, name))
		}
	}
}

// TextOrBinary returns a text value for valid UTF-8, and a binary value otherwise.
func TextOrBinary(b []byte) client.Value {
	if utf8.Valid(b) {
		return client.Text(string(b))
	}
	return client.Binary(b)
}

// DataView returns fields for JSON and YAML output, in the form that @FILE.json accepts.
func DataView(d client.Data) map[string]any {
	out := make(map[string]any, len(d))
	for name, v := range d {
		switch v.Kind() {
		case client.KindBinary:
			out[name] = map[string]string{binaryMember: base64.StdEncoding.EncodeToString(v.Reveal())}
		case client.KindJSON:
			out[name] = json.RawMessage(v.Reveal())
		default:
			out[name] = string(v.Reveal())
		}
	}
	return out
}

// FieldCell shows one value in a table.
func FieldCell(v client.Value) string {
	switch v.Kind() {
	case client.KindBinary:
		return base64.StdEncoding.EncodeToString(v.Reveal()) + "  (binary, shown as base64)"
	case client.KindJSON:
		return show.Compact(v.Reveal()) + "  (JSON)"
	default:
		return string(v.Reveal())
	}
}

// Contents reads a file, or standard input for "-", and returns its name for messages.
func (p *FieldParser) Contents(file string) (text []byte, name string, err error) {
	if file == "-" {
		text, err = p.readStdin("the secrets", bounded.Bulk)
		return text, "standard input", err
	}
	if text, err = p.ReadFile(file); err != nil {
		return nil, file, exit.UsageError("", "reading secrets: %w", err)
	}
	return text, file, nil
}
