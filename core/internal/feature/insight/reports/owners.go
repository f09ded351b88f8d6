package reports

import (
	"cmp"
	"maps"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
)

// ownersByPath maps the path of a secret or directory, with its mount and without a trailing slash, to its owner.
type ownersByPath map[string]string

var ownerRecord = txn.Table[ownersByPath]{Space: txn.SpaceInsight, Kind: 1} // one record

const (
	maxOwners    = 5000
	maxOwnerText = 256
)

func readOwners(t *txn.Tx) (ownersByPath, error) {
	o, err := ownerRecord.Get(t, "")
	return *cmp.Or(o, &ownersByPath{}), err
}

// ownerOf returns the owner of a path, or of the closest directory above it.
func (o ownersByPath) ownerOf(path string) string {
	for len(o) > 0 && path != "" {
		if name := o[path]; name != "" {
			return name
		}
		path = path[:max(strings.LastIndexByte(path, '/'), 0)]
	}
	return ""
}

type ownerRequest struct {
	Path  string      `path:"path" doc:"path of a mount, directory, secret or role"`
	Owner engine.Text `json:"owner" doc:"the responsible person or team"`
}

type ownerList struct {
	Owners ownersByPath `json:"owners" doc:"by path"`
}

func ownerRoutes() []engine.Route {
	const one = "insight/owners/{path...}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "insight/owners", Summary: "List the owners of directories and secrets."},
			func(c *core.Call, _ *struct{}) (*ownerList, error) {
				o, err := readOwners(c.Tokens.Tx)
				denied, failure := deny.For(&c.Tokens)
				maps.DeleteFunc(o, func(path, _ string) bool { return hidesPath(denied, path) })
				return &ownerList{o}, cmp.Or(err, failure)
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true, Together: "owners",
			Summary: "Set the owner of all secrets at or below a path. The owner in a secret's metadata takes precedence."},
			func(c *core.Call, q *ownerRequest) (*struct{}, error) {
				name := strings.TrimSpace(string(q.Owner))
				if name == "" || len(name) > maxOwnerText || strings.ContainsFunc(name, unicode.IsControl) {
					return nil, engine.Invalid("owner must be one line of 1 to 256 bytes")
				}
				return nil, setOwner(c, q.Path, name)
			}),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Together: "owners", Summary: "Remove the owner of a path."},
			func(c *core.Call, q *secretReportRequest) (*struct{}, error) { return nil, setOwner(c, q.Path, "") }),
	}
}

// hidesPath reports whether a path is hidden as a secret or as a directory.
func hidesPath(f deny.Filter, path string) bool { return f.Secret(path) || f.Secret(path+"/") }

// setOwner removes the owner if the name is "".
func setOwner(c *core.Call, path, name string) error {
	p, err := newStoreReader(c.Context, &c.Tokens).mountOf(path)
	if err != nil {
		return err
	}
	o, err := readOwners(c.Tokens.Tx)
	if path = strings.Trim(path, "/"); p.mount != nil && (name != "" || o[path] == "") { // the mount of an entry may be gone
		path = strings.TrimSuffix(p.path(), "/")
	}
	denied, failure := deny.For(&c.Tokens)
	switch err := cmp.Or(err, failure); {
	case err != nil:
		return err
	case hidesPath(denied, path):
		return deny.ErrSecret
	case name == "":
		delete(o, path)
	case p.mount == nil || len(path) > 2*maxOwnerText:
		return engine.Invalid("the path must be in the mount of a secret engine, and have at most 512 bytes")
	case len(o) >= maxOwners && o[path] == "":
		return engine.Invalid("5000 paths have an owner already: name directories, or use the metadata owner of secrets")
	default:
		o[path] = name
	}
	return ownerRecord.Put(c.Tokens.Tx, "", &o)
}

// MoveOwners stages moving the owners of a mount's paths along with the mount. from and to end in a slash.
func MoveOwners(c *core.Call, from, to string) error {
	o, err := readOwners(c.Tokens.Tx)
	moved := ownersByPath{}
	for path, name := range o {
		if rest, inside := strings.CutPrefix(path+"/", from); inside {
			moved[strings.TrimSuffix(to+rest, "/")] = name
			delete(o, path)
		}
	}
	if err != nil || len(moved) == 0 {
		return err
	}
	maps.Copy(o, moved)
	return ownerRecord.Put(c.Tokens.Tx, "", &o)
}
