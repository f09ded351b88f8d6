package guides

import (
	"cmp"
	"maps"
	"strings"
)

const channelsPath = "sys/alerts/channels/"

var alerts = &Guide{Name: "alerts", Title: "Alert channel", Task: taskOperate, Page: "/ui/alerts", PageLabel: "See the alerts",
	Summary: "Send alerts and access requests to Slack, Teams, PagerDuty, e-mail, syslog or a webhook",
	Example: "--type slack --webhook-url @url.txt",
	Fields: []Field{
		{Name: "type", Label: "Send to", Kind: Choice, Default: "slack",
			options: options("slack", "Slack", "teams", "Microsoft Teams", "pagerduty", "PagerDuty", "mail", "E-mail", "syslog", "Syslog",
				"webhook", "A webhook")},
		{Kind: Note, When: when("type", "slack"), Help: "Create a Slack app with an incoming webhook for the channel."},
		{Kind: Note, When: when("type", "teams"), Help: "In the channel's Workflows, add the one that sends webhook alerts to a channel."},
		{Kind: Note, When: when("type", "pagerduty"), Help: "Add an Events API v2 integration to a service. The test sends a real event."},
		{Name: "webhook-url", Label: "Webhook URL", Kind: Secret, When: when("type", "slack", "teams", "webhook")},
		{Name: "signing-key", Label: "Signing key", Help: "The receiver verifies each request with it.", Kind: Secret, When: when("type", "webhook")},
		{Name: "routing-key", Label: "Integration key", Kind: Secret, When: when("type", "pagerduty")},
		{Name: "server", Label: "Mail server", Help: "Port 465 uses TLS, and other ports StartTLS.", Example: "smtp.example.com:587", When: byMail,
			format: aHost},
		{Name: "username", Label: "User", Optional: true, When: byMail},
		{Name: "password", Label: "Password", Kind: Secret, Optional: true, When: byMail},
		{Name: "oauth-token-url", Label: "OAuth token URL", Help: "Instead of a password, as Microsoft 365 requires.", Optional: true, Advanced: true,
			Example: "https://login.microsoftonline.com/TENANT/oauth2/v2.0/token", When: byMail, format: anURL},
		{Name: "oauth-client-id", Label: "OAuth client ID", Optional: true, Advanced: true, When: byMail},
		{Name: "oauth-client-secret", Label: "OAuth client secret", Kind: Secret, Optional: true, Advanced: true, When: byMail},
		{Name: "from", Label: "Sender", Example: "conclave@example.com", When: byMail},
		{Name: "to", Label: "Recipients", Help: "Separate several with commas.", Example: "security@example.com", When: byMail},
		{Name: "collector", Label: "Collector", Example: "logs.example.com:6514", When: when("type", "syslog"), format: aHost},
		{Name: "protocol", Label: "Protocol", Kind: Choice, Default: "tls", options: options("tls", "TLS", "tcp", "TCP", "udp", "UDP"),
			When: when("type", "syslog")},
		{Name: "severity", Label: "Alerts to send", Kind: Choice, Default: "medium",
			options: options("low", "All", "medium", "Medium, high and critical", "high", "High and critical", "critical", "Only critical")},
		{Name: "approvals", Label: "Access requests", Kind: Choice, Default: "yes", When: when("type", "slack", "teams", "mail", "webhook"),
			options: options("yes", "Also send them, for the approvers", "no", "Do not send them")},
		{Name: "name", Label: "Name of the channel", Help: "By default, its type.", Optional: true, Advanced: true, format: aName},
		{Name: "events-url", Label: "Events API", Default: "https://events.pagerduty.com/v2/enqueue", Advanced: true, When: when("type", "pagerduty"),
			format: anURL},
		uiField, caField("the receiver", when("type", "mail", "syslog", "webhook")),
	},
	Configured: keysOf(channelsPath), open: openChannel,
	check: func(r *run) error {
		name, body := channel(r)
		if err := r.Create(channelsPath+name, body, nil); err != nil {
			return err
		}
		return testChannel(r, name)
	},
	apply: func(r *run) error {
		name, body := channel(r)
		r.changed("Created the channel %s, which sends the alerts that are raised from now on.", name)
		return r.Create(channelsPath+name, body, nil)
	},
}

