package externalca

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file is the background work. Each wake-up takes one step, commits it, and schedules the next.

// An order is an attempt to get the next version of a certificate.
type order struct {
	Account     string        `json:"account"`
	Identifiers []string      `json:"identifiers"`
	Profile     string        `json:"profile,omitempty"`
	Replaces    string        `json:"replaces,omitempty"` // the ARI identifier of the current version
	Key         engine.Secret `json:"key"`
	Began       time.Time     `json:"began"`         // log time
	URL         string        `json:"url,omitempty"` // "": the CA may or may not have it
	// Needed records are committed before they are published, so that they are removed whatever happens.
	Needed     []txtRecord `json:"needed,omitempty"`
	Published  []txtRecord `json:"published,omitempty"`
	Propagated time.Time   `json:"propagated,omitzero"` // log time

	// The fields below stay empty until the cluster has feature level 9.

	// Checked counts the authorizations that interrupted steps have dealt with in this round, in the order of their URLs.
	Checked int `json:"checked,omitempty"`
	// Changes are those that their DNS providers have not yet reported as complete.
	Changes []pendingChange `json:"changes,omitempty"`
}

// storable reports whether the cluster's feature level allows an order's fields.
func storable(c *engine.Call, o order) bool {
	_, err := engine.EncodeRecord(c, o)
	return err == nil
}

const (
	// maxOrderAge is when an order that the CA never finishes is abandoned.
	maxOrderAge = 48 * time.Hour
	// checkInterval is how often the CA is asked when to renew, unless it wants another interval.
	checkInterval = 6 * time.Hour
	// maxCleanups is how often removing records is tried before they are left behind.
	maxCleanups = 6
	// resumePage is how many certificates one commit reschedules after a restore.
	resumePage = 40
	// changeInterval is how often a DNS provider is asked whether a change is complete.
	changeInterval = 5 * time.Second

	stepPrefix   = "order/"
	resumePrefix = "resume/"
)

// schedule stores a certificate with its next wake-up. Earlier wake-ups cannot be canceled, so they are recognised by their turn.
func schedule(c *engine.Call, id certificateID, x *certificate, in time.Duration) error {
	x.Turn++
	x.Next = c.Now().Add(in).UTC()
	c.Timely()
	c.Wake(engine.Wake{In: in, System: id.Role, For: fmt.Sprint(stepPrefix, id.Role, "/", id.Name, "/", x.Turn)})
	return engine.PutJSON(c, id.record(), x)
}

// WakeFailed implements engine.Waker. Wake records its failures itself, because it needs longer pauses than the leader's.
func (Backend) WakeFailed(*engine.Call, string, string) error { return nil }

// Wake implements engine.Waker.
func (b Backend) Wake(c *engine.Call, reason string) error {
	parts := strings.Split(reason, "/")
	if len(parts) != 4 {
		return resume(c, strings.TrimPrefix(strings.TrimPrefix(reason, engine.WentBack), resumePrefix))
	}
	id := certificateID{parts[1], parts[2]}
	x := &certificate{}
	if found, err := engine.GetJSON(c, id.record(), x); err != nil || !found || fmt.Sprint(x.Turn) != parts[3] {
		return err
	}
	w := &step{Call: c, cas: b.cas, id: id, certificate: x, wall: c.Wall(b.now)}
	wait, err := w.take()
	if why := userError(err); why != "" {
		wait, err = w.failed(why, err), nil
	} else if x.Order != nil && x.Rejections == 0 {
		x.Failure = ""
	}
	switch {
	case err != nil:
		return err
	case w.again:
		c.Again()
		return engine.PutJSON(c, id.record(), x)
	case x.Deleted && x.Stale == nil:
		return c.DeleteRecord(id.record())
	}
	return schedule(c, id, x, wait)
}

// resume reschedules the certificates after a restore, which brings back deleted ones without their wake-ups.
func resume(c *engine.Call, after string) error {
	names, more, err := c.Records(engine.Path{certificateDir}, after, resumePage)
	for _, name := range names {
		x := &certificate{}
		if found, err := engine.GetJSON(c, idOf(name).record(), x); err != nil {
			return err
		} else if found {
			if err := x.noteRevocation(c); err != nil {
				return err
			}
			if err := schedule(c, idOf(name), x, x.Next.Sub(c.Now())); err != nil {
				return err
			}
		}
	}
	if more && len(names) > 0 {
		c.Wake(engine.Wake{System: engine.WentBack, For: resumePrefix + names[len(names)-1]})
	}
	return err
}

// A step is one run of a wake-up. Its methods return how long to wait for the next one.
type step struct {
	*engine.Call
	*certificate
	cas   *cas
	id    certificateID
	wall  time.Time
	again bool // commit, and run again in this request
}

