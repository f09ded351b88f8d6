package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// lateReaders lists the applications that have not confirmed the current value by reading it. The step's result lists those that
// are not waited for: users, and further instances of an application, which cannot be counted without tokens.
func (x *attempt) lateReaders(d *insight.Detail) string {
	var late, unchecked []string
	for _, r := range d.Readers.Rows {
		if x.incident.Drill { // after a change, all tokens except watchers would be late
			r.Unconfirmed = r.Tokens == 0
			if r.Learns != insight.Watches {
				r.Late = r.Tokens
			}
		}
		switch {
		case r.Tokens == 0 && strings.HasPrefix(r.Who, "token/"+syncapi.ProjectOwner): // a sync, which is listed below
		case r.Tokens == 0 && !r.Unconfirmed && !r.Person && r.Last.After(d.Secret.Written):
			unchecked = append(unchecked, "other instances of "+r.Who)
		case r.Late == 0 && (!r.Unconfirmed || x.incident.locksOut(r.Who)):
		case r.Person:
			unchecked = append(unchecked, r.Who)
		case r.Late > 0:
			late = append(late, humanize.Count(r.Late, "token")+" of "+r.Who)
		default:
			late = append(late, r.Who+" (no valid token, but it may still run: restart it)")
		}
	}
	if !x.incident.Drill {
		for _, name := range d.Undelivered {
			late = append(late, name+" (its reload or restart has not finished)")
		}
	}
	for _, to := range d.Destinations {
		if to.State == "stopped" {
			unchecked = append(unchecked, "the stopped sync "+to.Sync)
		} else if to.State != "synced" {
			late = append(late, "the sync "+to.Sync+" ("+to.State+")")
		}
	}
	if unchecked != nil {
		x.result = "not waited for: " + someOf(unchecked)
	}
	// An application that has read the old value a moment ago is not counted yet.
	x.again = true
	if late == nil && !x.incident.Drill && d.Now.Sub(cmp.Or(d.Secret.Written, d.Secret.Changed)) < insight.Lag {
		return forNodes
	}
	x.again = late != nil
	if late == nil {
		return ""
	}
	slices.Sort(late)
	return "for " + someOf(late)
}

// locksOut reports whether the incident leaves an identity no way to read again.
func (i *Incident) locksOut(who string) bool {
	return who == i.Scope.Who && strings.HasPrefix(who, "token/") || i.suspends(who)
}

func someOf(names []string) string {
	const shown = 8
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
