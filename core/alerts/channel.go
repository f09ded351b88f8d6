package alerts

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rotation/zones"
)

// A Channel is a notification channel: where alerts are sent, which ones and when, and its delivery progress.
type Channel struct {
	Name   string `json:"name"`
	Target Target `json:"target"`

	MinSeverity Severity      `json:"min_severity"`
	Every       time.Duration `json:"every"`           // minimum time between two messages, unless an alert is critical
	Quiet       string        `json:"quiet,omitempty"` // such as 22:00-07:00
	Zone        string        `json:"zone,omitempty"`
	Approvals   bool          `json:"approvals,omitempty"` // it also sends approval requests and their decisions

	Sent     Cursor    `json:"sent"`
	SentAt   time.Time `json:"sent_at,omitzero"`
	Failures int       `json:"failures,omitempty"` // consecutive
	Failure  string    `json:"failure,omitempty"`  // the last error, kept even after a success
	FailedAt time.Time `json:"failed_at,omitzero"`
	Retry    time.Time `json:"retry,omitzero"`
	// Announced has the state of each open approval request that was sent, by its ID.
	Announced map[string]string `json:"announced,omitempty"`
}

// A Target is a system that receives alerts. Package notify defines its fields.
type Target struct {
	URL        engine.Secret `json:"url"` // a webhook's URL may be a credential
	SigningKey engine.Secret `json:"signing_key,omitempty"`
	Username   string        `json:"username,omitempty"`
	Password   engine.Secret `json:"password,omitempty"`
	From       string        `json:"from,omitempty"`
	To         []string      `json:"to,omitempty"`
	Authority  string        `json:"tls_ca,omitempty"`
	ServerName string        `json:"tls_server_name,omitempty"`
	Format     string        `json:"format,omitempty"` // of a webhook's body; empty: chosen by the URL
	RoutingKey engine.Secret `json:"routing_key,omitempty"`
	UI         string        `json:"ui_url,omitempty"` // the web UI's address, for links
	OAuth
}

// OAuth has the client credentials with which a mail target gets its access tokens.
type OAuth struct {
	TokenURL     string        `json:"oauth_token_url,omitempty"`
	ClientID     string        `json:"oauth_client_id,omitempty"`
	ClientSecret engine.Secret `json:"oauth_client_secret,omitempty"`
	Scope        string        `json:"oauth_scope,omitempty"`
}

// A Cursor is a position in the sequence of notices. Critical alerts overtake others, so they have a separate number.
type Cursor struct {
	All      uint64 `json:"all"`
	Critical uint64 `json:"critical"`
}

// MaxChannels bounds the channels, and MaxInMessage the alerts in one message.
const MaxChannels, MaxInMessage = 20, 50

// NewChannel returns a channel that delivers only the alerts announced from now on.
func NewChannel(t *txn.Tx, name string) (*Channel, error) {
	b, err := readCounters(t)
	return &Channel{Name: name, MinSeverity: Medium, Every: 5 * time.Minute, Sent: b.Notices}, err
}

// ChannelNamed reads and guards a channel. It returns nil if there is none.
func ChannelNamed(t *txn.Tx, name string) (*Channel, error) { return channels.Get(t, name) }

// Channels returns all channels, sorted by name.
func Channels(t *txn.Tx) ([]*Channel, error) {
	all, err := channels.All(t)
	slices.SortFunc(all, func(a, b *Channel) int { return cmp.Compare(a.Name, b.Name) })
	return all, err
}

// Failing names the channels whose last message has failed.
func Failing(t *txn.Tx) (names []string, err error) {
	all, err := Channels(t)
	for _, c := range all {
		if c.Failures > 0 {
			names = append(names, c.Name)
		}
	}
	return names, err
}

// Put stages the channel.
func (c *Channel) Put(t *txn.Tx) error { return channels.Put(t, c.Name, c) }

// DeleteChannel stages the removal of a channel.
func DeleteChannel(t *txn.Tx, name string) error { return channels.Delete(t, name) }

