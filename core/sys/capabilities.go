package sys

import (
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

type ownCapabilities struct {
	Paths engine.Strings `json:"paths" limit:"1MiB" doc:"the paths to check"`
	Path  engine.Strings `json:"path" doc:"older name of paths"`
}

type selfCapabilities struct {
	ownCapabilities
	Token string `json:"token" secret:"true" doc:"ignored: the caller's own token is checked"`
}

type tokenCapabilities struct {
	ownCapabilities
	Token    string `json:"token" secret:"true" doc:"the token to check; only for sys/capabilities"`
	Accessor string `json:"accessor" doc:"the accessor of the token to check; only for sys/capabilities-accessor"`
}

func (r *ownCapabilities) all() []string { return append(r.Paths, r.Path...) }

// capabilityResponse has a key for each path. With a single path, it also has the key "capabilities".
type capabilityResponse map[string][]string

func capabilityRoutes() []engine.Route {
	route := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: path, Form: engine.AtTop, ByDefault: path == "capabilities-self", Summary: summary}
	}
	return []engine.Route{
		core.NewRoute(route("capabilities-self", "Return the caller's capabilities on paths."),
			func(c *core.Call, r *selfCapabilities) (*capabilityResponse, error) {
				token, err := c.Tokens.OwnToken()
				return reportCapabilities(c, r.all(), token, err)
			}),
		core.NewRoute(route("capabilities", "Return a token's capabilities on paths."),
			func(c *core.Call, r *tokenCapabilities) (*capabilityResponse, error) {
				token, err := c.Tokens.TokenByText(redact.New([]byte(r.Token)))
				return reportCapabilities(c, r.all(), token, err)
			}),
		core.NewRoute(route("capabilities-accessor", "Return a token's capabilities on paths, by its accessor."),
			func(c *core.Call, r *tokenCapabilities) (*capabilityResponse, error) {
				token, err := c.Tokens.TokenByAccessor(r.Accessor)
				return reportCapabilities(c, r.all(), token, err)
			}),
	}
}

// maxCapabilityPaths bounds the paths in one request.
const maxCapabilityPaths = 1000

func reportCapabilities(c *core.Call, paths []string, token *tokens.Token, err error) (*capabilityResponse, error) {
	switch {
	case err != nil:
		return nil, err
	case token == nil:
		return nil, engine.Invalid("invalid token")
	case len(paths) == 0:
		return nil, engine.Invalid("paths must be supplied")
	case len(paths) > maxCapabilityPaths:
		return nil, engine.Invalid("too many paths in one request")
	}
	out := capabilityResponse{}
	for _, path := range paths {
		granted, err := c.Tokens.CapabilitiesOf(token, strings.TrimPrefix(path, "/"))
		if err != nil {
			return nil, err
		}
		out[path] = granted
		if len(paths) == 1 {
			out["capabilities"] = granted
		}
	}
	return &out, nil
}
