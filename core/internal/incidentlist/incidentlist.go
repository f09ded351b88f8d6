// Package incidentlist has the record that lists all incidents. Package core/incidents writes it, and a restore reads it.
package incidentlist

import (
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/incident"
)

// A List is that record.
type List struct {
	Last  int             `json:"last"` // the id that was given last
	Lines []incident.Line `json:"lines"`
}

// Table has it under the empty name.
var Table = txn.Table[List]{Space: txn.SpaceIncident, Kind: 1}
