package sys

import (
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A token role lets its users create tokens that they could not create by themselves: with policies that they
// do not have, without a parent, or with a period. It is stored in the mount of the token store.
type tokenRole struct {
	AllowedPolicies        engine.Strings  `json:"allowed_policies" doc:"policies that its tokens may have; none: those of the caller"`
	DisallowedPolicies     engine.Strings  `json:"disallowed_policies" doc:"policies that they may not have"`
	AllowedPoliciesGlob    engine.Strings  `json:"allowed_policies_glob" doc:"patterns of policies that they may have"`
	DisallowedPoliciesGlob engine.Strings  `json:"disallowed_policies_glob" doc:"patterns of policies that they may not have"`
	AllowedEntityAliases   engine.Strings  `json:"allowed_entity_aliases" doc:"patterns of the entity aliases that its tokens may have"`
	Orphan                 engine.Bool     `json:"orphan" doc:"its tokens have no parent"`
	Renewable              engine.Bool     `json:"renewable" doc:"its tokens may be renewed"`
	PathSuffix             string          `json:"path_suffix" doc:"suffix of the creation path of its tokens"`
	BoundCIDRs             engine.Strings  `json:"token_bound_cidrs" doc:"addresses that may use the tokens"`
	ExplicitMaxTTL         engine.Duration `json:"token_explicit_max_ttl" doc:"time to live that no renewal can exceed, whatever the mount's settings"`
	Period                 engine.Duration `json:"token_period" doc:"time to live that each renewal sets again, without a maximum"`
	NoDefaultPolicy        engine.Bool     `json:"token_no_default_policy" doc:"leave out the policy named default"`
	NumUses                engine.Int      `json:"token_num_uses" doc:"how often a token may be used; 0: without limit"`
	Type                   string          `json:"token_type" doc:"service, batch, default-service or default-batch"`
}

type tokenRoleName struct {
	Name string `path:"name" doc:"the role"`
}

type writeTokenRole struct {
	tokenRoleName
	AllowedPolicies        *engine.Strings  `json:"allowed_policies" doc:"policies that its tokens may have; none: those of the caller"`
	DisallowedPolicies     *engine.Strings  `json:"disallowed_policies" doc:"policies that they may not have"`
	AllowedPoliciesGlob    *engine.Strings  `json:"allowed_policies_glob" doc:"patterns of policies that they may have"`
	DisallowedPoliciesGlob *engine.Strings  `json:"disallowed_policies_glob" doc:"patterns of policies that they may not have"`
	AllowedEntityAliases   *engine.Strings  `json:"allowed_entity_aliases" doc:"patterns of the entity aliases that its tokens may have"`
	Orphan                 *engine.Bool     `json:"orphan" doc:"its tokens have no parent"`
	Renewable              *engine.Bool     `json:"renewable" doc:"its tokens may be renewed; true by default"`
	PathSuffix             *engine.Text     `json:"path_suffix" doc:"suffix of the creation path of its tokens"`
	BoundCIDRs             *engine.Strings  `json:"token_bound_cidrs" doc:"addresses that may use the tokens"`
	ExplicitMaxTTL         *engine.Duration `json:"token_explicit_max_ttl" doc:"time to live that no renewal can exceed, whatever the mount's settings"`
	Period                 *engine.Duration `json:"token_period" doc:"time to live that each renewal sets again, without a maximum"`
	NoDefaultPolicy        *engine.Bool     `json:"token_no_default_policy" doc:"leave out the policy named default"`
	NumUses                *engine.Int      `json:"token_num_uses" doc:"how often a token may be used; 0: without limit"`
	Type                   *engine.Text     `json:"token_type" doc:"service, batch, default-service or default-batch"`

	OldBoundCIDRs     *engine.Strings  `json:"bound_cidrs" doc:"older name of token_bound_cidrs"`
	_                 struct{}         `refuse:"token_strictly_bind_ip" why:"name the addresses that may use the tokens in token_bound_cidrs"`
	OldExplicitMaxTTL *engine.Duration `json:"explicit_max_ttl" doc:"older name of token_explicit_max_ttl"`
	OldPeriod         *engine.Duration `json:"period" doc:"older name of token_period"`
}

// tokenRoleResponse also has the older names of two fields, which clients still read.
type tokenRoleResponse struct {
	Name string `json:"name"`
	tokenRole
	OldExplicitMaxTTL engine.Duration `json:"explicit_max_ttl"`
	OldPeriod         engine.Duration `json:"period"`
}

var tokenRoles = engine.Records[tokenRole]{What: "token role", Path: "roles", Dir: "role", Fold: auth.FoldName}

func tokenRoleRoutes() []engine.Route {
	return tokenRoles.Routes(
		engine.OnRead(tokenRoles, "Read a token role.", showTokenRole),
		engine.OnWrite(tokenRoles, "Write a token role.", changeTokenRole),
		engine.OnDelete(tokenRoles, "Delete a token role; its tokens stay valid until they expire.", revokeTokensOfRole))
}

func showTokenRole(_ *engine.Call, name string, role *tokenRole) (*tokenRoleResponse, error) {
	role.BoundCIDRs = auth.ShownRanges(role.BoundCIDRs)
	return &tokenRoleResponse{name, *role, role.ExplicitMaxTTL, role.Period}, nil
}

func changeTokenRole(_ *engine.Call, q *writeTokenRole, _ string, role *tokenRole) (*tokenRole, error) {
	if role == nil {
		role = &tokenRole{Renewable: true, Type: "default-service"}
	}
	return role, q.apply(role)
}

type deleteTokenRoleRequest struct {
	tokenRoleName
	auth.RemoveRequest
}

func revokeTokensOfRole(c *engine.Call, q *deleteTokenRoleRequest, name string, _ *tokenRole) error {
	q.EndTokens(c, name)
	return nil
}

// apply copies what was sent to the role and checks the result.
func (q *writeTokenRole) apply(r *tokenRole) (err error) {
	engine.Set(&r.AllowedPolicies, q.AllowedPolicies)
	engine.Set(&r.DisallowedPolicies, q.DisallowedPolicies)
	engine.Set(&r.AllowedPoliciesGlob, q.AllowedPoliciesGlob)
	engine.Set(&r.DisallowedPoliciesGlob, q.DisallowedPoliciesGlob)
	engine.Set(&r.AllowedEntityAliases, q.AllowedEntityAliases)
	engine.Set(&r.Orphan, q.Orphan)
	engine.Set(&r.Renewable, q.Renewable)
	engine.Set((*engine.Text)(&r.PathSuffix), q.PathSuffix)
	engine.Set(&r.BoundCIDRs, q.OldBoundCIDRs, q.BoundCIDRs)
	engine.Set(&r.ExplicitMaxTTL, q.OldExplicitMaxTTL, q.ExplicitMaxTTL)
	engine.Set(&r.Period, q.OldPeriod, q.Period)
	engine.Set(&r.NoDefaultPolicy, q.NoDefaultPolicy)
	engine.Set(&r.NumUses, q.NumUses)
	engine.Set((*engine.Text)(&r.Type), q.Type)
	if r.BoundCIDRs, err = auth.ParseRanges("token_bound_cidrs", r.BoundCIDRs); err != nil {
		return err
	}
	for _, list := range []*engine.Strings{&r.AllowedPolicies, &r.DisallowedPolicies, &r.AllowedPoliciesGlob,
		&r.DisallowedPoliciesGlob, &r.AllowedEntityAliases} {
		if *list = lowered(*list); len(*list) > maxRoleNames {
			return engine.Invalid("a role names at most %d policies or patterns of one kind", maxRoleNames)
		}
	}
	for _, name := range slices.Concat(r.AllowedPolicies, r.DisallowedPolicies, r.AllowedPoliciesGlob, r.DisallowedPoliciesGlob) {
		if _, err := auth.FoldPolicy(name); err != nil {
			return err
		}
	}
	return r.check()
}

// maxRoleNames bounds the lists of a role, because each use of the role searches them.
const maxRoleNames = 256

// maxEntityAlias bounds an entity alias, in bytes, because each of its tokens carries it.
const maxEntityAlias = 256

func (r *tokenRole) check() error {
	invalid := func(why string) error { return &engine.InvalidError{Why: why} }
	for _, pattern := range slices.Concat(r.AllowedPoliciesGlob, r.DisallowedPoliciesGlob, r.AllowedEntityAliases) {
		if _, err := path.Match(pattern, ""); err != nil {
			return invalid("invalid pattern: * matches any text, and ? one character")
		}
	}
	switch {
	case r.NumUses < 0:
		return invalid("the field \"token_num_uses\" is negative")
	case r.ExplicitMaxTTL > 0 && r.Period > r.ExplicitMaxTTL:
		return invalid("token_period is longer than token_explicit_max_ttl")
	case !slices.Contains([]string{"", "service", "batch", "default-service", "default-batch"}, r.Type):
		return invalid("the field \"token_type\" must be service, batch, default-service or default-batch")
	case r.Type == "batch" && (r.Period > 0 || r.NumUses > 0):
		return invalid("a batch token cannot have a period or a number of uses")
	}
	if r.PathSuffix != "" {
		if _, err := auth.FoldName("path suffix", r.PathSuffix); err != nil {
			return err
		}
	}
	return nil
}

type createRoleToken struct {
	Role string `path:"role" doc:"the role"`
	createToken
}

// createByRole creates a token with a role. The caller needs only permission to write to this path.
func createByRole(c *core.Call, r *createRoleToken) (*core.Auth, error) {
	name, role, err := tokenRoles.Find(c, r.Role)
	switch {
	case err != nil:
		return nil, err
	case role == nil:
		return nil, engine.Invalid("unknown role %s", name)
	}
	own, _ := c.CallerPolicies()
	alias, entityAlias := (*storev1.Alias)(nil), r.EntityAlias
	r.EntityAlias = ""
	// A custom token ID or a period needs sudo on auth/token/create, even with a role.
	if err := r.check(false, c.SudoAt(createPath)); err != nil {
		return nil, err
	}
	if entityAlias != "" {
		entityAlias = strings.ToLower(entityAlias) // patterns match lower case, and one name must be one entity
		if len(entityAlias) > maxEntityAlias || !matches(role.AllowedEntityAliases, entityAlias) {
			return nil, engine.Invalid("invalid 'entity_alias' value")
		}
		alias = &storev1.Alias{MountAccessor: c.Mount.Accessor, Name: entityAlias, Apart: true}
	}
	policies, err := role.policies(&r.createToken, own)
	if err != nil {
		return nil, err
	}
	return r.make(c, tokens.TokenSpec{
		Path: strings.TrimSuffix(c.Path+"/"+role.PathSuffix, "/"),
		Settings: engine.TokenSettings{TTL: max(r.TTL, r.Lease), ExplicitMaxTTL: lower(role.ExplicitMaxTTL, r.ExplicitMaxTTL),
			Period: role.Period, NumUses: lower(role.NumUses, r.NumUses), BoundCIDRs: role.BoundCIDRs},
		Batch: role.batch(r.Type), Renewable: bool(role.Renewable) && (r.Renewable == nil || bool(*r.Renewable)),
		Policies: policies, Role: name, By: name, Alias: alias,
	}, bool(role.Orphan))
}

var _ engine.Renewer = Tokens{}

// Standing implements engine.Renewer. A token that was created with a role depends on that role.
func (Tokens) Standing(c *engine.Call, b engine.Bearer) (*engine.Login, error) {
	if b.Role == "" {
		return nil, nil
	}
	role, err := tokenRoles.Get(c, b.Role)
	if err != nil {
		return nil, err
	}
	if role == nil {
		return nil, auth.Gone("token role")
	}
	allowed := slices.DeleteFunc(slices.Clone(b.Policies), func(p string) bool { return !role.allows(p, b.Policies, !bool(role.NoDefaultPolicy)) })
	return &engine.Login{Token: engine.TokenSettings{Policies: allowed, NoDefaultPolicy: true, Period: role.Period, ExplicitMaxTTL: role.ExplicitMaxTTL,
		BoundCIDRs: role.BoundCIDRs, NumUses: role.NumUses}}, nil
}

// policies returns the policies of a token that is created with this role. The role limits them or, if it has no limits, the
// caller's own policies do. They never include root.
func (r *tokenRole) policies(q *createToken, own []string) ([]string, error) {
	asked, root, err := namedPolicies(q.Policies)
	switch {
	case err != nil:
		return nil, err
	case root:
		return nil, engine.Invalid("a role cannot create root tokens")
	case len(asked) > 0:
	case r.limited():
		asked = slices.Clone(r.AllowedPolicies)
	default:
		asked = sliceops.Remove(slices.Clone(own), "root")
	}
	withDefault := !bool(r.NoDefaultPolicy) && !bool(q.NoDefaultPolicy) && !r.forbids("default")
	for _, p := range asked {
		switch {
		case p == "root":
			return nil, engine.Invalid("a role cannot create root tokens")
		case r.forbids(p):
			return nil, engine.Invalid("token policies (%q) may not have one that the role disallows", asked)
		case !r.allows(p, own, withDefault):
			return nil, engine.Invalid("token policies must be a subset of the role's allowed policies, or of the caller's")
		}
	}
	return complete(asked, withDefault), nil
}

func (r *tokenRole) forbids(policy string) bool {
	return slices.Contains(r.DisallowedPolicies, policy) || matches(r.DisallowedPoliciesGlob, policy)
}

// allows reports whether a token of this role may have a policy. own are the policies of the token's creator.
func (r *tokenRole) allows(policy string, own []string, withDefault bool) bool {
	switch {
	case r.forbids(policy):
		return false
	case policy == "default" && withDefault:
		return true
	case r.limited():
		return slices.Contains(r.AllowedPolicies, policy) || matches(r.AllowedPoliciesGlob, policy)
	}
	return slices.Contains(own, policy) || slices.Contains(own, "root")
}

// limited reports whether the role lists the policies that its tokens may have.
func (r *tokenRole) limited() bool { return len(r.AllowedPolicies)+len(r.AllowedPoliciesGlob) > 0 }

// batch decides whether a token is a batch token. The role's fixed type comes first, then the request, then the role's default.
func (r *tokenRole) batch(asked string) bool {
	switch r.Type {
	case "service", "batch":
		return r.Type == "batch"
	}
	if asked == "service" || asked == "batch" {
		return asked == "batch"
	}
	return r.Type == "default-batch"
}

// matches reports whether a name matches one of the patterns, which were validated before.
func matches(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		ok, err := path.Match(p, name)
		return err == nil && ok
	})
}

// lower returns the lower of two limits, where 0 means no limit.
func lower[T engine.Duration | engine.Int](a, b T) T {
	if a == 0 || b > 0 && b < a {
		return b
	}
	return a
}
