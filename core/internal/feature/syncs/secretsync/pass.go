package secretsync

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// A pass goes over all secrets of a sync, a page in each wake-up. First it checks each entry against the source and the destination. Then it
// adds the secrets that have no entry yet.
type pass struct {
	Due     time.Time `json:"due"` // of the next pass
	Checked time.Time `json:"checked,omitzero"`
	Failure string    `json:"failure,omitempty"`
	// LastRestore is the time of the last restore that a pass has noticed.
	LastRestore time.Time `json:"last_restore,omitzero"`

	Running bool    `json:"running,omitempty"`
	Adding  bool    `json:"adding,omitempty"` // the second part
	Cursor  fsm.Key `json:"cursor,omitempty"`
	passOptions
}

type passOptions struct {
	// All delivers each secret again, because the settings have changed.
	All      bool `json:"all,omitempty"`
	Repair   bool `json:"repair,omitempty"`
	Rollback bool `json:"rollback,omitempty"`
	// Restored means that a secret without an entry has returned with a restore, because an earlier pass has added all others.
	Restored bool `json:"restored,omitempty"`
}

// page is how many secrets a wake-up looks at, and pageNames after how many names at the destination it stops early.
const page, pageNames = 100, 100

func passPath(name string) engine.Path { return engine.Path{Dir, "pass", name} }

// wakePass uses a queue of its own, so that a check does not delay deliveries.
func (s *sync) wakePass(c *engine.Call, in time.Duration) {
	c.Wake(engine.Wake{In: in, System: "syncs/" + s.name + "/check", For: "syncs/" + s.name + "/check"})
}

func (s *sync) pass(tx engine.Tx) (*pass, error) {
	p := &pass{}
	_, err := engine.GetJSON(tx, passPath(s.name), p)
	return p, err
}

// restoredAt returns the time of the last restore, or the zero time.
func restoredAt(c *engine.Call) (time.Time, error) {
	r, err := mountsTx(c).View.Record(txn.RestoredKey)
	if err != nil || r == nil {
		return time.Time{}, err
	}
	return r.Written.Time().UTC(), nil
}

// start begins a pass. If one is running, it begins again and keeps its options.
func (s *sync) start(c *engine.Call, o passOptions) error {
	p, err := s.pass(c)
	if err != nil {
		return err
	}
	restored, err := restoredAt(c)
	if err != nil {
		return err
	}
	o.Restored = o.Restored || !restored.Equal(p.LastRestore)
	p.LastRestore = restored
	o.Restored = o.Restored && !p.Checked.IsZero() && level(c) >= levels.SyncProgress
	p.Running, p.Adding, p.Cursor, p.Failure = true, false, nil, ""
	p.passOptions = passOptions{p.All || o.All, p.Repair || o.Repair, p.Rollback || o.Rollback, p.Restored || o.Restored}
	s.wakePass(c, 0)
	return engine.PutJSON(c, passPath(s.name), p)
}

// continuePass works on one page.
func (s *sync) continuePass(c *engine.Call) error {
	p, err := s.pass(c)
	if err != nil || !p.Running && c.Now().Before(p.Due) {
		return err
	} else if s.Paused && s.Ending == "" { // resuming starts a pass
		return engine.PutJSON(c, passPath(s.name), pass{Checked: p.Checked, LastRestore: p.LastRestore, Restored: p.Restored})
	}
	restored, err := restoredAt(c)
	if err != nil {
		return err
	} else if !restored.Equal(p.LastRestore) { // the restore's own wake-up may come later
		return s.start(c, passOptions{})
	}
	if err := s.markMount(c); err != nil { // a restore may have brought back a mount that was disabled
		return err
	}
	p.Running, p.Failure = true, ""
	if p.Adding {
		p.Cursor, err = s.add(c, p)
	} else {
		p.Cursor, err = s.check(c, p)
	}
	switch {
	case err != nil:
		return err
	case p.Cursor != nil:
		s.wakePass(c, 0)
	case s.Ending != "":
		return s.endPass(c, restored)
	case !p.Adding:
		p.Adding = true
		s.wakePass(c, 0)
	default:
		*p = pass{Checked: c.Now(), LastRestore: restored, Due: c.Now().Add(time.Duration(s.CheckInterval))}
		s.wakePass(c, time.Duration(s.CheckInterval))
	}
	return engine.PutJSON(c, passPath(s.name), p)
}

// endPass deletes a sync that has no entry left, or else looks again later.
func (s *sync) endPass(c *engine.Call, restored time.Time) error {
	pause, left := time.Second, false
	_, err := s.entries(c, nil, 1, func(e *entry) error {
		left = true
		if e.Problem != "" {
			pause = time.Minute
		}
		return nil
	})
	if err != nil {
		return err
	} else if !left {
		return errors.Join(c.DeleteRecord(settingsRecords.At(s.name)), c.DeleteRecord(bindingPath(s.name)), c.DeleteRecord(passPath(s.name)))
	}
	s.wakePass(c, pause)
	return engine.PutJSON(c, passPath(s.name), pass{Due: c.Now().Add(pause), LastRestore: restored})
}

