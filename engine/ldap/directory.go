package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/go-ldap/ldap/v3"

	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/tcpdial"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

const (
	system = "the directory"
	// failoverTimeout limits the time to connect when another server remains, because callers time out after a few seconds.
	failoverTimeout = 2 * time.Second
)

// A session is a connection on which the engine's account is bound.
type session struct {
	*config
	conn *wire.Conn
	// rotated means that the directory already has NextPass.
	rotated bool
}

// connect runs talk on the first server that responds. The order is fixed, so that a password is verified where it was set, and not on a
// replica that lags. Its errors are engine.OutsideErrors and engine.InvalidErrors.
func (f *config) connect(ctx context.Context, talk func(*session) error) error {
	all, err := f.addresses()
	if err != nil {
		return err
	}
	var reasons []string
	for i, u := range all {
		timeout := time.Duration(f.ConnectWithin)
		if i < len(all)-1 {
			timeout = min(timeout, failoverTimeout)
		}
		err = f.connectTo(ctx, u, timeout, talk)
		if err == nil || errors.As(err, new(*engine.OutsideError)) || errors.As(err, new(*engine.InvalidError)) {
			return err
		}
		reasons = append(reasons, fmt.Sprintf("server %d: %s", i+1, why(ctx, err)))
	}
	return &engine.OutsideError{System: system, Why: strings.Join(reasons, "; "), Cause: err}
}

func why(ctx context.Context, err error) string {
	switch {
	case errors.As(err, new(wire.Result)), errors.Is(err, wire.ErrMalformed):
		return err.Error()
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "its certificate does not match its host name, or is not signed by the CA in the field certificate"
	}
	return reach.Why(ctx, err)
}

func (f *config) connectTo(ctx context.Context, u *url.URL, timeout time.Duration, talk func(*session) error) error {
	secure, err := f.tls(u.Hostname())
	if err != nil {
		return err
	}
	dialer := reach.Dialer()
	dialer.Deadline = time.Now().Add(timeout)
	port := cmp.Or(u.Port(), map[string]string{"ldap": "389", "ldaps": "636"}[u.Scheme])
	raw, err := tcpdial.Connect(dialer, ctx, "tcp", net.JoinHostPort(u.Hostname(), port))
	if err != nil {
		return err
	}
	hangUp := func() { _ = raw.Close() } // all responses have been read by then, or are no longer needed
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	s := &session{config: f, conn: wire.New(raw)}
	if err = raw.SetDeadline(dialer.Deadline); err == nil && u.Scheme == "ldaps" {
		err = s.conn.Secure(ctx, secure)
	} else if err == nil && f.StartTLS {
		err = s.conn.StartTLS(ctx, secure)
	}
	if err == nil {
		err = s.bind()
	}
	if err == nil {
		err = raw.SetDeadline(time.Now().Add(time.Duration(f.AnswerWithin)))
	}
	if err != nil {
		return err
	}
	return talk(s)
}

func (s *session) bind() error {
	err := s.conn.Bind(s.bindName(), string(s.BindPass))
	if s.rotated = err == wire.InvalidCredentials && s.NextPass != ""; s.rotated {
		err = s.conn.Bind(s.bindName(), string(s.NextPass))
	}
	return rejected("binding as binddn", err)
}

// rejected turns the directory's rejection into an engine.OutsideError. It leaves the failures of a server, after which another is tried.
func rejected(doing string, err error) error {
	result, ok := errors.AsType[wire.Result](err)
	if !ok || result == ldap.LDAPResultBusy || result == ldap.LDAPResultUnavailable || result == wire.Referral {
		return err
	}
	reason := cmp.Or(map[wire.Result]string{
		wire.InsufficientAccess:  "binddn lacks the permission",
		wire.ConstraintViolation: "the directory's password policy forbids it: check password_policy, and the minimum password age",
		wire.Unwilling:           "it is unwilling to do that: Active Directory requires TLS, and a password that meets its policy",
	}[result], result.Error())
	return &engine.OutsideError{System: system, Why: doing + ": " + reason, Cause: err, Refused: true}
}

// An account is how a role names an entry: by DN if that is set, otherwise by a search for Name.
type account struct {
	Name string `json:"username"`
	DN   string `json:"dn"`
}

