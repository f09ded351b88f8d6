package kv

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/rotation"
)

// This file handles the changes that others make to a rotated secret.
//
// Invariant: a version whose key the rotator does not know to be valid is rejected, or a wake-up tests it and reports the result. A write
// itself never calls the provider, so it works while that is down.

const (
	writtenPrefix = "written/"
	// noValidKey begins the failure of a rotation whose secret is of no use to its consumers.
	noValidKey = "the secret has no valid key"
	// A written key that has failed its test is tested again, at growing intervals, because a provider may be down or not know it yet.
	firstRetest, lastRetest = 15 * time.Second, 24 * time.Hour
)

func writtenWake(p engine.Path, in time.Duration) engine.Wake {
	return engine.Wake{In: in, System: rotationPrefix + p.String(), For: writtenPrefix + p.String()}
}

// rotatedAt returns nil unless a secret has a rotator that works. Only a request has a Call.
func (e *Engine) rotatedAt(tx engine.Tx, p engine.Path) (*engine.Call, *rotated, error) {
	c, ok := tx.(*engine.Call)
	if !ok {
		return nil, nil, nil
	}
	_, r, s, err := e.rotatorAt(c, p.String())
	if err != nil || r == nil || returned(s) {
		return nil, nil, err
	}
	return c, &rotated{e, p, r, s}, nil
}

// knows reports whether values are those of a credential that the rotator keeps valid.
func (t *rotated) knows(values passwords) bool {
	return slices.ContainsFunc([]*passwords{t.state.Current, t.state.Previous, t.state.Next}, func(k *passwords) bool {
		return k != nil && maps.Equal(values, keys.Values(*k))
	})
}

// emptyField returns the first of the rotator's fields that has no value, or "".
func (t *rotated) emptyField(values passwords) string {
	if i := slices.IndexFunc(t.by.Fields, func(name string) bool { return values[name] == "" }); i >= 0 {
		return t.by.Fields[i]
	}
	return ""
}

// guardRotated checks the next version of a secret that may have a rotator. It rejects one that drops a key, or goes back to a revoked
// credential.
func (e *Engine) guardRotated(tx engine.Tx, p engine.Path, version []byte, ttl time.Duration) error {
	c, t, err := e.rotatedAt(tx, p)
	if err != nil || t == nil {
		return err
	}
	all, err := open(&engine.Version{Value: version})
	if err != nil {
		return err
	}
	values := t.valuesIn(all)
	if t.by.issued() && ttl > 0 {
		c.Wake(writtenWake(p, ttl))
	}
	if t.by.issued() && (!t.knows(values) || strings.HasPrefix(t.state.Failure, noValidKey)) {
		c.Wake(writtenWake(p, 0))
	}
	if s := t.state; t.by.issued() && s.Previous != nil && maps.Equal(values, keys.Values(*s.Previous)) {
		how, err := t.wayBack(c)
		c.Warn("This version has the previous key, so the rotation cannot finish. Write the current key back with %s.", how)
		return err
	}
	if same, err := t.has(c, values); err != nil || same || t.knows(values) {
		return err
	}
	if field := t.emptyField(values); field != "" && t.by.issued() {
		return engine.Invalid("the secret has a rotator, and this version lacks its field %s: change other fields with 'conclave kv patch', "+
			"or run 'conclave rotation stop' first", field)
	} else if field != "" {
		return nil
	}
	n, err := t.revokedIn(c, values)
	if err == nil && n != 0 {
		err = engine.Invalid("the secret has a rotator, which has revoked the %s of version %d: change other fields with 'conclave kv patch', "+
			"or run 'conclave rotation stop' first", strings.Join(t.by.Fields, " and "), n)
	}
	return err
}

// revokedIn returns a recent version from before the last rotation that has these values, or 0.
func (t *rotated) revokedIn(c *engine.Call, values passwords) (uint64, error) {
	if t.state.Number == 0 {
		return 0, nil
	}
	return t.versionWith(c, values, func(v *engine.Version) bool { return !v.Created.After(t.state.Since) })
}