func (s *sync) queue(c *engine.Call, e *entry) error {
	if !e.Pending {
		c.Wake(s.deliveryWake(e.Path, 0))
	}
	e.Pending = true
	return s.put(c, e)
}

// secrets visits up to n secrets of the source, after a cursor.
func (s *sync) secrets(c *engine.Call, after fsm.Key, n int, visit func(secret string) error) (fsm.Key, error) {
	if s.single() {
		return nil, visit(s.Path)
	}
	dir := strings.FieldsFunc(s.Path, func(r rune) bool { return r == '/' })
	return walk(c, fsm.Secrets, s.Mount, dir, after, n, func(p engine.Path) error { return visit(p.String()) })
}

// add queues the readable secrets that have no entry.
func (s *sync) add(c *engine.Call, p *pass) (fsm.Key, error) {
	m, err := s.sourceMount(c)
	if err != nil {
		return nil, err
	}
	return s.secrets(c, p.Cursor, page, func(secret string) error {
		e, found, err := s.entry(c, secret)
		if err != nil || found {
			return err
		}
		if from, err := s.stateOf(c, m, e); err != nil || !from.Readable {
			return err
		} else if p.Restored && !p.Rollback && !s.Resolves {
			// Its deletion was delivered, so no version that exists by now may be sent. A further restore may bring a newer one.
			e.Newest = slices.MaxFunc([]time.Time{c.Now().UTC(), from.Created.Add(1)}, time.Time.Compare)
		}
		return s.queue(c, e)
	})
}

// check queues the entries of a page that need a delivery, and compares the others with the destination.
func (s *sync) check(c *engine.Call, p *pass) (next fsm.Key, err error) {
	m, err := s.sourceMount(c)
	if err != nil {
		return nil, err
	}
	denied, err := s.foresee(c, m)
	if err != nil {
		return nil, err
	}
	var quiet []*entry
	names := 0
	visit := func(e *entry) error {
		from, err := s.stateOf(c, m, e)
		switch {
		case err != nil:
			return err
		case p.Rollback && m != nil && e.rolledBack(from) != "":
			e.Newest, e.Purged = time.Time{}, from.Version == 0
			return s.queue(c, e)
		case e.Pending:
			return nil
		case s.Ending != "" || p.All || e.Problem == syncapi.Blocked || !from.same(e.Source) || denied(e.Path) != "":
			return s.queue(c, e)
		default:
			quiet, names = append(quiet, e), names+len(e.Objects)
		}
		return nil
	}
	next = p.Cursor
	var before []fsm.Key // the cursor before each quiet entry
	for range page {
		before = append(before[:len(quiet)], next)
		if next, err = s.entries(c, next, 1, visit); err != nil || next == nil || names >= pageNames {
			break
		}
	}
	if err != nil || len(quiet) == 0 {
		return next, err
	}
	checked, err := s.checkCopies(c, quiet, p.Repair)
	if checked < len(quiet) {
		next = before[checked]
	}
	return next, err
}

// passFailed records why a pass is being retried.
func (s *sync) passFailed(c *engine.Call, why string) error {
	p, err := s.pass(c)
	if err == nil && !p.Checked.IsZero() && c.Now().Sub(p.Due) > failingAlert { // before the first check, the deliveries raise alerts
		err = s.alert(c, "cannot check its copies for changes")
	}
	if err != nil || p.Failure == why {
		return err
	}
	p.Failure = why
	return engine.PutJSON(c, passPath(s.name), p)
}

// parse returns the sync of a wake-up, or nil if it is gone, and the secret if the wake-up is a delivery.
func parse(c *engine.Call, reason string) (s *sync, secret string, err error) {
	rest, ours := strings.CutPrefix(reason, "syncs/")
	if !ours {
		return nil, "", nil
	}
	name, rest, _ := strings.Cut(rest, "/")
	_, secret, _ = strings.Cut(rest, "/")
	s, err = load(c, name)
	return s, secret, err
}

// Wake implements engine.Waker for the system mount.
func Wake(c *engine.Call, reason string) error {
	if after, restored := strings.CutPrefix(reason, engine.WentBack); restored {
		return checkAll(c, after)
	}
	s, secret, err := parse(c, reason)
	switch {
	case err != nil || s == nil:
		return err
	case s.isRestart(reason):
		return s.continueRestart(c, secret)
	case secret != "":
		return s.deliver(c, secret)
	}
	return s.continuePass(c)
}

// WakeFailed implements engine.Waker for the system mount.
func WakeFailed(c *engine.Call, reason, why string) error {
	s, secret, err := parse(c, reason)
	switch {
	case err != nil || s == nil:
		return err
	case s.isRestart(reason): // it records the destination's failures itself
		return nil
	case secret != "":
		return s.deliveryFailed(c, secret, why)
	}
	return s.passFailed(c, why)
}

// checkAll starts a pass of each sync after a name, so that a restore's effects are reported.
func checkAll(c *engine.Call, after string) error {
	names, more, err := c.Records(engine.Path{Dir, "settings"}, after, page)
	for _, name := range names {
		if err == nil {
			err = (&sync{name: name}).start(c, passOptions{Restored: true})
		}
	}
	if more {
		c.Wake(engine.Wake{System: engine.WentBack, For: engine.WentBack + names[len(names)-1]})
	}
	return err
}
