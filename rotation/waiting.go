package rotation

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/alerting"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// Waiting is the error of a step that has not failed, but cannot be taken yet. The step is repeated, at growing intervals.
type Waiting struct {
	// For completes "the rotation waits for".
	For string
	// Person means that somebody must act, so an alert is raised at once, and repeated each week.
	Person bool
	// alertAt is when any other wait raises an alert; zero: never. until is when it ends at the latest.
	alertAt, until time.Time
}

func (w *Waiting) Error() string { return "the rotation waits for " + w.For }

// A Wait is a Waiting, as it is stored.
type Wait struct {
	For    string    `json:"for"`
	Person bool      `json:"person,omitempty"`
	Since  time.Time `json:"since"`
	Retry  time.Time `json:"retry"` // a wake-up is scheduled for this time
}

// Synced is a Target whose credentials are copied to destinations that cannot fetch them.
type Synced interface {
	// Undelivered names the destinations that did not have the current credential yet at a time.
	Undelivered(c *engine.Call, at time.Time) ([]string, error)
}

const (
	minRetry, maxRetry = time.Second, 5 * time.Minute
	remindEvery        = 7 * 24 * time.Hour
	// maxUnreported is how long consumers can be late before an alert is raised.
	maxUnreported = time.Hour
)

// wait stages the next attempt at a step, and an alert if one is due.
func (r *Rotation[C]) wait(c *engine.Call, wake engine.Wake, w *Waiting) error {
	now, stored := c.Now(), Wait{Since: c.Now()}
	if r.Wait != nil && r.Wait.Person == w.Person {
		stored = *r.Wait
	}
	stored.For, stored.Person, r.Wait, r.Failure, r.Failing = w.For, w.Person, &stored, "", time.Time{}
	waited := now.Sub(stored.Since)
	if !stored.Retry.After(now) { // otherwise each early wake-up would start a series of its own
		if wake.In = min(max(waited/4, minRetry), maxRetry); !w.until.IsZero() {
			wake.In = min(wake.In, w.until.Sub(now))
		}
		stored.Retry = now.Add(wake.In)
		c.Wake(wake)
	}
	c.Warn("The rotation waits for %s.", w.For)
	if !w.Person && (w.alertAt.IsZero() || now.Before(w.alertAt)) {
		return nil
	}
	_, name, _ := strings.Cut(wake.For, "/")
	return alerting.Raise(c, alerting.Alert{Kind: alerting.Rotation, About: c.Mount.Path + name,
		Sentence: fmt.Sprintf("The rotation of %s waits for %s.", c.Mount.Path+name, w.For),
		Next:     "conclave rotation status --mount " + humanize.ShellWord(strings.TrimSuffix(c.Mount.Path, "/")) + " " + humanize.ShellWord(name),
		Source:   fmt.Sprint(r.Number, r.Step(), w.Person, int(waited/remindEvery))})
}

// awaitConsumers returns a *Waiting if readers or destinations still need the previous credential. The consumers behind a
// destination get a whole grace period from the delivery on.
func (r *Rotation[C]) awaitConsumers(c *engine.Call, rule Rule, to Synced, late []Reader) error {
	names, err := to.Undelivered(c, c.Now().Add(-time.Duration(rule.Grace)))
	for _, reader := range late {
		names = append(names, reader.Name)
	}
	if err != nil || len(names) == 0 {
		return err
	}
	slices.Sort(names)
	if names = slices.Compact(names); len(names) > 8 {
		names = append(names[:8], fmt.Sprint(len(names)-8, " more"))
	}
	patience := time.Duration(rule.Patience)
	return &Waiting{alertAt: r.Until.Add(min(patience/2, maxUnreported)), until: r.Until.Add(patience),
		For: fmt.Sprintf("consumers of the previous credential (%s), which is revoked at %s at the latest",
			strings.Join(names, ", "), r.Until.Add(patience).UTC().Format(time.RFC3339))}
}
