package notify

import (
	"encoding/json"
	"fmt"
	"html"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

// Invariant: users' text goes only into fields that the receiver does not parse as markup, so it cannot add a link or a mention.

// A format returns the request bodies for a message to a webhook.
type format func(*target, Message) ([][]byte, error)

const formatJSON, formatPagerDuty = "json", "pagerduty"

var formats = map[string]format{formatJSON: jsonBodies, "slack": slackBodies, "teams": teamsBodies, formatPagerDuty: pagerDutyBodies}

// formatByDomain chooses the format of a channel that names none.
var formatByDomain = map[string]string{
	"hooks.slack.com": "slack", "hooks.slack-gov.com": "slack",
	"webhook.office.com": "teams", "api.powerplatform.com": "teams",
}

func (t *target) format() string {
	if t.Format != "" || t.transport.kind != "webhook" {
		return t.Format
	}
	for domain, name := range formatByDomain {
		if strings.HasSuffix("."+strings.ToLower(t.url.Hostname()), "."+domain) {
			return name
		}
	}
	if t.RoutingKey != "" {
		return formatPagerDuty
	}
	return formatJSON
}

func encodeAll[Body any](bodies ...Body) (all [][]byte, err error) {
	for _, body := range bodies {
		encoded, err := json.Marshal(body)
		if err != nil {
			return nil, err
		}
		all = append(all, encoded)
	}
	return all, nil
}

func jsonBodies(t *target, m Message) ([][]byte, error) {
	if m.Alerts == nil {
		m.Alerts = []alerts.Alert{}
	}
	return encodeAll(struct {
		Message
		Link string `json:"link,omitempty"`
	}{m, t.summarize(m).Link})
}

// A chat message shows this many items, of this many bytes each. That fits Slack's 50 blocks and Teams' 28 KB, even if JSON escapes every byte.
const maxChatItems, maxChatText = 6, 600

// forChat returns the items to show, and a note about the others.
func (s summary) forChat() (shown []item, more string) {
	if len(s.Items) <= maxChatItems {
		return s.Items, ""
	}
	return s.Items[:maxChatItems], fmt.Sprintf("%d more: see the web UI, or conclave alert list.", len(s.Items)-maxChatItems)
}

const openLabel = "Open in Conclave"

// A slackMessage is the body for an incoming webhook, with Block Kit sections.
type slackMessage struct {
	Text        string         `json:"text"`
	Blocks      []slackSection `json:"blocks,omitempty"`
	UnfurlLinks bool           `json:"unfurl_links"`
}

type slackSection struct {
	Type string    `json:"type"`
	Text slackText `json:"text"`
}

type slackText struct {
	Type     string `json:"type"`
	Text     string `json:"text"`
	Emoji    *bool  `json:"emoji,omitempty"`    // only for plain_text
	Verbatim bool   `json:"verbatim,omitempty"` // only for mrkdwn: Slack adds no links or mentions
}

func slackBodies(t *target, m Message) ([][]byte, error) {
	s := t.summarize(m)
	body := slackMessage{Text: s.Subject}
	section := func(text slackText) { body.Blocks = append(body.Blocks, slackSection{"section", text}) }
	plain := func(text string) { section(slackText{Type: "plain_text", Text: text, Emoji: new(false)}) }
	// Slack decodes these three entities in plain text too.
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	shown, more := s.forChat()
	for _, one := range shown {
		title := "*" + one.Title + "*"
		if one.Link != "" {
			title += "  <" + html.EscapeString(one.Link) + "|" + openLabel + ">"
		}
		section(slackText{Type: "mrkdwn", Text: title, Verbatim: true})
		plain(escape(humanize.Clip(strings.Join(one.Lines, "\n"), maxChatText)))
	}
	if more != "" {
		plain(more)
	}
	return encodeAll(body)
}

// A cardElement is a part of an Adaptive Card. A TextBlock renders Markdown, and a TextRun does not.
type cardElement struct {
	Type    string        `json:"type"`
	Text    string        `json:"text,omitempty"`
	Weight  string        `json:"weight,omitempty"`
	Wrap    bool          `json:"wrap,omitempty"`
	Title   string        `json:"title,omitempty"`
	URL     string        `json:"url,omitempty"`
	Version string        `json:"version,omitempty"`
	Inlines []cardElement `json:"inlines,omitempty"`
	Body    []cardElement `json:"body,omitempty"`
	Actions []cardElement `json:"actions,omitempty"`
}

func teamsBodies(t *target, m Message) ([][]byte, error) {
	type attachment struct {
		ContentType string      `json:"contentType"`
		Content     cardElement `json:"content"`
	}
	s, card := t.summarize(m), cardElement{Type: "AdaptiveCard", Version: "1.4"}
	shown, more := s.forChat()
	for _, one := range shown {
		card.Body = append(card.Body, cardElement{Type: "TextBlock", Text: one.Title, Weight: "Bolder", Wrap: true})
		for line := range strings.SplitSeq(humanize.Clip(strings.Join(one.Lines, "\n"), maxChatText), "\n") {
			line = strings.ReplaceAll(line, "{{", "{\u2060{") // even a TextRun evaluates {{DATE(…)}}
			card.Body = append(card.Body, cardElement{Type: "RichTextBlock", Inlines: []cardElement{{Type: "TextRun", Text: line}}})
		}
	}
	if more != "" {
		card.Body = append(card.Body, cardElement{Type: "TextBlock", Text: more, Wrap: true})
	}
	if s.Link != "" {
		card.Actions = []cardElement{{Type: "Action.OpenUrl", Title: openLabel, URL: s.Link}}
	}
	return encodeAll(struct {
		Type        string       `json:"type"`
		Summary     string       `json:"summary"`
		Attachments []attachment `json:"attachments"`
	}{"message", s.Subject, []attachment{{"application/vnd.microsoft.card.adaptive", card}}})
}

var pagerDutySeverities = map[alerts.Severity]string{alerts.Low: "info", alerts.Medium: "warning", alerts.High: "error", alerts.Critical: "critical"}

// A pagerDutyEvent is the body for the Events API v2.
type pagerDutyEvent struct {
	RoutingKey string           `json:"routing_key"`
	Action     string           `json:"event_action"`
	DedupKey   string           `json:"dedup_key"`
	Client     string           `json:"client"`
	ClientURL  string           `json:"client_url,omitempty"`
	Payload    pagerDutyPayload `json:"payload"`
}

type pagerDutyPayload struct {
	Summary   string            `json:"summary"`
	Source    string            `json:"source"`
	Severity  string            `json:"severity"`
	Timestamp string            `json:"timestamp"`
	Details   map[string]string `json:"custom_details"`
}

// pagerDutyBodies returns one event for each item. PagerDuty merges the events that have the same key until their incident is resolved.
func pagerDutyBodies(t *target, m Message) ([][]byte, error) {
	var events []pagerDutyEvent
	for _, one := range t.summarize(m).Items {
		text := strings.Join(one.Lines, "\n")
		first, _, _ := strings.Cut(text, "\n")
		events = append(events, pagerDutyEvent{RoutingKey: string(t.RoutingKey), Action: "trigger", DedupKey: "conclave-" + one.Key,
			Client: "Conclave", ClientURL: one.Link,
			Payload: pagerDutyPayload{Summary: humanize.Clip(one.Title+": "+first, 1024), Source: hostname(), Severity: pagerDutySeverities[one.Severity],
				Timestamp: m.Time.UTC().Format(time.RFC3339), Details: map[string]string{"details": text}}})
	}
	return encodeAll(events...)
}
