package alerts

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
	"github.com/conclave-secrets/conclave/internal/plugin/alerting"
	"github.com/conclave-secrets/conclave/notify"
)

func channelRoutes() []engine.Route {
	const one = "alerts/channels/{name}"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbList, Path: "alerts/channels", Summary: "List the notification channels for alerts."}, listChannels),
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: one, Summary: "Read a channel, with its last failure and without its secrets."}, readChannel),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one, Writes: true,
			Summary: "Send alerts to a webhook, Slack, Teams, PagerDuty, a syslog collector or a mail server."}, writeChannel),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: one, Writes: true, Summary: "Delete a channel."}, deleteChannel),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: one + "/test", Writes: true, Summary: "Send a test message through a channel."}, testChannel),
	}
}

type channelNameRequest struct {
	Name string `path:"name" doc:"the channel"`
}

type channelList struct {
	Keys []string `json:"keys"`
}

func listChannels(c *core.Call, _ *struct{}) (*channelList, error) {
	all, err := alerts.Channels(c.Upkeep.Tx)
	if err == nil && len(all) == 0 {
		err = &engine.NotFoundError{What: "alert channels"}
	}
	out := &channelList{}
	for _, channel := range all {
		out.Keys = append(out.Keys, channel.Name)
	}
	return out, err
}

func findChannel(c *core.Call, name string) (*alerts.Channel, error) {
	channel, err := alerts.ChannelNamed(c.Upkeep.Tx, name)
	if err == nil && channel == nil {
		err = &engine.NotFoundError{What: "alert channel"}
	}
	return channel, err
}

func readChannel(c *core.Call, r *channelNameRequest) (*alert.Channel, error) {
	ch, err := findChannel(c, r.Name)
	if err != nil {
		return nil, err
	}
	if refusal := leases.OwnsOutside(c.View); refusal != nil {
		c.Warn("nothing is sent: %v", refusal)
	}
	t := ch.Target
	kind, place, err := notify.Describe(t)
	return &alert.Channel{
		Name:        ch.Name,
		Type:        kind,
		Place:       place,
		Username:    t.Username,
		From:        t.From,
		To:          t.To,
		Authority:   t.Authority,
		ServerName:  t.ServerName,
		MinSeverity: ch.MinSeverity,
		Every:       int64(ch.Every / time.Second),
		Quiet:       ch.Quiet,
		Zone:        ch.Zone,
		SentAt:      ch.SentAt,
		Failures:    ch.Failures,
		Failure:     ch.Failure,
		FailedAt:    ch.FailedAt,
		Format:      notify.FormatOf(t),
		UI:          t.UI,
		Approvals:   ch.Approvals,
		TokenURL:    t.TokenURL,
		ClientID:    t.ClientID,
		Scope:       t.Scope,
	}, err
}

// writeChannelRequest has the changes to a channel. A nil field changes nothing.
type writeChannelRequest struct {
	channelNameRequest
	URL         *engine.Text     `json:"url" secret:"true" doc:"https://, syslog+udp://, syslog+tcp://, syslog+tls://, smtp:// or smtps://; reads show the host"`
	SigningKey  *engine.Text     `json:"signing_key" secret:"true" doc:"webhook: key that signs each request; never shown"`
	Username    *engine.Text     `json:"username" doc:"mail: the SMTP user name; with OAuth, the mailbox, by default that of from"`
	Password    *engine.Text     `json:"password" secret:"true" doc:"mail: never shown"`
	From        *engine.Text     `json:"from" doc:"mail: the sender"`
	To          *engine.Strings  `json:"to" doc:"mail: the recipients"`
	Authority   *engine.Text     `json:"tls_ca" doc:"CA certificate of the receiver, in PEM; default: the node's system CAs"`
	ServerName  *engine.Text     `json:"tls_server_name" doc:"the server name to verify, if it differs from the host"`
	MinSeverity *engine.Text     `json:"min_severity" doc:"low, medium (default), high or critical"`
	Every       *engine.Duration `json:"every" doc:"minimum time between two messages, unless an alert is critical; default 5m"`
	Quiet       *engine.Text     `json:"quiet_hours" doc:"period in which only critical alerts are sent, such as 22:00-07:00; the others are sent afterwards"`
	Zone        *engine.Text     `json:"time_zone" doc:"time zone of the quiet hours, such as Europe/Berlin; default UTC"`
	Format      *engine.Text     `json:"format" doc:"webhook: json, slack, teams or pagerduty; by default the host of the url decides"`
	RoutingKey  *engine.Text     `json:"routing_key" secret:"true" doc:"pagerduty: the integration key; never shown"`
	UI          *engine.Text     `json:"ui_url" doc:"the address of the web UI, such as https://conclave.example.com; messages then link to it"`
	Approvals   *engine.Bool     `json:"approvals" doc:"also send approval requests and their decisions, without delay"`

	TokenURL     *engine.Text `json:"oauth_token_url" doc:"mail: the OAuth token endpoint, for a login with XOAUTH2 instead of a password"`
	ClientID     *engine.Text `json:"oauth_client_id" doc:"mail: the ID of the OAuth client"`
	ClientSecret *engine.Text `json:"oauth_client_secret" secret:"true" doc:"mail: the secret of the OAuth client; never shown"`
	Scope        *engine.Text `json:"oauth_scope" doc:"mail: the scopes to request; default https://outlook.office365.com/.default"`
}

