// Package alerting lets a backend raise an alert in its transaction. The core passes it to core/alerts.Raise.
package alerting

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// The kinds of alerts that backends raise.
const (
	Rotation = "rotation"
	Sync     = "sync"
	Adoption = "adoption"
	Deletion = "deletion"
)

// An Alert asks a person to act. It holds nothing secret.
type Alert struct {
	Kind     string
	About    string // a secret with its mount, or the path of a record
	Sentence string
	Next     string // the command to run
	// Source identifies the occurrence. An alert with the same Source as the previous one is ignored.
	Source string
	// Urgent gives it the severity high instead of medium.
	Urgent bool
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

// Deleted raises the alert for a request that deletes a safeguard, such as "the backup schedule daily".
func Deleted(c *engine.Call, what string) error {
	return Raise(c, Alert{Kind: Deletion, About: c.Path, Sentence: c.Caller.DisplayName + " has deleted " + what + ".",
		Next: "conclave audit query --event config.delete --path " + humanize.ShellWord(c.Path)})
}
