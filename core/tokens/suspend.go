package tokens

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A user who is offboarded may have logins at several mounts, such as a password and SSO. Suspending their name denies all of
// them, and revokes their tokens. Token creation reads and guards the name's suspension record. So every token for the name is
// either denied or older than that record, and a view that has the record also has the token.

// personOf returns the name by which an alias is suspended, or "".
func personOf(a *storev1.Alias) string {
	if role := a.GetMetadata()[people.RoleKey]; role != "" {
		return strings.ToLower(role)
	}
	return strings.ToLower(a.GetName())
}

// names returns each key that suspends the token's identity. Tx.meet must have been called on the token.
func (t *Token) names() []string {
	if t == nil || t.Alias == nil {
		return nil
	}
	return issuer.Keys(issuer.Of(nil, t.Token), t.Person.Entity)
}

// Off stores the suspended names.
type Off struct{ *txn.Tx }

// Since returns since when a name is suspended, or the zero time.
func (t Off) Since(name string) (time.Time, error) {
	return issuer.SuspendedSince(t.Tx, []string{strings.ToLower(name)})
}

// Any reports whether one of the names is suspended.
func (t Off) Any(names []string) (bool, error) {
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = strings.ToLower(name)
	}
	return issuer.Suspended(t.Tx, keys)
}

// mayLogIn denies a token to a suspended user or a disabled entity. The credential was correct, so the error may say why.
func mayLogIn(t *Tx, token *Token) error {
	refuse := func(text, why string) error {
		return &auth.CredentialError{Kind: auth.Denied, Text: text + ": ask an administrator", Why: why, Known: true}
	}
	if off, err := t.Off.Any(token.names()); err != nil {
		return err
	} else if off {
		if err := noteLeft(t, token); err != nil {
			return err
		}
		return refuse("this identity is suspended", "the name is switched off")
	}
	if token.Person != nil && token.Person.Disabled {
		return refuse("this entity is disabled", "the entity is disabled")
	}
	// Whoever types this address at the provider would get the permissions of the entity's other logins.
	if verified, known := issuer.Verified(token.Token); known && !verified && token.Person != nil && len(token.Person.Aliases) > 1 &&
		strings.EqualFold(token.Alias.Name, token.Email) {
		return refuse("the identity provider has not verified your e-mail address", "the address is unverified, and its entity has other logins")
	}
	return nil
}

// Add stages the suspension of a name.
func (t Off) Add(name string) error {
	if t.View.FeatureLevel() < levels.Made { // nodes of the first release do not read suspensions
		return txn.ErrEarlierRelease
	}
	return t.PutNamed(txn.SpaceOff, txn.TimestampOf(t.Now()), strings.ToLower(name))
}

// Remove stages lifting a suspension. Revoked tokens stay revoked. Batch tokens are not stored, so a record of the suspension's
// time remains; no token for that name was issued between then and now.
func (t Off) Remove(name string) error {
	name = strings.ToLower(name)
	key, err := t.Barrier.Blind(txn.SpaceOff, []string{name})
	if err != nil {
		return err
	}
	off, err := t.Row(key)
	if err != nil || off == nil {
		return err
	}
	if err := t.PutNamed(txn.SpaceEnded, timestamppb.New(off.Written.Time()), name); err != nil {
		return err
	}
	return t.DeleteNamed(txn.SpaceOff, name)
}

// Names lists the suspended names.
func (t Off) Names() ([]string, error) { return t.NamesIn(txn.SpaceOff) }

// errEnough stops a scan.
var errEnough = errors.New("enough were found")

// TokensOf finds up to limit tokens from logins with a name, including their descendants. They are not guarded.
func (t *Tx) TokensOf(name string, limit int) ([]*Token, error) {
	return Where(t, limit, func(token *Token) bool { return token.IsOf(name) })
}

// Where finds up to limit tokens for which wanted returns true. They are not guarded.
func Where(t *Tx, limit int, wanted func(*Token) bool) (found []*Token, err error) {
	err = Each(t, func(token *Token) error {
		if err := t.meet(token); err != nil || !wanted(token) {
			return err
		}
		if len(found) == limit {
			return errEnough
		}
		found = append(found, token)
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return found, err
}

// IsOf reports whether the token comes from a login with a name, or from another login of the same entity.
func (t *Token) IsOf(name string) bool { return slices.Contains(t.names(), strings.ToLower(name)) }

// LogName returns the token's name in the audit log: the display name, followed by the role for an AppRole login. All AppRole
// tokens have their mount's display name, which Vault's clients rely on.
func (t *Token) LogName() string {
	if role := t.Alias.GetMetadata()[people.RoleKey]; role != "" {
		return t.Name + "-" + role
	}
	return t.Name
}

// Bearer returns the display name of whoever has the token, for everything that says who did something. It is LoginName, except that
// all logins of one person have the same.
func (t *Token) Bearer(table *mounts.Table) string {
	if t.Person == nil {
		return t.LoginName(table)
	}
	return issuer.NameOf(table, t.Person.Entity, t.Alias.GetMountAccessor(), t.LoginName(table))
}

// CallerName returns the Bearer of the caller's token.
func (t *Tx) CallerName() (string, error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return "", err
	}
	return t.Who.Token.Bearer(table), nil
}

// LoginName returns the name under which the token's usage is recorded: its auth mount and its name there, such as userpass/ann or
// approle/web. An orphan counts as the login that created it, and a service credential without a login by its display name, such
// as token/root.
func (t *Token) LoginName(table *mounts.Table) string {
	if t.bearer.holdsFor(table) {
		return t.bearer.name
	}
	return t.formatBearer(table)
}

// A bearerName caches LoginName for one revision of the mount table, because an auth method may move.
type bearerName struct {
	table fsm.Revision
	name  string
}

func (b bearerName) holdsFor(table *mounts.Table) bool {
	return b.name != "" && b.table == table.Revision()
}

func (t *Token) formatBearer(table *mounts.Table) string {
	if t.Alias != nil {
		if m := table.ByAccessor(t.Alias.MountAccessor); m != nil {
			return strings.TrimPrefix(m.Path, mounts.AuthPrefix) + personOf(t.Alias)
		}
	} else if origin := issuer.Origin(t.Token); origin != nil && table.ByAccessor(origin.MountAccessor) != nil {
		return issuer.Display(table, origin)
	}
	return "token/" + strings.TrimPrefix(t.Name, "token-")
}

// LoginRole returns the role of the login that created the token, or "".
func (t *Token) LoginRole() string {
	if t.Alias == nil {
		return ""
	}
	return cmp.Or(t.Alias.Metadata[people.RoleKey], t.Metadata["role"], t.Metadata["cert_name"])
}
