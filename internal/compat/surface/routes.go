package surface

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/catalogue"
)

// describe is a script that mounts each PATH:TYPE argument and prints the OpenAPI document. An earlier release lacks some types.
const describe = `set -e
conclave=$0
for each; do
  said=$("$conclave" write "${each%:*}" "type=${each#*:}" 2>&1) || case $said in
    *"plugin not found in the catalog"*) ;;
    *) echo "$said" >&2; exit 1 ;;
  esac
done
exec "$conclave" read --format json sys/internal/specs/openapi`

// routes lists the HTTP routes with their request and response fields, from a cluster's OpenAPI document.
func routes(ctx context.Context, binary string) ([]string, error) {
	args := []string{"dev", "--nodes", "1", "--port", "0", "--", "sh", "-c", describe, binary}
	for _, e := range catalogue.Entries(catalogue.Limits{}) {
		if !e.Founded {
			args = append(args, e.MountedBy()+":"+e.Backend.Type())
		}
	}
	out, err := exec.CommandContext(ctx, binary, args...).Output()
	if err != nil {
		if ended, ok := errors.AsType[*exec.ExitError](err); ok {
			err = fmt.Errorf("%w: %s", err, ended.Stderr)
		}
		return nil, fmt.Errorf("asking a cluster for its routes: %w", err)
	}
	var answer struct{ Data document }
	if err := json.Unmarshal(out, &answer); err != nil {
		return nil, fmt.Errorf("reading the description of the routes: %w", err)
	}
	return answer.Data.lines(), nil
}

// document is the subset of OpenAPI that Conclave writes.
type document struct {
	Paths      map[string]map[string]json.RawMessage
	Components struct{ Schemas map[string]schema }
}

type operation struct {
	Parameters  []parameter
	RequestBody content
	Responses   map[string]content
}

type parameter struct {
	Name, In string
	Required bool
	Schema   schema
}

type content struct {
	Content map[string]struct{ Schema schema }
}

type schema struct {
	Ref                  string `json:"$ref"`
	Type                 string
	Properties           map[string]schema
	AdditionalProperties *schema
	Items                *schema
	AllOf                []schema
}

var verbs = []string{"get", "post", "patch", "delete"}

// envelope is the schema that wraps every response's data. It is listed once.
const envelope = "Envelope"

// schemas is the prefix of schema references.
const schemas = "#/components/schemas/"

func (d *document) lines() (lines []string) {
	lines = d.fields("http * 200 ", "", d.Components.Schemas[envelope], 0)
	for path, item := range d.Paths {
		for _, verb := range verbs {
			raw, there := item[verb]
			var o operation
			if !there || json.Unmarshal(raw, &o) != nil {
				continue
			}
			route := "http " + strings.ToUpper(verb) + " " + path
			lines = append(lines, route)
			for _, p := range o.Parameters {
				if p.In == "query" {
					lines = append(lines, fmt.Sprintf("%s ?%s %s", route, p.Name, d.kind(p.Schema)))
				}
			}
			for _, body := range o.RequestBody.Content {
				lines = append(lines, d.fields(route+" takes ", "", body.Schema, 0)...)
			}
			for status, answer := range o.Responses {
				for _, body := range answer.Content {
					if status != "default" {
						lines = append(lines, d.fields(route+" "+status+" ", "", body.Schema, 0)...)
					}
				}
			}
		}
	}
	return lines
}

func (d *document) resolve(s schema) schema {
	for s.Ref != "" {
		s = d.Components.Schemas[strings.TrimPrefix(s.Ref, schemas)]
	}
	return s
}

func (d *document) kind(s schema) string {
	s = d.resolve(s)
	if s.Type == "array" && s.Items != nil {
		return "array of " + d.kind(*s.Items)
	}
	if s.Type == "" {
		return "any"
	}
	return s.Type
}

// maxDepth limits the depth of recursive schemas.
const maxDepth = 8

// fields lists the fields of an object and of those in it.
func (d *document) fields(route, at string, s schema, depth int) (lines []string) {
	if depth > maxDepth || s.Ref == schemas+envelope {
		return nil
	}
	s = d.resolve(s)
	for _, part := range s.AllOf {
		lines = append(lines, d.fields(route, at, part, depth+1)...)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		field := s.Properties[name]
		if whole := d.resolve(field); len(whole.Properties)+len(whole.AllOf) == 0 {
			lines = append(lines, route+at+name+" "+d.kind(field))
		}
		lines = append(lines, d.fields(route, at+name+".", field, depth+1)...)
	}
	if s.Items != nil {
		lines = append(lines, d.fields(route, at, *s.Items, depth+1)...)
	}
	return lines
}
