package kv

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/rotation"
)

// rotated is a secret with its rotator. It has the part of a rotation.Target that all kinds of rotators share.
type rotated struct {
	*Engine
	path  engine.Path
	by    *rotator
	state *rotatorState
}

// target returns the rotator's target. supplied is the new key of a guided rotation, or nil.
func (t *rotated) target(c *engine.Call, supplied keys.Key) (rotation.Target[passwords], error) {
	switch {
	case t.by.Guided:
		return &guidedTarget{t, supplied}, nil
	case t.by.Connection != "":
		return t.keyTarget(c)
	}
	return &hookTarget{t}, nil
}

// advance takes the next step of a rotation, and the ones after it in further commits.
func (t *rotated) advance(c *engine.Call, supplied keys.Key) error {
	if returned(t.state) {
		return errReturned
	}
	if err := t.checkRunning(c); err != nil {
		return err
	}
	if t.by.issued() {
		if err := t.adoptWrittenKey(c); err != nil {
			return err
		}
		if wrote, err := t.writeCurrentKeyBack(c); err != nil || wrote {
			return err
		}
	}
	to, err := t.target(c, supplied)
	if err != nil {
		return err
	}
	rule, unusable := t.by.Rule, strings.HasPrefix(t.state.Failure, noValidKey)
	if latest := t.latestRotation(c); !latest.IsZero() && !c.Now().Add(clockError).Before(latest) {
		rule.Window = 0 // the key cannot wait for the next one
	}
	if err := t.state.Advance(c, wakeFor(t.path), rule, to, readersOf(t.path)); err != nil {
		return err
	}
	if unusable && t.state.Failure == "" { // Advance has forgotten it
		c.Wake(writtenWake(t.path, 0))
	}
	return t.save(c)
}

// save stages the state, with a next rotation that comes before the key's expiry.
func (t *rotated) save(c *engine.Call) error {
	t.honourExpiry(c)
	if err := t.markSecret(c); err != nil {
		return err
	}
	return engine.PutJSON(c, rotatorStatePath(t.path), t.state)
}

// markSecret makes reads and writes of the secret consult its rotator. Below feature level 8, only a rotator that waits for readers
// needs that.
func (t *rotated) markSecret(c *engine.Call) error {
	return trackReaders(c, t.path, t.by.Patience != 0 || storable(c, &storev1.SecretSettings{TrackReaders: true}))
}

// storable reports whether the cluster's feature level allows a record.
func storable(c *engine.Call, record any) bool {
	_, err := engine.EncodeRecord(c, record)
	return err == nil
}

// revokeFirst revokes a credential before the commit.
func (t *rotated) revokeFirst(c *engine.Call, old passwords) error {
	to, err := t.target(c, nil)
	if err := cmp.Or(t.checkRunning(c), err); err != nil {
		return err
	}
	if t.by.Connection != "" {
		if err := t.holders().CheckUnused(c, old); err != nil {
			return err
		}
	}
	act, err := to.Revoke(c, old, t.state.Current)
	if act != nil {
		c.Before(func(ctx context.Context) error {
			err := act(ctx)
			if waiting, ok := errors.AsType[*rotation.Waiting](err); ok {
				return &engine.InvalidError{Why: waiting.Error() + ": try again after that, or with force=true"}
			}
			return err
		})
	}
	return err
}

// purge makes the last revocation final.
func (t *rotated) purge(c *engine.Call) error {
	if t.state.Deactivated() == nil {
		t.state.Revoked = nil
		return nil
	}
	to, err := t.target(c, nil)
	if err != nil {
		return err
	}
	return t.state.Purge(c, to)
}

// stored returns the secret's current fields, and the text of those that the rotator replaces.
func (t *rotated) stored(c *engine.Call) (all fields, own passwords, err error) {
	_, v, err := readable(c, t.path, 0)
	if err != nil {
		return nil, nil, err
	}
	all, err = open(v)
	return all, t.valuesIn(all), err
}

// valuesIn returns the text of the fields that the rotator replaces.
func (t *rotated) valuesIn(all fields) passwords {
	own := passwords{}
	for _, name := range t.by.Fields {
		own[name] = engine.Secret(all[name].GetText())
	}
	return own
}

// replace stages a version with other values in some fields, and returns those that they had.
func (t *rotated) replace(c *engine.Call, values passwords) (had passwords, err error) {
	data, _, err := t.stored(c)
	if err != nil {
		return nil, err
	}
	had = passwords{}
	for name := range values {
		had[name] = engine.Secret(data[name].GetText())
	}
	return had, t.write(c, data, values)
}

// write stages a version with the fields of data and values.
func (t *rotated) write(c *engine.Call, data fields, values passwords) error {
	all := fields{}
	maps.Copy(all, data)
	for name, value := range values {
		all[name] = &conclavev1.Field{Kind: &conclavev1.Field_Text{Text: string(value)}}
	}
	value, err := t.encode(all)
	if err != nil {
		return err
	}
	var current uint64
	if head, err := c.Head(t.path); err != nil {
		return err
	} else if head != nil {
		current = head.Current
	}
	_, err = t.append(c, t.path.String(), &current, 0, func(engine.Path, *engine.Head) ([]byte, error) { return value, nil })
	return err
}

