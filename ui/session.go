package ui

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

const (
	// idleTimeout ends an idle session, and maxSessionAge any session.
	idleTimeout   = 15 * time.Minute
	maxSessionAge = 12 * time.Hour
	maxNotice     = 600 // bytes; a cookie is limited to 4,096
	maxOrigin     = 300
)

// A session is the content of the cookie. It is encrypted with a cluster key, so every unsealed node can read it and the browser
// cannot.
type session struct {
	Token string
	// Handle is the wrapping token of an empty response. The session is valid only while that response exists. Signing out unwraps
	// it, which invalidates every copy of the cookie on all nodes.
	Handle string
	Own    bool   // the token was created for this session and is revoked with it
	Who    string // display name
	Forms  string // CSRF token; see fieldToken
	Seen   time.Time
	Origin string     `json:",omitempty"` // at which the browser signed in
	Notice string     `json:",omitempty"` // flash message for the next page
	Joined bool       `json:",omitempty"` // the user has accepted an invitation, and the next page shows the login command
	Menu   *menuState `json:",omitempty"`

	Warnings []string `json:",omitempty"` // shown with Notice
}

// cookieName includes part of the cluster ID, because cookies are not scoped by port and one machine may run several clusters.
// The prefix makes browsers accept the cookie only from this exact host, and only over TLS or on localhost.
func (h *handler) cookieName() string {
	id := h.Node.ClusterID()
	return "__Host-conclave-" + id[:min(len(id), 8)]
}

