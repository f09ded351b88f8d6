package ldap

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/password"
	"github.com/conclave-secrets/conclave/rotation"
)

// accounts are the one account of a role, or the two that alternate.
type accounts struct {
	account
	SecondName string `json:"second_username,omitempty"`
	SecondDN   string `json:"second_dn,omitempty"`
}

func (a accounts) second() account { return account{a.SecondName, a.SecondDN} }

func (a accounts) alternate() bool { return a.SecondName != "" }

type staticRole struct {
	accounts
	rotation.Rule
	// Entries identify the accounts in the directory, however the role spells them.
	Entries []string `json:"entries"`
}

// A credential's password is empty if it is unknown, because the role has not set it yet.
type credential struct {
	account
	Password engine.Secret `json:"password"`
}

type state = staticrole.State[credential]

var statics = staticrole.Roles[staticRole, credential]{
	Records: engine.Records[staticRole]{What: "static role", Path: "static-role", Dir: "static-role"},
	Creds:   "static-cred", Config: "config", Field: "password",
	Secret: func(c credential) engine.Secret { return c.Password },
	Rule:   func(r *staticRole) rotation.Rule { return r.Rule },
	Target: newTarget,
}

type staticRequest struct {
	Name       string       `path:"name" doc:"name of the static role"`
	Username   *engine.Text `json:"username" doc:"existing account whose password is rotated"`
	DN         *engine.Text `json:"dn" doc:"its DN; by default it is searched by username"`
	SecondName *engine.Text `json:"second_username" doc:"account that alternates with the first, so that the old password stays valid for grace_period"`
	SecondDN   *engine.Text `json:"second_dn" doc:"the DN of second_username"`
	Skip       *engine.Bool `json:"skip_import_rotation" doc:"keep the account's password, which stays unknown, until the first rotation is due"`
	rotation.Changes
}

func writeStatic(c *engine.Call, q *staticRequest, name string, before *staticRole) (*staticRole, error) {
	if c.Continued {
		return nil, statics.Continue(c, name)
	}
	r := *cmp.Or(before, &staticRole{})
	for to, sent := range map[*string]*engine.Text{&r.Name: q.Username, &r.DN: q.DN, &r.SecondName: q.SecondName, &r.SecondDN: q.SecondDN} {
		engine.Set((*engine.Text)(to), sent)
		if len(*to) > 1024 {
			return nil, engine.Invalid("a username or DN has more than 1024 bytes")
		}
	}
	q.Apply(&r.Rule, r.alternate())
	switch err := r.Check(c.Now()); {
	case err != nil:
		return nil, err
	case r.Name == "" || r.SecondDN != "" && !r.alternate():
		return nil, engine.Invalid("username or second_username is missing")
	case q.NeedsOverlap() && !r.alternate():
		return nil, engine.Invalid("an account has only one password: grace_period and wait_for_readers require second_username")
	case before != nil && r.accounts != before.accounts:
		return nil, engine.Invalid("the accounts of a static role cannot be changed: delete the role and create it again")
	case before != nil:
		return &r, statics.Update(c, name, &r)
	}
	return &r, createStatic(c, q, &r)
}

type entriesQuestion struct {
	directory config
	accounts  accounts
}

func createStatic(c *engine.Call, q *staticRequest, r *staticRole) error {
	f, err := needConfig(c)
	if err != nil {
		return err
	}
	if f.UserDN == "" && (r.DN == "" || r.alternate() && r.SecondDN == "") {
		return engine.Invalid("the account cannot be searched: set dn, or userdn in the configuration")
	}
	if r.Entries, err = engine.Ask(c, entriesQuestion{*f, r.accounts}, findEntries); engine.RefusedAlone(err) {
		return engine.Invalid("%v", err)
	} else if err != nil {
		return err
	}
	if r.alternate() && r.Entries[0] == r.Entries[1] {
		return engine.Invalid("second_username must be another account")
	}
	// Rewrite the configuration, so that a concurrent change of its destination conflicts, and then sees the role.
	if err := engine.PutJSON(c, configPath, f); err != nil {
		return err
	}
	s, skip := &state{}, engine.Bool(f.SkipImport)
	engine.Set(&skip, q.Skip)
	if skip {
		s.Current = &credential{account: r.account}
	} else if r.alternate() { // others may know its password too
		s.Previous = &credential{account: r.second()}
	}
	return statics.Create(c, q.Name, r, s, r.Entries...)
}

func findEntries(ctx context.Context, q entriesQuestion) (ids []string, _ error) {
	err := q.directory.connect(ctx, func(s *session) error {
		ids = nil
		for _, a := range []account{q.accounts.account, q.accounts.second()} {
			if a.Name == "" {
				continue
			}
			e, err := s.find(a)
			if err != nil {
				return err
			}
			known := slices.Concat(e.Values("entryUUID"), e.Values("nsUniqueId"), e.Values("objectGUID"), []string{strings.ToLower(e.DN)})
			ids = append(ids, hex.EncodeToString([]byte(known[0])))
		}
		return nil
	})
	return ids, err
}

type staticResponse struct {
	accounts
	rotation.Rule
	Rotated time.Time `json:"last_vault_rotation,omitzero"`
}

// lastRotation is zero while the account has the password with which it was imported.
func lastRotation(s *state) time.Time {
	if s.Number == 0 {
		return time.Time{}
	}
	return s.Since
}

