package pki

import (
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
)

// The states of ACME objects.
const (
	statusPending     = "pending"
	statusProcessing  = "processing"
	statusReady       = "ready"
	statusValid       = "valid"
	statusInvalid     = "invalid"
	statusExpired     = "expired"
	statusDeactivated = "deactivated"
	statusRevoked     = "revoked"
)

type account struct {
	ID        string       `json:"id"`
	Directory string       `json:"directory"`
	Key       []byte       `json:"key"` // public, in PKIX
	Status    string       `json:"status"`
	Contact   []string     `json:"contact,omitempty"`
	Created   time.Time    `json:"created"`
	Owner     string       `json:"owner"`
	Bound     bool         `json:"bound,omitempty"` // it registered with external account binding
	Issuers   origin.Chain `json:"issuers,omitempty"`
}

func accountPath(id string) engine.Path { return engine.Path{"acme", "account", id} }

func (a *account) put(tx engine.Tx) error { return engine.PutJSON(tx, accountPath(a.ID), a) }

func (a *account) publicKey() (crypto.PublicKey, error) {
	key, err := x509.ParsePKIXPublicKey(a.Key)
	if err != nil {
		return nil, fmt.Errorf("reading the key of an ACME account: %w", err)
	}
	return key, nil
}

var (
	errNoAccount = newProblem("accountDoesNotExist", "there is no such account at this directory: register again")
	errNeedsEAB  = newProblem("externalAccountRequired", "this CA requires external account binding: get a key with 'conclave pki acme eab'")
)

func (d *directory) checkAccount(a *account) error {
	switch {
	case a.Status != statusValid:
		return newProblem("unauthorized", "the account is %s", a.Status)
	case d.config.EABPolicy == eabAlways && !a.Bound:
		return errNeedsEAB
	}
	return nil
}

// keyPath is the record with the id of the account that has or had a key.
func (d *directory) keyPath(key crypto.PublicKey) (engine.Path, error) {
	print, err := thumbprint(key)
	return engine.Path{"acme", "key", strings.ReplaceAll(d.path, "/", " ") + print}, err
}

// accountWith returns the account whose current key this is; nil: there is none.
func (d *directory) accountWith(key crypto.PublicKey) (*account, error) {
	path, err := d.keyPath(key)
	if err != nil {
		return nil, err
	}
	id, err := load[string](d.c, path...)
	if err != nil || id == nil {
		return nil, err
	}
	a, err := load[account](d.c, accountPath(*id)...)
	if err != nil || a == nil {
		return nil, err
	}
	if current, err := a.publicKey(); err != nil || !sameKey(current, key) {
		return nil, err
	}
	return a, nil
}

// storeWithKey stages an account with a new key.
func (d *directory) storeWithKey(a *account, key crypto.PublicKey) error {
	path, err := d.keyPath(key)
	if err != nil {
		return err
	}
	if a.Key, err = x509.MarshalPKIXPublicKey(key); err != nil {
		return fmt.Errorf("encoding a public key: %w", err)
	}
	if err := engine.PutJSON(d.c, path, a.ID); err != nil {
		return err
	}
	return a.put(d.c)
}

func (d *directory) accountURL(a *account) string { return d.url + "account/" + a.ID }

func (d *directory) accountResponse(status int, a *account) (*engine.Raw, error) {
	return jsonResponse(status, d.accountURL(a), struct {
		Status  string   `json:"status"`
		Contact []string `json:"contact,omitempty"`
		Orders  string   `json:"orders"`
	}{a.Status, a.Contact, d.url + "orders"})
}

const maxContacts = 8

func checkContacts(contacts []string) error {
	if len(contacts) > maxContacts {
		return newProblem("invalidContact", "an account can have at most %d contacts", maxContacts)
	}
	for _, contact := range contacts {
		address, isMail := strings.CutPrefix(contact, "mailto:")
		if !isMail {
			return newProblem("unsupportedContact", "a contact must be a mailto: URL")
		}
		if ascii, ok := asciiName(address); !ok || !strings.Contains(ascii, "@") || !validName(ascii) {
			return newProblem("invalidContact", "a contact must have one e-mail address")
		}
	}
	return nil
}

func (s *signedRequest) newAccount() (*engine.Raw, error) {
	var q struct {
		Contact      []string      `json:"contact"`
		OnlyExisting bool          `json:"onlyReturnExisting"`
		Binding      *flattenedJWS `json:"externalAccountBinding"`
	}
	if s.account != nil {
		return nil, malformed("this request must have jwk, and no kid")
	}
	if err := s.decode(&q); err != nil {
		return nil, err
	}
	a, err := s.accountWith(s.key)
	switch {
	case err != nil:
		return nil, err
	case a != nil:
		if err := s.checkAccount(a); err != nil {
			return nil, err
		}
		return s.accountResponse(http.StatusOK, a)
	case q.OnlyExisting:
		return nil, errNoAccount
	case q.Binding == nil && s.config.EABPolicy != eabOptional:
		return nil, errNeedsEAB
	}
	if err := checkContacts(q.Contact); err != nil {
		return nil, err
	}
	a = &account{Directory: s.path, Status: statusValid, Contact: q.Contact, Created: wall(s.c), Bound: q.Binding != nil}
	if a.ID, err = newID(s.c); err != nil {
		return nil, err
	}
	if a.Bound {
		err = s.bind(a, q.Binding)
	} else {
		err = countAgainst(s.c, "new accounts from this address", auth.Host(s.c.Caller.Address), s.config.MaxAccounts)
	}
	if err != nil {
		return nil, err
	}
	a.Owner = cmp.Or(a.Owner, "acme-"+a.ID)
	if err := s.storeWithKey(a, s.key); err != nil {
		return nil, err
	}
	a.auditChanged(s.c, "registered")
	return s.accountResponse(http.StatusCreated, a)
}

