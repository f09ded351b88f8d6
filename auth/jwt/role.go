package jwt

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

// role is the record of a role.
type role struct {
	engine.TokenSettings
	browserSettings
	Type        string                    `json:"role_type,omitempty"` // empty in records of the first releases, which is jwt
	Audiences   engine.Strings            `json:"bound_audiences"`
	Subject     string                    `json:"bound_subject"`
	Claims      map[string]engine.Strings `json:"bound_claims"`
	ClaimsType  string                    `json:"bound_claims_type"` // string or glob
	UserClaim   string                    `json:"user_claim"`
	UserPointer bool                      `json:"user_claim_json_pointer"`
	GroupsClaim string                    `json:"groups_claim"`
	// GroupsRequired is false in roles of earlier releases, which admit a token without the groups claim.
	GroupsRequired engine.Bool               `json:"groups_claim_required,omitempty"`
	GroupPolicy    map[string]engine.Strings `json:"group_policies"`
	Mappings       map[string]string         `json:"claim_mappings"`
	Expiration     leeway                    `json:"expiration_leeway"`
	NotBefore      leeway                    `json:"not_before_leeway"`
	ClockSkew      leeway                    `json:"clock_skew_leeway"`
}

// leeway is in seconds. 0 means the default, a negative one none.
type leeway int64

// UnmarshalJSON implements json.Unmarshaler.
func (l *leeway) UnmarshalJSON(p []byte) error {
	var text engine.Text
	if err := text.UnmarshalJSON(p); err != nil {
		return err
	}
	if strings.HasPrefix(strings.TrimSpace(string(text)), "-") {
		*l = -1
		return nil
	}
	var d engine.Duration
	err := d.UnmarshalJSON(p)
	*l = leeway(time.Duration(d) / time.Second)
	return err
}

func (l leeway) or(standard time.Duration) time.Duration {
	switch {
	case l == 0:
		return standard
	case l < 0:
		return 0
	}
	return time.Duration(l) * time.Second
}

// textLists is an object of texts or lists of texts in a request, or a text that contains such an object.
// Numbers and booleans count as the text that they are written as.
type textLists map[string]engine.Strings

// UnmarshalJSON implements json.Unmarshaler. Its errors quote nothing.
func (m *textLists) UnmarshalJSON(p []byte) error {
	var text string
	if json.Unmarshal(p, &text) == nil {
		p = []byte(text)
		if strings.TrimSpace(text) == "" {
			p = []byte("{}")
		}
	}
	var values engine.Object
	if err := json.Unmarshal(p, &values); err != nil {
		return &engine.InvalidError{Why: "is not an object of strings or lists of strings"}
	}
	*m = textLists{}
	for k, raw := range values {
		list, err := texts(raw)
		if err != nil {
			return err
		}
		(*m)[k] = list
	}
	return nil
}

// maxListBytes limits a list of texts in a request, which is read before the caller is known.
const maxListBytes = 1 << 20

// texts reads a text or a list of texts. Unlike engine.Strings it does not split a text at commas, which a
// claim may contain.
func texts(p json.RawMessage) (engine.Strings, error) {
	var one engine.Text
	if one.UnmarshalJSON(p) == nil {
		return engine.Strings{string(one)}, nil
	}
	if len(p) > maxListBytes {
		return nil, &engine.InvalidError{Why: "has a list that is too long"}
	}
	var many []engine.Text
	if err := json.Unmarshal(p, &many); err != nil {
		return nil, &engine.InvalidError{Why: "has a value that is neither a string nor a list of strings"}
	}
	out := engine.Strings{}
	for _, t := range many {
		out = append(out, string(t))
	}
	return out, nil
}

type roleName struct {
	Name string `path:"name" doc:"name of the role"`
}

