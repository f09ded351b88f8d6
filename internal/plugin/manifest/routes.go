package manifest

import (
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A RouteClass says what a route does. The audit log records it.
type RouteClass uint8

const (
	// Other routes reveal no secret and change no settings: status, public data, the use of a key.
	Other RouteClass = 1 << iota
	// Configures routes change settings. A read or a list that is declared with them is Other.
	Configures
	// ReadsSecret routes return a secret, whether it is stored or new.
	ReadsSecret
	// Issues routes create a credential.
	Issues
	// Calls routes may call an external system. A restored copy rejects the request when it comes to that call.
	Calls
	// CallsMembers routes call only the cluster's members, which a restored copy may do.
	CallsMembers
	// Verifies routes ask an identity provider about a login, through engine.Work. A restored copy does too, so that operators can log in.
	Verifies
	// Attests routes assert an identity to systems that cannot tell a restored copy from the original, so a copy rejects them.
	Attests
)

// classNames are in the order of the bits. The audit log has them, so they never change.
var classNames = []string{"other", "configures", "reads-secret", "issues", "calls-external", "calls-members", "verifies", "attests"}

var classTexts = func() (texts [1 << 8]string) {
	for c := range texts {
		var names []string
		for bit, name := range classNames {
			if c&(1<<bit) != 0 {
				names = append(names, name)
			}
		}
		texts[c] = strings.Join(names, ",")
	}
	return texts
}()

// String returns the names of the classes, separated by commas; "": the route is not declared.
func (c RouteClass) String() string { return classTexts[c] }

// Routes has the patterns of each class. A pattern is the first segments of a route's path, with + for a variable, such as
// "roles/+/test". It may begin with a verb and a space, and "*/" stands for any first segments. The pattern with the most segments
// decides, and then one with a verb.
type Routes map[RouteClass][]string

type routeKey struct {
	verb engine.Verb
	path string
}

// ClassOf returns the class of one of the mount's routes; 0: it is not declared.
func (m *Manifest) ClassOf(r *engine.Route) RouteClass { return m.classes[routeKey{r.Verb, r.Path}] }

func (all Routes) classify(routes []engine.Route) map[routeKey]RouteClass {
	classes := map[routeKey]RouteClass{}
	for _, r := range routes {
		class, _ := Match(all, r)
		if class&Configures != 0 && (r.Verb == engine.VerbRead || r.Verb.Lists()) && !r.Writes {
			class = Other
		}
		classes[routeKey{r.Verb, r.Path}] = class
	}
	return classes
}

// Match returns the pattern that decides a route's class.
func Match(all Routes, r engine.Route) (class RouteClass, pattern string) {
	path, best := "/"+PatternOf(&r)+"/", 0
	for c, patterns := range all {
		for _, p := range patterns {
			verb, front := cutVerb(p)
			front, anywhere := strings.CutPrefix(front, "*/")
			if !strings.Contains(path, front) {
				continue
			}
			at, rank := strings.Index(path, "/"+front+"/"), 2+2*strings.Count(front, "/")
			if verb != "" {
				rank++
			}
			if anywhere {
				rank += 2 * strings.Count(path[:max(at, 0)], "/")
			}
			if (at == 0 || at > 0 && anywhere) && (verb == "" || verb == r.Verb.String()) && rank > best {
				class, pattern, best = c, p, rank
			}
		}
	}
	return class, pattern
}

// PatternOf returns the path of a route, with + for each variable.
func PatternOf(r *engine.Route) string {
	segments := strings.Split(r.Path, "/")
	for i, s := range segments {
		if _, variable := engine.Variable(s); variable {
			segments[i] = "+"
		}
	}
	return strings.Join(segments, "/")
}

func cutVerb(pattern string) (verb, path string) {
	if verb, path, has := strings.Cut(pattern, " "); has {
		return verb, path
	}
	return "", pattern
}

// Dirs returns the sorted beginnings of the paths that have a class, such as "creds/". "" is the whole mount.
func (all Routes) Dirs(class RouteClass) (dirs []string) {
	if all == nil { // a backend without a manifest
		return []string{""}
	}
	for c, patterns := range all {
		for _, p := range patterns {
			_, path := cutVerb(p)
			if c&class == class {
				front, _, _ := strings.Cut(path+"/", "+")
				dirs = append(dirs, front)
			}
		}
	}
	return sliceops.SortedSet(dirs)
}
