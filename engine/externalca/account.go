package externalca

import (
	"cmp"
	"context"
	"encoding/base64"
	"net/mail"
	"net/url"
	"slices"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// An account is registered at a CA. Its key never leaves the cluster.
type account struct {
	Directory string         `json:"directory_url" doc:"the CA's ACME directory"`
	Contacts  engine.Strings `json:"email_contacts" doc:"addresses for the CA's notices"`
	KeyType   string         `json:"key_type" doc:"of the account's key"`
	TrustedCA string         `json:"trusted_ca" doc:"CA certificates for the directory's TLS; empty: the system's"`
	URL       string         `json:"account_url" doc:"identifies the account at the CA, as in a CAA record"`
	Orders    string         `json:"orders_url,omitempty" doc:"where the CA lists the account's orders"`
	Key       engine.Secret  `json:"key,omitzero" secret:"true" doc:"never returned"`
}

var accounts = engine.Records[account]{What: "CA account", Path: "config/acme-account", Dir: "account"}

type accountWrite struct {
	Name      string          `path:"name" doc:"name of the CA account"`
	Directory *engine.Text    `json:"directory_url" doc:"the CA's ACME directory; it cannot change"`
	Contacts  *engine.Strings `json:"email_contacts" doc:"addresses for the CA's notices"`
	KeyType   *engine.Text    `json:"key_type" doc:"of the account's key: ec-256 (default), ec-384, rsa-2048 or rsa-4096; it cannot change"`
	TrustedCA *engine.Text    `json:"trusted_ca" limit:"1MiB" doc:"CA certificates for the directory's TLS, in PEM; default: the system's"`
	EABKeyID  engine.Text     `json:"eab_kid" doc:"key ID of an external account binding"`
	EABKey    engine.Text     `json:"eab_key" secret:"true" doc:"its key, in base64; it is used once and not stored"`
}

type named struct {
	Name string `path:"name" doc:"the name"`
}

func (b Backend) accountRoutes() []engine.Route {
	return accounts.Routes(
		engine.OnWrite(accounts, "Register an account at an ACME CA, which accepts its terms of service; or update the given fields", b.writeAccount),
		engine.OnDelete(accounts, "Remove an account and its key; the CA is not told", func(c *engine.Call, _ *named, name string, _ *account) error {
			return each(c, roles, func(user string, r *role) error {
				if r.Account == name {
					return engine.Invalid("the role %s uses this account: change or delete it first", user)
				}
				return nil
			})
		}))
}

func (b Backend) writeAccount(c *engine.Call, q *accountWrite, _ string, old *account) (*account, error) {
	a := *cmp.Or(old, &account{KeyType: defaultKeyType})
	engine.Set((*engine.Text)(&a.Directory), q.Directory)
	engine.Set((*engine.Text)(&a.KeyType), q.KeyType)
	engine.Set((*engine.Text)(&a.TrustedCA), q.TrustedCA)
	engine.Set(&a.Contacts, q.Contacts)
	// CAs hand out the key in either alphabet, with or without padding.
	mac := strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(strings.TrimSpace(textfile.Line(string(q.EABKey))))
	_, undecodable := base64.RawURLEncoding.DecodeString(mac)
	switch {
	case old != nil && (a.Directory != old.Directory || a.KeyType != old.KeyType):
		return nil, engine.Invalid("directory_url and key_type cannot change: create another account, and name it in the roles")
	case !isHTTPS(a.Directory):
		return nil, engine.Invalid("directory_url must have the form https://host/path")
	case a.TrustedCA != "" && (len(a.TrustedCA) > 64<<10 || certfile.Authorities([]byte(a.TrustedCA)) == nil):
		return nil, engine.Invalid("trusted_ca must be at most 64 KiB of PEM certificates")
	case len(a.Contacts) > 10 || slices.ContainsFunc(a.Contacts, func(s string) bool { return !isMailbox(s) }):
		return nil, engine.Invalid("email_contacts must be at most 10 addresses such as ops@example.com")
	case (q.EABKeyID == "") != (mac == "") || undecodable != nil || len(mac)+len(q.EABKeyID) > 2048:
		return nil, engine.Invalid("an external account binding needs both eab_kid and eab_key, the key in base64")
	}
	if err := checkKeyType("key_type", a.KeyType); err != nil || old != nil && slices.Equal(a.Contacts, old.Contacts) {
		return &a, err
	}
	registered, err := engine.Ask(c, registration{a, string(q.EABKeyID), engine.Secret(mac)}, b.cas.register)
	return &registered, err
}

func isHTTPS(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Scheme == "https" && u.Hostname() != "" && u.User == nil && len(text) <= 2048
}

func isMailbox(text string) bool {
	a, err := mail.ParseAddress(text)
	return err == nil && a.Address == text && len(text) <= 254
}

type registration struct {
	account  account
	eabKeyID string
	eabKey   engine.Secret
}

// register creates the account, or updates the contacts of one that exists.
func (all *cas) register(ctx context.Context, q registration) (_ account, err error) {
	a := q.account
	if a.Key == "" {
		if a.Key, err = generateKey(ctx, keyType(a.KeyType)); err != nil {
			return a, err
		}
	}
	err = all.withCA(ctx, a, func(ctx context.Context, ca *session) (err error) {
		for _, address := range a.Contacts {
			ca.account.Contact = append(ca.account.Contact, "mailto:"+address)
		}
		if a.URL != "" {
			_, err = ca.UpdateAccount(ctx, ca.account)
			return err
		}
		ca.account.TermsOfServiceAgreed = true
		if q.eabKeyID != "" {
			if err := ca.account.SetExternalAccountBinding(ctx, ca.Client, acme.EAB{KeyID: q.eabKeyID, MACKey: string(q.eabKey)}); err != nil {
				return err
			}
		}
		made, err := ca.NewAccount(ctx, ca.account)
		if a.URL, a.Orders = made.Location, made.Orders; err == nil && !isHTTPS(a.URL) {
			return caError("it did not return the account's URL")
		}
		return err
	})
	return a, err
}
