package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A Login obtains tokens from an auth method or a file: AppRole, Userpass, JWTFile, Kubernetes, Certificate, TokenFile, or a
// function through LoginBy or TokenFrom. Printing it shows no credential.
type Login struct {
	mount string // below auth/
	// request returns the login path within the mount, and the body.
	request func() (path string, body map[string]string, err error)
	// read returns an externally managed token; request is then nil.
	read func() (Token, error)
}

// AppRole logs in with a role ID and a secret ID.
func AppRole(roleID, secretID string) Login {
	return Login{mount: "approle", request: func() (string, map[string]string, error) {
		return "login", map[string]string{"role_id": roleID, "secret_id": secretID}, nil
	}}
}

// Userpass logs in by name and password.
func Userpass(username, password string) Login {
	return Login{mount: "userpass", request: func() (string, map[string]string, error) {
		return "login/" + username, map[string]string{"password": password}, nil
	}}
}

// JWTFile logs in with the JWT in a file, such as the token of a Kubernetes service account. The file is read for each
// login, because such tokens are replaced. An empty role is the mount's default.
func JWTFile(role, file string) Login {
	return Login{mount: "jwt", request: func() (string, map[string]string, error) {
		jwt, err := readCredential(file)
		return "login", map[string]string{"role": role, "jwt": jwt}, err
	}}
}

// TokenFile reads the token from a file, which another process may update: an agent, or 'conclave login'.
func TokenFile(file string) Login {
	return Login{read: func() (Token, error) {
		text, err := readCredential(file)
		return NewToken(text), err
	}}
}

// TokenFrom gets the token from a function, which is called again when the token has expired or was revoked.
func TokenFrom(read func() (Token, error)) Login { return Login{read: read} }

// LoginBy logs in with what request returns: the path below the mount, such as "login", and the fields. It is called for each
// login, so that it can read credentials that are rotated.
func LoginBy(mount string, request func() (path string, fields map[string]string, err error)) Login {
	return Login{request: request}.At(mount)
}

// At returns the same login at another mount, such as "approle-ci" for auth/approle-ci.
func (l Login) At(mount string) Login {
	l.mount = strings.TrimPrefix(strings.Trim(mount, "/"), "auth/")
	return l
}

func (l Login) isZero() bool { return l.request == nil && l.read == nil }

func readCredential(file string) (string, error) {
	raw, err := bounded.Credential.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("reading a credential: %w", err)
	}
	text, err := textfile.Text(raw)
	if err != nil {
		return "", fmt.Errorf("reading a credential in %s: %w", file, err)
	}
	if text = strings.TrimSpace(text); text == "" {
		return "", fmt.Errorf("reading a credential: %s is empty", file)
	}
	return text, nil
}

// logIn obtains a token. c must send no token itself.
func (l Login) logIn(ctx context.Context, c *Client) (*Auth, error) {
	if l.read != nil {
		token, err := l.read()
		if err == nil {
			err = token.check()
		}
		if err != nil {
			return nil, loginError(err)
		}
		return c.lookUp(ctx, token)
	}
	path, body, err := l.request()
	if err != nil {
		return nil, loginError(err)
	}
	answer, err := c.Paths.Write(ctx, "auth/"+l.mount+"/"+path, body, PathOptions{})
	if e := AsError(err); e != nil && (e.Reason == ReasonInvalid || e.Reason == ReasonDenied) && e.cause == nil {
		e.Reason = ReasonUnauthenticated // Vault's API reports wrong credentials as an invalid request
		e.Hint = "Check the credentials, and that the auth method is mounted at auth/" + l.mount + "."
	}
	if err != nil {
		return nil, err
	}
	var demand struct {
		Factors any `json:"mfa_requirement"`
	}
	if answer.Auth == nil && answer.Decode(&demand) == nil && demand.Factors != nil {
		return nil, loginError(errors.New("auth/" + l.mount + " requires MFA, which needs an interactive login"))
	}
	if answer.Auth == nil || answer.Auth.Token.IsZero() {
		return nil, loginError(errors.New("the response from auth/" + l.mount + " contains no token"))
	}
	if err := answer.Auth.Token.check(); err != nil {
		return nil, loginError(err)
	}
	return answer.Auth, nil
}

// loginError wraps a failure that occurred before any node was contacted.
func loginError(err error) error {
	return &Error{Activity: "logging in", Reason: ReasonUnauthenticated, Outcome: OutcomeNotDone, Message: err.Error(), cause: err}
}

// lookUp returns the properties of an existing token, whose format was already validated.
func (c *Client) lookUp(ctx context.Context, token Token) (*Auth, error) {
	answer, err := c.as(token).Paths.Read(ctx, "auth/token/lookup-self", PathOptions{})
	if err != nil {
		if errors.Is(err, ErrDenied) && !errors.Is(err, ErrUnauthenticated) {
			return &Auth{Token: token}, nil // it is valid, but may not look itself up
		}
		return nil, err
	}
	var own struct {
		TTL        int64   `json:"ttl"`
		ExpireTime *string `json:"expire_time"` // null: it does not expire
		Renewable  bool    `json:"renewable"`
	}
	if err := answer.Decode(&own); err != nil {
		return nil, loginError(err)
	}
	auth := &Auth{Token: token, Renewable: own.Renewable}
	if own.ExpireTime != nil {
		auth.LeaseDuration = max(time.Duration(own.TTL)*time.Second, time.Second) // in its last second, the TTL is 0
	}
	return auth, nil
}
