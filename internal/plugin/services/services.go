// Package services is how a backend reaches what the core offers beyond its mount's data, such as the caller's permissions. Each
// service is an interface. core/host.go lists them all, so the compiler checks that a node provides each one.
package services

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/network/delivery"
)

// Of returns a service of a transaction, or of an *engine.Call. ok is false only outside a node, as in an engine's tests.
func Of[Service any](tx engine.Tx) (s Service, ok bool) {
	s, ok = unwrap(tx).(Service)
	return s, ok
}

// Must is Of for code that runs only in a node.
func Must[Service any](tx engine.Tx) Service { return unwrap(tx).(Service) }

func unwrap(tx engine.Tx) engine.Tx {
	if c, ok := tx.(*engine.Call); ok {
		return c.Tx
	}
	return tx
}

// Levels is the service that knows the cluster's feature level.
type Levels interface{ FeatureLevel() uint64 }

// Reached reports whether the cluster has a feature level. A transaction without a cluster has all.
func Reached(tx engine.Tx, level uint64) bool {
	l, ok := Of[Levels](tx)
	return !ok || l.FeatureLevel() >= level
}

// Consumer is the service that describes the caller to a rotation. The request must have a token.
type Consumer interface {
	// CallerLogName returns the token's name in the audit log, which includes the role of an AppRole login.
	CallerLogName() string
	// Delivery returns the request of a caller that confirms its credentials, or nil.
	Delivery() *delivery.Request
}

// Optional is the service that knows whether the request has optional.Header.
type Optional interface{ RequestIsOptional() bool }

// IsOptional reports whether the request must not spend a use of a credential that has a use limit.
func IsOptional(tx engine.Tx) bool {
	o, ok := Of[Optional](tx)
	return ok && o.RequestIsOptional()
}