// maxChannelFieldBytes limits each text field of a channel, in bytes.
const maxChannelFieldBytes = 16 << 10

func (r *writeChannelRequest) applyTo(c *alerts.Channel) error {
	t := &c.Target
	moved := r.URL != nil && string(*r.URL) != string(t.URL) || r.Authority != nil && string(*r.Authority) != t.Authority ||
		r.ServerName != nil && string(*r.ServerName) != t.ServerName
	if moved && t.Password != "" && r.Password == nil { // otherwise an attacker could capture the password by pointing the channel at their own server
		return engine.Invalid("the server has changed, and the stored password is not sent to another server: set the password again")
	}
	if moved && t.RoutingKey != "" && r.RoutingKey == nil {
		return engine.Invalid("the server has changed, and the stored routing key is not sent to another server: set routing_key again")
	}
	if (moved || r.TokenURL != nil && string(*r.TokenURL) != t.TokenURL) && t.ClientSecret != "" && r.ClientSecret == nil {
		return engine.Invalid("the server has changed, and neither the stored client secret nor its tokens are sent to another server: set oauth_client_secret again")
	}
	engine.Set(&c.Approvals, (*bool)(r.Approvals))
	for to, from := range map[*string]*engine.Text{
		(*string)(&t.URL): r.URL, (*string)(&t.SigningKey): r.SigningKey, &t.Username: r.Username, (*string)(&t.Password): r.Password, &t.From: r.From,
		&t.Authority: r.Authority, &t.ServerName: r.ServerName, (*string)(&c.MinSeverity): r.MinSeverity, &c.Quiet: r.Quiet, &c.Zone: r.Zone,
		&t.Format: r.Format, (*string)(&t.RoutingKey): r.RoutingKey, &t.UI: r.UI,
		&t.TokenURL: r.TokenURL, &t.ClientID: r.ClientID, (*string)(&t.ClientSecret): r.ClientSecret, &t.Scope: r.Scope,
	} {
		engine.Set(to, (*string)(from))
		if len(*to) > maxChannelFieldBytes {
			return engine.Invalid("a field is longer than %d bytes", maxChannelFieldBytes)
		}
	}
	engine.Set(&t.To, (*[]string)(r.To))
	engine.Set(&c.Every, (*time.Duration)(r.Every))
	if c.Every < 0 || c.Every > 24*time.Hour {
		return engine.Invalid("every must be between 0 and 24h")
	}
	if _, _, err := notify.Describe(*t); err != nil {
		return err
	}
	if _, err := c.IsQuiet(time.Time{}); err != nil {
		return err
	}
	return c.MinSeverity.Check("min_severity")
}

func writeChannel(c *core.Call, r *writeChannelRequest) (*none, error) {
	if err := engine.CheckName("channel", r.Name); err != nil {
		return nil, err
	}
	channel, err := alerts.ChannelNamed(c.Upkeep.Tx, r.Name)
	if err == nil && channel == nil {
		channel, err = newChannel(c, r.Name)
	}
	if err != nil {
		return nil, err
	}
	if err := r.applyTo(channel); err != nil {
		return nil, err
	}
	channel.Retry = time.Time{} // the change may have fixed it
	return nil, channel.Put(c.Upkeep.Tx)
}

func newChannel(c *core.Call, name string) (*alerts.Channel, error) {
	all, err := alerts.Channels(c.Upkeep.Tx)
	if err != nil {
		return nil, err
	}
	if len(all) >= alerts.MaxChannels {
		return nil, engine.Invalid("there are %d channels already: delete one", alerts.MaxChannels)
	}
	return alerts.NewChannel(c.Upkeep.Tx, name)
}

func deleteChannel(c *core.Call, r *channelNameRequest) (*none, error) {
	if channel, err := alerts.ChannelNamed(c.Upkeep.Tx, r.Name); err != nil || channel == nil {
		return nil, err
	}
	if err := alerting.Deleted(c.Call, "the alert channel "+r.Name); err != nil {
		return nil, err
	}
	return nil, alerts.DeleteChannel(c.Upkeep.Tx, r.Name)
}

// testChannel sends a test message from this node, even during quiet hours. If that works, a failing channel is retried at once.
func testChannel(c *core.Call, r *channelNameRequest) (*none, error) {
	channel, err := findChannel(c, r.Name)
	if err != nil {
		return nil, err
	}
	by, err := authorOfNote(c, "")
	if err != nil {
		return nil, err
	}
	now := c.Upkeep.Now().UTC()
	message := notify.Message{Channel: r.Name, Time: now, Alerts: []alerts.Alert{{Kind: "test", Severity: alerts.Low, State: alerts.Open, Identity: by,
		First: now, Time: now, Count: 1, Sentence: by + " tests the channel " + r.Name + ". Nothing is wrong."}}}
	_, err = engine.Ask(c.Call, channel.Target, func(ctx context.Context, to alerts.Target) (none, error) {
		return none{}, notify.Send(ctx, to, message)
	})
	if err != nil || channel.Failures == 0 {
		return nil, err
	}
	channel.Succeeded()
	return nil, channel.Put(c.Upkeep.Tx)
}
