package input

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// The formats of files with fields.
const (
	FileEnv        = "env"
	FileJSON       = "json"
	FileYAML       = "yaml"
	FileKubernetes = "kubernetes"
)

// assigns and declares match the first line of a .env file and of a YAML document.
var (
	assigns  = lazyregexp.New(`^(export[ \t]+)?[^\s:=#'"]+(:\w+)*[ \t]*=`)
	declares = lazyregexp.New(`^(---|%YAML|['"]?[^\s:=#'"]+['"]?[ \t]*:([ \t]|$))`)
)

// FormatOf detects a file's format from its name, or else from its first significant line.
func FormatOf(file string, text []byte) string {
	base := strings.ToLower(path.Base(strings.ReplaceAll(file, `\`, "/")))
	switch ext := path.Ext(base); {
	case ext == ".json":
		return FileJSON
	case ext == ".yaml", ext == ".yml":
		return FileYAML
	case ext == ".env", strings.HasPrefix(base, ".env"), base == "env":
		return FileEnv
	}
	decoded, err := textfile.Text(text)
	if err != nil {
		return FileJSON // the JSON parser will report the error
	}
	for line := range strings.Lines(decoded) {
		switch line = strings.TrimSpace(line); {
		case line == "", line[0] == '#':
		case assigns.MatchString(line):
			return FileEnv
		case declares.MatchString(line):
			return FileYAML
		default:
			return FileJSON
		}
	}
	return FileJSON
}

// A FileSecret is a secret in a file.
type FileSecret struct {
	Name   string // "" where the file has none
	Fields map[string]json.RawMessage
	Type   string // of a Kubernetes Secret; "" in other files
	Lines  []int  // on which its rows start; see Import.Rows
}

// A fieldFile is a parsed file: one object of fields, or Kubernetes Secrets.
type fieldFile struct {
	Fields  map[string]json.RawMessage // nil for manifests
	Secrets []FileSecret               // of manifests
	Notes   []string                   // warnings about syntax that other tools parse differently
}

// ReadFieldFile parses a file in the format as, or detects the format if as is "". Neither notes nor errors contain a value.
func ReadFieldFile(file string, text []byte, as string) (fieldFile, error) {
	f, err := parseFieldFile(file, text, as)
	notes := f.Warnings()
	if skipped := len(f.Skipped); skipped > 0 && err == nil {
		notes = append(notes, fmt.Sprintf("read %s: %d used, %d skipped", show.Count(f.Rows, "row"), f.Rows-skipped, skipped))
	}
	if err != nil {
		return fieldFile{Notes: notes}, err
	}
	return fieldFile{f.fields, f.Secrets, notes}, nil
}

// A parsedFile has either fields, or the Secrets of manifests.
type parsedFile struct {
	Import
	fields map[string]json.RawMessage
	lines  map[string]int // of the fields, and of the members of those whose names end in a slash
}

// secret returns all fields as one secret.
func (f parsedFile) secret(name string) FileSecret {
	s := FileSecret{Name: name, Fields: f.fields}
	for field := range f.fields {
		s.Lines = append(s.Lines, f.lines[field])
	}
	slices.Sort(s.Lines)
	return s
}

func parseFieldFile(file string, text []byte, as string) (parsedFile, error) {
	told := as != "" || strings.EqualFold(path.Ext(file), ".json")
	if as == "" {
		as = FormatOf(file, text)
	}
	if as != FileJSON && bytes.HasPrefix(bytes.TrimSpace(text), []byte("```")) {
		return parsedFile{}, errors.New("it is wrapped in a Markdown code fence; remove those two lines")
	}
	switch as {
	case FileEnv:
		return readEnv(text)
	case FileYAML, FileKubernetes:
		return readYAMLFile(text)
	}
	members, err := engine.ParseObject(text)
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		err = errNoFields
	case err != nil && !told && unlikeJSON(text):
		err = errNoFormat
	case err != nil:
		err = cmp.Or(locateAmbiguity(text), err)
	case members == nil:
		err = errors.New("it is null")
	}
	if err != nil {
		return parsedFile{}, err
	}
	f := parsedFile{Import{Rows: len(members)}, members, map[string]int{}}
	if text, err = textfile.Decode(text); err != nil {
		return f, err
	}
	return f, f.locateMembers("", text, 1)
}

// locateAmbiguity returns an error with the line of a repeated name or an unpaired surrogate in a well-formed JSON object, or nil.
func locateAmbiguity(file []byte) error {
	text, err := textfile.Decode(file)
	if err != nil || !json.Valid(text) || bytes.TrimSpace(text)[0] != '{' {
		return nil
	}
	if err := (parsedFile{lines: map[string]int{}}).locateMembers("", text, 1); err != nil {
		return err
	}
	for _, at := range jsonString.FindAllStringIndex(string(text), -1) {
		if engine.CheckJSON(text[at[0]:at[1]]) != nil {
			return fmt.Errorf(`line %d: it has an unpaired surrogate in a string; complete or remove that \u escape`, 1+len(lineEndings(string(text[:at[0]]))))
		}
	}
	return nil
}

var jsonString = lazyregexp.New(`"(?:[^"\\]|\\.)*"`)

// locateMembers records the lines of the members of a JSON object that starts on the given line.
func (f parsedFile) locateMembers(dir string, object []byte, line int) error {
	d, counted := json.NewDecoder(bytes.NewReader(object)), 0
	lineAt := func(offset int) int {
		line += len(lineEndings(string(object[counted:offset])))
		counted = offset
		return line
	}
	if _, err := d.Token(); err != nil {
		return err
	}
	seen := map[string]bool{}
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return err
		}
		name := dir + fmt.Sprint(token)
		here := lineAt(int(d.InputOffset()))
		if seen[name] && dir == "" {
			return fmt.Errorf("line %d: it has a name twice, here and in line %d; remove one of them", here, f.lines[name])
		}
		seen[name], f.lines[name] = true, here
		var value json.RawMessage
		if err = d.Decode(&value); err == nil && strings.HasSuffix(name, "/") && value[0] == '{' {
			err = f.locateMembers(name, value, lineAt(int(d.InputOffset())-len(value)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var errNoFormat = errors.New("it is not .env, JSON or YAML")

// unlikeJSON reports whether readable text is in some other format, as opposed to malformed JSON.
func unlikeJSON(text []byte) bool {
	decoded, err := textfile.Text(text)
	decoded = strings.TrimSpace(decoded)
	return err == nil && decoded != "" && decoded[0] != '{' && !json.Valid([]byte(decoded))
}

var errNoFields = errors.New("it contains no fields")

func readYAMLFile(text []byte) (parsedFile, error) {
	y := &yamlReader{lines: map[string]int{}, noted: map[*yaml.Node]bool{}}
	documents, err := y.documents(text)
	if err != nil {
		return parsedFile{}, err
	}
	for _, document := range documents {
		switch {
		case isManifest(document):
			err = y.manifest(document)
		case len(documents) > 1:
			err = yamlError(document, "the file has several documents, and this one is not a Kubernetes manifest")
		default:
			y.fields, err = y.members(document)
			y.Rows = len(document.Content) / 2
			y.locate("", document)
		}
		if err != nil {
			return parsedFile{}, err
		}
	}
	if y.fields == nil && len(y.Secrets) == 0 {
		return y.parsedFile, errNoFields
	}
	return y.parsedFile, nil
}

// ReadFields reads the fields of one secret from a file.
func ReadFields(file string, text []byte) (map[string]json.RawMessage, []string, error) {
	f, err := ReadFieldFile(file, text, "")
	if err != nil || f.Fields != nil {
		return f.Fields, f.Notes, err
	}
	if len(f.Secrets) != 1 {
		return nil, f.Notes, fmt.Errorf("it has %d Secrets; use 'conclave kv import' for more than one", len(f.Secrets))
	}
	return f.Secrets[0].Fields, f.Notes, nil
}

func readEnv(text []byte) (parsedFile, error) {
	entries, notes, err := dotenv.Parse(text)
	if err != nil {
		return parsedFile{}, err
	}
	f := parsedFile{Import{Rows: len(entries)}, map[string]json.RawMessage{}, map[string]int{}}
	for _, e := range entries {
		f.fields[e.Name], f.lines[e.Name] = show.JsonText(e.Value), e.Line
	}
	for _, n := range notes {
		if n.Skips {
			f.Rows++
			f.skip(n.Line, "%s", n.Text)
		} else {
			f.Notes = append(f.Notes, n.String())
		}
	}
	if len(entries) == 0 {
		return f, errNoFields
	}
	return f, nil
}

// IsFile reports whether an argument names a file that exists.
func IsFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// DataFromJSON is ValueFromJSON for all members.
func DataFromJSON(fields map[string]json.RawMessage) (client.Data, error) {
	data := client.Data{}
	for name, raw := range fields {
		value, err := ValueFromJSON(raw)
		if err != nil {
			return nil, fmt.Errorf("field %q: %w", name, err)
		}
		data[name] = value
	}
	return data, nil
}
