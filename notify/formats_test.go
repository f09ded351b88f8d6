package notify

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/engine"
)

const markup = "<!channel> [x](https://evil.example) <https://evil.example|x> {{DATE(2027-01-01T00:00:00Z)}}"

// The largest message, of the characters that grow most when they are escaped.
func largest() Message {
	m := Message{Channel: "chat", Time: message.Time}
	for i := range alerts.MaxInMessage {
		m.Alerts = append(m.Alerts, alerts.Alert{ID: uint64(i + 1), Kind: "paths", Severity: alerts.High, Sentence: markup + strings.Repeat("&", 900),
			Paths: slices.Repeat([]string{strings.Repeat("<", 256)}, 10)})
	}
	return m
}

var notice = Message{Channel: "chat", Time: message.Time, Approvals: []approvals.Notice{{ID: "4fKq9ZxB2mWc", State: approvals.Waiting, Who: hostile,
	What: "policy production", Reason: markup, Addresses: []string{"lead@example.com", "not an address"}}}}

// bodiesOf returns what a webhook receives.
func bodiesOf(t *testing.T, target alerts.Target, m Message) (bodies [][]byte) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		bodies = append(bodies, body)
	}))
	target.URL, target.UI = engine.Secret(s.URL), "https://conclave.example.com/ui/"
	err := Send(t.Context(), target, m)
	s.Close()
	if err != nil {
		t.Fatal(err)
	}
	return bodies
}

func decode(t *testing.T, body []byte, into any) {
	t.Helper()
	if err := json.Unmarshal(body, into); err != nil {
		t.Fatal(err)
	}
}

// Slack needs a text, at most 50 blocks of 3,000 characters, and treats everything within <…> as a link or a mention.
func TestSlack(t *testing.T) {
	for _, m := range []Message{message, largest(), notice} {
		var got struct {
			Text   string
			Blocks []struct{ Text struct{ Type, Text string } }
		}
		body := bodiesOf(t, alerts.Target{Format: "slack"}, m)[0]
		decode(t, body, &got)
		if got.Text == "" || len(got.Blocks) > 50 || !strings.Contains(got.Blocks[0].Text.Text, "<https://conclave.example.com/ui/a") {
			t.Errorf("got %s", body)
		}
		for _, b := range got.Blocks {
			plain, text := b.Text.Type == "plain_text", b.Text.Text
			if text == "" || len([]rune(text)) > 3000 || plain && strings.ContainsAny(text, "<>") || !plain && strings.Contains(text, "evil") {
				t.Errorf("a block of type %s has %q", b.Text.Type, text)
			}
		}
	}
}

// Teams shows only the Adaptive Cards among the attachments of a message of at most 28 KB, and renders a TextBlock as Markdown.
func TestTeams(t *testing.T) {
	for _, m := range []Message{message, largest(), notice} {
		var got struct {
			Type        string
			Attachments []struct {
				ContentType string
				Content     struct {
					Type, Version string
					Body, Actions []struct{ Type, Text, URL string }
				}
			}
		}
		body := bodiesOf(t, alerts.Target{Format: "teams"}, m)[0]
		decode(t, body, &got)
		card := got.Attachments[0].Content
		if got.Type != "message" || got.Attachments[0].ContentType != "application/vnd.microsoft.card.adaptive" || card.Type != "AdaptiveCard" ||
			len(body) > 28_000 || strings.Contains(string(body), "{{DATE") || !strings.HasPrefix(card.Actions[0].URL, "https://conclave.example.com/ui/a") {
			t.Errorf("got %d bytes: %s", len(body), body)
		}
		for _, e := range card.Body {
			if strings.Contains(e.Text, "evil") {
				t.Errorf("a %s has users' text", e.Type)
			}
		}
	}
}

func TestPagerDuty(t *testing.T) {
	keys := map[string]bool{}
	for _, body := range bodiesOf(t, alerts.Target{RoutingKey: "R0123"}, largest()) {
		var got struct {
			Routing string `json:"routing_key"`
			Action  string `json:"event_action"`
			Key     string `json:"dedup_key"`
			Link    string `json:"client_url"`
			Payload struct{ Summary, Source, Severity string }
		}
		decode(t, body, &got)
		keys[got.Key] = true
		if got.Routing != "R0123" || got.Action != "trigger" || !strings.Contains(got.Link, "/ui/alerts#alert-") ||
			len(got.Payload.Summary) > 1024 || got.Payload.Source == "" || got.Payload.Severity != "error" {
			t.Errorf("got %s", body)
		}
	}
	if len(keys) != alerts.MaxInMessage {
		t.Errorf("%d alerts became %d events", alerts.MaxInMessage, len(keys))
	}
}

// Channels that an earlier release stored have no format.
func TestFormatFollowsTheHost(t *testing.T) {
	for url, want := range map[engine.Secret]string{
		"https://hooks.slack.com/services/T/B/x": "slack", "https://a.b.environment.api.powerplatform.com:443/x": "teams",
		"https://nothooks.slack.com.example/x": "json", "https://example.com/hooks.slack.com": "json",
	} {
		if got := FormatOf(alerts.Target{URL: url, SigningKey: "0123456789abcdef"}); got != want {
			t.Errorf("%s: got %q, want %q", url, got, want)
		}
	}
}
