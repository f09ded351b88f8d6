package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// reload makes a node reload its configuration with a change, and returns its log level, which was info.
func (f *testCluster) reload(n *Node, change func(*Config)) slog.Level {
	var level slog.LevelVar
	n.Reload(f.ctx, func() (Config, error) {
		next := *n.running()
		change(&next)
		return next, nil
	}, &level)
	return level.Level()
}

// collect returns a required sink, and what it has received.
func collect(t *testing.T, name string) (AuditSinkConfig, *lockedLog) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	got := &lockedLog{}
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go func() {
				_, _ = io.Copy(got, conn) // until the node closes it
				_ = conn.Close()
			}()
		}
	}()
	return AuditSinkConfig{Name: name, Type: "socket", Address: "tcp://" + l.Addr().String(), Strictness: strictRequired, Deadline: maxAuditDeadline}, got
}

func (f *testCluster) hasText(log *lockedLog, text string) {
	f.t.Helper()
	testwait.For(f.t, text, func(context.Context) error {
		if !strings.Contains(log.String(), text) {
			return fmt.Errorf("it is not in\n%s", log)
		}
		return nil
	})
}

// Audit sinks can be added and removed while the node runs, even while it is sealed. A removed sink gets a record of its removal.
func TestReloadOfSinks(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, withLogins(Config{}))
	n := f.first
	first, gotFirst := collect(t, "first")
	second, gotSecond := collect(t, "second")
	use := func(sinks ...AuditSinkConfig) {
		t.Helper()
		f.reload(n, func(c *Config) {
			c.Audit.Sinks, c.Given = sinks, Given{"audit.sink." + sinks[0].Name + ".type": "socket"}
		})
		f.counts(n, metrics.ReloadFailed, 0)
	}
	put := func(name string) { f.write("secret/data/"+name, map[string]any{"data": map[string]string{"a": "b"}}) }

	use(first)
	put("one")
	f.hasText(gotFirst, "secret/data/one")
	use(second)
	put("two")
	f.hasText(gotFirst, "SIGHUP: audit.sink.first.type, audit.sink.second.type")
	f.hasText(gotSecond, "secret/data/two")

	if err := n.Seal(f.ctx, callerOf(f.made.RootToken)); err != nil {
		t.Fatal(err)
	}
	use(first)
	f.unseal(n)
	put("three")
	f.hasText(gotFirst, "secret/data/three")
	if strings.Contains(gotFirst.String(), "secret/data/two") || strings.Contains(gotSecond.String(), "secret/data/three") {
		t.Error("a sink that was taken away gets records")
	}
}

// A configuration with one error changes nothing, and the log says why.
func TestReloadOfMistakes(t *testing.T) {
	t.Parallel()
	var log lockedLog
	n := startLogged(t, Config{}, slog.New(slog.NewTextHandler(&log, nil)))
	f := &testCluster{t: t, ctx: t.Context()}
	before := n.running()
	for why, mistake := range map[string]func(*Config){
		"limits.max_in_flight must be":      func(c *Config) { c.Limits.MaxInFlight = -1 },
		"http.tls_cert_file cannot be read": func(c *Config) { c.HTTP.TLSCertFile, c.HTTP.TLSKeyFile = "missing.pem", "missing.key" },
		"tracing.tls_ca_file":               func(c *Config) { c.Tracing = TracingConfig{Endpoint: "https://127.0.0.1:1", TLSCAFile: "missing.pem"} },
		"audit.sink.siem.address must be reachable": func(c *Config) {
			c.Audit.Sinks = []AuditSinkConfig{{Name: "siem", Type: "socket", Address: "tcp://" + testport.One(t), Strictness: strictRequired}}
		},
	} {
		level := f.reload(n, func(c *Config) {
			c.Log.Level, c.Tracing.Endpoint = "debug", "http://127.0.0.1:1"
			mistake(c)
		})
		if level != slog.LevelInfo || n.running() != before || n.traces.tracer.On() || !n.reloads.failed.Load() || !strings.Contains(log.String(), why) {
			t.Errorf("%s: the level is %v, and the log has\n%s", why, level, &log)
		}
	}
	n.Reload(t.Context(), func() (Config, error) { return Config{}, errors.New("node.hcl:3:1: no such block") }, new(slog.LevelVar))
	if n.running() != before || !strings.Contains(log.String(), "node.hcl:3:1") {
		t.Errorf("a file that cannot be read: the log has\n%s", &log)
	}
	if level := f.reload(n, func(c *Config) { c.Log.Level, c.Tracing.Endpoint = "debug", "http://127.0.0.1:1" }); level != slog.LevelDebug ||
		!n.traces.tracer.On() || n.reloads.failed.Load() {
		t.Errorf("without a mistake the level is %v, and the log has\n%s", level, &log)
	}
}

