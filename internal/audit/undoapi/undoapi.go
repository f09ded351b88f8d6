// Package undoapi has the messages with which package incident asks how to revert changes. core/internal/undo answers them.
package undoapi

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// Path is the route.
const Path = "sys/incidents/reversals"

// MaxChanges limits the changes of a request, and MaxWrites the writes of one change.
const MaxChanges, MaxWrites = 50, 20

// Reversals are in the order of the request.
type Reversals struct {
	Reversals []Reversal `json:"reversals"`
}

// A Reversal says how to return one thing to its state before some writes.
type Reversal struct {
	Path       string                     `json:"path" doc:"where it is now; empty if that is unknown"`
	Created    bool                       `json:"created,omitempty" doc:"it did not exist before, so a deletion reverts it"`
	Pending    bool                       `json:"pending" doc:"it differs from its earlier state, or that is unknown"`
	Fields     map[string]json.RawMessage `json:"fields,omitempty" secret:"true" doc:"the write that reverts it"`
	Request    string                     `json:"request,omitempty" doc:"where to send that write, if not to path"`
	Effect     string                     `json:"effect,omitempty" doc:"what that write does to applications, for a secret"`
	Manual     string                     `json:"manual,omitempty" doc:"why that would not be exact"`
	Command    string                     `json:"command,omitempty" doc:"what a person can run instead"`
	Afterwards string                     `json:"afterwards,omitempty" doc:"what a person must check even after it is reverted"`
	Ticket     string                     `json:"ticket,omitempty" doc:"stands for the writes in a later request, which then notices any further change"`
	By         string                     `json:"by,omitempty" doc:"who made the first write"`
	At         time.Time                  `json:"at,omitzero" doc:"when"`
	What       string                     `json:"what,omitempty" doc:"what the writes did"`
	Planned    string                     `json:"planned,omitempty" doc:"for a ticket, the digest of path, by, at and what in the response that had it"`
}

// Digest binds a ticket to the description that a person confirms.
func Digest(path, by, what string, at time.Time) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q %d", path, by, what, at.Unix())))
}

// MaxWhat limits a description.
const MaxWhat = 400

// Describe adds a text to the description of a change, unless that has it.
func Describe(what, text string) string {
	if strings.Contains(what, text) {
		return what
	}
	return humanize.Clip(strings.TrimPrefix(what+"; "+text, "; "), MaxWhat)
}

// PolicyAt returns the name of the policy at an API path.
func PolicyAt(path string) (name string, is bool) {
	return strings.CutPrefix(strings.Replace(strings.ToLower(path), "sys/policy/", "sys/policies/acl/", 1), "sys/policies/acl/")
}
