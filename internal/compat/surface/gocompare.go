package surface

import (
	"cmp"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

var qualifiedName = regexp.MustCompile(`\w[\w./-]*\.\w+`)

// A goComparison matches released lines of the Go API with a surface, in which a type may have another name: it has
// moved and left an alias, or it is hidden and so can be renamed freely.
type goComparison struct {
	*Surface
	renamed map[string]string // the current names of hidden types, by released name
}

func newGoComparison(s *Surface, released []string) *goComparison {
	c := &goComparison{s, map[string]string{}}
	changed := slices.DeleteFunc(slices.Clone(released), func(line string) bool { return !strings.HasPrefix(line, "go ") || s.contains(line) })
	for known := -1; known < len(c.renamed); { // the members of a renamed type can reveal more
		known = len(c.renamed)
		for _, line := range changed {
			c.findRenames(line)
		}
	}
	return c
}

// translate splits a released line, and gives the types in it their current names.
func (c *goComparison) translate(line string) (name, property string) {
	name, property, _ = strings.Cut(strings.TrimPrefix(line, "go "), " ")
	return c.currentName(name), qualifiedName.ReplaceAllStringFunc(property, func(name string) string {
		return cmp.Or(c.renamed[name], resolveAlias(c.loader, name))
	})
}

// currentName returns a released name, or the new one if it belongs to a hidden type that was renamed.
func (c *goComparison) currentName(name string) string {
	owner, member := splitName(name)
	return cmp.Or(c.renamed[name], cmp.Or(c.renamed[owner], owner)+"."+member)
}

// findRenames notes which types have taken the places of hidden types that no longer exist.
func (c *goComparison) findRenames(line string) {
	name, property := c.translate(line)
	head := "go " + name + " "
	for i, _ := slices.BinarySearch(c.Lines, head); i < len(c.Lines) && strings.HasPrefix(c.Lines[i], head); i++ {
		now := strings.TrimPrefix(c.Lines[i], head)
		if !slices.Equal(qualifiedName.Split(property, -1), qualifiedName.Split(now, -1)) {
			continue
		}
		current := qualifiedName.FindAllString(now, -1)
		for k, old := range qualifiedName.FindAllString(property, -1) {
			if path, base := splitName(old); !(importable(path) && token.IsExported(base)) && lookup(c.loader, old) == nil {
				c.renamed[old] = current[k]
			}
		}
	}
}

func (c *goComparison) satisfied(line string) bool {
	name, property := c.translate(line)
	head := "go " + name + " "
	if c.contains(head + property) {
		return true
	}
	switch kind, rest, _ := strings.Cut(property, " "); kind {
	case "*method":
		return c.contains(head + "method " + rest)
	case "promoted":
		return c.contains(head + "field " + rest)
	case "alias": // the target may be an alias of this name now
		return rest == resolveAlias(c.loader, name)
	}
	return false
}

// splitName splits a qualified name at its last dot.
func splitName(name string) (before, last string) {
	dot := strings.LastIndex(name, ".")
	return name[:dot], name[dot+1:]
}

// resolveAlias returns the type that a qualified name stands for in l's tree.
func resolveAlias(l *loader, name string) string {
	o := lookup(l, name)
	if o == nil {
		return name
	}
	alias, ok := o.Type().(*types.Alias)
	if !ok {
		return name
	}
	if target, ok := types.Unalias(alias).(*types.Named); ok && alias.TypeParams().Len() > 0 {
		return qualified(target.Obj()) // the type arguments follow in the line
	}
	return new(typeFormatter).format(alias)
}

// lookup returns the type with a qualified name, or nil.
func lookup(l *loader, name string) *types.TypeName {
	path, base := splitName(name)
	if l.sources[modulePrefix+path] != nil {
		path = modulePrefix + path
	}
	p, err := l.Import(path)
	if err != nil {
		return nil // the package is gone
	}
	o, _ := p.Scope().Lookup(base).(*types.TypeName)
	return o
}
