package rights

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

var (
	rootAccess = policy.Compile(policy.Root())
	noAccess   = policy.Compile()
)

// AccessOf returns the ACL of a token: its own policies, plus those that its entity and groups currently have.
//
// Invariant: a scoped token may do only what its own policies allow, and nothing that it could not do if it were not scoped.
func (t *Tx) AccessOf(token *storev1.Token) (*policy.ACL, error) {
	person, err := t.People.Of(token.GetAlias())
	if err != nil {
		return nil, err
	}
	return t.AccessAs(token, person)
}

// AccessAs is AccessOf for a caller that has already looked up the token's Person in this transaction.
func (t *Tx) AccessAs(token *storev1.Token, person *people.Person) (*policy.ACL, error) {
	all, err := t.accessWithIdentity(token, person)
	if err != nil || !token.Scoped {
		return all, err
	}
	own, err := t.acl(token.Policies, templateData{token, person})
	if err != nil {
		return nil, err
	}
	return own.Within(all), nil
}

// accessWithIdentity returns the ACL of a token's own policies together with those of its identity.
func (t *Tx) accessWithIdentity(token *storev1.Token, person *people.Person) (*policy.ACL, error) {
	switch {
	case person != nil && person.Disabled:
		return noAccess, nil
	case person != nil && person.Partner != nil:
		if person.Partner.Over(t.Tx) {
			return noAccess, nil
		}
		return person.Partner.ACL(), nil
	case token.Root:
		return rootAccess, nil
	case person == nil:
		return t.acl(token.Policies, templateData{token: token})
	}
	return t.acl(Together(token.Policies, person.Policies), templateData{token, person})
}

// Together merges a token's policies with those of its identity.
func Together(own, more []string) []string {
	if len(more) == 0 {
		return own
	}
	names := slices.Concat(own, more)
	slices.Sort(names)
	return slices.Compact(names)
}

// AliasMetadata returns the metadata that the auth method attested at login.
func AliasMetadata(token *storev1.Token) map[string]string {
	if token.Alias.GetApart() {
		return token.Alias.Metadata
	}
	return token.Metadata
}

// TemplateValue returns the value of a template parameter for a token and its Person, which may be nil, or "" if there is none.
func TemplateValue(token *storev1.Token, person *people.Person, name string) string {
	if value, ok := (templateData{token, person}).value(name); ok {
		return value
	}
	return ""
}

// A templateData is the source of values for policy templates. Without a person, templates match nothing.
type templateData struct {
	token  *storev1.Token
	person *people.Person
}

// value returns the value of a template parameter.
func (b templateData) value(name string) (string, bool) {
	if b.person == nil {
		return "", false
	}
	if rest, ok := strings.CutPrefix(name, "identity.entity.aliases."); ok {
		accessor, field, _ := strings.Cut(rest, ".")
		return b.ofAlias(accessor, field)
	}
	if field, ok := strings.CutPrefix(name, "identity.entity."); ok {
		return fieldOf(&b.person.About, field)
	}
	for _, g := range b.person.Groups {
		for _, front := range []string{"identity.groups.ids." + g.ID + ".", "identity.groups.names." + g.Name + "."} {
			if field, ok := strings.CutPrefix(name, front); ok {
				if value, ok := fieldOf(&g.About, field); ok {
					return value, true
				}
			}
		}
	}
	return "", false
}

func fieldOf(a *people.About, field string) (string, bool) {
	switch field {
	case "id":
		return a.ID, true
	case "name":
		return a.Name, true
	}
	return under("metadata.", field, a.Metadata)
}

// ofAlias returns a field of an alias. Login metadata is available only for the alias that created the token, because only the
// token stores it.
func (b templateData) ofAlias(accessor, field string) (string, bool) {
	alias := b.person.AliasAt(accessor)
	switch {
	case alias == nil:
		return "", false
	case field == "id":
		return alias.ID, true
	case field == "name" && accessor == b.token.Alias.MountAccessor:
		return cmp.Or(alias.Spelling, b.token.Alias.Spelling, alias.Name), true
	case field == "name":
		return cmp.Or(alias.Spelling, alias.Name), true
	case strings.HasPrefix(field, "metadata.") && accessor == b.token.Alias.MountAccessor:
		return under("metadata.", field, AliasMetadata(b.token))
	}
	return under("custom_metadata.", field, alias.Custom)
}

func under(front, field string, values map[string]string) (string, bool) {
	key, ok := strings.CutPrefix(field, front)
	value, there := values[key]
	return value, ok && there
}
