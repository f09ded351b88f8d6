// Package grants generates ACL policies from simple statements of who may do what. Each user or role has one generated policy.
// "conclave policy grant" and the web UI both use this package, so either can edit the other's grants.
//
// Start reading at OnSecrets, then at Add.
package grants

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A Rule is one path block of a generated policy.
type Rule struct {
	Path         string
	Capabilities []string
	Reason       bool // requests must state a reason
}

func (r Rule) String() string {
	reason := ""
	if r.Reason {
		reason = "  required_reason = true\n"
	}
	return fmt.Sprintf("path %q {\n  capabilities = [\"%s\"]\n%s}\n", r.Path, strings.Join(r.Capabilities, `", "`), reason)
}

// grantable maps each grantable action to its capabilities on a kv version 2 secret.
var grantable = map[string][]struct {
	directory    string // between the mount and the path of the secret
	capabilities []string
}{
	"read":   {{kvapi.Data, []string{"read"}}},
	"write":  {{kvapi.Data, []string{"create", "patch", "update"}}},
	"delete": {{kvapi.Data, []string{"delete"}}, {"undelete/", []string{"update"}}},
	"list":   {{kvapi.Metadata, []string{"list", "scan"}}, {kvapi.Metadata, []string{"read"}}}, // names, and versions
}

// Words lists the actions that can be granted.
func Words() []string { return slices.Sorted(maps.Keys(grantable)) }

// A Wish is the access to be granted.
type Wish struct {
	What   []string // actions, from Words
	Reason bool     // requests must state a reason
}

// Check rejects unknown actions.
func (w Wish) Check() error {
	for _, word := range w.What {
		if grantable[word] == nil {
			return fmt.Errorf("%q is not an action that can be granted", word)
		}
	}
	return nil
}

// OnDatabase returns the rule for a path that issues database credentials.
func (w Wish) OnDatabase(path string) ([]Rule, error) {
	if !slices.Equal(w.What, []string{"read"}) || strings.HasSuffix(path, "/") {
		return nil, errors.New("database credentials can only be granted for reading, and for one role at a time")
	}
	return []Rule{{path, []string{"read"}, w.Reason}}, nil
}

// OnSecrets returns the rules for a path in a kv mount. The path is a directory if it ends in a slash or no secret has that name.
// Errors concern the path.
func (w Wish) OnSecrets(api steps.Client, mount, path string) (rules []Rule, err error) {
	mount, below := strings.Trim(mount, "/")+"/", strings.Trim(path, "/")
	if strings.HasSuffix(below, "*") || strings.Contains(below, "{{") || slices.Contains(strings.Split(below, "/"), "+") {
		return nil, fmt.Errorf("%q would match more than one path in a policy rule", path)
	}
	all := strings.HasSuffix(path, "/") || below == ""
	if about := kvapi.MetadataPath(mount, below); !all && api.Missing(api.Read(about, &struct{}{})) {
		names, _ := api.Using(steps.Options{Query: url.Values{"limit": {"1"}}}).List(about + "/") // if that is denied, it counts as a secret
		all = len(names) > 0
	}
	pattern := below
	if all {
		pattern = strings.TrimPrefix(below+"/*", "/")
	}
	for _, word := range w.What {
		for _, r := range grantable[word] {
			at := pattern
			if slices.Contains(r.capabilities, "list") && !all { // listing needs the capability on the secret's parent directory
				at = below[:strings.LastIndexByte(below, '/')+1]
			}
			rules = append(rules, Rule{mount + r.directory + at, r.capabilities, w.Reason})
		}
	}
	return rules, nil
}

// Join merges rules. All grants on one path become one rule; the newest decides whether a reason is required.
func Join(rules, more []Rule) []Rule {
	rules = slices.Clone(rules)
	for _, r := range more {
		i := slices.IndexFunc(rules, func(old Rule) bool { return old.Path == r.Path })
		if i < 0 {
			rules = append(rules, r)
			continue
		}
		all := slices.Concat(rules[i].Capabilities, r.Capabilities)
		slices.Sort(all)
		rules[i] = Rule{r.Path, slices.Compact(all), r.Reason}
	}
	return rules
}

// Text returns the policy text for the rules.
func Text(rules []Rule) string {
	blocks := sliceops.Strings(rules)
	return strings.Join(blocks, "\n")
}

// block matches the output of Rule.String.
var block = lazyregexp.New(`path ("(?:[^"\\]|\\.)*") \{\n  capabilities = \["([a-z", ]*)"\]\n(  required_reason = true\n)?\}\n`)

// ErrEdited reports a policy with content that Text does not generate. Regenerating the policy would lose it.
var ErrEdited = errors.New("the policy was edited by hand")

// parse is the inverse of Text.
func parse(text string) (rules []Rule, err error) {
	for _, m := range block.FindAllStringSubmatch(text, -1) {
		path, err := strconv.Unquote(m[1])
		if err != nil {
			return nil, ErrEdited
		}
		rules = append(rules, Rule{path, strings.Split(m[2], `", "`), m[3] != ""})
	}
	if Text(rules) != text {
		return nil, ErrEdited
	}
	return rules, nil
}