// writeRoleRequest has the fields that change a role; nil: not sent.
type writeRoleRequest struct {
	roleName
	auth.TokenFields
	Type           *engine.Text    `json:"role_type" doc:"jwt for signed tokens, or oidc for users who sign in at the provider; the default is the type of the mount"`
	Audiences      *engine.Strings `json:"bound_audiences" doc:"one of these must be among the token's audiences"`
	Subject        *engine.Text    `json:"bound_subject" doc:"the token's subject must be this"`
	Claims         *textLists      `json:"bound_claims" limit:"1MiB" doc:"for each claim, or JSON pointer to one: the values that are accepted"`
	ClaimsType     *engine.Text    `json:"bound_claims_type" doc:"string, or glob: a * in a value stands for anything"`
	UserClaim      *engine.Text    `json:"user_claim" doc:"the claim that identifies the user"`
	UserPointer    *engine.Bool    `json:"user_claim_json_pointer" doc:"whether user_claim is a JSON pointer"`
	GroupsClaim    *engine.Text    `json:"groups_claim" doc:"the claim, or JSON pointer to it, that lists groups"`
	GroupsRequired *engine.Bool    `json:"groups_claim_required" doc:"deny a login without that claim; the default is true when groups_claim is first set"`
	GroupPolicy    *textLists      `json:"group_policies" limit:"1MiB" doc:"for each group: additional policies for its members"`
	Mappings       *auth.Metadata  `json:"claim_mappings" doc:"for each claim: the name of the metadata that gets its value"`
	Expiration     *leeway         `json:"expiration_leeway" doc:"life of a token that has no expiry; the default is 150 s"`
	NotBefore      *leeway         `json:"not_before_leeway" doc:"how long before its expiry a token without a start time becomes valid; the default is 150 s"`
	ClockSkew      *leeway         `json:"clock_skew_leeway" doc:"how much clocks may differ; the default is 60 s, negative: not at all"`

	Redirects *engine.Strings  `json:"allowed_redirect_uris" doc:"oidc: the exact redirect URIs that are allowed; only the port of localhost may differ"`
	Scopes    *engine.Strings  `json:"oidc_scopes" doc:"oidc: scopes to ask for beside openid, such as email and groups"`
	Mode      *engine.Text     `json:"callback_mode" doc:"oidc: client for a browser, which is the default, device for a code, or any for both"`
	MaxAge    *engine.Duration `json:"max_age" doc:"oidc: the maximum time since the user signed in at the provider; 0: no limit"`
	_         struct{}         `accept:"verbose_oidc_logging"`
}

var roles = engine.Records[role]{What: "role", Path: "role", Dir: "role", Fold: auth.FoldName}

func showRole(c *engine.Call, name string, r *role) (*role, error) {
	r.warn(c, name)
	r.TokenSettings = auth.Shown(r.TokenSettings)
	r.Type = cmp.Or(r.Type, typeJWT)
	return r, nil
}

type deleteRoleRequest struct {
	roleName
	auth.RemoveRequest
}

func revokeTokens(c *engine.Call, q *deleteRoleRequest, name string, _ *role) error {
	q.EndTokens(c, name)
	return nil
}

func (b *Backend) updateRole(c *engine.Call, q *writeRoleRequest, name string, r *role) (*role, error) {
	if r == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		r = &role{ClaimsType: "string", Type: b.kind}
	}
	hadGroups := r.GroupsClaim != ""
	if err := q.apply(r); err != nil {
		return nil, err
	}
	if !hadGroups && r.GroupsClaim != "" && q.GroupsRequired == nil {
		_, err := engine.EncodeRecord(c, &role{GroupsRequired: true}) // fails while a node runs an earlier release
		r.GroupsRequired = err == nil
		if err != nil {
			c.Warn("the role %s accepts tokens without the groups claim; set groups_claim_required=true once all nodes are upgraded", name)
		}
	}
	r.warn(c, name)
	return r, nil
}

