package database

import (
	"errors"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A restore brings back configs and static roles that were deleted after the snapshot. The databases may no longer have the
// snapshot's passwords:
//
//	a config        Its password may have been rotated before it was deleted. Then the newest one is in the retired
//	                config, as long as there were leases.
//	a static role   Its state does not come back, and its user may have another owner by now, so it is paused.

// restoredBatchSize is how many static roles are paused in one commit.
const restoredBatchSize = 50

// afterRestore reconciles the records that a restore has brought back.
func (b *Backend) afterRestore(c *engine.Call) error {
	retired, err := engine.RecordNames(c, engine.Path{"retired"})
	if err != nil {
		return err
	}
	for _, name := range retired {
		if err := unretire(c, name); err != nil {
			return err
		}
	}
	roles, err := engine.RecordNames(c, engine.Path{"static-role"})
	if err != nil {
		return err
	}
	begun := 0
	for _, name := range roles {
		r, s, err := b.statics().Load(c, name)
		if err != nil {
			return err
		}
		if r == nil || !s.Due.IsZero() { // it has a state, so it was not deleted
			continue
		}
		if begun++; begun > restoredBatchSize {
			c.Again()
			return nil
		}
		if err := b.pauseRestored(c, name, r, s); err != nil {
			return err
		}
	}
	return nil
}

// unretire gives a restored config the passwords that it had when it was deleted.
func unretire(c *engine.Call, name string) error {
	back, err := configAt(c, configs.At(name))
	if err != nil || back == nil {
		return err
	}
	retired, err := configAt(c, retiredPath(name))
	if err != nil || retired == nil {
		return err
	}
	if back.sameServer(retired) && back.Username == retired.Username {
		back.Password, back.Next, back.Former = retired.Password, retired.Next, retired.Former
	}
	if _, err := back.leave(retired, nil); err != nil { // users may be left on the server that the retired one had
		return err
	}
	if err := configs.Put(c, name, back); err != nil {
		return err
	}
	return c.DeleteRecord(retiredPath(name))
}

// pauseRestored pauses a restored static role. If another role manages its user by now, the restored role is
// deleted: the two would invalidate each other's passwords.
func (b *Backend) pauseRestored(c *engine.Call, name string, r *staticRole, s *staticState) error {
	err := r.own(c, name)
	if _, ok := errors.AsType[*engine.InvalidError](err); ok {
		return c.DeleteRecord(statics.At(name))
	}
	if err == nil {
		err = r.beginFirst(c, s)
	}
	if err != nil {
		return err
	}
	if services.Reached(c, levels.Outliving) { // an earlier release rotates it at once
		return b.statics().Pause(c, name, s)
	}
	c.Wake(b.statics().Step(name, r, 0))
	return b.statics().Save(c, name, s)
}
