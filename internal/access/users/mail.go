package users

import (
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// MailPath is the route that sends invitations by e-mail.
const MailPath = "sys/invitations/mail"

// A Delivery is the outcome of one e-mail.
type Delivery struct {
	Login string `json:"login"`
	Email string `json:"email,omitempty"`
	Error string `json:"error,omitempty" doc:"empty: the mail server has accepted the message"`

	Deferred bool `json:"deferred,omitempty" doc:"the failure is temporary, as at a rate limit: send the link again"`
}

// Deliveries is the response of MailPath, in the order of the links.
type Deliveries struct {
	Deliveries []Delivery `json:"deliveries"`
}

// MailChannels returns the names of the alert channels that have a mail server.
func MailChannels(api steps.API) (found []string, _ error) {
	const channels = "sys/alerts/channels/"
	names, err := api.List(channels)
	for _, name := range names {
		var channel struct{ Type string }
		if err := api.Read(channels+name, &channel); err != nil {
			return nil, err
		} else if channel.Type == "mail" {
			found = append(found, name)
		}
	}
	return found, err
}

// Mail sends each link to its user's e-mail address, through a channel's mail server.
func Mail(api steps.API, channel string, links []string) ([]Delivery, error) {
	var out Deliveries
	err := api.Write(MailPath, map[string]any{"channel": channel, "links": links}, &out)
	return out.Deliveries, err
}

// MaxIdleMailings is after how many requests in a row without an accepted message a client stops sending deferred ones again. Each
// request retries for several seconds, so together they outlast a limit per minute.
const MaxIdleMailings = 12

// MailAll repeats Mail for the deferred messages. It reports their number before each repetition.
func MailAll(api steps.API, channel string, links []string, waiting func(int)) ([]Delivery, error) {
	var final []Delivery
	for idle := 1; ; idle++ {
		got, err := Mail(api, channel, links)
		ended, deferred := SplitDeferred(links, got)
		if len(ended) > 0 {
			idle = 0
		}
		if err != nil || len(deferred) == 0 || idle == MaxIdleMailings {
			return append(final, got...), err
		}
		final, links = append(final, ended...), deferred
		waiting(len(links))
	}
}

// SplitDeferred returns the final outcomes of a request, and the links to send again.
func SplitDeferred(links []string, got []Delivery) (ended []Delivery, deferred []string) {
	for i, d := range got {
		if d.Deferred && i < len(links) {
			deferred = append(deferred, links[i])
		} else {
			ended = append(ended, d)
		}
	}
	return ended, deferred
}
