package policy

import (
	"slices"
	"strings"
	"testing"
)

// Two patterns have examples exactly if a search through all short paths finds one that matches both.
func TestExamples(t *testing.T) {
	sequences := func(segments ...string) (all []string) {
		last := segments
		for range 3 {
			all = append(all, last...)
			var longer []string
			for _, front := range last {
				for _, s := range segments {
					longer = append(longer, front+"/"+s)
				}
			}
			last = longer
		}
		return all
	}
	patterns, paths := []string{"*"}, sequences("a", "ab", "b")
	for _, p := range sequences("a", "ab", "+") {
		patterns = append(patterns, p)
		if !strings.HasSuffix(p, "+") {
			patterns = append(patterns, p+"*")
		}
		if strings.Count(p, "/") < 2 {
			patterns = append(patterns, p+"/*")
		}
	}
	for _, a := range patterns {
		for _, b := range patterns {
			p, q := parsePattern(a), parsePattern(b)
			both := func(path string) bool { return p.matches(path) && q.matches(path) }
			got := Examples(a, b)
			if want := slices.ContainsFunc(paths, both); want != (got != nil) || slices.ContainsFunc(got, func(path string) bool { return !both(path) }) {
				t.Errorf("Examples(%q, %q) = %q; a path matches both: %v", a, b, got, want)
			}
		}
	}
}
