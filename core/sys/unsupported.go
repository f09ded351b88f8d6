package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
)

type namespacePath struct {
	Path string `path:"path" doc:"the namespace"`
}

// unsupportedRoutes reject Vault features that Conclave lacks, with a hint. Without them, a client would report only an
// unsupported path.
func unsupportedRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "namespaces/{path...}", Sudo: true, Summary: "Not supported: there are no namespaces."},
			func(*core.Call, *namespacePath) (*none, error) {
				return nil, engine.Invalid("there are no namespaces: give each team mounts of its own, such as TEAM/kv, and a policy for TEAM/*")
			}),
	}
}