func showStatic(c *engine.Call, name string, r *staticRole) (*staticResponse, error) {
	s, err := statics.State(c, name)
	return &staticResponse{r.accounts, r.Rule, lastRotation(s)}, err
}

type deleteStaticRequest struct {
	Name  string      `path:"name" doc:"name of the static role"`
	Force engine.Bool `json:"force" doc:"do not contact the directory, and abandon a rotation in progress"`
}

// deleteStatic first revokes the previous password, which would otherwise be forgotten.
func deleteStatic(c *engine.Call, q *deleteStaticRequest, name string, r *staticRole) error {
	if r == nil {
		return nil
	}
	s, err := statics.State(c, name)
	switch {
	case err != nil:
		return err
	case bool(q.Force):
	case s.Next != nil:
		return engine.Invalid("a rotation is in progress, and the password would be lost: try again later, or with force=true")
	case s.Previous != nil:
		to, err := newTarget(c, name, r, s)
		if err != nil {
			return err
		}
		revoke, err := to.Revoke(c, *s.Previous, s.Current)
		if err != nil {
			return err
		}
		c.Before(revoke)
	}
	return statics.Delete(c, name, r.Entries...)
}

type passwordResponse struct {
	account
	Password     engine.Secret   `json:"password" secret:"true"`
	LastPassword engine.Secret   `json:"last_password" secret:"true" doc:"the password before this one; with two accounts, that of last_username"`
	LastName     string          `json:"last_username,omitempty"`
	Rotated      time.Time       `json:"last_vault_rotation"`
	Period       engine.Duration `json:"rotation_period"`
	TTL          int64           `json:"ttl" doc:"seconds until the next rotation"`
}

func readPassword(c *engine.Call, q *staticrole.Name) (*passwordResponse, error) {
	r, s, err := statics.Read(c, q.Name)
	if err != nil {
		return nil, err
	}
	out := &passwordResponse{account: s.Current.account, Password: s.Current.Password, Rotated: lastRotation(s), Period: r.Period,
		TTL: staticrole.SecondsUntil(c, s.Begins())}
	if s.Last != nil {
		out.LastPassword = s.Last.Password
		if r.alternate() {
			out.LastName = s.Last.Name
		}
	}
	if out.Password == "" {
		c.Warn("The password is unknown until the first rotation, because the role was created with skip_import_rotation.")
	}
	return out, nil
}

// target is the rotation.Target of a static role.
type target struct {
	directory *config
	role      *staticRole
	state     *state
}

func newTarget(c *engine.Call, _ string, r *staticRole, s *state) (rotation.Target[credential], error) {
	f, err := needConfig(c)
	return target{f, r, s}, err
}

func (t target) policy(c *engine.Call) (*password.Policy, error) {
	return rotation.PasswordPolicy(c, t.directory.PasswordPolicy)
}

func (t target) Generate(c *engine.Call, current *credential) (credential, error) {
	policy, err := t.policy(c)
	if err != nil {
		return credential{}, err
	}
	drawn, err := t.state.History.Draw(c, policy)
	next := credential{t.role.account, engine.Secret(drawn.Expose())}
	if t.role.alternate() && current != nil && current.account == next.account {
		next.account = t.role.second()
	}
	return next, err
}

func (t target) Outdated(c *engine.Call, next credential) (bool, error) {
	policy, err := t.policy(c)
	return err == nil && !policy.Satisfied(next.Password.Bytes()), err
}

// onEntry searches the entry for each step, because it may have been moved.
func (t target) onEntry(a account, do func(s *session, dn string) error) rotation.Act {
	return func(ctx context.Context) error {
		return t.directory.connect(ctx, func(s *session) error {
			entry, err := s.find(a)
			if err != nil {
				return err
			}
			return do(s, entry.DN)
		})
	}
}

func (t target) Install(_ *engine.Call, _ *credential, next credential) (rotation.Act, error) {
	return t.onEntry(next.account, func(s *session, dn string) error { return s.setPassword(dn, next.Password) }), nil
}

func (t target) Verify(_ *engine.Call, next credential) (rotation.Act, error) {
	return t.onEntry(next.account, func(s *session, dn string) error {
		return rejected("binding with the new password, which fails if the account is disabled or locked", s.conn.Bind(dn, string(next.Password)))
	}), nil
}

func (t target) Promoted(*engine.Call, credential) error {
	t.state.Last = t.state.Current
	return nil
}

// Revoke gives the previous account a random password that is not stored.
func (t target) Revoke(c *engine.Call, previous credential, _ *credential) (rotation.Act, error) {
	policy, err := t.policy(c)
	if err != nil {
		return nil, err
	}
	random, err := policy.Generate(c.Rand)
	if err != nil {
		return nil, err
	}
	return t.Install(c, nil, credential{previous.account, engine.Secret(random.Expose())})
}

// Reactivate implements rotation.Reversible.
func (t target) Reactivate(c *engine.Call, old, _ credential) (rotation.Act, error) {
	return t.Install(c, nil, old)
}

func (t target) Overlaps() bool { return t.role.alternate() }

func (t target) Terms(*engine.Call) (string, error) {
	terms, err := engine.MarshalJSON([]any{t.directory, t.role})
	return string(terms), err
}
