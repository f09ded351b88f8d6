package core

import "github.com/conclave-secrets/conclave/internal/network/delivery"

// CallerLogName implements services.Consumer.
func (t *mounted) CallerLogName() string { return t.Tokens.Who.Token.LogName() }

// Delivery implements services.Consumer.
func (t *mounted) Delivery() *delivery.Request { return t.Caller.Delivery }

// RequestIsOptional implements services.Optional.
func (t *mounted) RequestIsOptional() bool { return t.Caller.Optional }
