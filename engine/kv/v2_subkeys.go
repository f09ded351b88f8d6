package kv

import (
	"github.com/conclave-secrets/conclave/engine"
)

type subkeysRequest struct {
	Path    string     `path:"path" doc:"path of the secret"`
	Version engine.Int `json:"version" doc:"number of the version; 0: the current one"`
	Depth   engine.Int `json:"depth" doc:"how deep to look; 0: all the way"`
}

type subkeysResponse struct {
	Subkeys  map[string]any  `json:"subkeys" doc:"the secret's fields without their values; null if the version is deleted or destroyed"`
	Metadata versionResponse `json:"metadata"`
}

func (k v2) subkeyRoutes() []engine.Route {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "subkeys/{path...}",
		Summary:     "show the structure of a secret, without its values",
		Description: "The response has the names of all fields, and of the members of object fields, with null instead of each value."}, k.readSubkeys)}
}

func (k v2) readSubkeys(c *engine.Call, r *subkeysRequest) (*subkeysResponse, error) {
	depth, err := count("depth", r.Depth)
	if err != nil {
		return nil, err
	}
	if depth == 0 || depth > engine.MaxDepth {
		depth = engine.MaxDepth + 1 // because a field alone may be MaxDepth deep
	}
	v, about, err := k.look(c, r.Path, r.Version, false)
	if err != nil || v.Deleted || v.Destroyed {
		return &subkeysResponse{Metadata: about}, err
	}
	object, err := objectOf(v)
	if err != nil {
		return nil, err
	}
	out := make(map[string]any, len(object))
	for name, raw := range object {
		var value any
		if raw[0] == '{' && depth > 1 {
			if err := decodeExactly(raw, &value); err != nil {
				return nil, err
			}
		}
		out[name] = skeleton(value, depth-1)
	}
	return &subkeysResponse{Subkeys: out, Metadata: about}, nil
}

// skeleton returns an object with null in place of its values, down to depth levels. It returns nil for
// anything else, and for an empty object.
func skeleton(value any, depth uint64) any {
	object, ok := value.(map[string]any)
	if !ok || len(object) == 0 || depth == 0 {
		return nil
	}
	out := make(map[string]any, len(object))
	for name, inner := range object {
		out[name] = skeleton(inner, depth-1)
	}
	return out
}
