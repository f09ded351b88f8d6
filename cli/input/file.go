package input

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"strings"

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
	assigns  = lazyregexp.New(`^(export[ \t]+)?[^\s:=#'"]+[ \t]*=`)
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
}

// A fieldFile is a parsed file: one object of fields, or Kubernetes Secrets.
type fieldFile struct {
	Fields  map[string]json.RawMessage // nil for manifests
	Secrets []FileSecret               // of manifests
	Notes   []string                   // warnings about syntax that other tools parse differently
}

// ReadFieldFile parses a file in the format as, or detects the format if as is "". Neither notes nor errors contain a value.
func ReadFieldFile(file string, text []byte, as string) (fieldFile, error) {
	told := as != "" || strings.EqualFold(path.Ext(file), ".json")
	if as == "" {
		as = FormatOf(file, text)
	}
	if as != FileJSON && bytes.HasPrefix(bytes.TrimSpace(text), []byte("```")) {
		return fieldFile{}, errors.New("it is wrapped in a Markdown code fence; remove those two lines")
	}
	switch as {
	case FileEnv:
		fields, notes, err := readEnv(text)
		return fieldFile{Fields: fields, Notes: notes}, err
	case FileYAML, FileKubernetes:
		return readYAMLFile(text)
	}
	members, err := engine.ParseObject(text)
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		err = errNoFields
	case err != nil && !told && unlikeJSON(text):
		err = errNoFormat
	case err == nil && members == nil:
		err = errors.New("it is null")
	}
	return fieldFile{Fields: members}, err
}

var errNoFormat = errors.New("it is not .env, JSON or YAML")

// unlikeJSON reports whether readable text is in some other format, as opposed to malformed JSON.
func unlikeJSON(text []byte) bool {
	decoded, err := textfile.Text(text)
	decoded = strings.TrimSpace(decoded)
	return err == nil && decoded != "" && decoded[0] != '{' && !json.Valid([]byte(decoded))
}

var errNoFields = errors.New("it contains no fields")

func readYAMLFile(text []byte) (fieldFile, error) {
	y := &yamlReader{}
	documents, err := y.documents(text)
	if err != nil {
		return fieldFile{}, err
	}
	var f fieldFile
	for _, document := range documents {
		switch {
		case isManifest(document):
			found, err := y.manifest(document)
			if err != nil {
				return fieldFile{}, err
			}
			f.Secrets = append(f.Secrets, found...)
		case len(documents) > 1:
			return fieldFile{}, yamlError(document, "the file has several documents, and this one is not a Kubernetes manifest")
		default:
			if f.Fields, err = y.members(document); err != nil {
				return fieldFile{}, err
			}
		}
	}
	f.Notes = y.notes
	if f.Fields == nil && len(f.Secrets) == 0 {
		return f, errNoFields
	}
	return f, nil
}

// ReadFields reads the fields of one secret from a file.
func ReadFields(file string, text []byte) (map[string]json.RawMessage, []string, error) {
	f, err := ReadFieldFile(file, text, "")
	if err != nil || f.Fields != nil {
		return f.Fields, f.Notes, err
	}
	if len(f.Secrets) != 1 {
		return nil, f.Notes, fmt.Errorf("it has %d Secrets; use 'conclave import' for more than one", len(f.Secrets))
	}
	return f.Secrets[0].Fields, f.Notes, nil
}

func readEnv(text []byte) (map[string]json.RawMessage, []string, error) {
	entries, notes, err := dotenv.Parse(text)
	if err != nil {
		return nil, nil, err
	}
	if len(entries) == 0 {
		return nil, nil, errNoFields
	}
	fields := make(map[string]json.RawMessage, len(entries))
	for _, e := range entries {
		fields[e.Name] = show.JsonText(e.Value)
	}
	told := make([]string, len(notes))
	for i, n := range notes {
		told[i] = n.String()
	}
	return fields, told, nil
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
