package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

const (
	alarmsFile    = "../deploy/prometheus/conclave.rules.yml"
	alarmsTest    = "../deploy/prometheus/conclave.test.yml"
	alarmsDays    = "../deploy/prometheus/conclave.days.test.yml"
	dashboardFile = "../deploy/grafana/conclave.json"
)

func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// The alerts, dashboard and manual name only existing metrics, and promtool fires each alert from synthetic series.
func TestAlarmsAndDashboard(t *testing.T) {
	t.Parallel()
	var known []string
	for _, m := range metrics.All {
		known = append(known, metrics.Prefix+m.Name)
		if m.Kind == metrics.KindHistogram {
			known = append(known, metrics.Prefix+m.Name+"_bucket")
		}
	}
	for _, file := range []string{alarmsFile, alarmsTest, alarmsDays, dashboardFile, "../docs/operations/monitoring.md", "../docs/reference/metrics.md"} {
		for _, name := range regexp.MustCompile(`\bconclave_\w+`).FindAllString(readText(t, file), -1) {
			if !slices.Contains(known, name) {
				t.Errorf("%s has %s, which is no metric", file, name)
			}
		}
	}
	for _, alarm := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(readText(t, alarmsFile), -1) {
		if !regexp.MustCompile(alarm[1] + `("}', value: 1|\n\s+exp_alerts: \[\{)`).MatchString(readText(t, alarmsTest) + readText(t, alarmsDays)) {
			t.Errorf("%s does not raise %s", alarmsTest, alarm[1])
		}
	}
	promtool(t, "", "test", "rules", alarmsTest, alarmsDays)
}

// prometheus is a real Prometheus that scrapes every second.
type prometheus struct {
	*testCluster
	address string
}

func startPrometheus(f *testCluster, program string, targets ...string) prometheus {
	t, dir := f.t, f.t.TempDir()
	// The alerts are the shipped ones, without their "for" durations.
	alarms := regexp.MustCompile(`(?m)^\s+for: .*\n`).ReplaceAllString(readText(t, alarmsFile), "")
	config := `{global: {scrape_interval: 1s, evaluation_interval: 200ms}, rule_files: [alarms.yml],
  scrape_configs: [{job_name: conclave, static_configs: [{targets: ["` + strings.Join(targets, `", "`) + `"]}]}]}`
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "alarms.yml"), []byte(alarms), 0o600),
		os.WriteFile(filepath.Join(dir, "config.yml"), []byte(config), 0o600)); err != nil {
		t.Fatal(err)
	}
	p, log := prometheus{f, testport.One(t)}, &lockedLog{}
	cmd := exec.Command(program, "--config.file", filepath.Join(dir, "config.yml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", p.address)
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _ = cmd.Process.Kill(), cmd.Wait() // the error only says that it was killed
		if t.Failed() {
			t.Log(log)
		}
	})
	return p
}

// ask returns the values of the series that a query finds.
func (p prometheus) ask(query string) (values []string, err error) {
	r, err := http.PostForm("http://"+p.address+"/api/v1/query", url.Values{"query": {query}})
	if err != nil {
		return nil, err
	}
	defer r.Body.Close()
	var answer struct {
		Error string
		Data  struct{ Result []struct{ Value [2]any } }
	}
	if err := json.NewDecoder(r.Body).Decode(&answer); err != nil || answer.Error != "" {
		return nil, fmt.Errorf("%s%v", answer.Error, err)
	}
	for _, series := range answer.Data.Result {
		values = append(values, fmt.Sprint(series.Value[1]))
	}
	slices.Sort(values)
	return values, nil
}

// finds waits until a query finds the given values, or any if none are given.
func (p prometheus) finds(query string, want ...string) {
	p.t.Helper()
	testwait.For(p.t, query, func(context.Context) error {
		got, err := p.ask(query)
		if err == nil && (len(got) == 0 || want != nil && !slices.Equal(got, want)) {
			err = fmt.Errorf("it finds %q", got)
		}
		return err
	})
}

