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

// SinkGaps names the nodes that forward no records, and those that did not answer.
type SinkGaps struct{ Without, Unknown []string }

// Merge combines the answers of all nodes.
func (SinkQuery) Merge(replies []Reply[bool]) *SinkGaps {
	var gaps SinkGaps
	for _, r := range replies {
		if r.Error != "" {
			gaps.Unknown = append(gaps.Unknown, r.Name)
		} else if !r.Answer {
			gaps.Without = append(gaps.Without, r.Name)
		}
	}
	return &gaps
}
