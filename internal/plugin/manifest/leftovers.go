package manifest

import (
	"context"
	"errors"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// A Leftover is one kind of thing that the original of an adopted cluster may have changed outside, after the last write that
// the cluster has. An adoption examines each item in a wake-up of its own, and raises an alert for each finding (core/adoption.go).
type Leftover struct {
	// Name is plural, such as "database users without a lease". It is stored in wake-ups, and has no colon.
	Name string
	// Items returns the paths in the mount that are examined. No two Leftovers of a mount have the same one.
	Items func(*engine.Call) ([]string, error)
	// Find returns what the operator must know about an item, in sentences without a secret, or "". It changes nothing outside.
	// After an engine.OutsideError it is called again.
	Find func(c *engine.Call, item string) (string, error)
	// Next returns the command to run about a finding. mount ends in a slash.
	Next func(mount, item string) string
	// Returned, if set, follows Find for a disabled mount that a restore has brought back. rejected means that a login has failed.
	Returned func(c *engine.Call, item string, rejected bool) error
	// Outlived means that such a mount needs no search, because its Data with Outlives has all that matters.
	Outlived bool
}

// Outlived returns l with that field set.
func Outlived(l Leftover) Leftover {
	l.Outlived = true
	return l
}

// ErrLater makes the core call Leftover.Find again, because the item is being changed.
var ErrLater = errors.New("the item is being changed")

// Unsearchable declares what no external system can be asked for. A mount with records in dir reports that, with advice.
func Unsearchable(name, dir, advice string) Leftover {
	return Leftover{Name: name,
		Items: func(c *engine.Call) ([]string, error) {
			names, _, err := c.Records(strings.Split(dir, "/"), "", 1)
			return make([]string, len(names)), err
		},
		Find: func(*engine.Call, string) (string, error) {
			return "Conclave cannot find " + name + " from the lost history. " + advice, nil
		},
		Next: func(mount, _ string) string { return "conclave api path-help " + mount }}
}

// ItemsIn returns the Items that are the records of a directory, each after a prefix.
func ItemsIn(dir, prefix string) func(*engine.Call) ([]string, error) {
	return func(c *engine.Call) ([]string, error) {
		names, err := engine.RecordNames(c, strings.Split(dir, "/"))
		for i := range names {
			names[i] = prefix + names[i]
		}
		return names, err
	}
}

// Configuration declares the credential in a mount's only configuration, whose path is item. fields are those that a new one needs.
func Configuration(name string, record engine.Path, item, fields string, find func(*engine.Call) (string, error)) Leftover {
	return Leftover{Name: name,
		Items: func(c *engine.Call) ([]string, error) {
			if stored, err := c.Record(record); err != nil || stored == nil {
				return nil, err
			}
			return []string{item}, nil
		},
		Find: func(c *engine.Call, _ string) (string, error) { return find(c) },
		Next: func(mount, _ string) string { return "conclave api write " + mount + item + " " + fields }}
}

// RotateNow is the Next of a rotated credential, whose item is its name after a prefix.
func RotateNow(prefix string) func(mount, item string) string {
	return func(mount, item string) string {
		return "conclave rotation rotate " + strings.TrimPrefix(item, prefix) + " --mount " + strings.TrimSuffix(mount, "/") + " --now"
	}
}

// LoginFailed begins the findings of Rejected.
const LoginFailed = "A login with the stored credential has failed."

// Rejected tries a stored credential, and returns a finding that ends in advice if that fails. terms has everything that login depends on.
// A failure is not retried, because repeated logins with a wrong password may lock the account.
func Rejected(c *engine.Call, terms any, login func(context.Context) error, advice string) (string, error) {
	type question struct{ terms any }
	works, err := engine.Ask(c, question{terms}, func(ctx context.Context, _ question) (bool, error) {
		return login(ctx) == nil, ctx.Err()
	})
	if err != nil || works {
		return "", err
	}
	return LoginFailed + " Unless the system is down, the original has rotated it. " + advice, nil
}
