package views

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine/openapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/ui"
)

// A recordForm is a form generated from a request's schema.
type recordForm struct {
	Inputs []recordInput
	// Free means that the user chooses the field names. Kept are the record's existing fields, and Added the newly entered ones.
	Free  bool
	Kept  []string
	Added [][2]string

	masked bool // the route accepts maskField
}

// maskField lists the fields to change, for a route that otherwise replaces its whole record.
const maskField = "update_fields"

// A recordInput is the input for one request field.
type recordInput struct {
	Name, Doc string
	Kind      inputKind
	Secret    bool
	Present   string // the current value, which is not resubmitted
}

// TakesFile reports whether the field is for certificates or keys, which users have as files.
func (in recordInput) TakesFile() bool {
	return in.Kind == inputText && strings.Contains(in.Doc, "PEM")
}

type inputKind string

const (
	inputText     inputKind = "text"
	inputPassword inputKind = "password"
	inputBool     inputKind = "truth"
	inputNumber   inputKind = "number"
	inputDuration inputKind = "duration"
	inputLines    inputKind = "lines"
	inputJSON     inputKind = "json"
	inputAny      inputKind = "any" // a string, or a JSON array
)

func inputKindOf(name string, s *openapi.Schema) inputKind {
	switch {
	case s.Type == "":
		return inputAny
	case s.Type == "boolean":
		return inputBool
	case s.Type == "integer", s.Type == "number":
		return inputNumber
	case s.Format == "duration":
		return inputDuration
	case s.Type == "array" && s.Items.Type == "string":
		return inputLines
	case s.Type != "string":
		return inputJSON
	case s.Secret && strings.HasSuffix(name, "password"): // other secrets, such as keys, may have several lines
		return inputPassword
	}
	return inputText
}

// formFor builds the form for a request. record is the current record, or nil if it is unknown.
func formFor(e *endpoint, record map[string]json.RawMessage, typed url.Values) *recordForm {
	s := e.request()
	form := &recordForm{Free: s.AdditionalProperties != nil}
	for _, name := range s.Order {
		if name == maskField {
			form.masked = true
			continue
		}
		field := s.Properties[name]
		in := recordInput{Name: name, Doc: field.Description, Kind: inputKindOf(name, field), Secret: field.Secret}
		if !in.Secret {
			in.Present = in.format(record[name])
		}
		form.Inputs = append(form.Inputs, in)
	}
	if form.Free {
		form.Kept = slices.Sorted(maps.Keys(record))
		for i, name := range sliceops.First(typed["new_name"], len(typed["new_value"])) {
			if value := typed["new_value"][i]; name+value != "" {
				form.Added = append(form.Added, [2]string{name, value})
			}
		}
	}
	return form
}

// Rows returns Added plus an empty row.
func (f *recordForm) Rows() [][2]string { return append(slices.Clone(f.Added), [2]string{}) }

// format returns a value as the user would type it.
func (in recordInput) format(value json.RawMessage) string {
	var texts []string
	switch {
	case string(value) == "{}":
		return ""
	case in.Kind == inputDuration:
		return secondsText(jsonText(value))
	case json.Unmarshal(value, &texts) == nil && (in.Kind == inputLines || len(texts) < 2):
		return strings.Join(texts, "\n")
	}
	return jsonText(value)
}

// parse is the inverse of format. Empty text becomes null, which clears the field.
func (in recordInput) parse(text string) (any, error) {
	switch {
	case text == "" && (in.Kind == inputNumber || in.Kind == inputDuration):
		return nil, ui.Invalid("The field %s cannot be emptied. Enter a value, such as 0.", in.Name)
	case text == "":
		return nil, nil
	case in.Kind == inputBool:
		return text == "true", nil
	case in.Kind == inputLines:
		var lines []string
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); line != "" {
				lines = append(lines, line)
			}
		}
		return lines, nil
	case in.Kind == inputNumber && json.Unmarshal([]byte(text), new(float64)) != nil:
		return nil, ui.Invalid("The field %s takes a number.", in.Name)
	case in.Kind == inputJSON && !json.Valid([]byte(text)):
		return nil, ui.Invalid("The field %s takes JSON.", in.Name)
	case in.Kind == inputNumber, in.Kind == inputJSON, in.Kind == inputAny && text[0] == '[' && json.Valid([]byte(text)):
		return json.RawMessage(text), nil
	}
	return text, nil
}