// Overlaps implements rotation.Target.
func (t *rotated) Overlaps() bool { return !bool(t.by.InPlace) }

// Terms implements rotation.Target. They include the version of the secret, which is sent to the service.
func (t *rotated) Terms(c *engine.Call) (string, error) {
	head, err := c.Head(t.path)
	if err != nil {
		return "", err
	}
	terms, err := engine.EncodeJSON(struct {
		By   *rotator
		Head *engine.Head
	}{t.by, head})
	return string(terms), err
}

// Undelivered implements rotation.Synced.
func (t *rotated) Undelivered(c *engine.Call, at time.Time) ([]string, error) {
	syncs, err := t.lateSyncs(c, at)
	if err != nil {
		return nil, err
	}
	early, err := t.earlyReaders(c)
	if t.earlyReadersUnknown(c) {
		early = append(early, "any that the usage records do not show yet")
	}
	return append(syncs, early...), err
}

func (t *rotated) lateSyncs(c *engine.Call, at time.Time) ([]string, error) {
	if host, ok := services.Of[kvapi.Synced](c); ok {
		return host.Undelivered(t.path, at)
	}
	return nil, nil
}

func readersOf(p engine.Path) rotation.Readers {
	return rotation.Readers{ownSegment, "readers", flat(p)}
}

// trackReaders stages whether reads and writes of a secret consult its rotator. The flag is in the settings, which each of them loads anyway.
func trackReaders(c *engine.Call, p engine.Path, on bool) error {
	s, err := settings(c, p)
	if err != nil || s.TrackReaders == on {
		return err
	}
	s.TrackReaders = on
	if _, err := engine.EncodeRecord(c, s); err != nil { // checks the feature level
		return err
	}
	return putSettings(c, p, s)
}

// noteReader records that the caller gets version n, if that is current and the secret's rotator waits for readers.
func (e *Engine) noteReader(c *engine.Call, p engine.Path, s *storev1.SecretSettings, n uint64) error {
	if !s.TrackReaders || c.Watched {
		return nil
	}
	head, err := existing(c, p)
	if err != nil || head.Current != n {
		return err
	}
	_, r, state, err := e.rotatorAt(c, p.String())
	if err != nil || r == nil {
		return err
	}
	return state.Read(c, wakeFor(p), r.Rule, readersOf(p))
}

// rotatedSecrets visits what a restore must keep of each secret that has a rotator, now or in the snapshot. Rolling back some of its
// fields would deliver them to its consumers with the next key. A secret that is deleted now is restored, and reconcile gives it the
// current key.
func rotatedSecrets(now, snapshot engine.Tx, visit func(engine.Path)) error {
	present, errNow := engine.RecordNames(now, rotatorDir)
	old, errThen := engine.RecordNames(snapshot, rotatorDir)
	if err := cmp.Or(errNow, errThen); err != nil {
		return err
	}
	for _, name := range sliceops.SortedSet(append(present, old...)) {
		p := engine.Path(strings.Split(name, flatSlash))
		_, v, err := version(now, p, 0)
		if err != nil && !errors.As(err, new(*engine.NotFoundError)) {
			return err
		}
		if err == nil && !v.Deleted && !v.Destroyed {
			visit(p)
			visit(fingerprintPath(p))
			visit(kvapi.NotesPath(p))
		}
	}
	return nil
}

// errReturned is the failure of a rotator without a state. What it knew about the provider was deleted with it.
var errReturned = &engine.InvalidError{Why: "a restore has brought back this rotator after it was deleted, so it does nothing: " +
	"check that the secret has the credential that is valid now and write the rotator again, or delete it"}

// returned reports whether a restore has brought back a deleted rotator.
func returned(s *rotatorState) bool { return s.Since.IsZero() }

const restoredPrefix = "restored/"

// wakeRotators has the rotators after a name reconciled.
func wakeRotators(c *engine.Call, after string) error {
	names, more, err := c.Records(rotatorDir, after, 100)
	for _, name := range names {
		c.Wake(engine.Wake{System: engine.WentBack, For: restoredPrefix + strings.ReplaceAll(name, flatSlash, "/")})
	}
	if more {
		c.Wake(engine.Wake{System: engine.WentBack, For: engine.WentBack + names[len(names)-1]})
	}
	return err
}

// reconcile writes the current credential into a secret that a restore has rolled back to before its promotion, and resumes the rotation.
func (t *rotated) reconcile(c *engine.Call) error {
	c.Wake(wakeFor(t.path))
	if err := t.state.Reschedule(c, wakeFor(t.path), t.by.Rule); err != nil {
		return err
	}
	if err := t.save(c); err != nil || t.state.Current == nil {
		return err
	}
	current := keys.Values(*t.state.Current)
	_, v, err := version(c, t.path, 0)
	switch {
	case errors.As(err, new(*engine.NotFoundError)):
		return t.write(c, nil, current)
	case err != nil || v.Deleted || v.Destroyed || v.Created.After(t.state.Since):
		return err
	}
	data, own, err := t.stored(c)
	if err != nil || maps.Equal(own, current) {
		return err
	}
	return t.write(c, data, current)
}
