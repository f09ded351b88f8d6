package alerts

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// A Rule says which alerts make the cluster suspend (freeze) an identity automatically.
type Rule alert.Rule

const freezeWindow = 24 * time.Hour

// frozen is a name that the rule has suspended.
type frozen struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// FreezeRule returns the rule, and guards it.
func FreezeRule(t *txn.Tx) (*Rule, error) {
	r, err := rules.Get(t, "")
	return cmp.Or(r, &Rule{On: []string{}, Exempt: []string{}, Limit: 3}), err
}

// Put stages the rule.
func (r *Rule) Put(t *txn.Tx) error { return rules.Put(t, "", r) }

func (r *Rule) exempts(who string) bool {
	return slices.ContainsFunc(r.Exempt, func(pattern string) bool { return engine.Glob(strings.ToLower(pattern), strings.ToLower(who)) })
}

// An Order is a pending automatic suspension, staged together with the alert that triggers it. It stays until the identity is
// frozen or spared, so that a new leader continues it.
type Order struct {
	Identity string    `json:"identity"`
	Alert    uint64    `json:"alert"`
	Cause    time.Time `json:"cause"`          // time of the activity that caused it
	Name     string    `json:"name,omitempty"` // set in the batch that suspends it
}

// place stages the order, unless the identity has one.
func (o *Order) place(t *txn.Tx) error {
	if there, err := freezeOrders.Get(t, o.Identity); err != nil || there != nil {
		return err
	}
	return freezeOrders.Put(t, o.Identity, o)
}

// Orders returns the pending orders.
func Orders(t *txn.Tx) ([]*Order, error) { return freezeOrders.All(t) }

// LoginOf returns an identity's auth mount and its name there. m is nil for a token that does not come from a login.
func LoginOf(table *mounts.Table, who string) (m *mounts.Mount, name string) {
	if m, name = table.Find(mounts.AuthPrefix + who); m == nil || m.IsTokenStore() || name == "" {
		return nil, ""
	}
	return m, name
}

// Freeze stages the next step of an identity's order. It returns the name that the step suspends or revokes tokens of, and "" if
// the step only closes the order, or there is none. A step with a name must run in upkeep.Cluster.Step.
func Freeze(t *leases.Tx, who string, now time.Time) (name string, err error) {
	o, err := freezeOrders.Get(t.Tx, who)
	if err != nil || o == nil {
		return "", err
	}
	b, err := readCounters(t.Tx)
	if err != nil {
		return "", err
	}
	b.Frozen = slices.DeleteFunc(b.Frozen, func(f frozen) bool { return now.Sub(f.At) >= freezeWindow })
	if o.Name == "" {
		return o.begin(t, b, now)
	}
	since, err := t.Tokens.Off.Since(o.Name)
	if err != nil {
		return "", err
	} else if since.IsZero() { // an administrator has lifted the suspension
		return "", o.close(t.Tx, b, "", now)
	}
	result, err := (&revoke.Progress{Target: revoke.Target{Keys: []string{strings.ToLower(o.Name)}}}).Step(t)
	if err != nil || result == nil {
		return o.Name, err
	}
	var left string
	if n := len(result.Left) + result.More; n > 0 {
		left = fmt.Sprintf(" Still valid: %s that it issued (see conclave user inspect).", humanize.Count(n, "credential"))
	}
	return o.Name, o.close(t.Tx, b,
		fmt.Sprintf("%s was frozen at %s UTC: its logins are denied, and its tokens are revoked.%s To undo: conclave user resume %s",
			o.Identity, since.UTC().Format(time.DateTime), left, humanize.ShellWord(o.Name)), now)
}

func (o *Order) begin(t *leases.Tx, b *counters, now time.Time) (name string, err error) {
	table, err := t.Mounts.Table()
	if err != nil {
		return "", err
	}
	_, name = LoginOf(table, o.Identity)
	since, err := t.Tokens.Off.Since(name)
	if err != nil {
		return "", err
	}
	// Usage arrives late. Activity from before the last freeze must not undo an administrator's lifting of it.
	if !since.IsZero() || slices.ContainsFunc(b.Frozen, func(f frozen) bool { return f.Name == name && !f.At.Before(o.Cause) }) {
		return "", o.close(t.Tx, b, "", now)
	}
	why, err := o.spared(t, table, name, len(b.Frozen))
	if err != nil {
		return "", err
	}
	if why != "" {
		return "", o.close(t.Tx, b, o.Identity+" was not frozen: "+why+".", now)
	}
	o.Name, b.Frozen = name, append(b.Frozen, frozen{name, now.UTC()})
	err = t.Tokens.Off.Add(name)
	if err == nil {
		err = (&revoke.Progress{Target: revoke.Target{Keys: []string{strings.ToLower(name)}}}).Begin(t)
	}
	if err != nil {
		return name, err
	}
	if err := freezeOrders.Put(t.Tx, o.Identity, o); err != nil {
		return name, err
	}
	return name, counterTable.Put(t.Tx, "", b)
}

// spared returns why an identity must not be frozen, or "". A suspension applies to the name at all mounts, so identities that
// share the name count too.
func (o *Order) spared(t *leases.Tx, table *mounts.Table, name string, lately int) (why string, err error) {
	rule, err := FreezeRule(t.Tx)
	switch {
	case err != nil:
		return "", err
	case name == "":
		return "its token does not come from a login, so there is no identity to suspend", nil
	case len(rule.On) == 0:
		return "the rule was turned off meanwhile", nil
	case rule.exempts(o.Identity):
		return "it is exempt", nil
	case lately >= rule.Limit:
		return fmt.Sprintf("the rule has reached its limit of %d in 24 hours", rule.Limit), nil
	}
	for _, exempt := range rule.Exempt {
		if _, its := LoginOf(table, exempt); strings.EqualFold(its, name) {
			return "it shares its name with " + exempt + ", which is exempt", nil
		}
	}
	ending, err := revoke.Find(t, revoke.Target{Keys: []string{strings.ToLower(name)}})
	if err != nil {
		return "", err
	}
	for _, token := range ending.Tokens {
		bearer := token.LoginName(table)
		if token.Root {
			return "that would revoke a root token", err
		} else if rule.exempts(bearer) || rule.exempts(token.Bearer(table)) {
			return "the tokens of " + bearer + ", which is exempt, would be revoked too", err
		}
	}
	d, err := principal.Load(t.Tokens, name)
	if err != nil {
		return "", err
	}
	if last, err := d.LastAdministrator(strings.ToLower(name)); err != nil || !last {
		return "", err
	}
	return "it is the last administrator, so nobody could lift the suspension", nil
}

// close stages the end of the order. If action is new information, the alert is sent to the channels again.
func (o *Order) close(t *txn.Tx, b *counters, action string, now time.Time) error {
	r, err := records.Get(t, nameOf(o.Alert))
	if err != nil {
		return err
	}
	if action = humanize.Clip(action, maxSentence); r != nil && action != "" && r.Action != action {
		r.Action = action
		if r.Others == nil || o.Name != "" { // during an alert storm, spared identities are not worth a message
			b.announce(r, now.UTC())
		}
		if err := records.Put(t, nameOf(r.ID), r); err != nil {
			return err
		}
		if err := counterTable.Put(t, "", b); err != nil {
			return err
		}
	}
	return freezeOrders.Delete(t, o.Identity)
}