// A listener immediately presents a certificate from new files.
func TestReloadOfCertificates(t *testing.T) {
	t.Parallel()
	n, ours, dir := startNode(t, Config{}), newIssuer(t, "ours"), t.TempDir()
	cert, key := ours.issue("node.test")
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "cert"), cert, 0o600), os.WriteFile(filepath.Join(dir, "key"), key, 0o600)); err != nil {
		t.Fatal(err)
	}
	trusting := &tls.Config{RootCAs: ours.pool(), ServerName: "node.test"}
	if _, _, err := fetch(t, n, trusting, "/v1/sys/live", ""); err == nil {
		t.Fatal("the node shows a certificate that it has not got")
	}
	(&testCluster{t: t, ctx: t.Context()}).reload(n, func(c *Config) {
		c.HTTP.TLSCertFile, c.HTTP.TLSKeyFile = filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	})
	if code, _, err := fetch(t, n, trusting, "/v1/sys/live", ""); code != http.StatusOK {
		t.Errorf("%d, %v", code, err)
	}
	if len(n.metrics(t.Context()).Of(metrics.Certificates, "http")) != 1 {
		t.Error("its end is not among the metrics")
	}
}

// A setting that needs a restart is named at each reload until the restart.
func TestWhatWaitsForRestart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		given            Given
		change           func(*Config)
		changed, waiting string
	}{
		"a limit and the level": {Given{"limits.max_in_flight": "5", "log.level": "debug"},
			func(c *Config) { c.Limits.MaxInFlight, c.Log.Level = 5, "debug" }, "log.level", "limits.max_in_flight"},
		"a default written out": {Given{"log.format": "text"}, func(*Config) {}, "", ""},
		"how to join":           {Given{"join.addresses": "a:1"}, func(c *Config) { c.Join.Addresses = []string{"a:1"} }, "", ""},
		"optional certificates of clients": {Given{"http.client_ca_file": "ca", "http.client_certs": "optional"},
			func(c *Config) { c.HTTP.ClientCAFile, c.HTTP.ClientCerts = "ca", "optional" }, "", "http.client_ca_file http.client_certs"},
		"a first certificate for gRPC": {Given{"api.tls_cert_file": "c"}, func(c *Config) { c.API.TLSCertFile = "c" }, "", "api.tls_cert_file"},
	} {
		running, next := valid(), valid()
		next.Given = c.given
		c.change(&next)
		now, changed, waiting := running.taking(running.joined(next))
		if strings.Join(changed, " ") != c.changed || strings.Join(waiting, " ") != c.waiting {
			t.Errorf("%s: %q have changed, %q wait", name, changed, waiting)
		}
		if _, changed, again := now.taking(now.joined(next)); changed != nil || !reflect.DeepEqual(again, waiting) {
			t.Errorf("%s, once more: %q have changed, %q wait", name, changed, again)
		}
		now.Given, now.Log.Level = nil, running.Log.Level
		if !reflect.DeepEqual(now, running) {
			t.Errorf("%s: the node goes on with %+v", name, now)
		}
	}
}