func (w *step) take() (time.Duration, error) {
	switch {
	case w.Stale != nil:
		return w.cleanUp()
	case w.Order != nil:
		return w.continueOrder()
	case w.Deleted:
		return 0, nil
	case w.Now().Before(w.NotBefore):
		return w.NotBefore.Sub(w.Now()), nil
	case w.wanted() || !w.wall.Before(w.Current.RenewAt):
		return 0, w.begin()
	}
	return w.checkRenewal()
}

func (w *step) account(name string) (account, error) {
	_, a, err := accounts.Need(w, name, "the account "+name+" has been deleted")
	return *cmp.Or(a, &account{}), err
}

// begin commits the order with its key before the CA hears of it. The role is checked again, because it may allow less by now.
func (w *step) begin() error {
	r, err := allowed(w.Call, w.id.Role, w.Identifiers)
	if err != nil {
		return err
	}
	key, err := engine.Work(w.Call, keyType(r.KeyType), generateKey)
	if err != nil {
		return err
	}
	w.Order, w.again = &order{Account: r.Account, Identifiers: w.Identifiers, Profile: r.Profile, Key: key, Began: w.Now().UTC()}, true
	if v := w.Current; v != nil && v.Account == r.Account && sameNames(v.Identifiers, w.Identifiers) {
		w.Order.Replaces = v.RenewalID
	}
	return nil
}

func (w *step) continueOrder() (time.Duration, error) {
	o := w.Order
	age := w.Now().Sub(o.Began)
	a, err := w.account(o.Account)
	switch {
	case userError(err) != "":
		return w.abandon(err.Error(), 0), nil
	case err != nil:
		return 0, err
	case o.URL == "":
		url, err := engine.Ask(w.Call, placement{a, *o, !w.Continued, w.Errors > 1}, w.cas.place)
		if err == nil {
			o.URL = url
		}
		return 0, err
	case age > maxOrderAge:
		return w.abandon(cmp.Or(w.Failure, "the CA did not finish the order within two days"), 0), nil
	case len(o.Needed) > len(o.Published) && o.Checked == 0:
		return w.publish()
	case w.Now().Before(o.Propagated):
		return o.Propagated.Sub(w.Now()), nil
	case len(o.Changes) > 0:
		return w.awaitChanges()
	}
	return w.inquire(a)
}

// inquire takes the order further at the CA, and keeps what a failing step has achieved.
func (w *step) inquire(a account) (time.Duration, error) {
	o := w.Order
	p, err := engine.Ask(w.Call, inquiry{a, *o}, w.cas.advance)
	switch {
	case err != nil:
		return 0, err
	case p.rejected != "":
		return w.abandon(caError(p.rejected).Error(), 0), nil
	case p.chain != nil:
		return w.store(p.chain)
	case len(o.Needed)+len(p.needs) > 2*maxIdentifiers:
		return w.abandon(caError("it keeps changing its challenges").Error(), 0), nil
	}
	o.Needed = slices.Concat(o.Needed, p.needs)
	if p.failure != nil {
		if p.checked > o.Checked && storable(w.Call, order{Checked: p.checked}) {
			o.Checked, w.Errors = p.checked, 0
		}
		return 0, p.failure
	}
	o.Checked = 0
	if len(o.Needed) > len(o.Published) {
		return 0, nil
	}
	return min(max(time.Second, w.Now().Sub(cmp.Or(o.Propagated, o.Began))/4), time.Hour), nil
}

// publish adds a few records in each step, so that a slow provider cannot make every attempt time out.
func (w *step) publish() (time.Duration, error) {
	const perStep = 5
	o := w.Order
	all, err := providersIn(w.Call)
	if err != nil {
		return 0, err
	}
	if err := all.check(o.Identifiers); err != nil {
		return 0, err
	}
	next := sliceops.First(o.Needed, len(o.Published)+perStep)
	out, err := engine.Ask(w.Call, dnsChange{all, next[len(o.Published):]}, addRecords)
	if err != nil || len(out.done) == 0 {
		return 0, cmp.Or(err, out.failure)
	}
	if until := w.Now().Add(out.delay).UTC(); until.After(o.Propagated) {
		o.Propagated = until
	}
	o.Published, w.Errors = slices.Concat(o.Published, out.done), 0
	if storable(w.Call, order{Changes: out.pending}) {
		o.Changes = slices.Concat(o.Changes, out.pending)
	}
	return 0, out.failure
}

const unconfirmed = "only propagation_delay was awaited, because the status of a DNS change cannot be read: "

// awaitChanges waits until the DNS providers report that all their name servers have the records.
func (w *step) awaitChanges() (time.Duration, error) {
	o := w.Order
	all, err := providersIn(w.Call)
	if err != nil {
		return 0, err
	}
	complete, err := engine.Ask(w.Call, changeInquiry{all, o.Changes[0]}, isComplete)
	switch {
	case engine.RefusedAlone(err): // an access key may lack the permission, and the delay is usually enough
		w.Warning = unconfirmed + err.Error()
	case err != nil:
		return 0, err
	case !complete:
		return min(max(changeInterval, w.Now().Sub(o.Propagated)/4), time.Hour), nil
	case strings.HasPrefix(w.Warning, unconfirmed):
		w.Warning = ""
	}
	o.Changes = o.Changes[1:]
	return 0, nil
}

