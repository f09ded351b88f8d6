package notify

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/network/syslog"
)

func (t *target) checkSyslog() error {
	if t.url.Path != "" && t.url.Path != "/" || t.url.RawQuery != "" {
		return engine.Invalid("the url of a syslog collector must have only a host and a port")
	}
	return nil
}

var syslogSeverities = map[alerts.Severity]syslog.Severity{
	alerts.Low: syslog.Notice, alerts.Medium: syslog.Warning, alerts.High: syslog.Error, alerts.Critical: syslog.Critical,
}

// maxLine is the message size that every collector should accept (RFC 5424, 6.1).
const maxLine = 2048

// line formats an alert as an RFC 5424 message. Its text is JSON, so that no name can inject another line. The lists are
// truncated until it fits.
func (t *target) line(a alerts.Alert, at time.Time) ([]byte, error) {
	for {
		text, err := json.Marshal(struct {
			alerts.Alert
			Link string `json:"link,omitempty"`
		}{a, t.alertLink(a)})
		out := syslog.Message{Severity: syslogSeverities[a.Severity], Time: at, Host: hostname(), App: "conclave", ID: a.Kind, Text: text}.RFC5424()
		if err != nil || len(out) <= maxLine || len(a.Paths)+len(a.Others) == 0 {
			return out, err
		}
		a.Paths, a.Others = a.Paths[:len(a.Paths)/2], a.Others[:len(a.Others)/2]
	}
}

func (t *target) lines(m Message) (all [][]byte, err error) {
	for _, a := range m.Alerts {
		text, err := t.line(a, m.Time)
		if err != nil {
			return nil, err
		}
		all = append(all, text)
	}
	for _, n := range m.Approvals {
		text, err := json.Marshal(struct {
			approvals.Notice
			Link string `json:"link,omitempty"`
		}{n, t.approvalLink(n)})
		if err != nil {
			return nil, err
		}
		all = append(all, syslog.Message{Severity: syslog.Notice, Time: m.Time, Host: hostname(), App: "conclave", ID: "approval", Text: text}.RFC5424())
	}
	return all, nil
}

// log sends one message for each alert or notice: as a datagram (RFC 5426), or with a length prefix (RFC 6587 and 5425).
func (t *target) log(ctx context.Context, m Message) error {
	network := "tcp"
	if t.url.Scheme == "syslog+udp" {
		network = "udp"
	}
	conn, err := t.dial(ctx, network)
	if err != nil {
		return err
	}
	all, err := t.lines(m)
	if err != nil {
		return err
	}
	for _, text := range all {
		if network == "tcp" {
			text = syslog.AppendFrame(nil, text)
		}
		if _, err := conn.Write(text); err != nil {
			return err
		}
	}
	return awaitRejection(conn)
}

// awaitRejection waits briefly for an error, because syslog has no acknowledgements: a reset from a collector that has not read
// everything, or a notice that the port is closed.
func awaitRejection(conn net.Conn) error {
	wait := 200 * time.Millisecond
	if stream, ok := conn.(interface{ CloseWrite() error }); ok {
		if err := stream.CloseWrite(); err != nil {
			return err
		}
		wait = 2 * time.Second
	}
	if err := conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, conn, maxLine)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}
