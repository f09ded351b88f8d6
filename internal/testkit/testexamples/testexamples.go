// Package testexamples stores the examples of the API reference. The tests of core/internal/apiexamples record them, and those
// of catalogue print them.
package testexamples

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// File is the path of the recording in the repository. It has one Example in each line.
const File = "catalogue/testdata/api-examples.jsonl"

// An Example is a request and its response, with placeholders for random values.
type Example struct {
	Endpoint  string          `json:"endpoint"` // see Heading
	Path      string          `json:"path"`     // with the query
	Header    string          `json:"header,omitempty"`
	Body      string          `json:"body,omitempty"`
	Status    int             `json:"status"`
	Response  json.RawMessage `json:"response,omitempty"`
	Text      string          `json:"text,omitempty"`      // a response that is neither JSON nor binary
	Anonymous bool            `json:"anonymous,omitempty"` // it had no token
	// ClientCertificate says that the connection had one.
	ClientCertificate bool `json:"client_certificate,omitempty"`
	// Required says when a field is required, in words.
	Required map[string]string `json:"required,omitempty"`
}

// Methods has the HTTP method of each verb.
var Methods = map[engine.Verb]string{
	engine.VerbRead: "GET", engine.VerbList: "LIST", engine.VerbScan: "SCAN",
	engine.VerbWrite: "POST", engine.VerbPatch: "PATCH", engine.VerbDelete: "DELETE",
}

// Mount returns the path at which the reference shows an entry of the catalogue.
func Mount(entryPath string) string { return strings.Replace(entryPath, "old/", "kv/", 1) }

// Path returns the path of a route, with each variable as format writes it.
func Path(mount string, r engine.Route, format func(name string) string) string {
	segments := strings.Split(r.Path, "/")
	for i, segment := range segments {
		if name, ok := engine.Variable(segment); ok {
			segments[i] = format(name)
		}
	}
	return strings.TrimSuffix(mount+strings.Join(segments, "/"), "/")
}

// Heading returns the name of an endpoint, such as "GET totp/code/:name".
func Heading(mount string, r engine.Route) string {
	return Methods[r.Verb] + " " + Path(mount, r, func(name string) string { return ":" + name })
}

// Read returns the examples in a file, by their endpoint.
func Read(t testing.TB, path string) map[string]Example {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]Example{}
	for line := range bytes.Lines(text) {
		var e Example
		if err := json.Unmarshal(line, &e); err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		all[e.Endpoint] = e
	}
	return all
}

// Line returns an example as it is stored.
func (e Example) Line(t testing.TB) string {
	t.Helper()
	var line strings.Builder
	encoder := json.NewEncoder(&line)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(e); err != nil {
		t.Fatalf("%s: %v", e.Endpoint, err)
	}
	return line.String()
}

// Write replaces a file of examples.
func Write(t testing.TB, path string, all map[string]Example) {
	t.Helper()
	var text []byte
	for _, endpoint := range slices.Sorted(maps.Keys(all)) {
		text = append(text, all[endpoint].Line(t)...)
	}
	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

// A Member is a field of a JSON object, or an item of an array, which has no name.
type Member struct {
	Name  string
	Value json.RawMessage
}

// Members returns the contents of a JSON object or array in their order, and nil for other values.
func Members(t testing.TB, value []byte) (all []Member) {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(value))
	first, err := decoder.Token()
	for err == nil && decoder.More() {
		var m Member
		if first == json.Delim('{') {
			name, _ := decoder.Token() // Decode fails too
			m.Name, _ = name.(string)
		}
		err = decoder.Decode(&m.Value)
		all = append(all, m)
	}
	if err != nil {
		t.Fatalf("%s: %v", value, err)
	}
	return all
}
