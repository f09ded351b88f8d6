package database

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/staticrole"
	"github.com/conclave-secrets/conclave/rotation"
)

// A static role rotates the password of an existing user.

// Overlap is how the old credential of a static role stays valid after a rotation.
type Overlap string

const (
	// overlapNone replaces the user's password: the old one stops working before any client has the new one.
	overlapNone Overlap = "none"
	// overlapAccounts alternates between two users.
	overlapAccounts Overlap = "accounts"
	// overlapPasswords gives the user two valid passwords.
	overlapPasswords Overlap = "passwords"
)

// staticRole is the record of a static role.
type staticRole struct {
	Config     string     `json:"db_name"`
	Username   string     `json:"username"`
	Second     string     `json:"second_username"`
	Overlap    Overlap    `json:"overlap"`
	Statements Statements `json:"rotation_statements"`
	rotation.Rule
}

// account is a credential of a static role. The password is empty if it is unknown and not needed.
type account struct {
	Name     string        `json:"name"`
	Password engine.Secret `json:"password"`
}

type staticState = staticrole.State[account]

var statics = engine.Records[staticRole]{What: "static role", Path: "static-roles", Dir: "static-role"}

// statics returns the rotations of the static roles.
func (b *Backend) statics() staticrole.Roles[staticRole, account] {
	return staticrole.Roles[staticRole, account]{
		Records: statics, Creds: credentialDir, Config: configDir, Field: fieldPassword,
		ConfigOf: func(r *staticRole) string { return r.Config },
		Secret:   func(a account) engine.Secret { return a.Password },
		Rule:     func(r *staticRole) rotation.Rule { return r.Rule },
		Target: func(c *engine.Call, name string, r *staticRole, s *staticState) (rotation.Target[account], error) {
			return b.target(c, name, r, s)
		},
	}
}

// writeStaticRequest has the fields to change; nil: not sent.
type writeStaticRequest struct {
	roleName
	Config     *engine.Text `json:"db_name" doc:"config of the database"`
	Username   *engine.Text `json:"username" doc:"existing user whose password is rotated"`
	Second     *engine.Text `json:"second_username" doc:"user that alternates with the first; required for overlap=accounts"`
	Overlap    *engine.Text `json:"overlap" doc:"how the old credential stays valid after a rotation: accounts (two users alternate), passwords (the user has two, if the database supports that), or none; the default is accounts if second_username is set, otherwise none"`
	Statements *Statements  `json:"rotation_statements" doc:"statements that change a password, with {{name}} and {{password}}; empty: the default"`
	rotation.Changes
	Credential *engine.Text `json:"credential_type" doc:"only password is supported"`
	Password   *engine.Text `json:"password" secret:"true" doc:"password that the user has now, for skip_import_rotation; never shown"`
	Skip       engine.Bool  `json:"skip_import_rotation" doc:"keep the password that the user has until the first rotation is due"`
}

func (q *writeStaticRequest) apply(r *staticRole) error {
	for to, from := range map[*string]*engine.Text{&r.Config: q.Config, &r.Username: q.Username, &r.Second: q.Second, (*string)(&r.Overlap): q.Overlap} {
		if from != nil {
			*to = string(*from)
		}
	}
	engine.Set(&r.Statements, q.Statements)
	if r.Overlap == "" {
		r.Overlap = overlapNone
		if r.Second != "" {
			r.Overlap = overlapAccounts
		}
	}
	if r.Overlap == overlapNone && q.NeedsOverlap() {
		return &engine.InvalidError{Why: "with overlap=none the old password stops working immediately: " +
			"omit grace_period and wait_for_readers, or choose another overlap"}
	}
	q.Changes.Apply(&r.Rule, r.Overlap != overlapNone)
	if q.Credential != nil && *q.Credential != "password" && *q.Credential != "" {
		return engine.Invalid("credential_type must be password")
	}
	return r.check()
}

// users returns the users whose passwords the role rotates.
func (r *staticRole) users() []string {
	if r.Second == "" {
		return []string{r.Username}
	}
	return []string{r.Username, r.Second}
}

// usersPath is the directory of those users of a config that belong to static roles.
func usersPath(config string) engine.Path { return engine.Path{"static-user", config} }

// ownerPath is the path of the record that names a user's static role. A user belongs to only one role, because two would
// invalidate each other's passwords.
func (r *staticRole) ownerPath(c *engine.Call, user string) (engine.Path, error) {
	hash, err := c.Hash("user " + r.Config + "/" + user)
	return append(usersPath(r.Config), hash), err
}

