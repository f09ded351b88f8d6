// Package undo records in audit events what a change has replaced, and later derives the request that reverts it.
//
// Invariant: it reads only through a mount's own routes, and writes nothing. An incident sends that request with its operator's
// permissions, so validation, policies and auditing apply as usual.
//
// The earlier settings are encrypted, because a field such as an SQL statement may contain a secret. Credentials are never recorded.
//
// Start at Prior, and then read Plan.
package undo

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A Host runs the read routes of mounts.
type Host interface {
	// ReadOnly returns a call that sees the transaction's view, and has no effect on the transaction.
	ReadOnly(context.Context, *mounts.Mount) *engine.Call
}

// Settings are the fields at a path that can be read and written, and are no credentials.
type Settings struct {
	Known  bool          `json:"known,omitempty"` // false: the path cannot be read
	Values engine.Object `json:"values"`          // nil: nothing is there
}

func (s Settings) absent() bool { return s.Known && s.Values == nil }

// Read returns the settings at a path in a mount. They are unknown if its route rejects the read, or would ask another system.
func Read(ctx context.Context, h Host, m *mounts.Mount, path string) (Settings, error) {
	read, _ := m.Routes.Find(engine.VerbRead, path)
	write, _ := m.Routes.Find(engine.VerbWrite, path)
	if read.Route == nil || write.Route == nil || read.Route.Path != write.Route.Path || read.Route.Writes ||
		m.Manifest.ClassOf(read.Route)&manifest.Other == 0 {
		return Settings{}, nil
	}
	in, err := read.Bind(engine.Input{})
	if err != nil {
		return Settings{}, nil
	}
	answer, err := read.Serve(h.ReadOnly(ctx, m), in)
	switch {
	case errors.As(err, new(*engine.NotFoundError)), err == nil && (answer.Missing || answer.Data == nil):
		return Settings{Known: true}, nil
	case errors.As(err, new(*engine.InvalidError)): // as in Vault, that is the response for a missing mount
		return Settings{Known: mountAt(m.Path+path) != ""}, nil
	case errors.As(err, new(*engine.Question)):
	case err != nil && fault.Explain(err, false).Reason == conclavev1.Reason_REASON_INTERNAL:
		return Settings{}, err
	}
	var all engine.Object
	if text, errText := engine.MarshalJSON(answer.Data); err != nil || errText != nil || json.Unmarshal(text, &all) != nil {
		return Settings{}, nil
	}
	s := Settings{true, engine.Object{}}
	for _, p := range write.Route.Parameters() {
		if value := all[p.Name]; value != nil && !p.InPath && !p.Secret {
			s.Values[p.Name] = value
		}
	}
	return s, nil
}

// A Prior is the state of one thing before a request. Audit logs have it, so its fields never change.
type Prior struct {
	Mount string `json:"mount"` // its id
	Path  string `json:"path"`  // in the mount

	Before  Settings `json:"before"`
	Deleted bool     `json:"deleted,omitempty"`
	// Sent are the request's fields, and Hidden those fields whose values an event may not show.
	Sent   []string `json:"sent,omitempty"`
	Hidden []string `json:"hidden,omitempty"`

	// With List, the request has added Items to that field, or with Deleted removed them. Others' changes of the list do not matter.
	List  string   `json:"list,omitempty"`
	Items []string `json:"items,omitempty"`

	// With Secret, Path is the name of a kv secret. Only a ticket has it, because the versions of a secret are its earlier state.
	Secret *Suspects `json:"secret,omitempty"`

	// By, At and What describe the request.
	By   string    `json:"by,omitempty"`
	At   time.Time `json:"at,omitzero"`
	What string    `json:"what,omitempty"`

	// A ticket has their undoapi.Digest instead, and a digest of the settings as of its plan.
	Planned string `json:"planned,omitempty"`
	Seen    string `json:"seen,omitempty"`

	Creates string `json:"-"` // see auditevent.Undo
}

// maxBytes keeps a sealed Prior within what an audit record takes.
const maxBytes = 16 << 10

// sealKey is the encryption context. No row has it.
var sealKey = fsm.Key{byte(txn.SpaceIncident), 0xff}

// Undo returns the form for an audit event.
func (p Prior) Undo(t *txn.Tx) (u auditevent.Undo, err error) {
	u = auditevent.Undo{Subject: p.Mount + "/" + p.Path, Creates: p.Creates}
	if p.List != "" {
		u.Subject += fmt.Sprintf("#%.8x", sha256.Sum256(fmt.Append(nil, p.List, p.Items)))
	}
	u.Sealed, err = p.seal(t)
	return u, err
}

func (p Prior) seal(t *txn.Tx) (string, error) {
	text, err := json.Marshal(p)
	if len(text) > maxBytes {
		text, err = json.Marshal(Prior{Mount: p.Mount, Path: p.Path, Planned: p.Planned})
	}
	if err != nil {
		return "", err
	}
	sealed, err := t.Barrier.Seal(seal.TableRecord, sealKey, 0, text)
	return base64.RawStdEncoding.EncodeToString(sealed), err
}

// open returns nil unless the cluster has sealed the text, with a data key that it still trusts.
func open(t *txn.Tx, text string) (*Prior, error) {
	sealed, errText := base64.RawStdEncoding.DecodeString(text)
	value, errSeal := t.OpenSealed(seal.TableRecord, sealKey, 0, sealed)
	if errText != nil || errSeal != nil {
		return nil, nil
	}
	if retired, err := t.Retired(sealed); err != nil || retired {
		return nil, err
	}
	p := &Prior{}
	return p, json.Unmarshal(value, p)
}

// mountAt returns the path of the mount that an API path enables or tunes, or "".
func mountAt(path string) string {
	rest, is := strings.CutPrefix(strings.Replace(path, "sys/auth/", "sys/mounts/auth/", 1), "sys/mounts/")
	if !is {
		return ""
	}
	return strings.TrimSuffix(rest, "/tune") + "/"
}
