package database

import (
	"crypto/tls"
)

// Deprecated: Call Secure on the result of [Settings.TLS].
func (s Settings) Secure(to *tls.Config, host string) error { return s.TLS().Secure(to, host) }
