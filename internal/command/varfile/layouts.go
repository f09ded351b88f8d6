package varfile

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli/input"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

type object = map[string]json.RawMessage

// A row is one variable of a list, as Infisical exports it in JSON and CSV.
type row struct {
	Key   string
	Value json.RawMessage
	Type  string
}

// members returns the variables of a file in any layout.
func (f *File) members(name string, raw []byte, docker bool) (object, error) {
	text, err := textfile.Text(raw)
	var rows []row
	switch start := strings.ToLower(strings.TrimSpace(text)); {
	case err != nil:
	case docker:
		rows, err = dockerRows(raw)
	case strings.HasPrefix(strings.ReplaceAll(start, `"`, ""), "key,value\n"):
		rows, err = csvRows(text)
	case strings.HasPrefix(start, "["):
		if engine.CheckJSON([]byte(text)) != nil || json.Unmarshal([]byte(text), &rows) != nil {
			err = errors.New("it is not .env, YAML, a JSON object, or a JSON list of objects with key and value")
		}
	default:
		read, err := input.ReadImport(name, raw, "", false)
		f.Notes = read.Warnings()
		if err != nil || len(read.Secrets) == 0 {
			return nil, err
		}
		return f.unwrap(read.Secrets[0].Fields), nil
	}
	if err != nil {
		return nil, err
	}
	return f.ofRows(rows)
}

func dockerRows(raw []byte) (rows []row, _ error) {
	entries, err := dotenv.ParseDocker(raw)
	for _, e := range entries {
		rows = append(rows, row{Key: e.Name, Value: show.JsonText(e.Value)})
	}
	return rows, err
}

// csvRows reads a table with the columns Key and Value. It ignores empty rows.
func csvRows(text string) ([]row, error) {
	table := csv.NewReader(strings.NewReader(strings.TrimLeft(text, " \t\n")))
	table.FieldsPerRecord = -1
	records, err := table.ReadAll()
	if err != nil {
		return nil, err
	}
	var rows []row
	for i, r := range records[1:] {
		if strings.TrimSpace(strings.Join(r, "")) == "" {
			continue
		}
		if len(r) != 2 {
			return nil, fmt.Errorf("entry %d does not have two columns: put a value with a comma into double quotes", i+1)
		}
		rows = append(rows, row{Key: r[0], Value: show.JsonText(r[1])})
	}
	return rows, nil
}

func (f *File) ofRows(rows []row) (object, error) {
	all := object{}
	for i, r := range rows {
		switch {
		case r.Key == "" || r.Value == nil:
			return nil, fmt.Errorf("entry %d lacks key or value", i+1)
		case r.Type == "personal":
			f.note("%.60q is a personal value; skipped", r.Key)
		case all[r.Key] != nil:
			return nil, fmt.Errorf("%.60q is given twice: export each folder by itself, and import it with --service", r.Key)
		default:
			all[r.Key] = r.Value
		}
	}
	return all, nil
}

// unwrap returns the variables in the output of 'vault kv get', 'conclave kv get', 'aws secretsmanager' or 'doppler secrets'.
func (f *File) unwrap(all object) object {
	inner := func(name string) (o object) {
		if json.Unmarshal(all[name], &o) != nil {
			return nil
		}
		return o
	}
	if inner("data") != nil && (all["request_id"] != nil || inner("metadata")["version"] != nil || all["path"] != nil && all["version"] != nil) {
		f.Notes = slices.Compact(append(f.Notes, "it is the response to a read, so only its data is imported"))
		return f.unwrap(inner("data"))
	}
	var text string
	if fields := (object{}); all["ARN"] != nil && json.Unmarshal(all["SecretString"], &text) == nil && json.Unmarshal([]byte(text), &fields) == nil {
		f.note("it is a response of Secrets Manager, so only the members of its SecretString are imported")
		return fields
	}
	computed := object{}
	for name := range all {
		if computed[name] = inner(name)["computed"]; computed[name] == nil {
			return all
		}
	}
	f.note("it has Doppler's layout, so only the computed values are imported")
	for _, name := range slices.Sorted(maps.Keys(computed)) {
		if string(computed[name]) == "null" {
			f.note("the export withholds the value of %.60q; skipped", name)
			delete(computed, name)
		}
	}
	return computed
}
