package enginetest

import (
	"fmt"
	"slices"
	"strings"
)

// CheckOpenAPI returns a document's violations of the OpenAPI 3.0.3 rules that break client generators: required fields, path
// parameters, references and ids. doc is the decoded JSON.
func CheckOpenAPI(doc map[string]any) (wrong []string) {
	v := &openAPI{doc: doc, ids: map[string]bool{}}
	v.document()
	return v.wrong
}

type openAPI struct {
	doc   map[string]any
	wrong []string
	ids   map[string]bool
}

func (v *openAPI) bad(format string, args ...any) {
	v.wrong = append(v.wrong, fmt.Sprintf(format, args...))
}

func (v *openAPI) document() {
	if s, _ := v.doc["openapi"].(string); !strings.HasPrefix(s, "3.0.") {
		v.bad("openapi is %q", s)
	}
	info, _ := v.doc["info"].(map[string]any)
	if info["title"] == "" || info["version"] == "" || info["title"] == nil || info["version"] == nil {
		v.bad("info is %v", info)
	}
	paths, _ := v.doc["paths"].(map[string]any)
	if len(paths) == 0 {
		v.bad("there are no paths")
	}
	forms := map[string]string{}
	for path, item := range paths {
		form := path
		for _, name := range variables(path) {
			form = strings.Replace(form, "{"+name+"}", "{}", 1)
		}
		if other, twice := forms[form]; twice {
			v.bad("%s and %s are one path", path, other)
		}
		forms[form] = path
		v.path(path, item.(map[string]any))
	}
	for name, s := range v.doc["components"].(map[string]any)["schemas"].(map[string]any) {
		if strings.ContainsFunc(name, func(r rune) bool {
			return !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-", r)
		}) {
			v.bad("the name %q is not allowed", name)
		}
		v.schema("schema "+name, s)
	}
}

func variables(path string) []string {
	var all []string
	for segment := range strings.SplitSeq(path, "/") {
		if strings.HasPrefix(segment, "{") && strings.HasSuffix(segment, "}") {
			all = append(all, segment[1:len(segment)-1])
		}
	}
	return all
}

func (v *openAPI) path(path string, item map[string]any) {
	if !strings.HasPrefix(path, "/") || strings.Contains(path, "//") || strings.ContainsAny(path, "*.") {
		v.bad("path %s", path)
	}
	inPath := variables(path)
	var declared []string
	parameters := func(where string, list any) {
		all, _ := list.([]any)
		seen := map[string]bool{}
		for _, p := range all {
			p := p.(map[string]any)
			name, _ := p["name"].(string)
			if in := p["in"]; name == "" || in != "path" && in != "query" || seen[name] {
				v.bad("%s: parameter %v", where, p)
			}
			seen[name] = true
			if p["in"] == "path" {
				declared = append(declared, name)
				if p["required"] != true {
					v.bad("%s: the parameter %s of the path is not required", where, name)
				}
			}
			v.schema(where+" parameter "+name, p["schema"])
		}
	}
	parameters(path, item["parameters"])
	slices.Sort(declared)
	if !slices.Equal(declared, slices.Sorted(slices.Values(inPath))) {
		v.bad("%s declares the parameters %v", path, declared)
	}
	operations := 0
	for key, value := range item {
		if strings.HasPrefix(key, "x-") || key == "parameters" || key == "description" {
			continue
		}
		if !slices.Contains([]string{"get", "post", "put", "patch", "delete"}, key) {
			v.bad("%s has the field %s", path, key)
			continue
		}
		operations++
		op := value.(map[string]any)
		where := key + " " + path
		id, _ := op["operationId"].(string)
		if id == "" || v.ids[id] {
			v.bad("%s: operationId %q", where, id)
		}
		v.ids[id] = true
		parameters(where, op["parameters"])
		v.operation(where, key, op)
	}
	if operations == 0 {
		v.bad("%s has no operation", path)
	}
}

func (v *openAPI) operation(where, method string, op map[string]any) {
	if op["summary"] == "" || op["summary"] == nil {
		v.bad("%s has no summary", where)
	}
	if body, ok := op["requestBody"].(map[string]any); ok {
		if method == "get" || method == "delete" {
			v.bad("%s has a body", where)
		}
		v.content(where+" body", body)
	}
	responses, _ := op["responses"].(map[string]any)
	if len(responses) == 0 {
		v.bad("%s has no responses", where)
	}
	for code, r := range responses {
		r := r.(map[string]any)
		if r["description"] == "" || r["description"] == nil {
			v.bad("%s: response %s has no description", where, code)
		}
		if r["content"] != nil {
			v.content(where+" "+code, r)
		}
	}
}

func (v *openAPI) content(where string, holder map[string]any) {
	content, _ := holder["content"].(map[string]any)
	if len(content) == 0 {
		v.bad("%s has no content", where)
	}
	for kind, m := range content {
		v.schema(where+" "+kind, m.(map[string]any)["schema"])
	}
}

func (v *openAPI) schema(where string, value any) {
	s, ok := value.(map[string]any)
	if !ok {
		v.bad("%s is no schema: %v", where, value)
		return
	}
	if ref, ok := s["$ref"].(string); ok {
		name, local := strings.CutPrefix(ref, "#/components/schemas/")
		if _, there := v.doc["components"].(map[string]any)["schemas"].(map[string]any)[name]; !local || !there || len(s) != 1 {
			v.bad("%s: reference %v", where, s)
		}
		return
	}
	kind, _ := s["type"].(string)
	if kind != "" && !slices.Contains([]string{"string", "integer", "number", "boolean", "array", "object"}, kind) {
		v.bad("%s: type %q", where, kind)
	}
	if (kind == "array") != (s["items"] != nil) {
		v.bad("%s: type %q, items %v", where, kind, s["items"])
	}
	if s["items"] != nil {
		v.schema(where+" items", s["items"])
	}
	if properties, ok := s["properties"].(map[string]any); ok {
		for name, p := range properties {
			v.schema(where+"."+name, p)
		}
	}
	if more, ok := s["additionalProperties"]; ok {
		v.schema(where+" values", more)
	}
	if all, ok := s["allOf"].([]any); ok {
		for _, part := range all {
			v.schema(where, part)
		}
	}
}
