package kv

import (
	"fmt"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/rotation"
)

// A rotator sends a secret to a service with the permissions of the user who wrote it, its author. It keeps running if the author
// loses those permissions, because stopping would lock out the secret's consumers. Instead its status shows whether the author
// still has them. Only the revocation of the author's service credentials, as in an incident, stops it.

// sending are the verbs that a rotator uses on its secret.
var sending = []engine.Verb{engine.VerbRead, engine.VerbWrite}

func dataPath(p engine.Path) string { return kvapi.Data + p.String() }

// maySend reports whether the caller may do what a rotator does.
func maySend(c *engine.Call, p engine.Path) bool { return c.May(dataPath(p), sending...) }

// signBy makes the caller the author, unless the caller may not send the secret. Such a caller can change only the schedule.
func (r *rotator) signBy(c *engine.Call, p engine.Path) error {
	if !maySend(c, p) {
		return nil
	}
	author, err := c.Author(dataPath(p), sending...)
	if err == nil && author != nil {
		r.Author = author
	}
	return err
}

// The states of an author.
const (
	authorValid   = "stands"
	authorLost    = "lost"    // the author is deleted, or has lost access to the secret
	authorUnknown = "unknown" // an earlier release did not record one
)

// rotatorStatus is the status of a rotation and its author.
type rotatorStatus struct {
	rotation.Status
	Author      string `json:"author"` // auth mount and user name; "" if unknown
	AuthorState string `json:"author_state"`
	Advice      string `json:"advice" doc:"what to do about the author; empty: nothing"`
	keySettings
	Expires     time.Time `json:"expires,omitzero" doc:"when the current key expires at its provider"`
	Undelivered []string  `json:"late_destinations,omitempty" doc:"syncs that have not delivered the current version"`
}

const (
	next          = "a user who may read and update the secret should write the rotator again, without any field, or delete it"
	adviceUnknown = "an earlier release kept no record of who wrote this rotator: " + next
	adviceLost    = "%s, who wrote this rotator, %s: " + next
)

func (r *rotator) status(c *engine.Call, p engine.Path, how *rotation.Status) (*rotatorStatus, error) {
	s := &rotatorStatus{Status: *how, AuthorState: authorValid}
	if r.Author == nil {
		s.AuthorState, s.Advice = authorUnknown, adviceUnknown
		return s, nil
	}
	s.Author = r.Author.Name
	lost, err := c.Lost(r.Author, dataPath(p), sending...)
	if err == nil && lost != "" {
		s.AuthorState, s.Advice = authorLost, fmt.Sprintf(adviceLost, s.Author, lost)
	}
	return s, err
}

var (
	_ engine.Authored = Backend{}
	_ issued.Lister   = Backend{}
)

func eachRotator(c *engine.Call, visit func(engine.Path, *rotator) error) error {
	dir := rotatorDir
	for name, err := range engine.RecordsIn(c, dir) {
		if err != nil {
			return err
		}
		r := &rotator{}
		found, err := engine.GetJSON(c, append(dir[:2:2], name), r)
		if err == nil && found {
			err = visit(strings.Split(name, flatSlash), r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// EachIssued visits all rotators.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	return eachRotator(c, func(p engine.Path, r *rotator) error {
		return visit(issued.Credential{Kind: issued.Rotator, Path: p.String(), Author: r.Author, Via: r.Connection,
			Sent: func(_ time.Time, visit func(string)) error { // its setup and failed rotations send too, and leave no date
				visit(c.Mount.Path + p.String())
				return nil
			}})
	})
}

const checkRotator = "it sends each new value to an address that its author chose: check the address, and write the rotator again or delete it"

// checkRunning returns an engine.InvalidError if a revocation has stopped the rotator or its connection, or if that leads elsewhere.
func (t *rotated) checkRunning(c *engine.Call) error {
	if stopped, err := issued.Stopped(c, t.by.Author); err != nil {
		return err
	} else if stopped {
		return engine.Invalid("the rotator is stopped, because the credentials of its author %s were revoked: check its url or connection, "+
			"then resume it with 'conclave rotation setup %s --mount %s', or delete it with force=true",
			t.by.Author.Name, humanize.ShellWord(t.path.String()), humanize.ShellWord(strings.TrimSuffix(c.Mount.Path, "/")))
	}
	if t.by.Connection != "" {
		_, err := connection.OpenFor(c, t.by.Connection, t.path.String())
		return err
	}
	return nil
}

func rotatorPasswords(c *engine.Call, visit func(path, field, value string)) error {
	return eachRotator(c, func(p engine.Path, r *rotator) error {
		visit("rotators/"+p.String(), "password", string(r.Password))
		return nil
	})
}

// CountAuthors implements engine.Authored.
func (b Backend) CountAuthors(c *engine.Call) (n engine.AuthorCounts, err error) {
	err = eachRotator(c, func(p engine.Path, r *rotator) error {
		s, err := r.status(c, p, &rotation.Status{})
		if err != nil {
			return err
		}
		switch s.AuthorState {
		case authorValid:
			n.Standing++
		case authorLost:
			n.Lost++
		default:
			n.Unknown++
		}
		return nil
	})
	return n, err
}
