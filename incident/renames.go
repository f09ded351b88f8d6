package incident

import (
	"path"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file follows a secret that was renamed, alone or with its environment. A rename reads a secret, creates another, and deletes the
// first, so the audit log shows it, whichever client has made it.

const (
	renameTime = 10 * time.Minute // from the first of those requests to the last
	maxRenames = 20               // of one secret
)

// successorsOf returns the secrets that a deleted one has become. It returns nil if the secret exists.
func (p *planner) successorsOf(secret string) (found []*insight.Detail, _ error) {
	names := []string{secret}
	for n := 0; n < min(len(names), maxRenames); n++ {
		d, err := detailOf(p.ctx, p.api, names[n])
		switch {
		case p.api.Missing(err):
			for _, name := range p.createdInsteadOf(names[n]) {
				names = sliceops.AppendNew(names, name)
			}
		case err != nil:
			return nil, err
		case n > 0:
			found = append(found, d)
		}
	}
	return found, nil
}

// createdInsteadOf returns the new names that the requests around each deletion of a secret show.
func (p *planner) createdInsteadOf(secret string) (names []string) {
	if p.deletions == nil {
		p.deletions = new(p.history(p.Since, filter{"operation": "delete", "outcome": string(audit.OutcomeOK)}))
	}
	if p.moved == nil && len(p.deletions.records) > 0 {
		p.moved = new(movesIn(p.history(p.Since, filter{"path": "sys/remount"}).records))
	}
	for _, deletion := range p.deletions.records {
		mount, is := mountOfSecretAt(p.moved.currentPath(deletion.Path, deletion.Time), secret)
		if !is {
			continue
		}
		until := deletion.Time.Add(time.Minute).Format(time.RFC3339)
		var requests []audit.Brief
		for _, r := range p.history(deletion.Time.Add(-renameTime), filter{"path": "*/" + kvapi.Data + "*", "until": until, "outcome": string(audit.OutcomeOK)}).records {
			r.Path = p.moved.currentPath(r.Path, r.Time)
			if r.Caller() == deletion.Caller() && precedes(r, deletion) && strings.HasPrefix(r.Path, mount+kvapi.Data) {
				requests = append(requests, r)
			}
		}
		names = append(names, newNames(requests, mount, strings.TrimPrefix(secret, mount))...)
	}
	return names
}

// precedes reports whether a request came before another, or both are parts of one.
func precedes(r, other audit.Brief) bool {
	if r.RequestID != "" && r.RequestID == other.RequestID {
		return true
	}
	if r.Node == other.Node {
		return r.Seq < other.Seq
	}
	return r.Time.Before(other.Time.Add(time.Second)) // the clocks of two nodes differ
}

// mountOfSecretAt reports whether an API path is that of a secret's data or metadata.
func mountOfSecretAt(apiPath, secret string) (mount string, is bool) {
	for end, c := range secret {
		mount, name := secret[:end+1], secret[end+1:]
		if c == '/' && (apiPath == mount+kvapi.Data+name || apiPath == mount+kvapi.Metadata+name) {
			return mount, true
		}
	}
	return "", false
}

// newNames returns the secrets that somebody has created after reading another. Those with the same last segment come from moving a
// folder. If there is none, it is the first one after each read.
func newNames(requests []audit.Brief, mount, old string) []string {
	var alike, next []string
	read, awaited := false, false
	for _, r := range requests {
		name := strings.TrimPrefix(r.Path, mount+kvapi.Data)
		switch {
		case name == old && r.Operation == "read":
			read, awaited = true, true
		case name == old || r.Operation != "create" || !read:
		case path.Base(name) == path.Base(old):
			alike = append(alike, mount+name)
		case awaited:
			next, awaited = append(next, mount+name), false
		}
	}
	if alike != nil {
		return alike
	}
	return next
}
