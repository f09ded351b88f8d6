package manifest

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// A Credential is one kind of credential that a feature issues, stores or lets someone read. The values of the four enumerations
// are phrases for the manual.
type Credential struct {
	// Name is singular. Reports have it, and so do the credentials that a Lister or a Signer visits.
	Name issued.Kind
	// Routes are the patterns of Manifest.Routes that issue or return it.
	Routes []string

	Cause      Cause
	Expiry     Expiry
	Revocation Revocation
	Storage    Storage
	// Advice says what to do about one that still works after a leak. It is required unless the cluster can do that.
	Advice string

	// Values, if set, has scans match the stored ones. Rotate is the path that replaces a match, if there is one.
	Values Values
	Rotate string
	// Items, if set, is the Inventory of a backend that has no other.
	Items *Items
	// Account, if set, returns the user name that a lease has created, from its engine.Intent.Undo. An incident then recognizes the
	// lease's credential in a secret.
	Account func(undo []byte) string
	// Referable has the fields that a project's variable can refer to. Each of Routes must then be a directory of roles, whose read
	// returns those fields as text, and neither issues anything nor calls an external system.
	Referable []string
}

// A Cause says how the cluster knows who is behind each credential.
type Cause string

const (
	Personal   Cause = "its requester; a suspension covers it"
	Service    Cause = "its requester; a suspension lists it, and an incident covers it"
	Reader     Cause = "its readers; an incident covers it"
	Disclosure Cause = "its readers; a suspension and an incident list it"
	Unrecorded Cause = "only in the audit log"
)

// An Expiry says when a credential stops working by itself.
type Expiry string

const (
	NoExpiry    Expiry = "never, unless its provider sets a limit"
	AfterTTL    Expiry = "after its TTL"
	WithLease   Expiry = "with its lease"
	Inventoried Expiry = "at a date that the expiry inventory tracks"
)

// A Revocation says how a credential is made useless.
type Revocation string

const (
	ByCore     Revocation = "revoked with its token"
	ByLease    Revocation = "revoked with its lease"
	ByMount    Revocation = "revoked by its mount"
	ByStopping Revocation = "stopped until it is written again"
	ByRotation Revocation = "rotated"
	ByHand     Revocation = "replaced or revoked manually"
	// Impossible credentials are listed until they expire. The backend calls issued.Irrevocable for each.
	Impossible Revocation = "cannot be revoked"
)

// Storage says whether the cluster has the secret part of a credential.
type Storage string

const (
	NotStored Storage = "not stored, or only as a hash"
	Matched   Storage = "stored, and matched by scans"
	Unmatched Storage = "stored, but not matched by scans"
)

// LoginToken declares the tokens that routes issue.
func LoginToken(routes ...string) Credential {
	return Credential{Name: issued.Token, Routes: routes, Cause: Personal, Expiry: AfterTTL, Revocation: ByCore, Storage: NotStored}
}

// Leased declares dynamic credentials.
func Leased(name issued.Kind, routes ...string) Credential {
	return Credential{Name: name, Routes: routes, Cause: Personal, Expiry: WithLease, Revocation: ByLease, Storage: NotStored}
}

// Rotated declares the credentials of static roles.
func Rotated(name issued.Kind, routes ...string) Credential {
	return Credential{Name: name, Routes: routes, Cause: Reader, Expiry: NoExpiry, Revocation: ByRotation, Storage: Matched}
}

// Irrevocable declares credentials that stay valid until they expire.
func Irrevocable(name issued.Kind, advice string, routes ...string) Credential {
	return Credential{Name: name, Routes: routes, Cause: Personal, Expiry: AfterTTL, Revocation: Impossible, Storage: NotStored, Advice: advice}
}

// Configured declares a credential that the cluster uses itself. With nil as values, scans do not match it.
func Configured(name issued.Kind, advice string, values Values, routes ...string) Credential {
	c := Credential{Name: name, Routes: routes, Cause: Unrecorded, Expiry: NoExpiry, Revocation: ByHand, Storage: Matched, Advice: advice, Values: values}
	if values == nil {
		c.Storage = Unmatched
	}
	return c
}

