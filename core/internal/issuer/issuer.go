// Package issuer records who caused a credential, and decides whether a revocation of that identity covers it.
//
// Invariant: each credential carries the chain of tokens that led to it. Revocations are records that no restore rolls back,
// and credentials are checked against them at use. So they also cover batch tokens, which are not stored, and secret ids that a
// snapshot brings back.
//
// Example: ann creates an orphan token, which creates a secret id, with which someone logs in. That login's chain is ann and the
// orphan. Both are marked as issuers of a service credential, so suspending ann lists the login, and an incident revokes it.
package issuer

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Chain has the issuers of a credential, the earliest first. Entries are shared and never changed.
type Chain = []*storev1.Issuer

// Recorded reports whether all members keep and check issuers.
func Recorded(t *txn.Tx) bool { return t.View.FeatureLevel() >= levels.Revocation }

// AllRecorded reports whether that includes TLS certificates, ACME accounts, connections and credentials that cannot be revoked.
func AllRecorded(t *txn.Tx) bool { return t.View.FeatureLevel() >= levels.Requesters }

// OfAuthor returns the chain of something that an author has set up. It counts as a service credential.
func OfAuthor(a *engine.Author) (Chain, error) {
	known := &storev1.Token{}
	if proto.Unmarshal(a.Known, known) != nil {
		return nil, errors.New("reading an author: the record is damaged")
	}
	chain := known.Issuers
	if len(chain) == 0 {
		chain = Chain{Of(nil, known)}
	}
	for _, i := range chain {
		if !i.Service {
			i.Service, i.At = true, chain[len(chain)-1].At
		}
	}
	return chain, nil
}

// Of describes a token as of its creation. For a token of an earlier release, role and e-mail address come from its metadata.
func Of(key fsm.Key, token *storev1.Token) *storev1.Issuer {
	i := &storev1.Issuer{Token: short(key), DisplayName: token.Name, At: token.CreatedAt.AsTime().UnixNano()}
	if token.Alias == nil {
		return i
	}
	vouched := rights.AliasMetadata(token)
	i.MountAccessor, i.Alias, i.AppRole = token.Alias.MountAccessor, token.Alias.Name, token.Alias.Metadata[people.RoleKey]
	i.LoginBy = cmp.Or(token.LoginBy, i.AppRole, vouched["role"], token.Metadata["role"], token.Metadata["cert_name"], vouched["username"])
	for _, address := range []string{token.Email, vouched["email"], vouched["mail"], vouched["upn"], vouched["preferred_username"]} {
		if strings.Contains(address, "@") && len(address) <= MaxEmailBytes {
			i.Email = strings.ToLower(address)
			break
		}
	}
	return i
}

// Origin returns the login whose permissions a child or orphan token carries, or nil. A service credential has none.
func Origin(token *storev1.Token) *storev1.Issuer {
	for _, i := range token.Issuers {
		if !i.Service && i.Alias != "" {
			return i
		}
	}
	return nil
}

// LogName is what the audit log calls an issuer, which may be nil.
func LogName(i *storev1.Issuer) string {
	if i.GetAppRole() != "" {
		return i.DisplayName + "-" + i.AppRole
	}
	return i.GetDisplayName()
}

// MaxEmailBytes is the limit of RFC 5321.
const MaxEmailBytes = 254

// maxChain bounds a chain, because a service that replaces its own credential extends it forever.
const maxChain = 8

// Extend returns the chain of a credential that a token issues now.
func Extend(t *txn.Tx, key fsm.Key, token *storev1.Token) Chain {
	self := Of(key, token)
	self.At = int64(t.View.Time())
	chain := append(slices.Clone(token.Issuers), self)
	if len(chain) <= maxChain {
		return chain
	}
	// The first half stays, so that issuing more tokens cannot hide the origin. Of the rest, an entry that adds no identity goes first.
	drop := maxChain / 2
	for n := len(chain) - 2; n >= maxChain/2; n-- {
		if chain[n].Alias == "" || slices.ContainsFunc(chain[n+1:], func(later *storev1.Issuer) bool { return SameLogin(later, chain[n]) }) {
			drop = n
		}
	}
	return slices.Delete(chain, drop, drop+1)
}

// SameLogin reports whether two issuers have the same alias, or are the same token without one.
func SameLogin(a, b *storev1.Issuer) bool {
	return a.MountAccessor == b.MountAccessor && a.Alias == b.Alias && (a.Alias != "" || slices.Equal(a.Token, b.Token))
}

// For marks a chain from Extend with the purpose of the new credential.
func For(t *txn.Tx, chain Chain, purpose issued.Purpose) Chain {
	for n, i := range chain {
		if purpose == issued.Service && !i.Service {
			chain[n] = txn.CloneMessage(i)
			chain[n].Service, chain[n].At = true, int64(t.View.Time())
		}
	}
	return chain
}

// Encode returns a chain in the form that backends store.
func Encode(chain Chain) (issued.Chain, error) {
	return proto.MarshalOptions{Deterministic: true}.Marshal(&storev1.Issuers{Issuers: chain})
}

// Decode reverses Encode.
func Decode(stored issued.Chain) (Chain, error) {
	if len(stored) == 0 {
		return nil, nil
	}
	var all storev1.Issuers
	if proto.Unmarshal(stored, &all) != nil {
		return nil, errors.New("reading the issuers of a credential: the record is damaged")
	}
	return all.Issuers, nil
}

// Person returns the user who currently has an issuer's alias, or nil if it has no alias.
func Person(t *people.Tx, i *storev1.Issuer) (*people.Person, error) {
	if i.Alias == "" {
		return nil, nil
	}
	alias := &storev1.Alias{MountAccessor: i.MountAccessor, Name: i.Alias}
	if i.AppRole != "" {
		alias.Metadata = map[string]string{people.RoleKey: i.AppRole}
	}
	return t.Of(alias)
}

// Verified reports whether the identity provider has verified the e-mail address of a login's token. known is false if it did not say.
func Verified(token *storev1.Token) (verified, known bool) {
	said := token.Metadata["email_verified"]
	// Addresses are compared in lower case, in which a few other letters, such as the Kelvin sign, become ASCII.
	resembles := strings.ContainsFunc(token.Email, func(r rune) bool { return r > unicode.MaxASCII && unicode.ToLower(r) <= unicode.MaxASCII })
	return said == "true" && token.Email != "" && !resembles, said != "" && token.Email != ""
}
