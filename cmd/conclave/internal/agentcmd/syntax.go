package agentcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	ctyjson "github.com/zclconf/go-cty/cty/json"
)

// Vault Agent reads HCL 1, and earlier releases of Conclave read HCL 2. Most files mean the same in both. They differ in "${…}",
// which only HCL 2 evaluates, in its escape "$${", in the indentation of heredocs, and in numbers (see octalMode).

// parse reads a file in JSON, HCL 1 or HCL 2.
func parse(name string, text []byte) (*block, error) {
	top := &block{file: &parsed{}}
	top.file.blocks = []*block{top}
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		top.file.json = true
		return top, json.Unmarshal(text, &top.values)
	}
	vault, vaultErr := parseHCL1(text)
	earlier, earlierErr := parseHCL2(name, text)
	switch {
	case vaultErr != nil && earlierErr != nil:
		return nil, vaultErr
	case vaultErr != nil:
		top.values = earlier
		if interpolates(text) {
			top.file.warn("Vault Agent could not read this file (%v), so it is read as HCL 2, which evaluates ${…}; write $${ for a literal ${", vaultErr)
		}
		return top, nil
	}
	top.values = vault
	if earlierErr != nil {
		return top, nil
	}
	if keys := strings.Join(differences("", vault, earlier), ", "); keys != "" {
		reading := "Vault Agent's"
		if writtenForConclave(text, earlier) {
			top.values, reading = earlier, "the earlier"
		}
		top.file.warn("Vault Agent (HCL 1) and earlier releases of Conclave (HCL 2) read %s differently. Using %s reading; "+
			"a template in a source file is read the same by both", keys, reading)
	}
	return top, nil
}

// interpolates reports whether a file has a sequence that HCL 2 would evaluate. It has no variables, so nobody intends that.
func interpolates(text []byte) bool {
	tokens, _ := hclsyntax.LexConfig(text, "", hcl.InitialPos) // the file has been parsed
	return slices.ContainsFunc(tokens, func(t hclsyntax.Token) bool {
		return t.Type == hclsyntax.TokenTemplateInterp || t.Type == hclsyntax.TokenTemplateControl
	})
}

// writtenForConclave reports whether a file has HCL 2's escapes or Conclave's own settings, or lacks the auth method that Vault needs.
func writtenForConclave(text []byte, values map[string]any) bool {
	has := func(name, key string) bool {
		return slices.ContainsFunc(asList(values[name]), func(b any) bool { inner, _ := b.(map[string]any); return inner[key] != nil })
	}
	return !interpolates(text) && (bytes.Contains(text, []byte("$${")) || bytes.Contains(text, []byte("%%{")) ||
		values["offline"] != nil || has("vault", "nodes") || has("api_proxy", "allow_users") || !has("auto_auth", "method"))
}

// differences returns the keys whose values differ between two readings. block.mode handles modes.
func differences(name string, vault, earlier any) (keys []string) {
	a, b := asList(vault), asList(earlier)
	if len(a) != len(b) {
		return []string{name}
	}
	for i := range a {
		switch v := a[i].(type) {
		case map[string]any:
			other, _ := b[i].(map[string]any)
			for _, key := range slices.Sorted(maps.Keys(other)) {
				if key != "mode" && key != "perms" && key != "socket_mode" {
					keys = append(keys, differences(strings.TrimPrefix(name+"."+key, "."), v[strings.ToLower(key)], other[key])...)
				}
			}
		case integer:
			if b[i] != float64(v.value) {
				keys = append(keys, name)
			}
		case string, bool, float64:
			if b[i] != v {
				keys = append(keys, name)
			}
		}
	}
	return slices.Compact(keys)
}

// An integer is a number in HCL 1, with its digits as written.
type integer struct {
	value int64
	text  string
}

func parseHCL1(text []byte) (values map[string]any, err error) {
	defer func() {
		if recover() != nil { // the library panics at literals such as 089, and its message quotes them
			err = errors.New("a number or a string escape is invalid")
		}
	}()
	file, err := parser.ParseDontErrorOnDuplicateKeys(text) // as Vault does
	if err != nil {
		return nil, err
	}
	return membersOf(file.Node.(*ast.ObjectList)), nil
}

// membersOf converts an HCL 1 object. As in Vault, keys ignore case, repeated objects add up, and the last other value wins.
func membersOf(list *ast.ObjectList) map[string]any {
	values := map[string]any{}
	for _, item := range list.Items {
		key, value := keyOf(item.Keys[0]), valueOf(item.Val)
		if members, isObject := value.(map[string]any); isObject {
			if len(item.Keys) > 1 && members["type"] == nil {
				members["type"] = keyOf(item.Keys[1])
			}
			value = append(asList(values[key]), members)
		}
		values[key] = value
	}
	return values
}

func keyOf(key *ast.ObjectKey) string { return strings.ToLower(fmt.Sprint(key.Token.Value())) }

func valueOf(node ast.Node) any {
	switch n := node.(type) {
	case *ast.ObjectType:
		return membersOf(n.List)
	case *ast.ListType:
		all := []any{}
		for _, member := range n.List {
			all = append(all, valueOf(member))
		}
		return all
	}
	literal := node.(*ast.LiteralType).Token
	if value, is := literal.Value().(int64); is {
		return integer{value, literal.Text}
	}
	return literal.Value()
}

func parseHCL2(name string, text []byte) (map[string]any, error) {
	file, problems := hclsyntax.ParseConfig(text, name, hcl.InitialPos)
	if problems.HasErrors() {
		return nil, problems
	}
	return valuesOf(file.Body.(*hclsyntax.Body))
}

func valuesOf(body *hclsyntax.Body) (map[string]any, error) {
	values := map[string]any{}
	for name, attribute := range body.Attributes {
		value, problems := attribute.Expr.Value(nil)
		if problems.HasErrors() {
			return nil, problems
		}
		raw, err := ctyjson.SimpleJSONValue{Value: value}.MarshalJSON()
		var plain any
		if err = errors.Join(err, json.Unmarshal(raw, &plain)); err != nil {
			return nil, fmt.Errorf("%s: %w", attribute.SrcRange, err)
		}
		values[name] = plain
	}
	for _, inner := range body.Blocks {
		members, err := valuesOf(inner.Body)
		if err != nil {
			return nil, err
		}
		if len(inner.Labels) > 0 {
			members["type"] = inner.Labels[0]
		}
		others, _ := values[inner.Type].([]any)
		values[inner.Type] = append(others, members)
	}
	return values, nil
}
