package jwt

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
)

type loginRequest struct {
	Role engine.Text `json:"role" doc:"name of the role; the default is default_role"`
	JWT  engine.Text `json:"jwt" secret:"true" doc:"the signed token"`
}

func (b *Backend) login(c *engine.Call, q *loginRequest) (*struct{}, error) {
	l, err := b.evaluate(c, q, func(r *role) bool { return auth.Admits(r.BoundCIDRs, c.Caller.Address) })
	if err != nil {
		return nil, err
	}
	c.Login(*l)
	return nil, nil
}

// evaluate checks a token against a role. near reports whether the role accepts the caller's address. The signature is verified
// first, even if the role does not exist, so that timing does not reveal which roles exist.
func (b *Backend) evaluate(c *engine.Call, q *loginRequest, near func(*role) bool) (*engine.Login, error) {
	if q.JWT == "" {
		return nil, engine.Invalid("missing jwt")
	}
	f, err := configured(c)
	if err != nil {
		return nil, err
	}
	name, r, err := f.role(c, q.Role)
	if err != nil {
		return nil, err
	}
	said, err := b.verifier.Verify(c, f.trust(), string(q.JWT))
	if err != nil {
		return nil, err
	}
	terms := r
	if r == nil {
		terms = &role{} // an expired token must not reveal whether the role exists either
	}
	if why := said.Timely(terms.leeways(), c.Wall(b.now)); why != "" {
		return nil, jose.Denied(why)
	}
	switch {
	case r == nil:
		return nil, mismatch(c.Mount, "no such role")
	case r.Type == typeOIDC: // an ID token that was issued to another service must not log in
		return nil, mismatch(c.Mount, "the role "+name+" is for OIDC logins; a role for tokens needs role_type=jwt")
	}
	return r.admit(c, f, name, assertion{token: said}, near(r))
}

// explainHint is appended to a rejection whose reason only administrators may see.
const explainHint = "an administrator sees why with 'conclave auth failures'"

// mismatch rejects a valid token that does not match the role. Only administrators may learn why, or whether the role exists.
func mismatch(m engine.Mount, why string) error {
	return &auth.CredentialError{Kind: auth.Denied, Why: why,
		Text: "permission denied: the token is valid, but the role does not accept it or " +
			"does not exist; " + explainHint + ", or at " + strings.TrimSuffix(m.Path, "/") + "/explain"}
}

// admit returns the login for a verified token, if the role accepts it. near is whether the role accepts the caller's address.
func (r *role) admit(c *engine.Call, f *config, name string, a assertion, near bool) (*engine.Login, error) {
	said, err := f.withDirectory(c, r, a)
	if err != nil {
		return nil, err
	}
	if why := mismatches(said, r, f.Issuer); why != "" {
		if r.GroupsClaim != "" && r.groupsSource(said) != "" {
			why += "; " + overage
		}
		return nil, mismatch(c.Mount, "role "+name+": "+why)
	}
	if !near {
		return nil, mismatch(c.Mount, "the address is outside the role's bound CIDRs")
	}
	return r.login(c, name, said)
}

// maxUserBytes limits the name of the user, because each token carries it.
const maxUserBytes = 512

// user returns the user claim, or "" if it is not valid.
func (r *role) user(said jose.Claims) string {
	value := said[r.UserClaim]
	if r.UserPointer {
		value = said.At(r.UserClaim)
	}
	if user, ok := value.(string); ok && len(user) <= maxUserBytes {
		return user
	}
	return ""
}

// login returns the login for a token that the role accepts.
func (r *role) login(c *engine.Call, name string, said jose.Claims) (_ *engine.Login, err error) {
	user := r.user(said)
	if user == "" {
		return nil, jose.Denied("the user claim is missing, not a string, or longer than 512 bytes")
	}
	metadata := auth.Metadata{}
	for _, claim := range slices.Sorted(maps.Keys(r.Mappings)) {
		if v, ok := jose.Text(said.At(claim)); ok {
			metadata[r.Mappings[claim]] = v
		} else if said.At(claim) != nil {
			c.Warn("the claim %q is a list or an object, so the token has no metadata %q, and policy templates with it match nothing: "+
				"an administrator should remove it from the role's claim_mappings, or use groups_claim", claim, r.Mappings[claim])
		}
	}
	l := &engine.Login{DisplayName: auth.DisplayName(c.Mount, user), Alias: user, Token: r.TokenSettings}
	l.Email, _ = jose.Text(said.At("email"))
	if r.GroupsClaim != "" {
		if l.Groups, err = r.groups(c, said); err != nil {
			return nil, err
		}
		groups := r.join(l, l.Groups)
		if len(groups) > 0 {
			metadata[groupsKey] = strings.Join(groups, ",")
		}
	}
	if verified, ok := jose.Text(said.At(verifiedKey)); ok && l.Email != "" && metadata[verifiedKey] == "" {
		metadata[verifiedKey] = verified
	}
	metadata[roleKey], l.By = name, name
	if metadata.Check() != nil {
		return nil, jose.Denied("the mapped claims are too long for metadata")
	}
	l.Metadata = metadata
	return l, nil
}

// Keys in the metadata of a token: the role, those groups that the role knows, and whether the provider has verified the e-mail address.
const (
	roleKey     = "role"
	groupsKey   = "groups"
	verifiedKey = "email_verified"
)

// Standing implements engine.Renewer. It looks at the role only: the issuer is not asked again.
func (*Backend) Standing(c *engine.Call, b engine.Bearer) (*engine.Login, error) {
	_, r, err := roles.Find(c, b.Metadata[roleKey])
	if err != nil {
		return nil, err
	}
	if r == nil {
		return nil, auth.Gone("role")
	}
	l := &engine.Login{Alias: b.Alias, Metadata: b.Metadata, Token: r.TokenSettings}
	for group := range r.GroupPolicy { // do not split at commas: a group may have one in its name
		if strings.Contains(","+b.Metadata[groupsKey]+",", ","+group+",") {
			r.join(l, []string{group})
		}
	}
	return l, nil
}

// join adds the policies of those groups that the role knows, and returns these groups.
func (r *role) join(l *engine.Login, groups []string) (known []string) {
	policies := slices.Clone(l.Token.Policies)
	for _, g := range groups {
		if more, ok := r.GroupPolicy[g]; ok && !slices.Contains(known, g) {
			known = append(known, g)
			policies = append(policies, more...)
		}
	}
	slices.Sort(policies)
	l.Token.Policies = slices.Compact(policies)
	slices.Sort(known)
	return known
}
