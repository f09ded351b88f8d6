package database

import (
	"context"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// Functions for several plug-ins.

// TLS returns the settings for TLS.
func (s Settings) TLS() reach.TLS {
	return reach.TLS{Authority: s.Authority, Certificate: s.Certificate, Key: s.Key, ServerName: s.ServerName}
}

// ConnectTimeout limits a connection attempt whose caller has given up.
const ConnectTimeout = 20 * time.Second

// settled is how long a change of a password may take after the server has accepted the login of its request.
const settled = 2 * time.Second

// ProveLast verifies that a password is the last one that was set, for servers without a lock. The server rejects the old
// password as soon as there is a new one. So after a successful login and a pause, all previously accepted requests have
// finished, and a second login shows whether one of them changed the password.
func ProveLast(ctx context.Context, login func(context.Context) error) error {
	if err := login(ctx); err != nil {
		return err
	}
	backoff.Sleep(ctx, settled) // the login then fails
	return login(ctx)
}

// UserMark and PasswordMark replace the user and the password while a URL is parsed, so that these need no
// escaping.
const (
	UserMark     = "conclave-user"
	PasswordMark = "conclave-password"
)

// MarkedURL returns the URL with these marks.
func (s Settings) MarkedURL() (string, error) {
	if s.URL == "" {
		return "", engine.Invalid("connection_url is missing")
	}
	return strings.NewReplacer("{{username}}", UserMark, "{{password}}", PasswordMark).Replace(s.URL), nil
}

// Service returns the settings of an HTTP client for the service at the URL.
func (s Settings) Service() reach.HookSettings {
	return reach.HookSettings{Field: "connection_url", URL: s.URL, Username: s.Username, Password: s.Password, TLS: s.TLS(),
		MaxOpen: s.Connections(), MaxIdle: s.Idle()}
}

// errPages stops a listing that might never end.
var errPages = &engine.OutsideError{System: "the database", Why: "listing users failed: a page of names does not follow the one before. " +
	"Names must be sorted by their bytes, and begin after the one that is asked for"}

// InPages calls visit with every name that page returns. page gets the last name seen, and returns the names
// after it; none: that was all. Visitors may use the connection.
func InPages(page func(after string) ([]string, error), visit func(name string) error) error {
	for after := ""; ; {
		names, err := page(after)
		if err != nil || len(names) == 0 {
			return err
		}
		last := names[len(names)-1]
		if last <= after {
			return errPages
		}
		for _, name := range names {
			if err := visit(name); err != nil {
				return err
			}
		}
		after = last
	}
}

// WithoutPort returns the host of a client's address, as a server lists it: with or without a port, and IPv6 with or without brackets.
func WithoutPort(address string) string {
	if i := strings.LastIndexByte(address, ':'); i >= 0 {
		address = address[:i]
	}
	return strings.Trim(address, "[]")
}