// cipherFor returns the cluster's cipher for a purpose. It fails on a sealed node.
func (h *handler) cipherFor(purpose string) (cipher.AEAD, error) {
	key, err := h.Node.Vouch("ui/" + purpose)
	if err != nil {
		return nil, err
	}
	defer clear(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// Seal encrypts text so that only a node of this cluster can decrypt it, and only for the same purpose.
func (v *Visit) Seal(purpose string, text []byte) (string, error) {
	aead, err := v.h.cipherFor(purpose)
	if err != nil {
		return "", err
	}
	return base64.RawURLEncoding.EncodeToString(aead.Seal(nil, nil, text, nil)), nil
}

// Open decrypts the result of Seal. It returns nil if the text was sealed for another purpose or tampered with.
func (v *Visit) Open(purpose, sealed string) ([]byte, error) {
	aead, err := v.h.cipherFor(purpose)
	if err != nil {
		return nil, err
	}
	raw, err := base64.RawURLEncoding.DecodeString(sealed)
	if err == nil {
		raw, err = aead.Open(nil, nil, raw, nil)
	}
	if err != nil {
		return nil, nil
	}
	return raw, nil
}

func (v *Visit) setCookie(value string, maxAge int) {
	// Lax keeps the user signed in when following a link from another site. GET requests change nothing.
	v.w.Header().Del("Set-Cookie")
	http.SetCookie(v.w,
		&http.Cookie{Name: v.h.cookieName(), Value: value, Path: "/", MaxAge: maxAge, Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode})
}

// readCookie returns the session in the cookie, even an expired one, or nil if there is none.
func (v *Visit) readCookie() (*session, error) {
	value := ""
	if cookie, err := v.r.Cookie(v.h.cookieName()); err == nil {
		value = cookie.Value
	}
	text, err := v.Open("session", value) // even without a cookie, so that a sealed node reports that instead of asking for a password
	if err != nil || text == nil {
		return nil, err
	}
	s := &session{}
	if json.Unmarshal(text, s) != nil { // written by a later release
		return nil, nil
	}
	return s, nil
}

// resume restores the session from the cookie if it is still valid.
func (v *Visit) resume() error {
	s, err := v.readCookie()
	if err != nil || s == nil || v.h.Now().Sub(s.Seen) > idleTimeout {
		return err
	}
	v.session = s
	if _, err = v.Do(Request{Verb: engine.VerbWrite, Path: "sys/wrapping/lookup", Body: map[string]string{"token": s.Handle}}, nil); err == nil {
		err = v.readMounts()
	}
	if err != nil {
		v.session = nil
	}
	if Is(err, conclavev1.Reason_REASON_INVALID) || Is(err, conclavev1.Reason_REASON_UNAUTHENTICATED) || Denied(err) {
		v.setCookie("", -1) // otherwise every further request would count as a failed attempt
		return nil
	}
	return err
}

// keepSession records user activity. An automatic refresh does not count.
func (v *Visit) keepSession() error {
	if v.session == nil || v.Scripted("refresh") {
		return nil
	}
	v.session.Seen = v.h.Now()
	text, err := json.Marshal(v.session)
	if err != nil {
		return err
	}
	value, err := v.Seal("session", text)
	if Is(err, conclavev1.Reason_REASON_SEALED) { // the user has just sealed this node
		return nil
	} else if err != nil {
		return err
	}
	v.setCookie(value, 0)
	return nil
}

// ReadOwnToken looks up the session's token, with the display name of its holder.
func (v *Visit) ReadOwnToken(out any) error {
	_, err := v.Do(Request{Verb: engine.VerbRead, Path: "auth/token/lookup-self", Query: url.Values{"with_identity": {"true"}}}, out)
	return err
}

// begin starts a session for a token.
func (v *Visit) begin(token string, own bool) error {
	v.session = &session{Token: token, Own: own, Forms: rand.Text()}
	v.session.Origin = humanize.Clip(v.Origin(), maxOrigin)
	var self struct {
		Name string `json:"identity"`
	}
	err := v.ReadOwnToken(&self)
	if err == nil {
		v.session.Who = humanize.Clip(self.Name, 64)
		v.session.Handle, err = v.Wrap(struct{}{}, maxSessionAge)
	}
	if err == nil {
		err = v.readMounts()
	}
	if err != nil {
		// The cause matters more to the user than a failed cleanup, after which the token only expires later.
		_ = v.discard()
	}
	return err
}

// Wrap stores a value with response wrapping and returns the single-use wrapping token.
func (v *Visit) Wrap(value any, ttl time.Duration) (string, error) {
	reply, err := v.Do(Request{Verb: engine.VerbWrite, Path: "sys/wrapping/wrap", Body: value, Wrap: ttl}, nil)
	if err != nil {
		return "", err
	}
	return string(reply.Wrap.Token.Expose()), nil
}

// Unwrap retrieves a value stored by Wrap.
func (v *Visit) Unwrap(token string, out any) error {
	if token == "" { // the route would use the caller's own token
		token = "none"
	}
	_, err := v.Do(Request{Verb: engine.VerbWrite, Path: "sys/wrapping/unwrap", Body: map[string]string{"token": token}}, out)
	return err
}

// end terminates the cookie's session, even one that has timed out.
func (v *Visit) end() error {
	s, err := v.readCookie()
	if err != nil || s == nil {
		return err
	}
	v.session = s
	return v.discard()
}

// discard ends v.session, which may have no handle yet, and revokes its token if the sign-in created it.
func (v *Visit) discard() (err error) {
	s := v.session
	defer func() { v.session, v.mounts, v.logins = nil, nil, nil }()
	if s.Handle != "" {
		if err = v.Unwrap(s.Handle, nil); Is(err, conclavev1.Reason_REASON_INVALID) { // already ended
			err = nil
		}
	}
	if s.Own {
		// A batch token cannot be revoked, and any other may have expired. Only the cookie held it.
		_, revoking := v.Do(Request{Verb: engine.VerbWrite, Path: "auth/token/revoke-self"}, nil)
		if !Is(revoking, conclavev1.Reason_REASON_INVALID) && !Is(revoking, conclavev1.Reason_REASON_UNAUTHENTICATED) && !Denied(revoking) {
			err = errors.Join(err, revoking)
		}
	}
	return err
}
