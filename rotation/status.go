package rotation

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Status is the externally visible state of a rotation.
type Status struct {
	Step     Step      `json:"step" doc:"the current step of the rotation"`
	Number   uint64    `json:"rotations"`
	Rotated  time.Time `json:"last_rotation,omitzero"`
	Next     time.Time `json:"next_rotation,omitzero"`
	Previous time.Time `json:"previous_until,omitzero" doc:"when the previous credential expires; late readers may extend that"`
	Late     []string  `json:"late_readers" doc:"names of the tokens that still have an old credential"`
	Failure  string    `json:"failure"`
	Failing  time.Time `json:"failing_since,omitzero"`
	Waits    string    `json:"waits_for,omitempty"`
	Person   bool      `json:"needs_person,omitempty" doc:"the rotation waits for something that a user must do"`
	// Deadline is set by the engine, which has the rule.
	Deadline    time.Time `json:"previous_deadline,omitzero" doc:"when the previous credential is revoked, even if it is still in use"`
	Moved       []string  `json:"current_readers,omitempty" doc:"names of the tokens that have the current credential"`
	CurrentUse  *Use      `json:"current_use,omitempty" doc:"what the target reports about the current credential"`
	PreviousUse *Use      `json:"previous_use,omitempty" doc:"what the target reports about the previous credential, while that is valid"`
	UndoUntil   time.Time `json:"undo_until,omitzero" doc:"until when the revocation of the previous credential can be undone"`
	// Holders are the paths of the other secrets and configurations that store the current or previous key, without those that the
	// caller may not see. Only the engine of a Shared target sets them.
	Holders       []string `json:"holders,omitempty" doc:"paths of the other secrets and configurations that store the current or previous key"`
	HiddenHolders int      `json:"hidden_holders,omitempty" doc:"how many more of them the caller may not see"`
}

// Status describes the rotation, without any credential.
func (r *Rotation[C]) Status(c *engine.Call, readers Readers) (*Status, error) {
	s := &Status{Step: r.Step(), Number: r.Number, Rotated: r.Since, Next: r.Begins(), Late: []string{}, Failure: r.Failure, Failing: r.Failing}
	s.Previous = r.Grace()
	if r.Wait != nil {
		s.Waits, s.Person = r.Wait.For, r.Wait.Person
	}
	so := r.checksSoFar()
	if r.Current != nil {
		s.CurrentUse = so.shown(so.Current)
	}
	if r.Previous != nil {
		s.PreviousUse = so.shown(so.Previous)
	}
	if r.Revoked != nil && !r.purgeIsDue(c.Now()) {
		s.UndoUntil = r.UndoUntil()
	}
	all, err := readers.all(c)
	for _, reader := range all {
		if reader.Number < r.Number {
			s.Late = append(s.Late, reader.Name)
		} else {
			s.Moved = append(s.Moved, reader.Name)
		}
	}
	return s, err
}

// Unconfirmed names the consumers that confirm their credentials, and still have the previous one in effect.
func (r *Rotation[C]) Unconfirmed(c *engine.Call, readers Readers) (names []string, _ error) {
	if r.Previous == nil {
		return nil, nil
	}
	late, err := readers.late(c, r.Number)
	if err != nil {
		return nil, err
	}
	for _, reader := range late {
		if reader.Confirms && reader.Number+1 == r.Number {
			names = append(names, reader.Name)
		}
	}
	return names, nil
}

// WarnOfUse is for a request that revokes Previous because the rotation ends.
func (r *Rotation[C]) WarnOfUse(c *engine.Call) {
	if use := r.checksSoFar().Previous; r.Previous != nil && use.State == InUse {
		c.Warn("The previous credential is revoked, although it was %s.", use.String())
	}
}
