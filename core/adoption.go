package core

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/alerting"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/rotation"
)

// The original of a copy (leases/copied.go) may have changed external systems after the last write that the copy has. So an adoption
// examines the manifest.Leftovers of every mount, and raises an alert for each finding. That is a tree of wake-ups, so it needs no
// other record, survives a change of leader, and does not wait for a system that is down. Their reasons are:
//
//	adopted:mounts::AFTER       wakes the mounts after an id
//	adopted:items:NAME:AFTER    wakes the items of a Leftover after a path
//	adopted:item:NAME:ITEM      examines one
//
// A disabled mount that a restore brings back is examined in the same way, with "returned-" before each step.
//
// engine.WentBack does not apply. It repairs records that a restore has combined from two states, and a copy has only one.

const (
	adoptedPrefix  = "adopted:"
	returnedPrefix = "returned-"
	// examinedPerBatch limits the mounts or items that one wake-up schedules.
	examinedPerBatch = 50
)

func adoptedWake(step, leftover, arg string) engine.Wake {
	return engine.Wake{System: adoptedPrefix + leftover, For: adoptedPrefix + step + ":" + leftover + ":" + arg}
}

// Adopt ends the cluster's time as a copy, and begins the search for what the original has left in external systems.
func (c *Call) Adopt(r *conclavev1.AdoptRequest) (*conclavev1.AdoptResponse, error) {
	done, err := c.Leases.Adopt(r)
	if err == nil && done.WasQuarantined && c.View.FeatureLevel() >= levels.KeptSecrets {
		err = c.examineMounts("")
	}
	return done, err
}

// examineMounts schedules the examination of the mounts after an id.
func (t *tx) examineMounts(after string) error {
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	ids, more := pageAfter(slices.Clone(table.IDs()), after)
	for _, id := range ids {
		for _, l := range table.ByID[id].Manifest.Leftovers {
			err = errors.Join(err, t.wakeLater(id, []engine.Wake{adoptedWake("items", l.Name, "")}))
		}
	}
	system, _ := table.Find(mounts.SystemPath)
	if more {
		err = errors.Join(err, t.wakeLater(system.ID, []engine.Wake{adoptedWake("mounts", "", ids[len(ids)-1])}))
	}
	return err
}

// pageAfter sorts all, and returns a batch of those after one; "": from the first.
func pageAfter(all []string, after string) (page []string, more bool) {
	slices.Sort(all)
	all = slices.DeleteFunc(all, func(s string) bool { return after != "" && s <= after })
	return sliceops.First(all, examinedPerBatch), len(all) > examinedPerBatch
}

// An examiner is the engine.Waker of a mount for the wake-ups of an adoption.
type examiner struct {
	t    *tx
	m    *mounts.Mount
	wake fsm.Key
}

// parse returns a nil Leftover if the mount has none of that name.
func (e examiner) parse(reason string) (step string, l *manifest.Leftover, arg string) {
	step, rest, _ := strings.Cut(strings.TrimPrefix(reason, adoptedPrefix), ":")
	name, arg, _ := strings.Cut(rest, ":")
	if i := slices.IndexFunc(e.m.Manifest.Leftovers, func(l manifest.Leftover) bool { return l.Name == name }); i >= 0 {
		l = &e.m.Manifest.Leftovers[i]
	}
	return step, l, arg
}

func (e examiner) Wake(c *engine.Call, reason string) error {
	step, l, arg := e.parse(reason)
	switch {
	case step == "mounts":
		return e.t.examineMounts(arg)
	case l == nil:
		return nil
	case strings.HasSuffix(step, "item"):
		return e.examine(c, step, l, arg)
	}
	all, err := l.Items(c)
	items, more := pageAfter(all, arg)
	for _, item := range items {
		c.Wake(adoptedWake(strings.TrimSuffix(step, "s"), l.Name, item))
	}
	if more {
		c.Wake(adoptedWake(step, l.Name, items[len(items)-1]))
	}
	return err
}

func (e examiner) examine(c *engine.Call, step string, l *manifest.Leftover, item string) error {
	found, err := l.Find(c, item)
	if err == nil && strings.HasPrefix(step, returnedPrefix) {
		if l.Returned != nil {
			err = l.Returned(c, item, strings.HasPrefix(found, manifest.LoginFailed))
		}
		if found != "" {
			found = "A restore has brought back a copy of this mount. " + found
		}
	}
	switch invalid, isInvalid := errors.AsType[*engine.InvalidError](err); {
	case errors.Is(err, manifest.ErrLater):
		again := adoptedWake(step, l.Name, item)
		again.In = rotation.Resume
		c.Wake(again)
		return nil
	case errors.As(err, new(*engine.NotFoundError)), errors.As(err, new(*engine.GoneError)): // it was deleted meanwhile
		return nil
	case isInvalid:
		found = fmt.Sprintf("Conclave cannot look for %s: %s.", l.Name, invalid.Why)
	case err != nil || found == "":
		return err
	}
	return e.alert(c, l, item, found, "found")
}

// WakeFailed does not quote the error, because the readers of alerts need no permission for the mount.
func (e examiner) WakeFailed(c *engine.Call, reason, _ string) error {
	step, l, item := e.parse(reason)
	if !strings.HasSuffix(step, "item") || l == nil {
		return nil
	}
	return e.alert(c, l, item, "The search for "+l.Name+" has failed, and is repeated until it succeeds. The leader's log has the reason.", "failed")
}

func (e examiner) alert(c *engine.Call, l *manifest.Leftover, item, sentence, outcome string) error {
	about := e.m.Path + item
	return alerting.Raise(c, alerting.Alert{Kind: alerting.Adoption, About: about, Sentence: about + ": " + sentence, Next: l.Next(e.m.Path, item),
		Source: fmt.Sprintf("%x %s", []byte(e.wake), outcome)})
}
