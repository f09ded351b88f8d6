package policy

import (
	"fmt"
	"regexp"
	"strings"
	"time"
)

// A Policy is a parsed set of rules under a name. It is immutable and safe for
// concurrent use.
type Policy struct {
	name             string
	root             bool
	templated        bool
	slashes          bool // see WithSlashes
	role, overriding bool // see roles.go
	rules            []*rule
	warnings         []Warning
	keywords         []string
}

// A rule is one path block. It is never changed once its policy is made.
type rule struct {
	at        position // of the pattern
	pattern   pattern
	templated bool
	alone     *constraints // the constraints of this rule alone; nil if it has or had a template
	mount     string       // in a built-in role: see mountOf

	capabilities     Capability
	minWrap, maxWrap time.Duration // 0 is no limit
	allowed, denied  []parameter
	required         []string // lower case
	factors          []string // names of methods, lower case
	controls         []control
	needsReason      bool
	reasonPattern    *regexp.Regexp // anchored at both ends; nil is any reason
	reasonText       string         // reasonPattern as written
}

// A parameter is an entry of allowed_parameters or denied_parameters.
type parameter struct {
	name   string // lower case; "*" is every other one
	values []any  // canonical; empty is any value
}

// anyParameter is the name that stands for all parameters.
const anyParameter = "*"

// Root returns the policy that grants everything. No text parses to it: a parsed policy named root grants only what its rules
// say.
func Root() *Policy { return &Policy{name: "root", root: true} }

// Name is the name that was given to Parse.
func (p *Policy) Name() string { return p.name }

// Templated reports whether the policy has templates, which Expand must fill for each identity.
func (p *Policy) Templated() bool { return p.templated }

// WithSlashes returns the policy with templates whose values may span several segments, such as owner/repo.
func (p *Policy) WithSlashes() *Policy {
	wider := *p
	wider.slashes = true
	return &wider
}

// Warnings returns what is valid in the policy but probably unintended, in text order. After Expand it also lists the rules that
// were dropped because an identity's value was unsafe in a path. The caller owns the slice.
func (p *Policy) Warnings() []Warning { return append([]Warning(nil), p.warnings...) }

// Paths returns the patterns of the rules in text order, with templates unexpanded.
func (p *Policy) Paths() []string {
	paths := make([]string, len(p.rules))
	for i, r := range p.rules {
		paths[i] = strings.ReplaceAll(r.pattern.text, valueMark, "{{…}}")
	}
	return paths
}

// Expand fills the templates. Lookup gets a name as in the policy, for example
// "identity.entity.metadata.team", and returns the value and whether there is
// one; the name is one that Vault documents. A rule one of whose values is
// missing is dropped, as in Vault.
//
// Unlike Vault, Expand rejects a value that contains '*', '+', '/' or a control character, is empty, "." or "..", or is not in NFC,
// because users often choose their own names and metadata. The rule is then dropped with a warning. A deny rule is kept instead, and
// matches the value literally, so that a user cannot escape a deny by choosing a name. After WithSlashes, each segment of a value is
// checked instead.
//
// A policy without templates is returned as it is.
func (p *Policy) Expand(lookup func(name string) (string, bool)) *Policy {
	if !p.templated {
		return p
	}
	filled := &Policy{name: p.name, root: p.root, warnings: p.Warnings()}
	for _, r := range p.rules {
		if !r.templated {
			filled.rules = append(filled.rules, r)
			continue
		}
		r, problem := fillRule(r, p.slashes, lookup)
		if problem != "" {
			filled.warnings = append(filled.warnings, Warning{r.at.line, r.at.column, problem})
		}
		if !r.templated {
			filled.rules = append(filled.rules, r)
		}
	}
	return filled
}

// fillRule returns a copy of the rule with its templates filled, or the still templated rule if it must be dropped. problem is
// the text of a warning.
func fillRule(r *rule, slashes bool, lookup func(name string) (string, bool)) (_ *rule, problem string) {
	var values []string
	missing, unsafe := false, ""
	marked, err := fill(r.pattern.text, func(name string) (string, error) {
		value, ok := lookup(name)
		missing = missing || !ok
		if ok && !safeValue(value, slashes) {
			unsafe = name
		}
		values = append(values, value)
		return valueMark, nil
	})
	deny := r.capabilities&CapabilityDeny != 0
	switch {
	case err != nil: // Parse has rejected such a pattern
		return r, err.Error()
	case missing:
		return r, ""
	case unsafe != "" && !deny:
		return r, fmt.Sprintf("this rule is ignored: the value of %s is not allowed in a path", unsafe)
	}
	filled := *r
	filled.templated = false
	filled.pattern = parsePattern(marked).withValues(values)
	if len(filled.pattern.text) > MaxPattern && !deny {
		return r, "this rule is ignored: the pattern is too long"
	}
	return &filled, ""
}
