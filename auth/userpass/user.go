package userpass

import (
	"context"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/lockout"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// user is the record of a user.
type user struct {
	engine.TokenSettings
	auth.Made
	Password   string       `json:"password"` // as hasher.Hash returns it; "" if the user has no password yet
	Invitation *invitation  `json:"invitation,omitempty"`
	SetBy      issued.Chain `json:"set_by,omitempty"` // who last reset the password, or issued the invitation that set it

	DisablePasswordChange bool `json:"disable_password_change,omitempty"`
	Cutover               bool `json:"cutover,omitempty"` // the password is still at the source of a migration
	Strong                bool `json:"strong,omitempty"`  // the password was measured, and is hard to guess
	Adopted               bool `json:"adopted,omitempty"` // the password came from there
}

// maxPasswordBytes bounds a password.
const maxPasswordBytes = 1024

var users = engine.Records[user]{What: "user", Path: "users", Dir: "users", Variable: "{username}", Fold: auth.FoldName}

const noUser = "the user does not exist"

type userName struct {
	Name string `path:"username" doc:"name of the user"`
}

type writeUserRequest struct {
	userName
	auth.TokenFields
	resetFields
	Password engine.Text `json:"password" secret:"true" doc:"the password; required for a new user"`
	_        struct{}    `refuse:"password_hash" why:"send the password, which is hashed here"`

	DisablePasswordChange *engine.Bool `json:"disable_password_change" doc:"forbid changing the password with the current one, as for a shared account"`
	Cutover               *engine.Bool `json:"cutover" doc:"true, for a new user: take the password from a cut-over; false: never"`
}

// userResponse is what a reader sees of a user.
type userResponse struct {
	engine.TokenSettings
	DisablePasswordChange bool `json:"disable_password_change,omitempty" doc:"the user cannot change their own password"`
	Cutover               bool `json:"cutover,omitempty" doc:"the password is still at the source of a cut-over"`
}

func showUser(c *engine.Call, name string, u *user) (*userResponse, error) {
	waiting, err := u.waiting(c, name)
	if err != nil {
		return nil, err
	}
	return &userResponse{auth.Shown(u.TokenSettings), u.DisablePasswordChange, waiting}, nil
}

func (m *method) updateUser(c *engine.Call, q *writeUserRequest, name string, u *user) (_ *user, err error) {
	fresh := u == nil
	if fresh {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		if q.Password == "" && (q.Cutover == nil || !*q.Cutover) {
			return nil, errNoPassword()
		}
		u = &user{Created: c.Now()}
	}
	if q.DisablePasswordChange != nil {
		u.DisablePasswordChange = bool(*q.DisablePasswordChange)
	}
	if err := q.Apply(&u.TokenSettings); err != nil {
		return nil, err
	}
	if q.Password != "" {
		if err := m.reset(c, q.resetFields, name, u, string(q.Password)); err != nil {
			return nil, err
		}
	}
	if fresh {
		u.Cutover, err = cutover.Admit(c, name, q.Cutover)
	} else if q.Cutover != nil && !*q.Cutover {
		err = u.retire(c, name)
	}
	return u, err
}

func errNoPassword() error { return &engine.InvalidError{Why: "missing password"} }

// newPassword is a password to set, and the host that the request comes from.
type newPassword struct{ host, password string }

// setPassword sets the password of u and resets the lockout count. The caller stages u. It strips a trailing newline, which
// editors add to files and which cannot be typed.
func (m *method) setPassword(c *engine.Call, name string, u *user, password string) (err error) {
	if password = textfile.Line(password); password == "" {
		return errNoPassword()
	}
	if len(password) > maxPasswordBytes {
		return &engine.InvalidError{Why: "the field \"password\" has more than 1024 bytes"}
	}
	random := c.Rand
	u.Invitation = nil
	u.Password, err = engine.Work(c, newPassword{auth.Host(c.Caller.Address), password}, func(ctx context.Context, n newPassword) (string, error) {
		return m.hasher.Hash(ctx, random, n.host, n.password)
	})
	if err != nil {
		return err
	}
	if h, ok := services.Of[safeguard.Host](c); ok && services.Reached(c, levels.Safeguards) {
		u.Strong = !h.Guessable(password, name)
	}
	if err := u.retire(c, name); err != nil {
		return err
	}
	return lockout.Forget(c, name)
}

type writePasswordRequest struct {
	userName
	resetFields
	Password engine.Text `json:"password" secret:"true" doc:"the password"`
	_        struct{}    `refuse:"password_hash" why:"send the password, which is hashed here"`
}

func (m *method) writePassword(c *engine.Call, q *writePasswordRequest) (*struct{}, error) {
	name, u, err := users.Need(c, q.Name, noUser)
	if err != nil {
		return nil, err
	}
	if err := m.reset(c, q.resetFields, name, u, string(q.Password)); err != nil {
		return nil, err
	}
	return nil, users.Put(c, name, u)
}

type writePoliciesRequest struct {
	userName
	Policies    *engine.Strings `json:"token_policies" doc:"policies of the tokens"`
	OldPolicies *engine.Strings `json:"policies" doc:"older name of token_policies"`
}

func writePolicies(c *engine.Call, q *writePoliciesRequest) (*struct{}, error) {
	name, u, err := users.Need(c, q.Name, noUser)
	if err != nil {
		return nil, err
	}
	if q.Policies == nil && q.OldPolicies == nil {
		return nil, &engine.InvalidError{Why: "missing token_policies"}
	}
	sent := auth.TokenFields{Policies: q.Policies, OldPolicies: q.OldPolicies}
	if err := sent.Apply(&u.TokenSettings); err != nil {
		return nil, err
	}
	return nil, users.Put(c, name, u)
}

type deleteUserRequest struct {
	userName
	auth.RemoveRequest
}

func deleteUser(c *engine.Call, q *deleteUserRequest, name string, u *user) error {
	if k, ok := services.Of[authz.Caller](c); ok && u != nil && k.IsOwnLogin(c.Mount.Accessor, name) && k.Holds(projects.AdminPolicy) {
		return &engine.InvalidError{Why: "this is your own account, and you would lock yourself out: have another administrator delete it"}
	}
	q.EndTokens(c, name)
	if u == nil {
		return nil
	}
	if err := u.retire(c, name); err != nil {
		return err
	}
	return lockout.Forget(c, name)
}

func unlock(c *engine.Call, q *userName) (*struct{}, error) {
	name, _, err := users.Need(c, q.Name, noUser)
	if err != nil {
		return nil, err
	}
	return nil, lockout.Forget(c, name)
}
