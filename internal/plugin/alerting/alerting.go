// Package alerting lets a backend raise an alert in its transaction. Package core/alerts groups and sends alerts.
package alerting

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// The kinds of alerts that backends raise.
const (
	Rotation = "rotation"
	Sync     = "sync"
	Adoption = "adoption"
)

// An Alert asks a person to act. It holds nothing secret.
type Alert struct {
	Kind     string
	About    string // a secret with its mount, or the path of a record
	Sentence string
	Next     string // the command to run
	// Source identifies the occurrence. An alert with the same Source as the previous one is ignored.
	Source string
}

// A Raiser is a transaction that stores alerts.
type Raiser interface{ RaiseAlert(Alert) error }

// Raise stages an alert. Call it at most once in a run of a handler.
func Raise(c *engine.Call, a Alert) error {
	if t, ok := services.Of[Raiser](c); ok {
		return t.RaiseAlert(a)
	}
	return nil
}
