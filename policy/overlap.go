package policy

import "strings"

// Denials returns the patterns of the rules with the capability deny. Callers must not change the slice.
func (a *ACL) Denials() []string { return a.denials }

// unnamed is a segment that no pattern contains, because patterns have no control characters.
const unnamed = "\x01"

// Examples returns paths that match both patterns; none if there is no such path. Wherever both have a wildcard, the paths have a name
// that no rule mentions. If both end in *, one path is short and one is deep, so that a rule with + does not decide for all examples.
func Examples(a, b string) []string {
	p, q := parsePattern(a), parsePattern(b)
	ours, theirs := strings.Split(p.text, "/"), strings.Split(q.text, "/")
	path := make([]string, max(len(ours), len(theirs)))
	for i := range path {
		own, open := p.segment(ours, i)
		other, otherOpen := q.segment(theirs, i)
		if open && (!otherOpen || len(other) > len(own)) {
			own, open = other, otherOpen
		}
		path[i] = own
		if open {
			path[i] += unnamed
		}
	}
	example := strings.Join(path, "/")
	switch {
	case !p.matches(example) || !q.matches(example):
		return nil
	case p.glob && q.glob:
		return []string{example, example + strings.Repeat("/"+unnamed, 32)}
	}
	return []string{example}
}

// segment returns the text that the pattern demands in a segment of a path, and whether more may follow in that segment.
func (p pattern) segment(segments []string, i int) (text string, open bool) {
	switch {
	case i >= len(segments) || segments[i] == "+":
		return "", true
	case p.glob && i == len(segments)-1:
		return strings.TrimSuffix(segments[i], "*"), true
	}
	return segments[i], false
}
