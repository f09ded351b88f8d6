package secretsync

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// This file compares the copies with what was delivered, for a page of a pass.

// An observation is what a check has found out about an entry.
type observation struct {
	sequence int64 // of the entry, before the destination was read
	problem  syncapi.State
	why      string
}

// observeTime limits the reads for one page, so that the wake-up has time to commit what they have found.
const observeTime = 14 * time.Second

// observe compares entries with the destination in their order, and returns the results by secret. After an error, it returns those so far.
func (s *session) observe(ctx context.Context, entries []*entry) (map[string]*observation, error) {
	ctx, cancel := context.WithTimeout(ctx, observeTime)
	defer cancel()
	var names []string
	for _, e := range entries {
		names = append(names, e.allNames(nil)...)
	}
	all := map[string]*observation{}
	page, pageErr := destination.GetAll(ctx, s.driver, names, false)
	for _, e := range entries {
		o, remotes, err := &observation{sequence: e.Sequence}, page, error(nil)
		if slices.ContainsFunc(e.allNames(nil), func(name string) bool { _, read := page[name]; return !read }) {
			if err = pageErr; concernsOneName(err) {
				remotes, err = destination.GetAll(ctx, s.driver, e.allNames(nil), false)
			}
		}
		if concernsOneName(err) { // it must not stop the check of the others
			o.problem, o.why = syncapi.Blocked, err.Error()
		} else if err != nil {
			return all, err
		} else if o.why = e.drift(remotes); o.why != "" {
			o.problem = syncapi.Drifted
		}
		all[e.Path] = o
	}
	return all, nil
}

func concernsOneName(err error) bool {
	return engine.RefusedAlone(err) || errors.As(err, new(*panics.Error)) || errors.As(err, new(*engine.InvalidError))
}

// checkCopies marks the entries whose copies somebody else has changed or deleted. It returns how many it has checked, which is at least one.
func (s *sync) checkCopies(c *engine.Call, quiet []*entry, repair bool) (checked int, err error) {
	x, err := s.open(c)
	if err != nil {
		return 0, err
	}
	adopted, err := adoptedAt(c)
	if err != nil {
		return 0, err
	}
	type question string
	seen, failure := engine.Ask(c, question(s.ID), func(ctx context.Context, _ question) (map[string]*observation, error) { return x.observe(ctx, quiet) })
	news := map[syncapi.State]bool{}
	for _, e := range quiet {
		o := seen[e.Path]
		if err != nil || o == nil && failure != nil {
			break
		}
		checked++
		if o == nil || o.sequence != e.Sequence {
			continue
		}
		first := o.problem != syncapi.Blocked && !e.comparedSince(adopted)
		switch newer := first && e.compared(adopted, e.Source, o.problem == syncapi.Drifted); {
		case newer, o.problem == syncapi.Drifted && repair: // the delivery blocks a newer copy, unless it has the same values
			err = s.queue(c, e)
		case o.why != e.Why:
			e.setProblem(c, o.problem, o.why)
			news[o.problem], err = true, s.put(c, e)
		case first:
			err = s.put(c, e)
		}
	}
	if checked == 0 {
		return 0, failure
	} else if err == nil && news[syncapi.Drifted] {
		err = s.alert(c, "has a copy that somebody else has changed or deleted")
	} else if err == nil && news[syncapi.Blocked] {
		err = s.alert(c, "cannot read a copy")
	}
	return checked, err
}

// drift returns how the copies differ from what was delivered, or "".
func (e *entry) drift(remotes map[string]destination.Remote) string {
	const advice = " at the destination: 'conclave sync run --repair' writes it again"
	for _, name := range slices.Sorted(maps.Keys(e.Objects)) {
		switch o, r := e.Objects[name], remotes[name]; {
		case o.Kept:
		case !r.Exists || r.Trashed:
			return name + " was deleted" + advice
		case r.Revision != o.Revision:
			return name + " was changed" + advice
		}
	}
	return ""
}
