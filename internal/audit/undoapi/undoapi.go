// Package undoapi has the messages with which package incident asks how to revert changes. core/internal/undo answers them.
package undoapi

import (
	"encoding/json"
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
	Manual     string                     `json:"manual,omitempty" doc:"why that would not be exact"`
	Command    string                     `json:"command,omitempty" doc:"what a person can run instead"`
	Afterwards string                     `json:"afterwards,omitempty" doc:"what a person must check even after it is reverted"`
	Ticket     string                     `json:"ticket,omitempty" doc:"stands for the writes in a later request, which then notices any further change"`
	Planned    string                     `json:"planned_path,omitempty" doc:"the path at the time of the ticket"`
}
