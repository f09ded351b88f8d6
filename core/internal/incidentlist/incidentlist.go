// Package incidentlist has the record that lists all incidents. Package core/incidents writes it, and a restore reads it.
package incidentlist

import (
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/incident"
)

// A List is the record that lists all incidents.
type List struct {
	Last  int             `json:"last"` // the last id that was assigned
	Lines []incident.Line `json:"lines"`
}

// Table stores the List under the empty name.
var Table = txn.Table[List]{Space: txn.SpaceIncident, Kind: 1}

// Plans stores each incident without the progress of its steps, by id. Audit events read it.
var Plans = txn.Table[incident.Incident]{Space: txn.SpaceIncident, Kind: 2}
