package incidents

import (
	"bytes"
	"cmp"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
)

// A confirmation lets the leader run an incident's steps with a user's permissions.
//
// Invariant: it is withdrawn when another token adds a step or changes a step's state. Otherwise whoever may write incidents could
// act with the permissions of the user who confirmed.
type confirmation struct {
	Stamp      incident.Stamp   `json:"stamp"` // the note is the leader's last error
	Delegation *core.Delegation `json:"delegation"`
	HeldUntil  time.Time        `json:"held_until,omitzero"` // a client runs the steps itself
}

type confirmRequest struct {
	byID
	Steps string      `json:"steps" doc:"one character per step: 1 if the caller approves running it, 0 if it is settled"`
	Hold  engine.Bool `json:"hold" doc:"the caller runs the steps itself, so the leader waits for 10 seconds"`
}

// confirm responds with an empty stamp if the leader will not continue: the caller has not seen all steps, or cannot delegate.
func confirm(c *core.Call, q *confirmRequest) (*incident.Stamp, error) {
	e, err := loadFor(c, q.ID)
	switch {
	case err != nil:
		return nil, err
	case !e.Open():
		return nil, errClosed
	case e.Drill:
		return nil, engine.Invalid("the leader does not continue a drill")
	case !e.enabled:
		return nil, engine.Invalid("a node of an earlier release cannot continue an incident: upgrade all nodes first")
	}
	d, err := c.Delegation()
	if err != nil || d == nil || !e.ApprovedBy(q.Steps) {
		if err != nil {
			return nil, err
		}
		return &incident.Stamp{}, withdraw(c, q.ID, true)
	}
	d.Reason = cmp.Or(d.Reason, "incident "+q.ID+", continued by the leader")
	record := &confirmation{Delegation: d}
	if record.Stamp, err = stamp(c, ""); err != nil {
		return nil, err
	}
	if q.Hold {
		record.HeldUntil = record.Stamp.At.Add(incident.Hold)
	}
	return &record.Stamp, confirmations.Put(c.Tokens.Tx, q.ID, record)
}

// withdraw removes the confirmation of another token, and with own also the caller's.
func withdraw(c *core.Call, id string, own bool) error {
	record, err := confirmations.Get(c.Tokens.Tx, id)
	if err != nil || record == nil || !own && bytes.Equal(record.Delegation.Key, c.Tokens.Who.Key) {
		return err
	}
	return confirmations.Delete(c.Tokens.Tx, id)
}

func (c *confirmation) equal(other *confirmation) bool {
	return other != nil && c.Stamp.At.Equal(other.Stamp.At) && c.HeldUntil.Equal(other.HeldUntil) && bytes.Equal(c.Delegation.Key, other.Delegation.Key)
}

// held reports whether a client may be running a step. It cannot renew its hold during a rotation, which may take a minute.
func (c *confirmation) held(i *incident.Incident, now time.Time) bool {
	for _, s := range i.Steps {
		if rotates(s) && s.State == incident.Begun && s.Stamp.At.Before(c.HeldUntil) && now.Sub(s.Stamp.At) < time.Minute {
			return true
		}
	}
	return now.Before(c.HeldUntil)
}
