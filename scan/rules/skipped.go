package rules

import (
	"maps"
	"path"
	"slices"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/scan"
)

const (
	maxNamed = 10 // maximum names in a report
	alike    = 3  // more files than this are summarized by their extension
)

// gitData matches .git directories and files, which the git source reads itself.
var gitData = lazyregexp.New(`(^|/)\.git(/|$)`)

// LeftOut returns the files that a scan skipped by name, or nil. A skipped directory is listed without its content.
func (s *Set) LeftOut() *scan.Skipped {
	left := map[string]bool{}
	s.passes.Range(func(path, passed any) bool {
		if passed.(bool) && !gitData.MatchString(path.(string)) {
			left[s.topmost(path.(string))] = true
		}
		return true
	})
	if len(left) == 0 {
		return nil
	}
	byEnding := map[string]map[string]bool{}
	for file := range left {
		name := path.Base(file)
		if !s.Passes(name) { // skipped because of its directory, such as vendor/github.com
			name = file
		}
		if byEnding[path.Ext(name)] == nil {
			byEnding[path.Ext(name)] = map[string]bool{}
		}
		byEnding[path.Ext(name)][name] = true
	}
	var names []string
	for ending, all := range byEnding {
		if ending != "" && len(all) > alike {
			names = append(names, "*"+ending)
			continue
		}
		names = slices.AppendSeq(names, maps.Keys(all))
	}
	slices.Sort(names)
	return &scan.Skipped{What: names[0], Why: "the rules skip files with such names", Times: len(left), Names: sliceops.First(names, maxNamed)}
}

// topmost returns the highest directory of path that is skipped entirely, or path itself.
func (s *Set) topmost(path string) string {
	for i := range len(path) {
		if path[i] == '/' && s.Passes(path[:i]) {
			return path[:i]
		}
	}
	return path
}
