// Package lockout counts failed logins in the records failures/NAME of a mount, and locks a name that has too many.
package lockout

import (
	"cmp"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

// A Rule says when a name is locked: after threshold failed logins, each within window of the one before, for
// duration after the last of them. All times are log time. The defaults are those of Vault.
type Rule struct {
	off              bool
	threshold        int
	duration, window time.Duration
}

// Parse reads the options lockout_threshold, lockout_duration, lockout_counter_reset and lockout_disable of a mount.
func Parse(options map[string]string) (l Rule, err error) {
	l = Rule{threshold: 5, duration: 15 * time.Minute, window: 15 * time.Minute}
	if v, ok := options["lockout_threshold"]; ok {
		if l.threshold, err = strconv.Atoi(v); err != nil || l.threshold < 1 || l.threshold > 1000 {
			return l, engine.Invalid("the option lockout_threshold must be a number from 1 to 1000")
		}
	}
	for name, to := range map[string]*time.Duration{"lockout_duration": &l.duration, "lockout_counter_reset": &l.window} {
		v, ok := options[name]
		if !ok {
			continue
		}
		if *to, err = engine.ParseDuration(v); err != nil || *to < time.Second {
			return l, &engine.InvalidError{Why: "the option " + name + " must be a duration of a second or more, such as 15m"}
		}
	}
	if v, ok := options["lockout_disable"]; ok {
		if l.off, err = strconv.ParseBool(v); err != nil {
			return l, engine.Invalid("the option lockout_disable must be true or false")
		}
	}
	return l, nil
}

// failures is the record of a name's failed logins.
type failures struct {
	Count int       `json:"count"`
	Last  time.Time `json:"last"`
	// User is the name to report, if the record's name is a hash. It is stored only with the lock, because a single failure may be
	// a password that was typed as a name.
	User string `json:"user,omitempty"`
}

const dir = "failures"

func path(name string) engine.Path { return engine.Path{dir, name} }

// An Attempt is a login of a name that is not locked. It ends with Fail or Succeed.
type Attempt struct {
	rule   Rule
	name   string
	before *failures // nil if there are no recent failures
	user   string
}

// Of names the user, if the attempt's name is a hash.
func (a Attempt) Of(user string) Attempt {
	a.user = user
	return a
}

// Begin rejects a locked name. It guards the count, so that two concurrent logins cannot both rely on the same value. For known,
// see auth.CredentialError.
func (l Rule) Begin(tx engine.Tx, name string, known bool) (Attempt, error) {
	a := Attempt{rule: l, name: name}
	if l.off {
		return a, nil
	}
	f := &failures{}
	if found, err := engine.GetJSON(tx, path(name), f); err != nil || !found {
		return a, err
	}
	if l.locks(f, tx.Now()) {
		return a, &auth.CredentialError{Kind: auth.Locked, Text: "permission denied: too many logins have failed, try again later",
			Why: "the name is locked", Known: known}
	}
	a.before = f
	return a, nil
}

// Fail counts the failure, and makes the login fail with refusal. The handler must return its result.
func (a Attempt) Fail(c *engine.Call, refusal error) error {
	if a.rule.off {
		return refusal
	}
	next := failures{Count: 1, Last: c.Now()}
	if a.before != nil && !a.rule.forgotten(a.before, c.Now()) {
		next.Count = a.before.Count + 1
	}
	value, err := engine.EncodeRecord(c, next)
	if err != nil {
		return err
	}
	next.User = a.user
	if next.Count >= a.rule.threshold {
		if named, err := engine.EncodeRecord(c, next); err == nil { // it needs feature level 9
			value = named
		}
	}
	if err := c.PutExpiring(path(a.name), value, max(a.rule.window, a.rule.duration)); err != nil {
		return err
	}
	c.Refuse(refusal)
	return nil
}

// Succeed resets the failure count.
func (a Attempt) Succeed(tx engine.Tx) error {
	if a.before == nil {
		return nil
	}
	return Forget(tx, a.name)
}

// Forget unlocks a name.
func Forget(tx engine.Tx, name string) error { return tx.DeleteRecord(path(name)) }

// Locked returns a function that lists the locked names of a mount with these options, for its manifest.
func Locked(options map[string]string) func(*engine.Call) ([]string, error) {
	return func(c *engine.Call) (locked []string, _ error) {
		l, err := Parse(options)
		if err != nil || l.off {
			return nil, err
		}
		for name, err := range engine.RecordsIn(c, engine.Path{dir}) {
			var f failures
			if err == nil {
				_, err = engine.GetJSON(c, path(name), &f)
			}
			if err != nil {
				return nil, err
			}
			if l.locks(&f, c.Now()) {
				locked = append(locked, cmp.Or(f.User, name))
			}
		}
		return locked, nil
	}
}

func (l Rule) locks(f *failures, now time.Time) bool {
	return f.Count >= l.threshold && !l.forgotten(f, now)
}

// forgotten reports whether f no longer counts, because its window or its lock is over.
func (l Rule) forgotten(f *failures, now time.Time) bool {
	if f.Count >= l.threshold {
		return !now.Before(f.Last.Add(l.duration))
	}
	return !now.Before(f.Last.Add(l.window))
}
