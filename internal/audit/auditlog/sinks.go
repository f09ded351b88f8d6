package auditlog

import (
	"context"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/audit"
)

// A SinkQuery asks whether a node sends its records anywhere but to files.
type SinkQuery struct{}

// Forwarding answers it.
var Forwarding = Topic[SinkQuery, bool]{"audit-sinks", time.Second, func(_ context.Context, l *audit.Log, _ SinkQuery) (bool, error) {
	return slices.ContainsFunc(l.Sinks(), func(d audit.Description) bool { return d.Type != "file" }), nil
}}

// Merge names the nodes that have answered that they do not.
func (SinkQuery) Merge(replies []Reply[bool]) *[]string {
	var names []string
	for _, r := range replies {
		if r.Error == "" && !r.Answer {
			names = append(names, r.Name)
		}
	}
	return &names
}