// versionWith returns the newest of the recent, readable and selected versions that has these values, or 0.
func (t *rotated) versionWith(c *engine.Call, values passwords, selected func(*engine.Version) bool) (uint64, error) {
	head, err := c.Head(t.path)
	if err != nil || head == nil {
		return 0, err
	}
	for n := head.Current; n > 0 && head.Current-n < maxDerived; n-- {
		v, err := c.Version(t.path, n)
		if err != nil || v == nil {
			return 0, err
		} else if v.Deleted || v.Destroyed || !selected(v) {
			continue
		}
		if had, err := open(v); err != nil || maps.Equal(t.valuesIn(had), values) {
			return n, err
		}
	}
	return 0, nil
}

// noteChange has a secret checked after its versions are deleted, undeleted or destroyed, if it has a key that is rotated.
func (e *Engine) noteChange(tx engine.Tx, p engine.Path) error {
	s, err := settings(tx, p)
	if err != nil || !s.TrackReaders {
		return err
	}
	c, t, err := e.rotatedAt(tx, p)
	if t != nil && t.by.issued() {
		c.Wake(writtenWake(p, 0))
	}
	return err
}

// whyMissing returns the failure of a rotator of keys whose secret is deleted or lacks the key, or "".
func (t *rotated) whyMissing(c *engine.Call) (string, error) {
	if !t.by.issued() {
		return "", nil
	}
	_, values, err := t.stored(c)
	switch {
	case isGone(err):
		return noValidKey + ", because it is deleted: undelete it or write the key again, or run 'conclave rotation stop' and delete the key at the provider", nil
	case err == nil && t.emptyField(values) != "":
		return noValidKey + ", because it lacks the field " + t.emptyField(values) + ": roll back to the version with the current key", nil
	}
	return "", err
}

// clearUnusable forgets that the secret had no valid key.
func (t *rotated) clearUnusable() {
	if strings.HasPrefix(t.state.Failure, noValidKey) {
		t.state.Failure, t.state.Failing = "", time.Time{}
	}
}

// testWritten returns the failure of a rotator whose secret has a key that the provider rejects, or "". again means that the result
// may change by itself.
func (t *rotated) testWritten(c *engine.Call) (why string, again bool, err error) {
	_, values, err := t.stored(c)
	if err != nil || t.knows(values) {
		return "", false, err
	}
	var adopted adoption
	if err = t.checkRunning(c); err == nil {
		adopted, err = t.adopt(c, values)
	}
	const repair = ": roll back to the version with the current key, or run 'conclave rotation rotate'"
	switch {
	case err == nil && adopted.account != t.by.Account:
		return noValidKey + " of its account, because one of another account was written" + repair + ", or set up the rotator again", false, nil
	case errors.Is(err, keys.ErrInvalid):
		return noValidKey + ", because the provider rejects the one that was written" + repair, true, nil
	case errors.As(err, new(*engine.InvalidError)) || errors.As(err, new(*engine.OutsideError)):
		return fmt.Sprintf("%s as far as is known, because the test of the one that was written failed (%v)%s", noValidKey, err, repair), true, nil
	}
	return "", false, err
}

// checkWritten stores whether the secret has a valid key, and raises an alert if not. Another valid key of the account is adopted
// by the next rotation.
func (t *rotated) checkWritten(c *engine.Call) error {
	why, err := t.whyMissing(c)
	again := false
	if err == nil && why == "" && t.by.issued() {
		why, again, err = t.testWritten(c)
	}
	if err != nil {
		return err
	}
	s := t.state
	first := !strings.HasPrefix(s.Failure, noValidKey)
	if why == "" && first {
		return nil
	} else if why == "" {
		t.clearUnusable()
		return t.save(c)
	}
	s.Failure = why
	if first {
		c.Timely()
		s.Failing = c.Now()
	}
	if failing := c.Now().Sub(s.Failing); again && failing < lastRetest {
		c.Wake(writtenWake(t.path, max(failing, firstRetest)))
	}
	if err := rotation.Alert(c, wakeFor(t.path), "fails: "+noValidKey, fmt.Sprint("written ", s.Failing.UnixNano())); err != nil {
		return err
	}
	return t.save(c)
}
