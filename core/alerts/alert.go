// Package alerts stores alerts, honeytokens, notification channels, the automatic suspension (freeze) rule, and the baselines of
// identities. Every alert is raised through Raise, in alert.go. The leader's jobs in internal/leader/alertjobs detect anomalies and
// send the alerts.
//
// Start at Raise, and read DESIGN.md.
package alerts

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/anomaly"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
)

// The Kind values are part of the stored format. tokens.Formers uses 0x10.
var (
	counterTable = txn.Table[counters]{Space: txn.SpaceAlert, Kind: 1} // one record
	records      = txn.Table[record]{Space: txn.SpaceAlert, Kind: 2}   // by id
	groups       = txn.Table[uint64]{Space: txn.SpaceAlert, Kind: 3}   // the id of the latest alert, by record.Group
	honey        = txn.Table[Honey]{Space: txn.SpaceAlert, Kind: 4}    // by the id of the mount, and the name in it
	channels     = txn.Table[Channel]{Space: txn.SpaceAlert, Kind: 5}  // by name
	rules        = txn.Table[Rule]{Space: txn.SpaceAlert, Kind: 6}     // one record
	freezeOrders = txn.Table[Order]{Space: txn.SpaceAlert, Kind: 7}    // by identity
	profiles     = txn.Table[profile]{Space: txn.SpaceAlert, Kind: 8}  // by identity
	lessons      = txn.Table[Lesson]{Space: txn.SpaceAlert, Kind: 9}   // by the id of the alert
)

// A Severity says how urgent an alert is.
type Severity = alert.Severity

const (
	Low      = alert.Low
	Medium   = alert.Medium
	High     = alert.High
	Critical = alert.Critical // delivered even during quiet hours
)

// Severities lists all severities in ascending order.
var Severities = alert.Severities

// The states of an alert.
const (
	Open         = alert.Open
	Acknowledged = alert.Acknowledged
)

// KindHoney is the kind of alert that a honeytoken raises.
const KindHoney = alert.KindHoney

// KindExpiry is the kind of alert about a certificate or key that expires.
const KindExpiry = "expiry"

// KindJob is the kind of alert about a background job that keeps failing.
const KindJob = "job"

// An Alert is an alert as users and channels see it.
type Alert alert.Alert

// FollowMoves updates the alert's identity to its current name, after a move of its auth method. The description is not
// rewritten.
func (a *Alert) FollowMoves(table *mounts.Table) {
	stored := cmp.Or(a.UsageName, a.Identity)
	a.rename(table.CurrentName(stored))
	if a.Identity != stored {
		a.UsageName = stored
	}
}

func (a *Alert) rename(who string) {
	if who != a.Identity && a.Next == (&Report{Identity: a.Identity}).next() {
		a.Next = (&Report{Identity: who}).next()
	}
	a.Identity = who
}

// A record is a stored alert with its internal bookkeeping.
type record struct {
	Alert
	Group     string          `json:"group"`
	Source    string          `json:"source,omitempty"`  // of the latest report
	Attempt   bool            `json:"attempt,omitempty"` // of the report that provided the description
	Notice    uint64          `json:"notice"`            // see counters.Notices
	Announced time.Time       `json:"announced"`
	Lesson    *anomaly.Lesson `json:"lesson,omitempty"`
}

func nameOf(id uint64) string { return strconv.FormatUint(id, 10) }

// counters holds the counters of all alerts. Every change to an alert also changes this record, so a guard on it covers all
// alerts.
type counters struct {
	LastID uint64 `json:"last_id"`
	Kept   int    `json:"kept"`
	// An alert gets the next notice number each time that it should be sent to the channels.
	Notices Cursor           `json:"notices"`
	Bursts  map[string]burst `json:"bursts,omitempty"` // by kind
	Frozen  []frozen         `json:"frozen,omitempty"` // within freezeWindow
}

func readCounters(t *txn.Tx) (*counters, error) {
	b, err := counterTable.Get(t, "")
	return cmp.Or(b, &counters{}), err
}

func (b *counters) announce(r *record, now time.Time) {
	b.Notices.All++
	r.Notice, r.Announced = b.Notices.All, now
	if r.Severity == Critical {
		b.Notices.Critical = r.Notice
	}
}

// Get returns an alert, or nil if it does not exist.
func Get(t *txn.Tx, id uint64) (*Alert, error) {
	r, err := records.Peek(t, nameOf(id))
	if err != nil || r == nil {
		return nil, err
	}
	return &r.Alert, nil
}

// All returns the alerts, sorted by open first, then by severity, then newest first.
func All(t *txn.Tx) ([]Alert, error) {
	all, err := byUrgency(t)
	alerts := make([]Alert, len(all))
	for i, r := range all {
		alerts[i] = r.Alert
	}
	return alerts, err
}

func byUrgency(t *txn.Tx) ([]*record, error) {
	all, err := records.All(t)
	weight := func(r *record) int {
		if r.State != Open {
			return -1
		}
		return r.Severity.Rank()
	}
	slices.SortFunc(all, func(a, b *record) int {
		return cmp.Or(cmp.Compare(weight(b), weight(a)), b.Time.Compare(a.Time), cmp.Compare(b.ID, a.ID))
	})
	return all, err
}

// CountOpen counts the open alerts in all by severity.
func CountOpen(all []Alert) map[Severity]int {
	open := map[Severity]int{Low: 0, Medium: 0, High: 0, Critical: 0}
	for _, a := range all {
		if a.State == Open {
			open[a.Severity]++
		}
	}
	return open
}

// Acknowledge stages the acknowledgement of an alert. If fine is set, it was a false positive, and the activity is added to the
// identity's baseline; taught reports whether there was anything to add.
func Acknowledge(t *txn.Tx, id uint64, by string, fine bool, note string) (a *Alert, taught bool, err error) {
	b, err := readCounters(t)
	if err != nil {
		return nil, false, err
	}
	r, err := records.Get(t, nameOf(id))
	if err != nil || r == nil {
		return nil, false, cmp.Or[error](err, &engine.NotFoundError{What: "alert"})
	}
	if r.State == Open || fine && !r.Fine {
		r.AcknowledgedBy, r.AcknowledgedAt = by, t.Now().UTC()
	}
	r.State, r.Fine, r.Note = Acknowledged, r.Fine || fine, cmp.Or(note, r.Note)
	if taught = fine && r.Lesson != nil; taught {
		if err := lessons.Put(t, nameOf(id), &Lesson{id, cmp.Or(r.UsageName, r.Identity), *r.Lesson}); err != nil {
			return nil, false, err
		}
	}
	if err := records.Put(t, nameOf(id), r); err != nil {
		return nil, taught, err
	}
	return &r.Alert, taught, counterTable.Put(t, "", b)
}
