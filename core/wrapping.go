package core

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A wrapped response is a record stored under the keyed hash of a single-use token. A lease with the same key owns the record,
// and unwrapping revokes the lease. A guard covers the record, so if several callers unwrap at once, even on different nodes,
// only one gets the response.

// wrapping describes a response that is to be wrapped.
type wrapping struct {
	ttl   time.Duration
	path  string
	reply *Reply
}

// wrappedBody is the stored form of a wrapped response.
type wrappedBody struct {
	Data      json.RawMessage `json:"data,omitempty"`
	Warnings  []string        `json:"warnings,omitempty"`
	MountType string          `json:"mount_type,omitempty"`
	Lease     *wrappedLease   `json:"lease,omitempty"`
	Auth      *wrappedAuth    `json:"auth,omitempty"`
	Demand    *factors.Demand `json:"demand,omitempty"`
}

type wrappedLease struct {
	ID        string        `json:"id"`
	Duration  time.Duration `json:"duration"`
	Renewable bool          `json:"renewable"`
}

type wrappedAuth struct {
	Text             string         `json:"text"`
	Token            *storev1.Token `json:"token"`
	TTL              time.Duration  `json:"ttl"`
	Renewable        bool           `json:"renewable"`
	Expires          fsm.LogTime    `json:"expires,omitempty"`  // for a batch token
	Accessor         string         `json:"accessor,omitempty"` // for a service token
	EntityID         string         `json:"entity_id,omitempty"`
	IdentityPolicies []string       `json:"identity_policies,omitempty"`
}

// wrap stages the wrapped response and returns a reply with its token. The stored response has the view's index and time, because
// those of the commit are not known yet.
func (t *tx) wrap(answer reply) (reply, error) {
	if t.Unstorable {
		return reply{}, &engine.InvalidError{Why: "this response cannot be wrapped, because the old keys would decrypt it: " +
			"send the request without wrapping, and use pgp_keys to encrypt new shares"}
	}
	w := answer.wrap
	answer.finish(engine.Commit{Index: t.View.Index(), Time: t.Now()})
	body, err := encodeWrapped(w.reply)
	if err != nil {
		return reply{}, err
	}
	row := &storev1.Wrapped{Body: body, CreationPath: w.path}
	if row.Issuers, err = tokens.Issuers(&t.Tokens, issued.Personal); err != nil {
		return reply{}, err
	}
	if t.View.FeatureLevel() >= levels.Authors {
		row.Reason = t.Caller.Reason
	}
	if w.reply.Auth != nil {
		row.WrappedAccessor = w.reply.Auth.Token.Accessor
	} else if credential, ok := w.reply.Data.(engine.Accessible); ok {
		row.WrappedAccessor = credential.CredentialAccessor()
	}
	from := len(t.Batch.Operations)
	info, err := t.Wrapped.StageWrapped(row, w.ttl)
	if err != nil {
		return reply{}, err
	}
	if err := t.countStaged(dataWrapped, from, w.reply); err != nil {
		return reply{}, err
	}
	out := &Reply{Wrap: info, MountType: w.reply.MountType}
	return reply{value: out, intent: answer.intent, finish: out.committed}, nil
}

// Unwrap stages the deletion of a wrapped response, and returns the response.
func (t *tx) Unwrap(w *wrapped.Answer) (*Reply, error) {
	if w.Held() != nil {
		return nil, wrapped.ErrHeld
	}
	t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: w.Key})
	return decodeWrapped(w.Body)
}

func encodeWrapped(r *Reply) ([]byte, error) {
	body, err := bodyOf(r)
	if err != nil {
		return nil, err
	}
	p, err := engine.MarshalJSON(body)
	if err != nil {
		return nil, fmt.Errorf("encoding a response to wrap: %w", err)
	}
	return p, nil
}

func bodyOf(r *Reply) (wrappedBody, error) {
	body := wrappedBody{Warnings: r.Warnings, MountType: r.MountType, Demand: r.Demand}
	if r.Data != nil {
		data, err := engine.MarshalJSON(r.Data)
		if err != nil {
			return body, fmt.Errorf("encoding a response for its idempotency record: %w", err)
		}
		body.Data = data
	}
	if r.LeaseID != "" {
		body.Lease = &wrappedLease{r.LeaseID, r.LeaseDuration, r.Renewable}
	}
	if r.Auth != nil {
		token := r.Auth.Token.Token
		if r.Auth.Token.Alone() && !token.Orphan { // only its lease records that, and the lease is not in the stored response
			token = txn.CloneMessage(token)
			token.Orphan = true
		}
		body.Auth = &wrappedAuth{string(r.Auth.Text), token, r.Auth.TTL, r.Auth.Renewable, r.Auth.Token.Expires, r.Auth.Token.Accessor, r.Auth.Token.EntityID,
			r.Auth.Token.IdentityPolicies}
	}
	return body, nil
}

func decodeWrapped(p []byte) (*Reply, error) {
	var body wrappedBody
	if err := json.Unmarshal(p, &body); err != nil {
		return nil, fmt.Errorf("reading a wrapped response: it is damaged")
	}
	return body.reply(), nil
}

func (body *wrappedBody) reply() *Reply {
	r := &Reply{MountType: body.MountType, Demand: body.Demand}
	r.Warnings = body.Warnings
	if body.Data != nil {
		r.Data = body.Data
	}
	if l := body.Lease; l != nil {
		r.LeaseID, r.LeaseDuration, r.Renewable = l.ID, l.Duration, l.Renewable
	}
	if a := body.Auth; a != nil {
		r.Auth = &Auth{Token: &tokens.Token{Token: a.Token, Accessor: a.Accessor, EntityID: a.EntityID,
			IdentityPolicies: a.IdentityPolicies, Expires: a.Expires},
			Text: []byte(a.Text), TTL: a.TTL, Renewable: a.Renewable}
	}
	return r
}
