package policy

import (
	"slices"
	"strings"
)

// Rules returns what a policy's text says about each pattern, in one line and without comments, such as
// "read, list; require_reason = true". The order of rules and settings makes no difference.
func Rules(text string) (map[string]string, error) {
	root, isJSON, err := parseTree(text)
	if err != nil {
		return nil, err
	}
	p, err := readPolicy("", root, isJSON)
	if err != nil {
		return nil, err
	}
	byPattern := map[string][]string{}
	for _, r := range p.rules {
		line := strings.Join(r.capabilities.names(), ", ") + settingsOf(blockAt(&node{kind: nodeObject, body: root}, r.at))
		byPattern[r.pattern.text] = append(byPattern[r.pattern.text], strings.TrimPrefix(line, "; "))
	}
	all := make(map[string]string, len(byPattern))
	for pattern, lines := range byPattern {
		if all[pattern] = strings.Join(slices.Sorted(slices.Values(lines)), " and "); all[pattern] == "" {
			all[pattern] = "no capabilities"
		}
	}
	return all, nil
}

// settingsOf returns the settings of a path block other than its capabilities, each after a semicolon.
func settingsOf(block *node) string {
	var settings []string
	for _, it := range block.body.items {
		if it.key != "capabilities" && it.key != "policy" && it.key != "comment" {
			settings = append(settings, "; "+it.oneLine())
		}
	}
	return strings.Join(slices.Sorted(slices.Values(settings)), "")
}

func (it *item) oneLine() string {
	name := it.key
	for _, l := range it.labels {
		name += " " + l.text
	}
	return name + " = " + it.value.oneLine()
}

func (n *node) oneLine() string {
	var parts []string
	switch n.kind {
	case nodeList:
		for _, e := range n.list {
			parts = append(parts, e.value.oneLine())
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case nodeObject:
		for _, it := range n.body.items {
			parts = append(parts, it.oneLine())
		}
		return "{" + strings.Join(parts, ", ") + "}"
	}
	return n.text
}