const (
	upnAttribute = "userPrincipalName"
	samAttribute = "sAMAccountName"
)

// findOne returns the one entry that a search matches. what names the fields that select it.
func (s *session) findOne(search wire.Search, what string) (wire.Entry, error) {
	search.Limit, search.Attributes = 1, []string{upnAttribute, samAttribute, "entryUUID", "objectGUID", "nsUniqueId"}
	found, err := s.conn.Search(search)
	switch {
	case err == wire.SizeLimitExceeded:
		return wire.Entry{}, &engine.OutsideError{System: system, Why: "several entries match " + what, Refused: true}
	case err == wire.NoSuchObject || err == wire.InvalidDN || err == nil && len(found) == 0:
		return wire.Entry{}, &engine.OutsideError{System: system, Why: "no entry matches " + what, Refused: true}
	case err != nil:
		return wire.Entry{}, rejected("searching", err)
	}
	return found[0], nil
}

func equals(attribute, value string) string { return "(" + attribute + "=" + wire.Escape(value) + ")" }

// find returns a role's entry, which must not be the engine's own.
func (s *session) find(a account) (wire.Entry, error) {
	search, what := wire.Search{Base: a.DN, Alone: true, Filter: wire.Any}, "the role's dn"
	if a.DN == "" {
		search, what = wire.Search{Base: s.UserDN, Filter: equals(s.UserAttr, a.Name)}, "the role's username in "+s.UserAttr+", below userdn"
	}
	entry, err := s.findOne(search, what)
	if err == nil && s.isOwn(entry) {
		err = &engine.OutsideError{System: system, Why: "the account is binddn, which would be locked out: use rotate-root for it", Refused: true}
	}
	return entry, err
}

// logonName returns the sAMAccountName in a binddn such as NAME@DOMAIN or DOMAIN\NAME.
func (f *config) logonName() string {
	name, _, _ := strings.Cut(f.BindDN[strings.LastIndexByte(f.BindDN, '\\')+1:], "@")
	return name
}

func (s *session) isOwn(e wire.Entry) bool {
	if strings.Contains(s.BindDN, "=") {
		own, ownErr := ldap.ParseDN(s.BindDN)
		other, otherErr := ldap.ParseDN(e.DN)
		return ownErr == nil && otherErr == nil && own.EqualFold(other)
	}
	has := func(attribute, want string) bool {
		return sliceops.ContainsFold(e.Values(attribute), want)
	}
	return has(upnAttribute, s.bindName()) || has(samAttribute, s.logonName())
}

// ownDN returns the DN of the engine's account. As in a bind, a userPrincipalName takes precedence over a sAMAccountName.
func (s *session) ownDN() (string, error) {
	if strings.Contains(s.BindDN, "=") {
		return s.BindDN, nil
	}
	entry, err := s.findOne(wire.Search{Base: s.UserDN, Filter: equals(upnAttribute, s.bindName())}, "binddn below userdn")
	if engine.RefusedAlone(err) {
		entry, err = s.findOne(wire.Search{Base: s.UserDN, Filter: equals(samAttribute, s.logonName())}, "binddn below userdn")
	}
	return entry.DN, err
}

// setPassword is idempotent. It may leave the session bound as another account.
func (s *session) setPassword(dn string, password engine.Secret) (err error) {
	if s.Schema == schemaAD {
		var quoted []byte // MS-ADTS, section 3.1.1.3.1.5.1
		for _, unit := range utf16.Encode([]rune(`"` + string(password) + `"`)) {
			quoted = binary.LittleEndian.AppendUint16(quoted, unit)
		}
		err = s.conn.Replace(dn, "unicodePwd", string(quoted))
	} else if err = s.conn.SetPassword(dn, string(password)); err == wire.Result(ldap.LDAPResultProtocolError) { // it lacks that operation
		err = s.conn.Replace(dn, "userPassword", string(password))
	}
	// A password history rejects the password that an interrupted attempt has already set.
	if err == wire.ConstraintViolation && s.conn.Bind(dn, string(password)) == nil {
		return nil
	}
	return rejected("setting the password", err)
}
