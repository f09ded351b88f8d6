// Package delegate is the contract through which a feature of sys/ reads secrets later, with the permissions of the user who has
// configured it. Package core implements it in host_delegate.go.
package delegate

import (
	"context"

	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Host is the transaction of the system mount.
type Host interface {
	engine.Rights
	engine.Authors
	TokensTx() *tokens.Tx
	// Delegate returns what ReadAs needs to act for the caller, and when that ends. ends is "" for a machine.
	Delegate() (delegation []byte, ends string, err error)
	// DelegateTo is Delegate for an owner, who reads with token. It checks no permission.
	DelegateTo(owner string, token *storev1.Token) (delegation []byte, err error)
	// Foresee returns a function whose error is an *engine.DeniedError if ReadAs would be rejected now. It makes no request.
	Foresee(ctx context.Context, delegation []byte, use string) (may func(path string, verb engine.Verb) error, err error)
	// ReadAs returns a function that reads an API path for a delegation, outside of the transaction. It is a request like any other. The
	// data is Missing if there is none, and the error is an *engine.DeniedError or *engine.InvalidError if the request was rejected.
	// The delegation must also still have update on the path use, and its MFA does not count.
	ReadAs(delegation []byte, use string) func(ctx context.Context, path string) (data any, err error)
	// MaySend reports whether the caller could write a body to an API path now, without an approval.
	MaySend(path string, exists bool, body map[string]any) bool
}

// Missing says why a read has found nothing.
type Missing string