// body returns the fields that were filled in or changed. A free form replaces the record, so its body also includes the
// unchanged fields.
func (f *recordForm) body(record map[string]json.RawMessage, typed url.Values) (body map[string]any, err error) {
	body = map[string]any{}
	for _, name := range f.Kept {
		value := typed.Get("kept." + name)
		if slices.Contains(typed["remove"], name) {
			continue
		} else if value != "" {
			body[name] = value
		} else {
			body[name] = record[name]
		}
	}
	for _, added := range f.Added {
		name := strings.TrimSpace(added[0])
		if _, twice := body[name]; twice || name == "" {
			return nil, ui.Invalid("Each field needs a unique name.")
		}
		body[name] = added[1]
	}
	for _, in := range f.Inputs {
		text := typed.Get("field." + in.Name)
		if !in.Secret {
			text = strings.TrimSpace(text)
		}
		if text == strings.TrimSpace(typed.Get("was."+in.Name)) {
			continue
		}
		if body[in.Name], err = in.parse(text); err != nil {
			return nil, err
		}
	}
	if f.masked {
		body[maskField] = append([]string{}, slices.Sorted(maps.Keys(body))...)
	}
	return body, nil
}

const recordFormTemplates = `
{{define "record-inputs"}}
{{range .Data.Inputs}}{{$name := print "field." .Name}}{{$was := print "was." .Name}}{{$value := $.Typed $name .Present}}
{{with $.Typed $was .Present}}<input type="hidden" name="{{$was}}" value="{{.}}">{{end}}
<label><span class="mono">{{.Name}}</span>
  <small>{{.Doc}}{{if eq .Kind "lines"}} (one per line){{else if eq .Kind "json"}} (in JSON){{end}}</small>
  {{if eq .Kind "truth"}}<select name="{{$name}}">{{if not .Present}}<option value="">–</option>{{end -}}
    <option value="true"{{if eq $value "true"}} selected{{end}}>yes</option><option value="false"{{if eq $value "false"}} selected{{end}}>no</option></select>
  {{else if eq .Kind "password"}}<input type="password" name="{{$name}}" value="{{$value}}" autocomplete="new-password" data-secret>
  {{else if eq .Kind "number" "duration"}}<input class="mono" name="{{$name}}" value="{{$value}}">
  {{else}}<textarea name="{{$name}}" rows="1" spellcheck="false" autocapitalize="none"{{if .Secret}} data-secret{{end}}>
{{$value}}</textarea>{{end}}
</label>
{{if .TakesFile}}<label data-script hidden>Or choose a file<span class="unseen"> for {{.Name}}</span> <input type="file" data-into="{{$name}}"></label>{{end}}
{{end}}
{{range .Data.Kept}}{{$name := print "kept." .}}
<div class="pair">
  <label><span class="mono">{{text .}}</span><textarea name="{{$name}}" rows="1" spellcheck="false" placeholder="Unchanged" data-secret>
{{$.Typed $name ""}}</textarea></label>
  <label><input type="checkbox" name="remove" value="{{.}}"{{if $.Ticked "remove" .}} checked{{end}}> Remove<span class="unseen"> {{text .}}</span></label>
</div>
{{end}}
{{if .Data.Free}}
<div id="new-fields">{{range .Data.Rows}}<div class="pair">
  <label>New field <input class="mono" name="new_name" value="{{index . 0}}" autocapitalize="none"></label>
  <label>Its value <textarea name="new_value" rows="1" spellcheck="false" data-secret>
{{index . 1}}</textarea></label>
</div>{{end}}</div>
<p><button type="button" class="small" data-repeat="new-fields" data-script hidden>Add a field</button></p>
{{end}}
{{end}}
`
