package undoapi

import "maps"

// WritesPath is the route that says what a suspect's writes have left behind.
const WritesPath = "sys/incidents/writes"

// MaxClassified limits the writes of a request to it.
const MaxClassified = 200

// Leftovers are in the order of the request.
type Leftovers struct {
	Leftovers []Leftover `json:"leftovers"`
}

// A Leftover is what the writes with one operation and path have left behind.
type Leftover struct {
	Class     Class      `json:"class" doc:"harmless, events, secret, metadata or unknown"`
	Reversals []Reversal `json:"reversals,omitempty" doc:"for a secret: its deletion, or the fields that the suspects have added and their other changes"`
	Command   string     `json:"command,omitempty" doc:"a command that shows what is there now"`
}

// A Class says how an incident accounts for a write.
type Class string

const (
	Harmless Class = "harmless"
	// Events means that the route records events for whatever it changes.
	Events Class = "events"
	// Secret means that it has changed the versions of a secret.
	Secret Class = "secret"
	// Metadata means that it has changed the settings of a secret.
	Metadata Class = "metadata"
	// Unknown means that a person must review it.
	Unknown Class = "unknown"
)

// RevertFieldsPath, followed by a secret with its mount, is the route that gives fields the values of earlier versions.
const RevertFieldsPath = "sys/revert-fields/"

// A Revocation is a request that revokes a credential with which an identity can log in, or else what a person must do.
type Revocation struct {
	Login   string            `json:"login"`
	Path    string            `json:"path,omitempty"`
	Deletes bool              `json:"deletes,omitempty" doc:"the request is a deletion, and not a write"`
	Fields  map[string]string `json:"fields,omitempty"`
	Manual  string            `json:"manual,omitempty" doc:"what a person must do instead"`
}

// Equal reports whether two revocations are the same request.
func (r Revocation) Equal(other Revocation) bool {
	return r.Path == other.Path && maps.Equal(r.Fields, other.Fields)
}
