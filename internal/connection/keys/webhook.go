package keys

import (
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/rotation"
)

// Webhook manages keys through a user's service. docs/guides/api-keys.md has the protocol.
type Webhook struct {
	Client  *connection.Client
	Account string // passed to the service
	Fields  []string
}

var _ Provider = Webhook{}

type hookRequest struct {
	Action  string `json:"action"` // create, list, verify or delete
	Account string `json:"account"`
	Label   string `json:"label,omitempty"`  // create
	Cursor  string `json:"cursor,omitempty"` // list
	Fields  Key    `json:"fields,omitempty"` // verify
	ID      string `json:"id,omitempty"`     // delete
}

type hookResponse struct {
	ID     string `json:"id"`     // create, verify
	Fields Key    `json:"fields"` // create
	Valid  *bool  `json:"valid"`  // verify
	Keys   []struct {
		ID    string `json:"id"`
		Label string `json:"label"`
	} `json:"keys"` // list
	Cursor string `json:"cursor"` // list: there is another page
}

func (p Webhook) call(ctx context.Context, q hookRequest, response any) error {
	defer p.Client.Close()
	q.Account = p.Account
	return p.Client.Hook().Ask(ctx, q.Action, q, response)
}

func incomplete(action, lacks string) error {
	return &engine.OutsideError{System: "the webhook", Why: "its response to " + action + " has no " + lacks}
}

// verify returns a key's ID, or "" if the key is not valid.
func (p Webhook) verify(ctx context.Context, k Key) (string, error) {
	var r hookResponse
	switch err := p.call(ctx, hookRequest{Action: "verify", Fields: Values(k)}, &r); {
	case err != nil:
		return "", err
	case r.Valid == nil || *r.Valid && r.ID == "":
		return "", incomplete("verify", `"valid" or no "id"`)
	case !*r.Valid:
		return "", nil
	}
	return r.ID, nil
}

// Accepts implements Provider.
func (p Webhook) Accepts(ctx context.Context, k Key) (bool, error) {
	id, err := p.verify(ctx, k)
	return id != "", err
}

// Adopt implements Provider.
func (p Webhook) Adopt(ctx context.Context, values Key) (Key, string, error) {
	id, err := p.verify(ctx, values)
	if err == nil && id == "" {
		err = invalidKey("the webhook")
	}
	return withID(values, id), p.Account, err
}

// Prepare implements rotation.Issuer. It checks that the service lists keys, because Discard depends on that.
func (p Webhook) Prepare(ctx context.Context) (rotation.Intent, error) {
	return rotation.Intent{}, p.call(ctx, hookRequest{Action: "list"}, &hookResponse{})
}

// Create implements rotation.Issuer.
func (p Webhook) Create(ctx context.Context, i rotation.Intent) (Key, error) {
	var r hookResponse
	if err := p.call(ctx, hookRequest{Action: "create", Label: i.Label}, &r); err != nil {
		return nil, notCreated(err)
	}
	if r.ID == "" || len(r.Fields) != len(p.Fields) || slices.ContainsFunc(p.Fields, func(name string) bool { return r.Fields[name] == "" }) {
		return nil, incomplete("create", `"id", or not exactly the rotator's "fields"`)
	}
	return withID(r.Fields, r.ID), nil
}

// Discard implements rotation.Issuer. It deletes after the last page, because a deletion may move keys between pages.
func (p Webhook) Discard(ctx context.Context, i rotation.Intent) error {
	var ours []string
	for cursor, more := "", true; more; more = cursor != "" {
		var r hookResponse
		if err := p.call(ctx, hookRequest{Action: "list", Cursor: cursor}, &r); err != nil {
			return err
		} else if r.Keys == nil {
			return incomplete("list", `"keys"`)
		}
		for _, k := range r.Keys {
			if k.Label == i.Label {
				ours = append(ours, k.ID)
			}
		}
		cursor = r.Cursor
	}
	for _, id := range ours {
		if err := p.Delete(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// Delete implements Provider.
func (p Webhook) Delete(ctx context.Context, id string) error {
	return p.call(ctx, hookRequest{Action: "delete", ID: id}, nil)
}
