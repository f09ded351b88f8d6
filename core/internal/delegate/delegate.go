// Package delegate is the contract through which a feature of sys/ reads secrets later, with the permissions of the user who has
// configured it. Package core implements it in host_delegate.go.
package delegate

import (
	"context"

	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Host is what the core offers to a feature that acts for a user. The transaction of the system mount implements it.
type Host interface {
	engine.Rights
	engine.Authors
	TokensTx() *tokens.Tx
	// Delegate returns a delegation, with which ReadAs can later act for the caller. ends describes the event that invalidates it, for a
	// warning. It is "" if the caller is a machine.
	Delegate() (delegation []byte, ends string, err error)
	// DelegateTo returns a delegation for a project that owns a sync. It reads with the policies of token. The caller's permissions are
	// not checked.
	DelegateTo(owner string, token *storev1.Token) (delegation []byte, err error)
	// Foresee predicts whether ReadAs would be allowed now, without making a request. The returned function gives an *engine.DeniedError
	// for a path that would be denied.
	Foresee(ctx context.Context, delegation []byte, use string) (may func(path string, verb engine.Verb) error, err error)
	// DelegatedLogin returns the ID of the auth method that a delegation depends on, and the name of its user or role there. The ID is "" if
	// there is none.
	DelegatedLogin(delegation []byte) (mountID, name string, err error)
	// ReadAs returns a function that reads an API path with a delegation's permissions, as a separate request outside this transaction. If
	// the path has no data, the result is a Missing. If the request is rejected, the error is an *engine.DeniedError or an
	// *engine.InvalidError.
	//
	// The delegation must also have the capability update on the path use, which is that of the connection. MFA that the user passed
	// earlier does not count.
	ReadAs(delegation []byte, use string) func(ctx context.Context, path string) (data any, err error)
	// MaySend reports whether the caller could write a body to an API path now, without an approval.
	MaySend(path string, exists bool, body map[string]any) bool
}

// Missing is the result of ReadAs for a path without data. Its text gives the reason.
type Missing string