func (p prometheus) fires(alarms ...string) {
	p.t.Helper()
	for _, alarm := range alarms {
		p.finds(`ALERTS{alertstate="firing", alertname="Conclave` + alarm + `"}`)
	}
}

// A real Prometheus scrapes a serving node, a sealed one, a removed one, a standby and one that is down. Each dashboard panel has
// data, and the alerts fire whose conditions can be produced here within seconds.
func TestWithPrometheus(t *testing.T) {
	if testenv.Short(t) {
		t.Skip("Prometheus takes five seconds to find its targets")
	}
	program := testenv.Program(t, "prometheus")
	t.Parallel()
	serving, sealed, removed, gone, standby := testport.One(t), testport.One(t), testport.One(t), testport.One(t), testport.One(t)
	f := foundClusterWith(t, withLogins(Config{Metrics: MetricsConfig{Address: serving}}))
	p := startPrometheus(f, program, serving, sealed, removed, gone, standby)
	n := f.first
	f.removed(withLogins(Config{Metrics: MetricsConfig{Address: removed}}))
	second := f.joinWith(withLogins(Config{Metrics: MetricsConfig{Address: sealed}}))
	f.counts(n, metrics.Members, 2, "voter")
	f.joinWith(withLogins(Config{Site: "dr", Metrics: MetricsConfig{Address: standby}}))
	f.write("sys/auth/approle", map[string]any{"type": "approle"})
	f.send(n, "GET", "secret/data/a", "")
	p.fires("NodeDown", "RemovedNodeRuns", "SurvivesNoFailure", "NoBackups", "StandbyNotDrilled")
	p.finds(`ALERTS{alertname="ConclaveSealed"} and on (instance) up{instance="`+sealed+`"}`, "1")
	p.finds(`count(ALERTS{alertname="ConclaveSealed"})`, "1") // and neither the removed one nor the standby
	p.finds(`up{instance="`+serving+`"}`, "1")

	f.failRotation()
	stranger := f.client(n, "")
	for range 101 {
		if _, err := stranger.Paths.Write(f.ctx, "auth/approle/login", map[string]string{"role_id": "none"}, client.PathOptions{}); err == nil {
			t.Fatal("a stranger has logged in")
		}
	}
	f.write("sys/storage/raft/snapshot-auto/config/hourly", map[string]any{"interval": "1h", "retain": 1, "storage_type": "local", "path_prefix": t.TempDir()})
	f.reload(n, func(c *Config) {
		c.Audit.Sinks = []AuditSinkConfig{{Name: "siem", Type: "socket", Address: "tcp://" + gone, Strictness: strictBestEffort}}
	})
	f.send(n, "GET", "secret/data/a", "")
	cert, key := newIssuer(t, "ours").issue("node.test") // for an hour
	certFile, keyFile := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
	if err := errors.Join(os.WriteFile(certFile, cert, 0o600), os.WriteFile(keyFile, key, 0o600)); err != nil {
		t.Fatal(err)
	}
	f.reload(second, func(c *Config) { c.HTTP.TLSCertFile, c.HTTP.TLSKeyFile = certFile, keyFile })
	second.Reload(f.ctx, func() (Config, error) { return Config{}, nil }, new(slog.LevelVar))
	p.fires("RotationsFail", "LoginsRefused", "AuditSinkDown", "CertificateExpires", "ConfigurationRefused")

	var dashboard struct {
		Panels []struct {
			Title   string
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal([]byte(readText(t, dashboardFile)), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("the dashboard has %d panels: %v", len(dashboard.Panels), err)
	}
	fill := strings.NewReplacer("$job", "conclave", "$instance", ".*", "$__rate_interval", "1m")
	want := map[string][]string{"Nodes that answer": {"1"}, "Sealed": {"1"}, "Down": {"1"}, "Failures survived": {"0"}, "Failing rotations": {"1"},
		"Nodes": {"1", "2", "4", "5", "6"}} // leads, sealed, removed, down, sealed standby
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			p.finds(fill.Replace(target.Expr), want[panel.Title]...)
		}
	}

	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	p.fires("WithoutLeader", "ServesNobody")
}
