package restorediff

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/fsm"
)

// This file checks the state that a restore would leave, in which some records are current and the others are the snapshot's.

// source returns the state from which the restored cluster has a record, or nil if it lacks the record.
func (c *comparison) source(key fsm.Key) (*state, error) {
	kept, returns := false, true
	for _, s := range c.plan.Stay {
		if bytes.HasPrefix(key, s.Prefix) && (!s.Exact || len(key) == len(s.Prefix)) {
			kept, returns = true, returns && s.Deleted
		}
	}
	now, errNow := c.now.View.Record(key)
	then, errThen := c.then.View.Record(key)
	switch err := cmp.Or(errNow, errThen); {
	case err != nil:
		return nil, err
	case kept && now != nil:
		return &c.now, nil
	case returns && then != nil:
		return &c.then, nil
	}
	return nil, nil
}

// keepNeeded extends the plan to what the restored records of one state need, and reports what neither state can supply.
func (c *comparison) keepNeeded(s *state) error {
	return needs.Each(s.Mounts, func(n needs.Need) error {
		from, errFrom := c.source(n.From.Key)
		to, errTo := c.source(n.To.Key)
		current, err := c.now.View.Record(n.To.Key)
		switch err := cmp.Or(errFrom, errTo, err); {
		case err != nil || from != s || to != nil:
			return err
		case current == nil:
			c.data.add(strings.ReplaceAll(n.From.Kind, " ", "-"), n.From.Path, "does not work, because it needs %s", n.To.Path)
		default:
			c.plan.Stay = append(c.plan.Stay, fsm.Staying{Prefix: n.To.Key})
			c.data.add(n.To.Kind, n.To.Path, "is newer than the snapshot, and kept because %s needs it", n.From.Path)
		}
		return nil
	})
}

func (c *comparison) dependencies() error {
	for _, s := range []*state{&c.now, &c.then} {
		if err := c.keepNeeded(s); err != nil {
			return err
		}
	}
	if !c.keepAccess {
		return nil
	}
	found, err := needs.Violations(context.Background(), c.now.Mounts, c.then.Mounts) // it reads only local state
	for _, r := range found {
		c.add(r.Kind, r.Path, "%s", r.Detail)
	}
	return err
}
