package userpass

import (
	"cmp"
	"crypto/subtle"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// Users choose their own passwords: the first with an invitation, and each later one with the previous password. So no
// administrator ever knows one. Whoever may invite can also accept the invitation, so mayInvite applies the rules for users/.

// An invitation is part of its user's record. A new invitation replaces it, and setting a password revokes it.
type invitation struct {
	Hash    string       `json:"hash"` // of its code
	Until   time.Time    `json:"until"`
	Issuers issued.Chain `json:"issuers,omitempty"`
}

const (
	defaultInvitationTTL = 72 * time.Hour
	maxInvitationTTL     = 30 * 24 * time.Hour
)

type inviteRequest struct {
	userName
	auth.TokenFields
	For engine.Duration `json:"valid_for" doc:"how long the invitation can be used; 72 hours by default, and 30 days at most"`
}

type inviteResponse struct {
	Code  string    `json:"code" secret:"true" doc:"sets the user's password, once"`
	Until time.Time `json:"valid_until"`
	New   bool      `json:"new_user" doc:"false: the user already existed, and their password stays valid until the invitation is used"`
}

func invite(c *engine.Call, q *inviteRequest) (*inviteResponse, error) {
	name, u, err := users.Find(c, q.Name)
	if err != nil {
		return nil, err
	}
	if err := mayInvite(c, q, name, u != nil); err != nil {
		return nil, err
	}
	lasts := cmp.Or(time.Duration(q.For), defaultInvitationTTL)
	if lasts < 0 || lasts > maxInvitationTTL {
		return nil, &engine.InvalidError{Why: "valid_for must be 30 days at most"}
	}
	c.Timely()
	out := &inviteResponse{Until: c.Now().Add(lasts), New: u == nil}
	if u == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		u = &user{Created: c.Now()}
	}
	if err := q.Apply(&u.TokenSettings); err != nil {
		return nil, err
	}
	if out.Code, err = auth.NewUUID(c.Rand); err != nil {
		return nil, err
	}
	u.Invitation = &invitation{Until: out.Until}
	if u.Invitation.Issuers, err = issued.By(c, issued.Personal); err != nil {
		return nil, err
	}
	if u.Invitation.Hash, err = c.Hash(out.Code); err != nil {
		return nil, err
	}
	return out, users.Put(c, name, u)
}

// inviteChanges turn the parameters of an invitation into those of a write that sets the password.
var inviteChanges = map[string]any{"valid_for": nil, "password": ""}

// inviteOperations returns the writes below users/ that an invitation amounts to.
func inviteOperations(c *engine.Call, request any) (all []manifest.Operation, _ error) {
	q := request.(*inviteRequest)
	name, u, err := users.Find(c, q.Name)
	if err != nil {
		return nil, err
	}
	path := users.Path + "/" + name
	if u == nil || q.TokenFields != (auth.TokenFields{}) {
		all = append(all, manifest.Operation{Verb: engine.VerbWrite, Path: path, Creates: u == nil, Parameters: inviteChanges, Forwards: true})
	}
	if u == nil {
		return all, nil
	}
	for field, policies := range map[string]*engine.Strings{"token_policies": q.Policies, "policies": q.OldPolicies} {
		if policies != nil {
			all = append(all, manifest.Operation{Verb: engine.VerbWrite, Path: path + "/policies", Parameters: map[string]any{field: []string(*policies)}})
		}
	}
	return append(all, manifest.Operation{Verb: engine.VerbWrite, Path: path + "/password", Parameters: inviteChanges}), nil
}

// mayInvite requires a grant on the user, which inviteOperations does not, because either of two paths will do. A rule that names
// invite/ explicitly is enough for a new user and for settings. A wildcard is not, because it may be older than this route.
func mayInvite(c *engine.Call, q *inviteRequest, name string, exists bool) error {
	k, ok := services.Of[authz.Checker](c)
	if !ok {
		return nil
	}
	path := c.Mount.Path + users.Path + "/" + name
	rule, depth := strings.Split(k.Rule(), "/"), strings.Count(c.Mount.Path, "/")
	mayWrite := k.MayWrite(path, !exists, inviteChanges)
	mayConfigure := mayWrite || len(rule) > depth && strings.HasPrefix(rule[depth], "invite")
	switch {
	case !exists && !mayConfigure:
		return &engine.DeniedError{Why: "permission denied: inviting a new user needs the permission to create that user"}
	case !exists:
	case !mayWrite && !k.MayWrite(path+"/password", false, inviteChanges):
		return &engine.DeniedError{Why: "permission denied: inviting an existing user needs the permission to set that user's password"}
	case q.TokenFields != auth.TokenFields{} && !mayConfigure:
		return &engine.DeniedError{Why: "permission denied: you may not change this user's settings: invite without them"}
	}
	return nil
}