// unused returns an error if static roles use a config, because without it their passwords could not be
// rotated.
func unused(c *engine.Call, config string) error {
	users, _, err := c.Records(usersPath(config), "", 1)
	if err == nil && len(users) > 0 {
		err = &engine.InvalidError{Why: "static roles use the config: delete them first"}
	}
	return err
}

// own records that the users belong to the role, and rejects users of another role. The records are guarded, so
// this holds across nodes, too.
func (r *staticRole) own(c *engine.Call, name string) error {
	for _, user := range r.users() {
		at, err := r.ownerPath(c, user)
		if err != nil {
			return err
		}
		var owner string
		found, err := engine.GetJSON(c, at, &owner)
		if err != nil {
			return err
		}
		if found && owner != name {
			return &engine.InvalidError{Why: "another static role rotates the password of the user in username or second_username: " +
				"use that role, or delete it first"}
		}
		if !found {
			err = engine.PutJSON(c, at, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// disown removes these records.
func (r *staticRole) disown(c *engine.Call) error {
	for _, user := range r.users() {
		at, err := r.ownerPath(c, user)
		if err != nil {
			return err
		}
		if err := c.DeleteRecord(at); err != nil {
			return err
		}
	}
	return nil
}

func (r *staticRole) check() error {
	refuse := func(why string) error { return &engine.InvalidError{Why: why} }
	switch {
	case r.Username == "":
		return refuse("username is missing")
	case !Quotable(r.Username) || !Quotable(r.Second):
		return refuse("a user name must be printable ASCII without quotes, backslashes and dollar signs")
	case r.Overlap == overlapAccounts && (r.Second == "" || r.Second == r.Username):
		return refuse("overlap=accounts alternates between two users: name the other in second_username")
	case r.Overlap != overlapAccounts && r.Second != "":
		return refuse("second_username is for overlap=accounts")
	case r.Overlap != overlapAccounts && r.Overlap != overlapPasswords && r.Overlap != overlapNone:
		return refuse("overlap must be accounts, passwords or none")
	}
	return engine.CheckName("config in db_name", r.Config)
}

func (b *Backend) staticRoutes() []engine.Route {
	return append(statics.Routes(
		engine.OnRead(statics, "Read a static role", b.showStatic),
		engine.OnWrite(statics, "Create a static role for an existing user, or update it", b.updateStatic),
		engine.OnDelete(statics, "Remove a static role; its user stays, with the password that it has", b.releaseStatic)),
		append(b.statics().Routes(),
			engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "static-creds/{name}", Summary: "Read the password of a static role"},
				b.readStaticCredential))...)
}

func (b *Backend) showStatic(c *engine.Call, name string, r *staticRole) (*staticResponse, error) {
	s, err := b.statics().State(c, name)
	return &staticResponse{*r, "password", s.Since}, err
}

type staticResponse struct {
	staticRole
	Credential string    `json:"credential_type"`
	Rotated    time.Time `json:"last_vault_rotation,omitzero"`
}

// updateStatic rotates the password of a new role immediately, so that only Conclave knows it from then on.
func (b *Backend) updateStatic(c *engine.Call, q *writeStaticRequest, name string, before *staticRole) (*staticRole, error) {
	r := &staticRole{}
	if before != nil {
		*r = *before
	}
	if c.Continued { // the role is stored already
		if before == nil { // and deleted meanwhile
			return nil, nil
		}
		r.warn(c)
		return nil, b.statics().Continue(c, name)
	}
	if err := q.apply(r); err != nil {
		return nil, err
	}
	if err := r.Check(c.Now()); err != nil {
		return nil, err
	}
	p, err := b.pluginOf(c, r.Config) // without a config the role is rejected below
	if err == nil {
		err = checkStatements(p, "rotation_statements", r.Statements)
	}
	if err != nil {
		return nil, err
	}
	if before != nil && (r.Username != before.Username || r.Second != before.Second || r.Config != before.Config || r.Overlap != before.Overlap) {
		return nil, &engine.InvalidError{Why: "db_name, username, second_username and overlap of a static role cannot be changed: " +
			"delete it and create it again"}
	}
	r.warn(c)
	if err := r.own(c, name); err != nil {
		return nil, err
	}
	if before == nil {
		return r, b.importUser(c, q, r, &staticState{})
	}
	return r, b.statics().Update(c, name, r)
}

// warn warns about a role without overlap. Every run of the handler does so, because only the last run's response is sent.
func (r *staticRole) warn(c *engine.Call) {
	if r.Overlap == overlapNone {
		c.Warn("Passwords are replaced in place: at each rotation the old one stops working before readers have the new one. " +
			"overlap=accounts, or passwords, keeps both valid for a while.")
	}
}

// importUser begins the first rotation of a new role, or takes over the password that the user has.
func (b *Backend) importUser(c *engine.Call, q *writeStaticRequest, r *staticRole, s *staticState) error {
	to, err := b.target(c, q.Name, r, s)
	if err != nil {
		return err
	}
	// Write the config, too: if someone deletes it at the same time, one of the two requests conflicts and is
	// run again.
	if err := configs.Put(c, r.Config, to.by); err != nil {
		return err
	}
	c.Before(to.exist)
	if err := r.beginFirst(c, s); err != nil {
		return err
	}
	if !q.Skip {
		c.Again()
		c.Wake(b.statics().Step(q.Name, r, rotation.Resume))
		return b.statics().Save(c, q.Name, s)
	}
	if q.Password == nil {
		return engine.Invalid("skip_import_rotation keeps the password that the user has: send it as password")
	}
	s.Current, s.Since = &account{r.Username, engine.Secret(*q.Password)}, c.Now()
	if s.Due, err = r.Next(s.Since, s.Since, c.Rand); err != nil {
		return err
	}
	act, err := to.Verify(c, *s.Current)
	if err != nil {
		return err
	}
	c.Before(act)
	c.Wake(b.statics().Step(q.Name, r, 0)) // for the second user
	c.Wake(b.statics().Step(q.Name, r, s.Due.Sub(s.Since)))
	return b.statics().Save(c, q.Name, s)
}

// beginFirst makes the first rotation due. If there is a second user, that one gets a new password, too, because others may
// know the one that it has.
func (r *staticRole) beginFirst(c *engine.Call, s *staticState) error {
	if err := s.Begin(c.Now(), false); err != nil {
		return err
	}
	if r.Overlap == overlapAccounts {
		s.Previous = &account{Name: r.Second}
	}
	return nil
}

// staticCredential is the response for a static role. Vault has the fields up to ttl.
type staticCredential struct {
	Username string              `json:"username"`
	Password engine.Secret       `json:"password" secret:"true"`
	Rotated  time.Time           `json:"last_vault_rotation,omitzero" doc:"when the password was last rotated"`
	Period   engine.Duration     `json:"rotation_period,omitempty"`
	Schedule string              `json:"rotation_schedule,omitempty"`
	Window   engine.Duration     `json:"rotation_window,omitempty"`
	TTL      int64               `json:"ttl" doc:"seconds until the next rotation"`
	Next     time.Time           `json:"next_rotation,omitzero"`
	Previous *previousCredential `json:"previous,omitempty"`
}

// previousCredential is valid beside the current one, for TTL seconds.
type previousCredential struct {
	Username string        `json:"username"`
	Password engine.Secret `json:"password" secret:"true"`
	TTL      int64         `json:"ttl"`
}

func (b *Backend) readStaticCredential(c *engine.Call, q *roleName) (*staticCredential, error) {
	r, s, err := b.statics().Read(c, q.Name)
	if err != nil {
		return nil, err
	}
	out := &staticCredential{Username: s.Current.Name, Password: s.Current.Password, Rotated: s.Since, Period: r.Period,
		Schedule: r.Schedule, Window: r.Window, TTL: staticrole.SecondsUntil(c, s.Begins()), Next: s.Begins()}
	if p := s.Previous; p != nil && p.Password != "" {
		out.Previous = &previousCredential{p.Name, p.Password, staticrole.SecondsUntil(c, s.Until)}
	}
	return out, nil
}

type deleteStaticRequest struct {
	roleName
	Force engine.Bool `json:"force" doc:"do not contact the database, because it is gone or its users are managed elsewhere"`
}

// releaseStatic first revokes the previous credential, which would otherwise be forgotten. It fails during a rotation, because
// the user's password would then be lost.
func (b *Backend) releaseStatic(c *engine.Call, q *deleteStaticRequest, name string, r *staticRole) error {
	if r == nil {
		return nil
	}
	s, err := b.statics().State(c, name)
	if err != nil {
		return err
	}
	switch {
	case bool(q.Force):
	case s.Next != nil:
		return engine.Invalid("a rotation is in progress, and the password would be lost: try again later, or with force=true")
	case s.Previous != nil:
		to, err := b.target(c, name, r, s)
		if err != nil {
			return err
		}
		act, err := to.Revoke(c, *s.Previous, s.Current)
		if err != nil {
			return err
		}
		c.Before(act)
		s.WarnOfUse(c)
	}
	if err := r.disown(c); err != nil {
		return err
	}
	return b.statics().Delete(c, name)
}
