package userpass

import (
	"context"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plain"
)

// user is the record of a user.
type user struct {
	engine.TokenSettings
	auth.Made
	Password string `json:"password"` // as hasher.Hash prints it
}

// maxPasswordBytes bounds a password.
const maxPasswordBytes = 1024

func userPath(name string) engine.Path { return engine.Path{"users", name} }

// named finds the user of a request; nil: there is none.
func named(tx engine.Tx, name string) (folded string, u *user, err error) {
	return auth.Named[user](tx, "user", name, userPath)
}

// existing is named for writes that need the user.
func existing(tx engine.Tx, name string) (string, *user, error) {
	folded, u, err := named(tx, name)
	if err == nil && u == nil {
		err = &engine.InvalidError{Why: "the user does not exist"}
	}
	return folded, u, err
}

type userName struct {
	Name string `path:"username" doc:"name of the user"`
}

type writeUserRequest struct {
	userName
	auth.TokenFields
	Password engine.Text `json:"password" secret:"true" doc:"the password; needed when the user is made"`
	_        struct{}    `refuse:"password_hash" why:"send the password, which is hashed here"`
}

// userResponse is what a reader sees of a user.
type userResponse struct {
	engine.TokenSettings
}

func readUser(c *engine.Call, q *userName) (*userResponse, error) {
	_, u, err := named(c, q.Name)
	if err != nil {
		return nil, err
	}
	if u == nil {
		return nil, &engine.NotFoundError{What: "user"}
	}
	return &userResponse{auth.Shown(u.TokenSettings)}, nil
}

func (m *method) writeUser(c *engine.Call, q *writeUserRequest) (*struct{}, error) {
	name, u, err := named(c, q.Name)
	if err != nil {
		return nil, err
	}
	if u == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		if q.Password == "" {
			return nil, errNoPassword()
		}
		u = &user{Made: auth.Made{Created: c.Now()}}
	}
	if err := q.Apply(&u.TokenSettings); err != nil {
		return nil, err
	}
	if q.Password != "" {
		return nil, m.stagePassword(c, name, u, string(q.Password))
	}
	return nil, engine.PutJSON(c, userPath(name), u)
}

func errNoPassword() error { return &engine.InvalidError{Why: "missing password"} }

// newPassword is a password to set, and the host that the request comes from.
type newPassword struct{ host, password string }

// stagePassword stages the user with another password, and forgets failed logins. It removes a newline at the
// end, which an editor adds to a file and nobody could type.
func (m *method) stagePassword(c *engine.Call, name string, u *user, password string) (err error) {
	if password = plain.Line(password); password == "" {
		return errNoPassword()
	}
	if len(password) > maxPasswordBytes {
		return &engine.InvalidError{Why: "the field \"password\" has more than 1024 bytes"}
	}
	random := c.Rand
	u.Password, err = engine.Work(c, newPassword{auth.Host(c.Caller.Address), password}, func(ctx context.Context, n newPassword) (string, error) {
		return m.hasher.Hash(ctx, random, n.host, n.password)
	})
	if err != nil {
		return err
	}
	if err := engine.PutJSON(c, userPath(name), u); err != nil {
		return err
	}
	return c.DeleteRecord(failuresPath(name))
}

type writePasswordRequest struct {
	userName
	Password engine.Text `json:"password" secret:"true" doc:"the password"`
	_        struct{}    `refuse:"password_hash" why:"send the password, which is hashed here"`
}

func (m *method) writePassword(c *engine.Call, q *writePasswordRequest) (*struct{}, error) {
	name, u, err := existing(c, q.Name)
	if err != nil {
		return nil, err
	}
	if q.Password == "" {
		return nil, errNoPassword()
	}
	return nil, m.stagePassword(c, name, u, string(q.Password))
}

type writePoliciesRequest struct {
	userName
	Policies    *engine.Strings `json:"token_policies" doc:"policies of the tokens"`
	OldPolicies *engine.Strings `json:"policies" doc:"older name of token_policies"`
}

func writePolicies(c *engine.Call, q *writePoliciesRequest) (*struct{}, error) {
	name, u, err := existing(c, q.Name)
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
	return nil, engine.PutJSON(c, userPath(name), u)
}

type deleteUserRequest struct {
	userName
	auth.RemoveRequest
}

func deleteUser(c *engine.Call, q *deleteUserRequest) (*struct{}, error) {
	name, u, err := named(c, q.Name)
	if err != nil {
		return nil, err
	}
	q.EndTokens(c, name)
	if u == nil {
		return nil, nil
	}
	if err := c.DeleteRecord(userPath(name)); err != nil {
		return nil, err
	}
	return nil, c.DeleteRecord(failuresPath(name))
}

func unlock(c *engine.Call, q *userName) (*struct{}, error) {
	name, _, err := existing(c, q.Name)
	if err != nil {
		return nil, err
	}
	return nil, c.DeleteRecord(failuresPath(name))
}