func (w *step) cleanUp() (time.Duration, error) {
	all, err := providersIn(w.Call)
	if err != nil {
		return 0, err
	}
	out, err := engine.Ask(w.Call, dnsChange{all, w.Stale}, removeRecords)
	err = cmp.Or(err, out.failure)
	if why := userError(err); why != "" {
		if len(out.done) > 0 {
			w.Stale, w.Cleanups = sliceops.RemoveAll(w.Stale, out.done), 0
		}
		if w.Cleanups++; w.Cleanups < maxCleanups {
			return pause(5*time.Second, w.Cleanups, time.Hour), nil
		}
		w.Warning = "TXT records were left behind: " + why
	} else if err != nil {
		return 0, err
	}
	w.Stale, w.Cleanups = nil, 0
	return 0, nil
}

// store commits the new version together with the end of its order.
func (w *step) store(chain []byte) (time.Duration, error) {
	leaf, b, err := readChain(chain, w.Order, w.wall)
	if err != nil {
		return w.abandon(err.Error(), 0), nil
	}
	b.Number = cmp.Or(w.Current, &version{}).Number + 1
	if err := putBundle(w.Call, w.id, b); err != nil {
		return 0, err
	}
	life := leaf.NotAfter.Sub(leaf.NotBefore)
	v := &version{Number: b.Number, Account: b.Account, Identifiers: w.Order.Identifiers, Serial: serialOf(leaf), Issued: leaf.NotBefore.UTC(),
		Expires: leaf.NotAfter.UTC(), RenewAt: leaf.NotAfter.Add(-life / 3).UTC()}
	if v.RenewalID, err = acme.ARIUniqueIdentifier(leaf); err != nil {
		return 0, err
	}
	w.closeOrder()
	w.Current, w.Renew, w.Failure, w.Errors, w.Rejections = v, false, "", 0, 0
	if !strings.HasPrefix(w.Warning, unconfirmed) {
		w.Warning = ""
	}
	// Whatever the CA or the clocks say, renewals do not follow each other in a loop.
	w.NotBefore = w.Now().Add(min(max(life/10, time.Minute), time.Hour)).UTC()
	return 0, nil
}

// checkRenewal follows the CA's renewal information. Without it, a certificate is renewed when a third of its lifetime is left.
func (w *step) checkRenewal() (time.Duration, error) {
	v, interval := w.Current, checkInterval
	about, err := aboutVersion(w.Call, w.id, v.Number)
	var info acme.RenewalInfo
	if err == nil {
		info, err = engine.Ask(w.Call, about, w.cas.renewalInfo)
	}
	if why := userError(err); why != "" {
		w.Warning, interval = noRenewalInfo+why, time.Hour
	} else if err != nil {
		return 0, err
	} else if strings.HasPrefix(w.Warning, noRenewalInfo) {
		w.Warning = ""
	}
	window := info.SuggestedWindow
	if info.HasWindow() {
		if v.RenewAt.Before(window.Start) || v.RenewAt.After(window.End) {
			v.RenewAt = info.SelectedTime
		}
		if latest := v.Expires.Add(-v.Expires.Sub(v.Issued) / 10); v.RenewAt.After(latest) {
			v.RenewAt = latest
		}
		if info.RetryAfter != nil {
			interval = min(max(info.RetryAfter.Sub(w.wall), time.Minute), 24*time.Hour)
		}
	}
	return min(interval, v.RenewAt.Sub(w.wall)), nil
}

const noRenewalInfo = "there is no renewal information: "

// failed keeps the order unless the CA has rejected it, because CAs ration orders.
func (w *step) failed(why string, err error) time.Duration {
	var wanted time.Duration
	if r, ok := errors.AsType[*refusal](err); ok {
		wanted = min(r.wait, 24*time.Hour)
		if r.final() {
			return w.abandon(why, wanted)
		}
	}
	w.Errors++
	w.Failure = why
	return max(wanted, pause(5*time.Second, w.Errors, time.Hour))
}

// abandon ends an order. The pauses stay below the five failed validations an hour that Let's Encrypt allows.
func (w *step) abandon(why string, wait time.Duration) time.Duration {
	w.closeOrder()
	w.Rejections++
	w.Failure, w.NotBefore = why, w.Now().Add(max(wait, pause(5*time.Minute, w.Rejections, 12*time.Hour))).UTC()
	return 0
}

// pause doubles with each failure.
func pause(first time.Duration, failures int, most time.Duration) time.Duration {
	return min(first<<min(failures-1, 16), most)
}
