package detect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A file is a rules file as written. Unknown keys are ignored, including "validate", which tells other programs how to check a
// secret at its provider.
type file struct {
	Extend struct {
		Path, URL     string
		UseDefault    bool
		DisabledRules []string
	}
	Rules             []writtenRule
	Prefilter, Filter string
	writtenAllowlists
}

type writtenRule struct {
	ID, Description, Confidence string
	Regex, Path, Filter         string
	SecretGroup                 int
	Keywords                    []string
	Entropy                     float64
	Specificity                 *int
	SkipReport, TokenEfficiency bool
	Components                  *[]writtenComponent // nil if absent, which keeps those of the extended rule
	Required                    []writtenRequirement
	writtenAllowlists
	ours bool // a default rule, whose expressions a test has already checked
}

// writtenAllowlists accepts both allowlist syntaxes. After reading, all are in Allowlists.
type writtenAllowlists struct {
	Allowlist  *writtenAllowlist
	Allowlists []writtenAllowlist
}

type writtenAllowlist struct {
	Condition, RegexTarget             string
	Commits, Paths, Regexes, Stopwords []string
	TargetRules                        []string
}

type writtenComponent struct {
	ID, Within string
	Optional   bool
}

// A writtenRequirement is gitleaks's syntax for a component.
type writtenRequirement struct {
	ID                         string
	WithinLines, WithinColumns *int
}

const (
	maxExtensions = 2 // length of a chain of extended files, as in gitleaks
)

// read parses a file and converts older syntax to the newer one. Of rules with the same ID it keeps the last.
func read(text string) (*file, error) {
	f := new(file)
	if err := toml.Unmarshal([]byte(text), f); err != nil {
		wrong := &Error{Why: err.Error()}
		if placed, ok := errors.AsType[*toml.DecodeError](err); ok {
			wrong.Line, wrong.Column = placed.Position()
		}
		return nil, wrong
	}
	if err := f.unite(); err != nil {
		return nil, err
	}
	last := map[string]int{}
	for i := range f.Rules {
		r := &f.Rules[i]
		if err := r.unite(); err != nil {
			return nil, fmt.Errorf("%s: %w", r.ID, err)
		}
		if err := r.require(); err != nil {
			return nil, fmt.Errorf("%s: %w", r.ID, err)
		}
		last[r.ID] = i
	}
	var rules []writtenRule
	for _, i := range slices.Sorted(maps.Values(last)) {
		rules = append(rules, f.Rules[i])
	}
	f.Rules = rules
	return f, nil
}

// readDefault reads the default rules.
func readDefault(text string) (*file, error) {
	f, err := read(text)
	if err != nil {
		return nil, err
	}
	for i := range f.Rules {
		f.Rules[i].ours = true
	}
	return f, nil
}

func (w *writtenAllowlists) unite() error {
	if w.Allowlist == nil {
		return nil
	}
	if len(w.Allowlists) > 0 {
		return errors.New("allowlist and allowlists cannot both be set: move the allowlist into allowlists")
	}
	w.Allowlists = []writtenAllowlist{*w.Allowlist}
	return nil
}

// require converts a rule's requirements to components.
func (r *writtenRule) require() error {
	if r.Components != nil || r.Required == nil {
		return nil
	}
	r.Components = new([]writtenComponent)
	for _, required := range r.Required {
		var within []string
		for unit, far := range map[string]*int{"L": required.WithinLines, "C": required.WithinColumns} {
			if far != nil && *far < 0 {
				return errors.New("withinLines and withinColumns must not be negative")
			} else if far != nil {
				within = append(within, fmt.Sprint(*far, unit))
			}
		}
		*r.Components = append(*r.Components, writtenComponent{ID: required.ID, Within: strings.Join(within, ",")})
	}
	return nil
}

// complete merges in the file that f extends. left is how many more files may be read.
func (f *file) complete(defaults func() string, left int) error {
	var base *file
	var err error
	switch {
	case left == 0 || f.Extend.Path == "" && !f.Extend.UseDefault:
		return nil
	case f.Extend.Path != "" && f.Extend.UseDefault:
		return errors.New("extend.path and extend.useDefault are both set: write useDefault into the file that extend.path names")
	case f.Extend.UseDefault:
		base, err = readDefault(defaults())
	default:
		base, err = readExtended(f.Extend.Path)
	}
	if err != nil {
		return err
	}
	if err := base.complete(defaults, left-1); err != nil {
		return err
	}
	f.inherit(base)
	return nil
}

func readExtended(path string) (*file, error) {
	text, err := bounded.Data.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errors.New("extend.path names a file that does not exist. It is relative to the working directory, not to this file")
	} else if err != nil {
		return nil, fmt.Errorf("extend.path: %w", err)
	}
	f, err := read(string(text))
	if err != nil {
		return nil, fmt.Errorf("extend.path: %s: %v", path, err) // not %w, because its line number refers to the extended file
	}
	return f, nil
}

// inherit merges the rules and allowlists of a base file. This file takes precedence.
func (f *file) inherit(base *file) {
	own := map[string]int{}
	for i, r := range f.Rules {
		own[r.ID] = i
	}
	for _, r := range base.Rules {
		if slices.Contains(f.Extend.DisabledRules, r.ID) {
			continue
		}
		if i, changed := own[r.ID]; changed {
			f.Rules[i] = r.overriddenBy(f.Rules[i])
		} else {
			f.Rules = append(f.Rules, r)
		}
	}
	slices.SortFunc(f.Rules, func(a, b writtenRule) int { return strings.Compare(a.ID, b.ID) })
	for _, list := range base.Allowlists {
		if len(list.TargetRules) == 0 { // gitleaks and Betterleaks do not inherit targeted allowlists
			f.Allowlists = append(f.Allowlists, list)
		}
	}
	f.Prefilter, f.Filter = cmp.Or(f.Prefilter, base.Prefilter), cmp.Or(f.Filter, base.Filter)
}

// overriddenBy overrides a rule with another of the same ID. As in Betterleaks, specificity, skipReport and tokenEfficiency cannot
// be overridden.
func (r writtenRule) overriddenBy(o writtenRule) writtenRule {
	r.Description, r.Confidence = cmp.Or(o.Description, r.Description), cmp.Or(o.Confidence, r.Confidence)
	r.Regex, r.Path, r.Filter = cmp.Or(o.Regex, r.Regex), cmp.Or(o.Path, r.Path), cmp.Or(o.Filter, r.Filter)
	r.SecretGroup, r.Entropy = cmp.Or(o.SecretGroup, r.SecretGroup), cmp.Or(o.Entropy, r.Entropy)
	r.Components = cmp.Or(o.Components, r.Components)
	r.Keywords, r.Allowlists = slices.Concat(r.Keywords, o.Keywords), slices.Concat(r.Allowlists, o.Allowlists)
	r.ours = r.ours && o.Regex == "" && o.Path == "" && o.SecretGroup == 0 && o.Filter == ""
	return r
}