// warn warns about a role that accepts every subject of the issuer. GitLab, GitHub and others sign tokens for all their projects,
// and each project chooses its audience. It also warns about a role that cannot tell a tag from a branch.
func (r *role) warn(c *engine.Call, name string) {
	if r.takesTagsForBranches() {
		c.Warn("the role %s also accepts Buildkite's builds of a tag that is named like its branch. "+
			"Run 'conclave auth buildkite' again, or bind sub to organization:ORG:pipeline:PIPELINE:ref:refs/heads/BRANCH:commit:*", name)
	}
	if r.trustsAnyEmail() {
		c.Warn("the role %s identifies users by an e-mail address that may be unverified, so one user can sign in as another. "+
			"Add email_verified=true to bound_claims", name)
	}
	switch {
	case r.Subject != "" || len(r.Claims) > 0 && (len(r.Claims) > 1 || r.Claims[verifiedKey] == nil):
	case r.Type == typeOIDC:
		c.Warn("the role %s binds neither a subject nor a claim, so it accepts every user whom the provider allows to use the client. "+
			"Unless the provider limits that, set bound_claims", name)
	default:
		c.Warn("the role %s binds neither a subject nor a claim, so it accepts everyone who can get a token for the audience from the issuer: "+
			"every GitLab project, for example. Set bound_subject or bound_claims", name)
	}
}

// apply copies the sent fields into r, and validates the result.
func (q *writeRoleRequest) apply(r *role) error {
	if q.Type != nil && *q.Type != "" {
		if r.Type = string(*q.Type); r.Type != typeJWT && r.Type != typeOIDC {
			return engine.Invalid("the field \"role_type\" must be jwt or oidc")
		}
	}
	if err := q.TokenFields.Apply(&r.TokenSettings); err != nil {
		return err
	}
	engine.Set(&r.Audiences, q.Audiences)
	engine.Set((*engine.Text)(&r.Subject), q.Subject)
	engine.Set((*textLists)(&r.Claims), q.Claims)
	engine.Set((*engine.Text)(&r.ClaimsType), q.ClaimsType)
	engine.Set((*engine.Text)(&r.UserClaim), q.UserClaim)
	engine.Set((*engine.Bool)(&r.UserPointer), q.UserPointer)
	engine.Set((*engine.Text)(&r.GroupsClaim), q.GroupsClaim)
	engine.Set(&r.GroupsRequired, q.GroupsRequired)
	engine.Set((*textLists)(&r.GroupPolicy), q.GroupPolicy)
	engine.Set((*auth.Metadata)(&r.Mappings), q.Mappings)
	engine.Set(&r.Expiration, q.Expiration)
	engine.Set(&r.NotBefore, q.NotBefore)
	engine.Set(&r.ClockSkew, q.ClockSkew)
	if r.Type != typeOIDC {
		r.browserSettings = browserSettings{} // clients send these fields for roles of either type
		return r.check()
	}
	engine.Set(&r.Redirects, q.Redirects)
	engine.Set(&r.Scopes, q.Scopes)
	engine.Set((*engine.Text)(&r.Mode), q.Mode)
	engine.Set(&r.MaxAge, q.MaxAge)
	if err := r.browserSettings.check(); err != nil {
		return err
	}
	return r.check()
}

// maxBound limits the conditions of a role, because each login checks all of them.
const maxBound = 256

func (r *role) check() error {
	switch {
	case r.UserClaim == "":
		return engine.Invalid("missing user_claim")
	case r.ClaimsType != "string" && r.ClaimsType != "glob":
		return engine.Invalid("the field \"bound_claims_type\" must be string or glob")
	case len(r.Audiences)+len(r.Claims)+len(r.BoundCIDRs) == 0 && r.Subject == "" && r.Type != typeOIDC:
		// Otherwise anyone with a token of the issuer could log in.
		return engine.Invalid("a role must bind at least one of audiences, subject, claims and addresses")
	case len(r.Audiences) > maxBound || len(r.Claims) > maxBound || len(r.GroupPolicy) > maxBound:
		return engine.Invalid("a role binds at most 256 audiences, claims and groups")
	case len(r.GroupPolicy) > 0 && r.GroupsClaim == "":
		return engine.Invalid("group_policies needs groups_claim")
	}
	for _, values := range r.Claims {
		if len(values) == 0 || len(values) > maxBound || slices.ContainsFunc(values, func(v string) bool { return len(v) > 4096 }) {
			return engine.Invalid("a bound claim must have from 1 to 256 values of at most 4096 bytes")
		}
	}
	for group, names := range r.GroupPolicy {
		policies, err := auth.FoldPolicies(names)
		if err != nil {
			return err
		}
		r.GroupPolicy[group] = policies
	}
	return auth.Metadata(r.Mappings).Check()
}