// Disclosed declares values that a feature of sys/ stores and shows. It calls revoke.NoteDisclosure for each response that has one.
func Disclosed(name issued.Kind, values Values) Credential {
	return Credential{Name: name, Cause: Disclosure, Expiry: NoExpiry, Revocation: ByHand, Storage: Matched, Values: values,
		Advice: "if it is a credential, replace it at the provider"}
}

// RotatedAt sets Rotate.
func (c Credential) RotatedAt(path string) Credential {
	c.Rotate = path
	return c
}

// WithAccount sets Account.
func (c Credential) WithAccount(of func(undo []byte) string) Credential {
	c.Account = of
	return c
}

// AccountOf returns the user name that a lease has created, or "" if it is unknown.
func (m *Manifest) AccountOf(undo []byte) string {
	if i := slices.IndexFunc(m.Credentials, func(c Credential) bool { return c.Account != nil }); i >= 0 {
		return m.Credentials[i].Account(undo)
	}
	return ""
}

// Reconfigure is the Advice for most Configured credentials.
const Reconfigure = "replace it at the provider, and write the new one"

// Credential returns the declaration with a name, or nil.
func (m *Manifest) Credential(name issued.Kind) *Credential {
	if i := slices.IndexFunc(m.Credentials, func(c Credential) bool { return c.Name == name }); i >= 0 {
		return &m.Credentials[i]
	}
	return nil
}

// Values visits stored credentials. path is where the API has their record in the mount.
type Values func(c *engine.Call, visit func(path, field, value string)) error

// Fields returns the Values in some JSON fields of a record, or of each record in a directory if path ends in a slash. Dots separate
// the names of nested fields. A record that is only a text counts as each field.
func Fields(record engine.Path, path string, fields ...string) Values {
	return func(c *engine.Call, visit func(path, field, value string)) error {
		if strings.HasSuffix(path, "/") {
			names, err := engine.RecordNames(c, record)
			for i := 0; err == nil && i < len(names); i++ {
				err = Fields(append(slices.Clip(record), names[i]), path+names[i], fields...)(c, visit)
			}
			return err
		}
		var whole any
		_, err := engine.GetJSON(c, record, &whole)
		for _, field := range fields {
			value := whole
			for name := range strings.SplitSeq(field, ".") {
				if object, ok := value.(map[string]any); ok {
					value = object[name]
				}
			}
			if text, ok := value.(string); ok {
				visit(path, field, text)
			}
		}
		return err
	}
}

// Items is an engine.Inventory of keys that routes return. An item's name is the path that reads it.
type Items struct {
	// Dirs are the beginnings of those paths, such as "backup/".
	Dirs []string
	// Describe returns the item at the rest of a path, or nil.
	Describe func(c *engine.Call, rest string) (*engine.Item, error)
}

func (all *Items) rest(path string) string {
	for _, dir := range all.Dirs {
		if rest, ok := strings.CutPrefix(path, dir); ok {
			return rest
		}
	}
	return ""
}

// ItemAt implements engine.Inventory.
func (all *Items) ItemAt(_ map[string]string, path string) string {
	if all.rest(path) == "" {
		return ""
	}
	return path
}

// ReadPath implements engine.Inventory.
func (*Items) ReadPath(_ map[string]string, name string) string { return name }

// Item implements engine.Inventory.
func (all *Items) Item(c *engine.Call, name string) (*engine.Item, error) {
	item, err := all.Describe(c, all.rest(name))
	if item != nil {
		item.Kind, item.Read = engine.KindStored, name
	}
	return item, err
}

// Exported returns the declaration that has Items, or nil. A new version of such an item leaves the leaked one valid.
func (m *Manifest) Exported() *Credential {
	if i := slices.IndexFunc(m.Credentials, func(c Credential) bool { return c.Items != nil }); i >= 0 {
		return &m.Credentials[i]
	}
	return nil
}
