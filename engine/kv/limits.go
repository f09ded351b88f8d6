package kv

import (
	"cmp"

	"github.com/conclave-secrets/conclave/engine"
)

// A secret keeps as many versions as its own limit allows, or else its mount's. The state machine has no key and cannot read the
// mount's settings. It knows only one number for each secret: the effective limit, engine.Head.Keep. If the secret's own limit
// differs, it is stored in a record.
//
// A new limit, of a secret or a mount, applies from the next version of a secret on. Nothing is removed before
// that, and no request has to visit all secrets.

// ownLimitRecord is a secret's own limit, 0 for none.
type ownLimitRecord struct {
	MaxVersions uint64 `json:"max_versions"`
}

func ownLimitPath(p engine.Path) engine.Path {
	return append(engine.Path{ownSegment, "limit"}, p...)
}

// ownLimit returns the secret's own limit; 0: none. head may be nil.
func ownLimit(tx engine.Tx, p engine.Path, head *engine.Head, c *config) (uint64, error) {
	if head == nil {
		return 0, nil
	}
	if !c.Limits {
		return head.Keep, nil
	}
	var own ownLimitRecord
	there, err := engine.GetJSON(tx, ownLimitPath(p), &own)
	if err != nil || there {
		return own.MaxVersions, err
	}
	return head.Keep, nil
}

// effectiveLimit returns the limit in force for a secret with this limit of its own, or 0.
func effectiveLimit(own uint64, c *config) uint64 { return cmp.Or(own, c.MaxVersions) }

// setOwnLimit stages the secret's own limit and the one in force.
func setOwnLimit(tx engine.Tx, p engine.Path, own uint64, c *config) error {
	force := effectiveLimit(own, c)
	if err := tx.SetLimits(p, force); err != nil {
		return err
	}
	switch {
	case !c.Limits:
		return nil
	case own == force:
		return tx.DeleteRecord(ownLimitPath(p))
	}
	return engine.PutJSON(tx, ownLimitPath(p), ownLimitRecord{own})
}

// enforceLimit stages the limit for the next version, unless it is in force already. Call it before staging the
// version.
func enforceLimit(tx engine.Tx, p engine.Path, head *engine.Head, c *config) error {
	if !c.Limits {
		return nil
	}
	own, err := ownLimit(tx, p, head, c)
	if err != nil {
		return err
	}
	if head != nil && head.Keep == effectiveLimit(own, c) {
		return nil
	}
	return setOwnLimit(tx, p, own, c)
}

// deleteLimit stages the removal of a secret's own limit.
func deleteLimit(tx engine.Tx, p engine.Path, c *config) error {
	if !c.Limits {
		return nil
	}
	return tx.DeleteRecord(ownLimitPath(p))
}

func checkLimit(keep uint64) error {
	if keep > maxVersionsLimit {
		return engine.Invalid("max_versions is above %d", maxVersionsLimit)
	}
	return nil
}
