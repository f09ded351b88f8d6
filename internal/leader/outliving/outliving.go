// Package outliving lists the disabled mounts whose revocations are still stored. core/mounts writes the list, and a restore reads it.
package outliving

import (
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
)

// A Mount was disabled, and has left the records that its manifest declares with Outlives. A restore may have brought it back since.
type Mount struct {
	ID    string    `json:"id"`
	Until time.Time `json:"until"`
}

// Mounts are keyed by id. No restore rolls them back.
var Mounts = txn.Table[Mount]{Space: txn.SpaceIncident, Kind: 8}
