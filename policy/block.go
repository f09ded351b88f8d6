package policy

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// A Block is one path block of a policy's text.
type Block struct {
	Pattern string
	// Restrictions names what it does besides granting: "deny", and keys such as "mfa_methods".
	Restrictions []string
	Factors      []string // its mfa_methods
	Controls     []Control
	CopyOf       string // the pattern from which CopyTo made it; "": none

	rule  *rule
	items []*item // without the key "comment"
}

// copyComment begins the key "comment" of a copy.
const copyComment = "copied from "

// Blocks returns the path blocks of a policy, in order. The error is Parse's.
func Blocks(text string) ([]Block, error) {
	root, isJSON, err := parseTree(text)
	if err != nil {
		return nil, err
	}
	p, err := readPolicy("", root, isJSON)
	if err != nil {
		return nil, err
	}
	var all []Block
	for i, n := range pathBlocks(root, isJSON) {
		r := p.rules[i]
		b := Block{Pattern: r.pattern.text, Restrictions: r.restrictions(), Factors: r.factors, rule: r}
		for _, c := range r.controls {
			b.Controls = append(b.Controls, c.Control)
		}
		for _, it := range n.body.items {
			if it.key != "comment" {
				b.items = append(b.items, it)
			} else if from, ok := strings.CutPrefix(it.value.text, copyComment); ok {
				b.CopyOf = from
			}
		}
		all = append(all, b)
	}
	return all, nil
}

// pathBlocks returns the node of each rule of a valid policy.
func pathBlocks(root *body, isJSON bool) (all []*node) {
	for _, it := range root.items {
		switch {
		case it.key != "path":
		case !isJSON:
			all = append(all, it.value)
		default:
			for _, object := range flatten(it.value) {
				for _, entry := range object.body.items {
					all = append(all, flatten(entry.value)...)
				}
			}
		}
	}
	return all
}

func (r *rule) restrictions() (names []string) {
	if !r.capabilities.grants() {
		return []string{"deny"}
	}
	for name, has := range map[string]bool{
		"control_group": len(r.controls) > 0, "mfa_methods": len(r.factors) > 0, "required_reason": r.needsReason,
		"min_wrapping_ttl": r.minWrap > 0, "max_wrapping_ttl": r.maxWrap > 0,
		"allowed_parameters": len(r.allowed) > 0, "denied_parameters": len(r.denied) > 0, "required_parameters": len(r.required) > 0,
	} {
		if has {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

var templatedSegment = regexp.MustCompile(`[^/]*\{\{.*?\}\}[^/*]*(\*$)?`)

// widened replaces each segment that has a template by a wildcard.
func widened(pattern string) string {
	if !strings.Contains(pattern, "{{") {
		return pattern
	}
	return templatedSegment.ReplaceAllStringFunc(pattern, func(segment string) string {
		if strings.HasSuffix(segment, "*") {
			return "*"
		}
		return "+"
	})
}

// Overlaps reports whether the block may match a path that a pattern matches.
func (b Block) Overlaps(pattern string) bool {
	return mayOverlap(widened(b.Pattern), widened(composed(pattern)))
}

// Narrows reports whether b takes precedence over broad on some path, and withholds a capability that broad grants.
func (b Block) Narrows(broad Block) bool {
	return broad.rule.capabilities.grants() && broad.rule.capabilities&^b.rule.capabilities != 0 &&
		b.rule.pattern.precedence(broad.rule.pattern) > 0 && b.Overlaps(broad.Pattern)
}

// CopyTo returns the block under another pattern, for Append. With deny, the copy denies everything.
func (b Block) CopyTo(pattern string, deny bool) Block {
	b.Pattern, b.CopyOf = composed(pattern), b.Pattern
	if deny {
		b.items = granting(CapabilityDeny).body.items
	}
	return b
}

// Append adds copies of a policy's own blocks to its text, except those that it has already. HCL text stays as it was written;
// JSON is formatted again.
func Append(text string, copies []Block) (string, error) {
	present, err := Blocks(text)
	if err != nil {
		return "", err
	}
	seen, added := map[string]bool{}, &body{}
	for i, b := range slices.Concat(present, copies) {
		key := &printer{}
		key.line(0, b.Pattern)
		key.body(&body{items: b.items}, 1)
		if i >= len(present) && !seen[key.out.String()] {
			note := &item{key: "comment", value: &node{kind: nodeString, text: copyComment + b.CopyOf}}
			added.items = append(added.items, &item{key: "path", labels: []label{{text: b.Pattern}},
				value: &node{kind: nodeObject, body: &body{items: append([]*item{note}, b.items...)}}})
		}
		seen[key.out.String()] = true
	}
	root, isJSON, err := parseTree(text)
	if err != nil || len(added.items) == 0 {
		return text, err
	}
	if isJSON {
		text, err = appendJSON(root, added)
	} else {
		out := &printer{}
		out.body(added, 0)
		text = strings.TrimRight(text, "\r\n") + "\n\n" + out.out.String()
	}
	if err == nil {
		_, err = Parse("", text)
	}
	return text, err
}

// appendJSON writes "path" as a list of objects, because a pattern may occur twice.
func appendJSON(root, added *body) (string, error) {
	top, paths := map[string]any{}, []any{}
	for _, it := range root.items {
		if it.key != "path" {
			top[it.key] = jsonOf(it.value)
			continue
		}
		for _, object := range flatten(it.value) {
			paths = append(paths, jsonOf(object))
		}
	}
	for _, it := range added.items {
		paths = append(paths, jsonObject{{key: it.labels[0].text, value: it.value}})
	}
	top["path"] = paths
	text, err := json.MarshalIndent(top, "", "  ")
	if err != nil {
		return "", fmt.Errorf("writing a policy as JSON: %w", err)
	}
	return string(text) + "\n", nil
}

func jsonOf(n *node) any {
	switch n.kind {
	case nodeString:
		return n.text
	case nodeNull:
		return nil
	case nodeObject:
		return jsonObject(n.body.items)
	case nodeList:
		list := []any{}
		for _, e := range n.list {
			list = append(list, jsonOf(e.value))
		}
		return list
	}
	return json.RawMessage(n.text)
}

// A jsonObject keeps the order of its keys, and repeated keys such as "factor".
type jsonObject []*item

func (o jsonObject) MarshalJSON() ([]byte, error) {
	var members []string
	for _, it := range o {
		one, err := json.Marshal(map[string]any{it.key: jsonOf(it.value)})
		if err != nil {
			return nil, err
		}
		members = append(members, string(one[1:len(one)-1]))
	}
	return []byte("{" + strings.Join(members, ",") + "}"), nil
}
