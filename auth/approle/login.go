package approle

import (
	"crypto/subtle"
	"maps"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/cached"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

type loginRequest struct {
	RoleID   engine.Text `json:"role_id" doc:"id of the role"`
	SecretID engine.Text `json:"secret_id" secret:"true" doc:"secret id of the role; empty where the role needs none"`
}

// login checks a role ID and a secret ID. It looks up the same records whether or not the role exists. It writes only the token,
// unless the secret ID has a use limit. Then it counts the use in the same batch, guarded by the record that it read, so that the
// count is exact under concurrent logins.
func login(c *engine.Call, q *loginRequest) (*struct{}, error) {
	switch {
	case q.RoleID == "":
		return nil, engine.Invalid("missing role_id")
	case len(q.RoleID) > maxIDBytes || len(q.SecretID) > maxIDBytes:
		return nil, errInvalidLogin("an id that is too long")
	}
	name, r, err := roleByID(c, string(q.RoleID))
	if id := trimmed(string(q.RoleID)); err == nil && r == nil && id != string(q.RoleID) {
		name, r, err = roleByID(c, id)
	}
	if err != nil {
		return nil, err
	}
	l := engine.Login{Metadata: map[string]string{}}
	if r == nil || r.BindSecretID {
		if verified, err := verifySecretID(c, name, r, string(q.SecretID), &l); err != nil || !verified {
			return nil, err
		}
	}
	if !r.admits(c) {
		return nil, errInvalidLogin("the address is outside the role's bound CIDRs")
	}
	// The role may have been narrowed since the secret id was made.
	ranges, some := auth.Intersect(l.Token.BoundCIDRs, r.BoundCIDRs)
	if !some {
		return nil, errInvalidLogin("the secret ID's CIDRs are outside the role's")
	}
	l.Token = r.TokenSettings
	l.Token.BoundCIDRs = ranges
	l.DisplayName, l.Alias = auth.DisplayName(c.Mount, ""), r.RoleID
	l.Metadata[nameKey], l.By = name, name
	if l.Vouched, err = trustedMetadata(c, name, l.Metadata); err != nil {
		return nil, err
	}
	c.Login(l)
	return nil, nil
}

// nameKey is the key of the role's name in the metadata of a token.
const nameKey = "role_name"

// trimmed removes what an editor or a shell adds to an id in a file.
func trimmed(id string) string { return strings.TrimSpace(strings.TrimPrefix(id, "\ufeff")) }

// Standing implements engine.Renewer. It finds the role by name, because its id may have changed.
func (Backend) Standing(c *engine.Call, b engine.Bearer) (*engine.Login, error) {
	name, r, err := roles.Find(c, b.Metadata[nameKey])
	if err != nil {
		return nil, err
	}
	if r == nil || !r.Before(b) {
		return nil, auth.Gone("role")
	}
	trusted, err := trustedMetadata(c, name, b.Metadata)
	if err != nil {
		return nil, err
	}
	return &engine.Login{Alias: b.Alias, Vouched: trusted, Token: r.TokenSettings, By: name}, nil
}

// MachineLogin returns the identity of a login with a role, or nil if there is no such role, and the path on which update issues its
// secret IDs. It lets a role own a sync.
func (Backend) MachineLogin(c *engine.Call, role string) (_ *engine.Login, issues string, err error) {
	name, r, err := roles.Find(c, role)
	issues = "role/" + strings.ToLower(role) + "/secret-id"
	if err != nil || r == nil {
		return nil, issues, err
	}
	l := &engine.Login{DisplayName: auth.DisplayName(c.Mount, ""), Alias: r.RoleID, Metadata: map[string]string{nameKey: name}, By: name}
	l.Vouched, err = trustedMetadata(c, name, l.Metadata)
	return l, issues, err
}

func errInvalidLogin(why string) error {
	return &auth.CredentialError{Kind: auth.Invalid, Text: "invalid role or secret ID", Why: why}
}

// roleByID finds a role by its id; nil if there is none. Requests share the role, so it must not be changed.
func roleByID(tx *engine.Call, id string) (name string, r *role, err error) {
	hash, err := tx.Hash(id)
	if err != nil {
		return "", nil, err
	}
	known, err := engine.GetJSON(tx, roleIDPath(hash), &name)
	if err != nil {
		return "", nil, err
	}
	if !known {
		name = auth.NoName
	}
	if r, err = cached.Get[role](tx, roles.At(name)); err != nil || r == nil || subtle.ConstantTimeCompare([]byte(r.RoleID), []byte(id)) == 0 {
		return "", nil, err
	}
	return name, r, nil
}

func (r *role) admits(c *engine.Call) bool {
	return auth.Admits(r.SecretRanges, c.Caller.Address) && auth.Admits(r.BoundCIDRs, c.Caller.Address)
}

// verifySecretID checks a secret ID of r, counts its use, and adds its metadata and CIDRs to l. r is nil if the role does not
// exist. It returns false without an error if it has adopted the secret ID in a cut-over, and the login must run again.
func verifySecretID(c *engine.Call, name string, r *role, id string, l *engine.Login) (verified bool, _ error) {
	if id == "" {
		return false, engine.Invalid("missing secret_id")
	}
	uid := auth.NoName
	if r != nil {
		uid = r.UID
	}
	s, err := findSecret(c, uid, id)
	unknown := err == nil && s == nil
	if unknown && r != nil && r.admits(c) {
		s, err = r.findAtSource(c, name, id)
	}
	switch {
	case err != nil:
		return false, err
	case r == nil:
		return false, errInvalidLogin("no such role id")
	case s == nil:
		return false, errInvalidLogin("no such secret id")
	case !auth.Admits(s.Ranges, c.Caller.Address):
		return false, errInvalidLogin("the address is outside the secret ID's CIDRs")
	case !auth.Admits(s.TokenRanges, c.Caller.Address):
		return false, errInvalidLogin("the address is outside the secret ID's token_bound_cidrs")
	case s.Uses > 0 && services.IsOptional(c):
		return false, engine.Invalid("the secret ID has a use limit, so no use is spent on an optional login")
	case unknown:
		return false, s.adopt(c, name)
	}
	if revoked, err := issued.Revoked(c, s.Issuers); err != nil {
		return false, err
	} else if revoked {
		return false, errInvalidLogin("the secret id was revoked with its issuer")
	}
	if err := s.leaveSource(c, name, id); err != nil {
		return false, err
	}
	l.Token.BoundCIDRs, l.Issuers = s.TokenRanges, s.Issuers
	if s.Metadata != nil {
		maps.Copy(l.Metadata, s.Metadata)
	}
	return true, s.use(c)
}
