package alertjobs

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/anomaly"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file translates between the usage journal, the anomaly detector and alerts.

// An identityActivity is what one identity has done in a chunk of the journal.
type identityActivity struct {
	id    string // the name under which its usage and profile are stored
	who   anomaly.Identity
	uses  []anomaly.Use
	honey []anomaly.Use
}

// timestampTolerance allows for inexact timestamps. A read that seems this much older than a honeytoken still raises an alert.
const timestampTolerance = time.Second

// groupByIdentity groups the requests in one piece of the usage journal by identity. It also returns an alert for each identity that
// has read a honeytoken.
func groupByIdentity(t *upkeep.Tx, p *usage.Piece) (all []*identityActivity, reports []alerts.Report, err error) {
	table, err := t.Leases.Mounts.Table()
	if err != nil {
		return nil, nil, err
	}
	honeyAt, err := alerts.HoneyFinder(t.Tx, len(p.Uses))
	if err != nil {
		return nil, nil, err
	}
	byName := map[string]*identityActivity{}
	for i := range p.Uses {
		u := &p.Uses[i]
		c := byName[u.Who]
		if c == nil {
			name := table.CurrentName(u.Who)
			login, _ := alerts.LoginOf(table, name)
			c = &identityActivity{id: u.Who, who: anomaly.Identity{Name: name, Program: login != nil && login.Manifest.Login.Users == manifest.Machines}}
			byName[u.Who], all = c, append(all, c)
		}
		use, item := toDetectorUse(table, u)
		c.uses = append(c.uses, use)
		if item == "" {
			continue
		}
		mark, err := honeyAt(u.Mount, item)
		if err != nil {
			return nil, nil, err
		}
		if mark != nil && u.Last.After(mark.Since.Add(-timestampTolerance)) {
			c.honey = append(c.honey, use)
		}
	}
	for _, c := range all {
		if len(c.honey) > 0 {
			reports = append(reports, c.honeytokenReport(p.ID))
		}
	}
	return all, reports, nil
}

// toDetectorUse converts a use for the detector. It also returns the name of the item that was read or attempted, or "".
func toDetectorUse(table *mounts.Table, u *usage.Use) (use anomaly.Use, item string) {
	use = anomaly.Use{Path: u.Path, Network: u.Network, Address: u.Address, First: u.First, Last: u.Last, Times: u.Times}
	reads := slices.Contains([]string{usage.Read, usage.Watch, tokens.AfterLeaving}, u.Operation)
	if m := table.ByID[u.Mount]; m != nil && reads && u.Within <= len(u.Path) {
		item = m.ItemAt(u.Path[u.Within:])
	}
	if item != "" {
		use.Path = u.Path[:u.Within] + item
	}
	if u.Mount != "" {
		use.ID, use.Path = use.Path, table.CurrentPath(use.Path)
	}
	switch {
	case u.Operation == tokens.AfterLeaving:
		use.Act = anomaly.Left
	case u.Outcome == usage.Refused:
		use.Act = anomaly.Refused
	case u.Outcome != usage.Done:
	case u.Operation == usage.Login:
		use.Act = anomaly.Login
	case item != "":
		use.Act = anomaly.Read
	}
	return use, item
}

// honeytokenReport reports the latest successful read, or else the latest attempt.
func (c *identityActivity) honeytokenReport(source string) alerts.Report {
	r := alerts.Report{Kind: alerts.KindHoney, Severity: alerts.Critical, Identity: c.who.Name, UsageName: c.id, Source: source}
	worst := c.honey[0]
	for _, u := range c.honey {
		if isMoreImportantToReport(u, worst) {
			worst = u
		}
		r.Paths = sliceops.AppendNew(r.Paths, u.Path)
	}
	did, end := "read", ""
	if r.Attempt = worst.Act != anomaly.Read; r.Attempt {
		did, end = "tried to read", ", and got nothing"
	}
	if n := len(r.Paths) - 1; n > 0 {
		end += fmt.Sprintf("; it asked for %d more", n)
	}
	r.Address, r.Time = worst.Address, worst.Last
	r.Sentence = fmt.Sprintf("%s %s the honeytoken %s %s%s.", c.who.Name, did, worst.Path,
		anomaly.Circumstances(uint32(min(worst.Times, math.MaxUint32)), worst.Address, worst.Last), end)
	return r
}

// isMoreImportantToReport ranks a successful read above an attempt, and otherwise the later use above the earlier.
func isMoreImportantToReport(a, b anomaly.Use) bool {
	aSucceeded, bSucceeded := a.Act == anomaly.Read, b.Act == anomaly.Read
	if aSucceeded != bSucceeded {
		return aSucceeded
	}
	return a.Last.After(b.Last)
}

func (c *identityActivity) anomalyReport(f *anomaly.Finding, source string) alerts.Report {
	r := alerts.Report{Kind: string(f.Kind), Severity: alerts.Medium, Identity: c.who.Name, UsageName: c.id, Sentence: f.Sentence,
		Paths: f.Paths, Address: f.Address,
		Time: f.Time, Source: source, Lesson: f.Lesson}
	if f.Grave {
		r.Severity = alerts.High
	}
	return r
}
