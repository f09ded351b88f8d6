package tokens

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// Some applications log in for every operation, and leave each token to expire. A login with engine.Login.Shared gets the token
// of the last identical login instead, so that leases do not pile up. The token is stored encrypted, in a record that its lease
// owns.
//
// Invariant: a shared token has exactly the privileges of a new one, and at least half of its TTL. The record's key is a hash of
// everything that the login requests, so a changed role leads to a different record.

// shareToken returns the token that identical logins share, and creates it if necessary.
func shareToken(t *Tx, shared string, s TokenSpec) (*NewToken, error) {
	if s.Batch || s.Settings.NumUses > 0 { // a batch token has no lease, and a limited-use token would be used up by its first holder
		return t.CreateToken(s)
	}
	asked, err := json.Marshal([]any{shared, s})
	if err != nil {
		return nil, errors.New("a login cannot be encoded")
	}
	key, err := txn.HashedKey(t.Barrier, txn.SpaceShared, "shared token", asked)
	if err != nil {
		return nil, err
	}
	if token, err := sharedAt(t, key, s); err != nil || token != nil {
		return token, err
	}
	made, err := t.CreateToken(s)
	if err != nil {
		return nil, err
	}
	return made, t.Put(key, made.Text.Expose(), made.LeaseKey)
}

// sharedAt returns the token in a record, renewed if less than half of its TTL is left. It returns nil if there is none, or if it
// is too close to its max TTL.
func sharedAt(t *Tx, key fsm.Key, s TokenSpec) (*NewToken, error) {
	r, value, err := t.Read(key)
	if err != nil || r == nil {
		return nil, err
	}
	text := redact.New(value)
	token, err := t.TokenByText(text)
	if err != nil || token == nil || token.Lease == nil {
		return nil, err
	}
	if err := mayLogIn(t, token); err != nil {
		return nil, err
	}
	s.cutPeriod()
	whole, _ := s.times()
	l, now := token.Lease, t.View.Time()
	left := time.Duration(l.Expires - now)
	t.Dated = true
	if left < whole/2 {
		left = whole
		if l.MaxExpires != 0 {
			left = min(left, time.Duration(l.MaxExpires-now))
		}
		if left < whole/2 {
			return nil, nil
		}
		t.extend(token, left)
	}
	t.Credential = token.Key
	return &NewToken{*token, text, left}, Holders{t.Tx}.add(token)
}