// Invited tells the user directory about a user's invitation. until is zero if there is none, and matches reports whether it has this
// code.
func (*Backend) Invited(tx engine.Tx, name, code string) (until time.Time, hasPassword, matches bool, err error) {
	var u user
	if _, err := engine.GetJSON(tx, engine.Path{users.Dir, name}, &u); err != nil || u.Invitation == nil {
		return until, u.Password != "", false, err
	}
	hash, err := tx.Hash(code)
	return u.Invitation.Until, u.Password != "", subtle.ConstantTimeCompare([]byte(hash), []byte(u.Invitation.Hash)) == 1, err
}

type acceptRequest struct {
	userName
	Code     engine.Text `json:"code" secret:"true" doc:"from the invitation"`
	Password engine.Text `json:"password" secret:"true" doc:"the password that the user chooses"`
}

func (m *method) accept(c *engine.Call, q *acceptRequest) (*struct{}, error) {
	if err := longEnough(q.Password); err != nil {
		return nil, err
	}
	name, u, err := users.Find(c, q.Name)
	if err != nil {
		return nil, err
	}
	hash, err := c.Hash(string(q.Code))
	if err != nil {
		return nil, err
	}
	c.Timely()
	if u == nil || u.Invitation == nil || subtle.ConstantTimeCompare([]byte(hash), []byte(u.Invitation.Hash)) != 1 || !c.Now().Before(u.Invitation.Until) ||
		!auth.Admits(u.BoundCIDRs, c.Caller.Address) {
		return nil, &auth.CredentialError{Kind: auth.Invalid, Known: u != nil,
			Why:  "the invitation is wrong, used or expired, or the address is outside the user's bound CIDRs",
			Text: "this invitation has expired, or was used already: ask for another one, and say so if it was not you who used it"}
	}
	if revoked, err := issued.Revoked(c, u.Invitation.Issuers); err != nil || revoked {
		return nil, cmp.Or[error](err, &auth.CredentialError{Kind: auth.Invalid, Known: true, Why: "the invitation was revoked with its issuer",
			Text: "this invitation was revoked: ask for another one"})
	}
	u.SetBy = u.Invitation.Issuers
	if u.Password != "" {
		c.EndTokens(name)
	}
	return nil, m.replacePassword(c, name, u, q.Password)
}

type changeRequest struct {
	loginRequest
	New    engine.Text `json:"new_password" secret:"true" doc:"the new password"`
	Revoke engine.Bool `json:"revoke_tokens" doc:"also revoke all of the user's tokens"`
}

// change counts a wrong password as a login does. A user who has enrolled in MFA must also have passed it.
func (m *method) change(c *engine.Call, q *changeRequest) (*struct{}, error) {
	if err := longEnough(q.New); err != nil {
		return nil, err
	}
	name, u, err := m.verify(c, &q.loginRequest)
	if err != nil || u == nil {
		return nil, err
	}
	if u.DisablePasswordChange {
		return nil, &engine.DeniedError{Why: "this account may not change its own password: ask an administrator"}
	}
	if factors, ok := services.Of[auth.Factors](c); ok {
		if err := factors.DemandFactor(new(u.login(c.Mount, name))); err != nil {
			return nil, err
		}
	}
	if q.Revoke {
		c.EndTokens(name)
	}
	return nil, m.replacePassword(c, name, u, q.New)
}

func longEnough(password engine.Text) error {
	if utf8.RuneCountInString(textfile.Line(string(password))) < 8 {
		return &engine.InvalidError{Why: "the new password must have at least 8 characters"}
	}
	return nil
}

func (m *method) replacePassword(c *engine.Call, name string, u *user, password engine.Text) error {
	if err := m.choosePassword(c, name, u, string(password)); err != nil {
		return err
	}
	return users.Put(c, name, u)
}
