package sys

import (
	"cmp"
	"encoding/json"
	"maps"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/feature/environments/workspace"
	"github.com/conclave-secrets/conclave/core/internal/parameters"
	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

type explainRequest struct {
	Token      string          `json:"token" secret:"true" doc:"the token to check; without token, accessor and policies, the caller's own"`
	Accessor   string          `json:"accessor" doc:"the accessor of the token to check"`
	Policies   engine.Strings  `json:"policies" doc:"check a hypothetical token with these policies instead"`
	Capability string          `json:"capability" doc:"create, read, update, patch, delete, list, scan"`
	Path       string          `json:"path" doc:"the path of the request"`
	Parameters engine.Object   `json:"parameters" doc:"the parameters of the request"`
	WrapTTL    engine.Duration `json:"wrap_ttl" doc:"the wrapping TTL of the request; 0: not wrapped"`
	Reason     string          `json:"reason" doc:"the reason given with the request"`
}

func policyExplainRoutes() []engine.Route {
	return []engine.Route{core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "policies/explain",
		Summary:     "Explain which rule of which policy allows or denies a request.",
		Description: "The response shows the matching rules, so grant this only to those who may read the policies."}, explain),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "policies/explain/{user...}", Sudo: true,
			Summary: "Explain a request for a user's next login."}, explainForUser)}
}

type explainUserRequest struct {
	User string `path:"user" doc:"a name, a login such as userpass/ann, or an e-mail address"`
	explainRequest
}

func explainForUser(c *core.Call, r *explainUserRequest) (*policy.Explanation, error) {
	denied, errDenied := deny.For(&c.Tokens)
	d, err := principal.Load(&c.Tokens, r.User)
	if err := cmp.Or(errDenied, err); err != nil {
		return nil, err
	}
	m, err := d.One(r.User)
	if err != nil {
		return nil, err
	} else if len(m.Logins) == 1 {
		m.Login = m.Logins[0]
	}
	switch {
	case m.Login == nil || r.Token+r.Accessor != "" || len(r.Policies) > 0:
		return nil, engine.Invalid("name exactly one login, such as userpass/ann, and no token or policies")
	case denied.Account(m.Login.Display):
		return nil, fault.Denied("permission denied")
	}
	if suspended, err := c.Tokens.Off.Any(m.Keys()); err != nil {
		return nil, err
	} else if suspended {
		c.Warn("this user is suspended, so all their requests are denied")
	}
	return r.explainFor(c, m.Login.NextToken())
}

func explain(c *core.Call, r *explainRequest) (*policy.Explanation, error) {
	token, err := r.subject(c)
	if err != nil {
		return nil, err
	} else if token == nil {
		return r.explainFor(c, nil)
	}
	return r.explainFor(c, token.Token)
}

// explainFor uses the request's policies if the token is nil.
func (r *explainRequest) explainFor(c *core.Call, row *storev1.Token) (*policy.Explanation, error) {
	capability, ok := policy.ParseCapability(r.Capability)
	switch {
	case !ok:
		return nil, &engine.InvalidError{Why: `the field "capability" is not a capability that a request can need`}
	case strings.Trim(r.Path, "/") == "":
		return nil, &engine.InvalidError{Why: "the field \"path\" is missing"}
	}
	names, root, err := namedPolicies(r.Policies)
	if err != nil {
		return nil, err
	}
	if root {
		names = append(names, "root")
	}
	sent := map[string]any{}
	for name, raw := range r.Parameters {
		var value any
		if err := json.Unmarshal(raw, &value); err != nil {
			return nil, &engine.InvalidError{Why: "the field \"parameters\" cannot be read"}
		}
		sent[name] = value
	}
	if err := warnOfTemplates(c, names); err != nil {
		return nil, err
	}
	if why, err := idle(c, strings.TrimLeft(r.Path, "/")); err != nil {
		return nil, err
	} else if why != "" {
		c.Warn("no route serves %q: %s", r.Path, why)
	}
	if err := warnOfNoMount(c, strings.Trim(r.Path, "/")); err != nil {
		return nil, err
	}
	if protected, err := workspace.Protected(c, strings.Trim(r.Path, "/"), capability); err != nil {
		return nil, err
	} else if protected {
		c.Warn("this path is in a protected environment, so every token but root also needs the approvals in the policy %s", projects.ProtectionPolicy)
	}
	normalizer, err := normalizerOf(c, strings.TrimLeft(r.Path, "/"), capability)
	if err != nil {
		return nil, err
	}
	e, err := c.Rights.Explain(row, names, policy.Request{
		Path: strings.TrimLeft(r.Path, "/"), Capability: capability, Parameters: maps.All(sent), Normalizer: normalizer,
		Wrapped: r.WrapTTL > 0, WrapTTL: time.Duration(r.WrapTTL), Reason: r.Reason,
	})
	return &e, err
}

// normalizerOf returns the normalizer that a real request would have, or nil if no route serves it.
func normalizerOf(c *core.Call, path string, capability policy.Capability) (policy.Normalizer, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	verb := engine.VerbWrite
	switch capability {
	case policy.CapabilityRead:
		verb = engine.VerbRead
	case policy.CapabilityPatch:
		verb = engine.VerbPatch
	}
	if m, rest := table.Serving(verb, path); m != nil && m.Routes != nil {
		if match, _ := m.Routes.Find(verb, rest); match.Route != nil {
			return (*parameters.Route)(match.Route), nil
		}
	}
	return nil, nil
}

// warnOfNoMount warns about a path outside any mount, such as a secret's name in its command-line form.
func warnOfNoMount(c *core.Call, path string) error {
	table, err := c.Mounts.Table()
	if err != nil {
		return err
	}
	if m, _ := table.Find(path + "/"); m != nil {
		return nil
	}
	const usual = "secret/" // where the command line looks for secrets
	if m, _ := table.Find(usual); m != nil && m.Manifest.Versioned {
		c.Warn("nothing is mounted at %q: the secret of this name in %s is read and written at %q", path, usual, kvapi.DataPath(usual, path))
		return nil
	}
	c.Warn("nothing is mounted at %q", path)
	return nil
}

// warnOfTemplates warns that templates in policies stay empty if the request names no token.
func warnOfTemplates(c *core.Call, names []string) error {
	for _, name := range names {
		text, ok, err := c.Rights.PolicyText(name)
		if err != nil {
			return err
		}
		if p, err := policy.Parse(name, text); ok && err == nil && p.Templated() {
			c.Warn("templated rules in the policy %s are ignored; check a token instead, whose identity fills in the templates", name)
		}
	}
	return nil
}

// subject returns the token that the request asks about, or nil if it asks about policies.
func (r *explainRequest) subject(c *core.Call) (token *tokens.Token, err error) {
	sent := 0
	for _, there := range []bool{r.Token != "", r.Accessor != "", len(r.Policies) > 0} {
		if there {
			sent++
		}
	}
	if sent > 1 {
		return nil, &engine.InvalidError{Why: "token, accessor and policies exclude each other"}
	}
	switch {
	case len(r.Policies) > 0:
		return nil, nil
	case r.Token != "":
		token, err = c.Tokens.TokenByText(redact.New([]byte(r.Token)))
	case r.Accessor != "":
		token, err = c.Tokens.TokenByAccessor(r.Accessor)
	default:
		token, err = c.Tokens.OwnToken()
	}
	if err == nil && token == nil {
		err = &engine.InvalidError{Why: "invalid token"}
	}
	return token, err
}
