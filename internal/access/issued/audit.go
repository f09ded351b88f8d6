package issued

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// Auditor is implemented by transactions that have an audit log.
type Auditor interface {
	AuditEvent(auditevent.Event)
	AuditCaller(name string)
}

// Audit adds an event about a credential to the request, if that succeeds. path is in the mount. The log shows the fields that are not
// empty in clear, so they must be public. The last event with the route's action replaces the route's own, and gets the request's fields.
func Audit(c *engine.Call, action auditevent.Action, path string, fields map[string]string) {
	t, ok := services.Of[Auditor](c)
	if !ok {
		return
	}
	e := auditevent.Event{Action: action, Kind: auditevent.Path, Target: c.Mount.Path + path}
	for name, value := range fields {
		if value != "" {
			e.Changes = append(e.Changes, auditevent.Change{Field: name, To: value})
		}
	}
	e.SortChanges()
	t.AuditEvent(e)
}

// AuditCaller names a caller without a token, whom the handler has authenticated, in the audit log.
func AuditCaller(c *engine.Call, name string) {
	if t, ok := services.Of[Auditor](c); ok {
		t.AuditCaller(name)
	}
}
