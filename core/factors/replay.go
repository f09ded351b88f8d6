package factors

import (
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// A restore rolls an enrolment's counters back. These tables duplicate them in a space that restores do not change, so that a
// used code or assertion cannot be replayed.
var (
	usedSteps  = txn.Table[int64]{Space: txn.SpaceSpent, Kind: 1}  // by TOTP secret: the step of its last code, until that code expires
	usedRounds = txn.Table[uint64]{Space: txn.SpaceSpent, Kind: 2} // by the key of an enrolment with passkeys: its next round
)

// consumeStep stages marking a secret's codes up to a time step as used. fresh is false if that step was used before.
func (t *Tx) consumeStep(m *Method, secret []byte, step int64) (fresh bool, err error) {
	if t.View.FeatureLevel() < levels.Revocation {
		return true, nil
	}
	last, err := usedSteps.Get(t.Tx, string(secret))
	if err != nil || last != nil && step <= *last {
		return false, err
	}
	return true, usedSteps.PutFor(t.Tx, string(secret), &step, time.Duration(m.Period)*time.Duration(2*m.Skew+2))
}

// round returns the number from which an enrolment's next challenge is derived.
func (t *Tx) round(e *Enrolment) (uint64, error) {
	next, err := usedRounds.Get(t.Tx, string(e.key))
	if err != nil || next == nil {
		return e.Round, err
	}
	return max(e.Round, *next), nil
}

// consumeRound changes the challenge. The caller saves e.
func (t *Tx) consumeRound(e *Enrolment) error {
	round, err := t.round(e)
	e.Round = round + 1
	if err != nil || len(e.Passkeys) == 0 || t.View.FeatureLevel() < levels.Revocation {
		return err
	}
	return usedRounds.Put(t.Tx, string(e.key), &e.Round)
}