// IsQuiet reports whether a time is within the quiet hours. Its errors are engine.InvalidErrors.
func (c *Channel) IsQuiet(now time.Time) (bool, error) {
	zone, err := zones.Load(c.Zone)
	if err != nil {
		return false, engine.Invalid("unknown time_zone: use a name such as Europe/Berlin")
	}
	if c.Quiet == "" {
		return false, nil
	}
	first, second, _ := strings.Cut(c.Quiet, "-")
	from, err1 := time.Parse("15:04", first)
	to, err2 := time.Parse("15:04", second)
	if err1 != nil || err2 != nil || from.Equal(to) {
		return false, engine.Invalid("quiet_hours must be two different times of day, such as 22:00-07:00")
	}
	const day = 24 * 60
	since := func(t time.Time) int { return ((t.Hour()-from.Hour())*60 + t.Minute() - from.Minute() + day) % day }
	return since(now.In(zone)) < since(to), nil
}

// A Load is the next message of a channel. It has no alerts if the channel filters out all new ones.
type Load struct {
	Alerts []Alert
	Until  Cursor // the channel's position after delivery
	// More means that the receiver's format has no room for other alerts that are due. They follow without a pause.
	More bool
}

// Due returns what the channel should send now, or nil.
func (c *Channel) Due(t *txn.Tx, now time.Time) (*Load, error) {
	return c.DueAtMost(t, now, MaxInMessage)
}

// DueAtMost is Due for a receiver that takes only so many alerts in one request.
func (c *Channel) DueAtMost(t *txn.Tx, now time.Time, most int) (*Load, error) {
	b, err := readCounters(t)
	if err != nil || now.Before(c.Retry) {
		return nil, err
	}
	until := Cursor{c.Sent.All, b.Notices.Critical}
	if b.Notices.All > c.Sent.All && now.Sub(c.SentAt) >= c.Every {
		if quiet, err := c.IsQuiet(now); err != nil {
			return nil, err
		} else if !quiet {
			until.All = b.Notices.All
		}
	}
	if until.All <= c.Sent.All && until.Critical <= c.Sent.Critical {
		return nil, nil
	}
	all, err := records.All(t)
	slices.SortFunc(all, func(a, b *record) int { return cmp.Compare(a.Notice, b.Notice) })
	load := &Load{Until: until}
	load.take(all, most, c.Sent.Critical, &load.Until.Critical, func(s Severity) bool { return s == Critical })
	load.take(all, most, c.Sent.All, &load.Until.All, func(s Severity) bool { return s != Critical && s.Rank() >= c.MinSeverity.Rank() })
	return load, err
}

// take adds the wanted alerts between two notices. If the message is full, it moves until back to just before the first alert
// that did not fit.
func (l *Load) take(all []*record, most int, after uint64, until *uint64, wanted func(Severity) bool) {
	for _, r := range all {
		if r.Notice <= after || r.Notice > *until || !wanted(r.Severity) {
			continue
		}
		if len(l.Alerts) == most {
			*until, l.More = r.Notice-1, most < MaxInMessage
			return
		}
		l.Alerts = append(l.Alerts, r.Alert)
	}
}

// Delivered records that a message was delivered.
func (c *Channel) Delivered(l *Load, now time.Time) {
	c.Sent = Cursor{max(c.Sent.All, l.Until.All), max(c.Sent.Critical, l.Until.Critical)}
	if len(l.Alerts) > 0 {
		c.Succeeded()
	}
	if len(l.Alerts) > 0 && !l.More {
		c.SentAt = now.UTC()
	}
}

// Succeeded records that the destination works.
func (c *Channel) Succeeded() { c.Failures, c.Retry = 0, time.Time{} }

// Failed records a failed delivery. The retry delay doubles, from 5 seconds to about 5 minutes.
func (c *Channel) Failed(why string, now time.Time) {
	c.Failure, c.FailedAt, c.Retry = why, now.UTC(), now.Add(5*time.Second<<min(c.Failures, 6)).UTC()
	c.Failures++
}

// Throttled records a delivery that the receiver has rejected with a pause. The pause replaces the first retry delay, and is the
// minimum of later ones.
func (c *Channel) Throttled(why string, now time.Time, pause time.Duration) {
	c.Failed(why, now)
	if until := now.Add(pause).UTC(); c.Failures == 1 || until.After(c.Retry) {
		c.Retry = until
	}
}