func testChannel(r *run, name string) error {
	if r.get("protocol") == "udp" {
		r.warn("UDP does not confirm delivery, so look for the message at the collector.")
	}
	r.passed("Sent a test message. Check that it has arrived.")
	return during("sending a test message", r.Write(channelsPath+name+"/test", nil, nil),
		"Check the address and the credentials, and that the nodes can reach the receiver.")
}

func mailURL(r *run) string {
	if strings.HasSuffix(r.get("server"), ":465") {
		return "smtps://" + r.get("server")
	}
	return "smtp://" + r.get("server")
}

func openChannel(e *edit) {
	// Two records of one path, because only a change of the receiver needs a test message.
	terms := e.record(channelsPath+e.Name, partial).bind("severity", "min_severity", "ui-url", "ui_url")
	receiver := e.recordOf(terms.path, partial, terms.stored)
	receiver.tested = true
	place := terms.text("place")
	scheme, host, _ := strings.Cut(place, "://")
	if kind := terms.text("type"); kind != "syslog" && terms.text("format") != "pagerduty" {
		terms.flag("approvals", "approvals")
	}
	switch kind := cmp.Or(terms.text("format"), terms.text("type")); kind {
	case "mail":
		terms.stored["url"] = place
		receiver.bind("username", "username", "from", "from", "ca", "tls_ca").list("to", "to")
		receiver.custom("server", []string{host}, func(r *run, body object) error { body["url"] = mailURL(r); return nil })
		if terms.text("oauth_token_url") == "" {
			receiver.bind("password", "password")
		} else {
			receiver.bind("oauth-token-url", "oauth_token_url", "oauth-client-id", "oauth_client_id", "oauth-client-secret", "oauth_client_secret")
		}
	case "syslog":
		terms.stored["url"] = place
		put := func(r *run, body object) error {
			body["url"] = "syslog+" + r.get("protocol") + "://" + r.get("collector")
			return nil
		}
		receiver.bind("ca", "tls_ca").custom("collector", []string{host}, put)
		receiver.custom("protocol", []string{strings.TrimPrefix(scheme, "syslog+")}, put)
	case "pagerduty":
		terms.stored["url"] = place + "/v2/enqueue" // only for the copy
		receiver.bind("routing-key", "routing_key")
	case "json":
		receiver.bind("webhook-url", "url", "signing-key", "signing_key", "ca", "tls_ca")
	default:
		receiver.bind("webhook-url", "url")
	}
	e.verify = func(r *run) error { return testChannel(r, e.Name) }
	e.try = func(r *run) error {
		if e.Values.Has("signing-key") && r.in.Has("signing-key") != r.in.Has("webhook-url") {
			return reject("Enter both.", "a new webhook URL or signing key is tested on a temporary channel, which cannot use the stored one")
		}
		name := scratchName()
		trial := receiver.next("name", "type", "place", "last_sent", "consecutive_errors", "last_error", "last_error_time")
		if err := r.Create(channelsPath+name, trial, nil); err != nil {
			return err
		}
		return testChannel(r, name)
	}
}

var byMail = when("type", "mail")

func channel(r *run) (name string, body object) {
	kind := r.get("type")
	body = object{"url": cmp.Or(r.get("webhook-url"), r.get("events-url")), "min_severity": r.get("severity"), "ui_url": r.address("ui-url"),
		"approvals": r.get("approvals") == "yes", "tls_ca": r.get("ca")}
	switch kind {
	case "mail":
		maps.Copy(body, object{"url": mailURL(r), "username": r.get("username"), "password": r.get("password"), "from": r.get("from"),
			"to": r.list("to")})
		for _, field := range []string{"oauth-token-url", "oauth-client-id", "oauth-client-secret"} {
			if value := r.get(field); value != "" {
				body[strings.ReplaceAll(field, "-", "_")] = value
			}
		}
	case "syslog":
		body["url"], body["every"] = "syslog+"+r.get("protocol")+"://"+r.get("collector"), 0
	case "webhook":
		body["signing_key"] = r.get("signing-key")
	default:
		body["format"], body["routing_key"] = kind, r.get("routing-key")
	}
	return cmp.Or(r.get("name"), kind), body
}