// bind verifies an external account binding and uses its key up. The account then belongs to the key's creator.
func (s *signedRequest) bind(a *account, binding *flattenedJWS) error {
	jws, header, err := binding.parse(s.requestURL, eabAlgorithms)
	if err != nil {
		return err
	}
	k, err := loadByID[eabKey](s.c, eabPath, header.KeyID)
	if err != nil {
		return err
	}
	rejected := newProblem("unauthorized", "the key for external account binding is wrong, used, or for another directory: create a new one")
	if k == nil || k.Key == nil || k.Directory != s.path {
		return rejected
	}
	payload, err := jws.Verify(k.Key)
	if err != nil {
		return rejected
	}
	var bound jose.JSONWebKey
	if json.Unmarshal(payload, &bound) != nil || !sameKey(s.key, bound.Key) {
		return malformed("the external account binding is for another account key")
	}
	a.Owner, a.Issuers = k.Creator, k.Issuers
	return k.spend(s.c)
}

// countAgainst counts an event against a limit for each hour of the clock.
func countAgainst(c *engine.Call, what, who string, limit engine.Int) error {
	now := wall(c)
	hour := now.Truncate(time.Hour)
	path := engine.Path{"acme", "count", fmt.Sprint(hour.Unix(), " ", strings.ReplaceAll(who, "/", " "))}
	var count engine.Int
	if _, err := engine.GetJSON(c, path, &count); err != nil {
		return err
	}
	if count >= limit {
		p := newProblem("rateLimited", "the limit of %d %s in an hour is reached: retry later, or raise it in the mount's config/acme", limit, what)
		p.header = http.Header{"Retry-After": {seconds(hour.Add(time.Hour).Sub(now))}}
		return p
	}
	value, err := engine.EncodeRecord(c, count+1)
	if err != nil {
		return err
	}
	return c.PutExpiring(path, value, time.Hour)
}

func seconds(d time.Duration) string { return strconv.Itoa(int(d / time.Second)) }

func (s *signedRequest) updateAccount(id string) (*engine.Raw, error) {
	if id != s.account.ID {
		return nil, newProblem("unauthorized", "the request is signed by another account")
	}
	if len(s.payload) == 0 {
		return s.accountResponse(http.StatusOK, s.account)
	}
	var q struct {
		Contact []string `json:"contact"`
		Status  string   `json:"status"`
	}
	if err := s.decode(&q); err != nil {
		return nil, err
	}
	if err := checkContacts(q.Contact); err != nil {
		return nil, err
	}
	if q.Contact != nil {
		s.account.Contact = q.Contact
	}
	if q.Status == statusDeactivated {
		s.account.Status = q.Status
	}
	s.account.auditChanged(s.c, "updated")
	if err := s.account.put(s.c); err != nil {
		return nil, err
	}
	return s.accountResponse(http.StatusOK, s.account)
}

// changeKey implements RFC 8555, 7.3.5.
func (s *signedRequest) changeKey() (*engine.Raw, error) {
	var inner flattenedJWS
	if err := s.decode(&inner); err != nil {
		return nil, err
	}
	jws, header, err := inner.parse(s.requestURL, accountAlgorithms)
	if err != nil {
		return nil, err
	}
	payload, err := verifyWithOwnKey(jws, header)
	if err != nil {
		return nil, err
	}
	var q struct {
		Account string          `json:"account"`
		OldKey  jose.JSONWebKey `json:"oldKey"`
	}
	if json.Unmarshal(payload, &q) != nil || q.Account != s.accountURL(s.account) || !sameKey(s.key, q.OldKey.Key) {
		return nil, malformed("the inner JWS must name this account and its current key")
	}
	other, err := s.accountWith(header.JSONWebKey.Key)
	if err != nil {
		return nil, err
	}
	if other != nil {
		return nil, &problem{Status: http.StatusConflict, Type: "malformed", Detail: "an account has the new key already",
			header: http.Header{"Location": {s.accountURL(other)}}}
	}
	s.account.auditChanged(s.c, "new key")
	if err := s.storeWithKey(s.account, header.JSONWebKey.Key); err != nil {
		return nil, err
	}
	return s.accountResponse(http.StatusOK, s.account)
}
