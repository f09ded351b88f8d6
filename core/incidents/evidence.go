package incidents

import (
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// trimEvidence removes the events of audit records, which may name what a reader of the incident is denied, and the display names
// while a member would not know them.
func trimEvidence(e *incident.Evidence, level uint64) {
	for i := range e.Acts {
		e.Acts[i].Events, e.Acts[i].IssuedBy = nil, ""
		if level < levels.Requesters {
			e.Acts[i].User = ""
		}
	}
	for i := 0; i < len(e.Uses) && level < levels.Requesters; i++ {
		e.Uses[i].User = ""
	}
}
