package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/server/certs"
)

// Given holds the explicitly set, non-secret settings as strings, by their configuration file keys.
type Given map[string]string

// A liveSetting is a group of reloadable settings. Read them from Node.running, never from Node.cfg, which keeps the values from
// startup.
type liveSetting struct {
	keys []string // key prefixes
	// take copies them, unless this particular change needs a restart.
	take func(to *Config, from Config) bool
}

var liveSettings = []liveSetting{
	{[]string{"log.level"}, func(to *Config, from Config) bool { to.Log.Level = from.Log.Level; return true }},
	{[]string{"tracing."}, func(to *Config, from Config) bool { to.Tracing = from.Tracing; return true }},
	{[]string{"audit.sink.", "audit.max_size_mib", "audit.max_age", "audit.keep", "audit.compress", "audit.archive"}, func(to *Config, from Config) bool {
		a, b := &to.Audit, from.Audit
		a.Sinks, a.MaxSizeMiB, a.MaxAge, a.Keep, a.KeepDays = b.Sinks, b.MaxSizeMiB, b.MaxAge, b.Keep, b.KeepDays
		a.Compress, a.Archive, a.ArchiveAfterDays = b.Compress, b.Archive, b.ArchiveAfterDays
		return true
	}},
	{[]string{"api.tls_cert_file", "api.tls_key_file"}, func(to *Config, from Config) bool {
		if to.API.TLSCertFile == "" || from.API.TLSCertFile == "" { // clients would have to trust another CA
			return false
		}
		to.API.TLSCertFile, to.API.TLSKeyFile = from.API.TLSCertFile, from.API.TLSKeyFile
		return true
	}},
	{[]string{"http.tls_cert_file", "http.tls_key_file", "http.client_ca_file"}, func(to *Config, from Config) bool {
		a, b := &to.HTTP, from.HTTP
		// Applying half of such a change would make the listener request the wrong client certificates, or none.
		if a.Address == httpOff || a.TLSDisable != b.TLSDisable || a.tlsNames().Optional != b.tlsNames().Optional {
			return false
		}
		a.TLSCertFile, a.TLSKeyFile, a.ClientCAFile = b.TLSCertFile, b.TLSKeyFile, b.ClientCAFile
		return true
	}},
}

// joined returns next with the join settings of c. A member ignores them, and operators often remove them.
func (c Config) joined(next Config) Config {
	given := Given{}
	for _, from := range []struct {
		Given
		join bool
	}{{c.Given, true}, {next.Given, false}} {
		for key, value := range from.Given {
			if strings.HasPrefix(key, "join.") == from.join {
				given[key] = value
			}
		}
	}
	next.Join, next.Given = c.Join, given
	return next
}

// taking returns c with the reloadable settings of next. It also lists the changed settings, and those that need a restart.
func (c Config) taking(next Config) (_ Config, changed, waiting []string) {
	var live []string
	for _, s := range liveSettings {
		if s.take(&c, next) {
			live = append(live, s.keys...)
		}
	}
	given, either := Given{}, Given{}
	maps.Copy(either, c.Given)
	maps.Copy(either, next.Given)
	for _, key := range slices.Sorted(maps.Keys(either)) {
		from, list := c.Given, &waiting
		if beginsWithAny(key, live) {
			from, list = next.Given, &changed
		}
		if value, ok := from[key]; ok {
			given[key] = value
		}
		if c.Given[key] != next.Given[key] {
			*list = append(*list, key)
		}
	}
	c.Given, next.Given, next.Catalog, next.Page = given, given, c.Catalog, c.Page
	if reflect.DeepEqual(c, next) { // only a default was made explicit
		waiting = nil
	}
	return c, changed, waiting
}

// reloads holds the results of configuration reloads.
type reloads struct {
	running atomic.Pointer[Config]
	failed  atomic.Bool
	waiting atomic.Int64
}

func (r *reloads) metrics() metrics.Samples {
	return metrics.Samples{metrics.ReloadFailed.Whether(r.failed.Load()), metrics.RestartNeeded.Is(float64(r.waiting.Load()))}
}

// running returns the active configuration, as it was given.
func (n *Node) running() *Config { return n.reloads.running.Load() }

// Reload handles SIGHUP. It reopens a renamed audit file, atomically applies the reloadable settings of the configuration that
// load returns, and sets level. It logs the result.
func (n *Node) Reload(ctx context.Context, load func() (Config, error), level *slog.LevelVar) {
	if err := n.ReopenAudit(ctx); err != nil {
		n.logger.Error("the audit log could not be reopened; check that its directory exists and has free space, and send SIGHUP again", "error", err)
	}
	if n.waitingRestore.Load() != nil { // that may take hours
		n.logger.Error("the configuration was not loaded, because a restore is waiting for key shares; send SIGHUP again afterwards")
		return
	}
	n.changing.Lock()
	defer n.changing.Unlock()
	changed, waiting, err := n.reload(ctx, load)
	n.reloads.failed.Store(err != nil)
	if err != nil {
		n.logger.Error("the configuration was not loaded, and the node keeps the previous one; correct it, and send SIGHUP again", "error", err)
		return
	}
	level.Set(n.running().Log.Least())
	n.reloads.waiting.Store(int64(len(waiting)))
	n.logger.Info("the configuration was loaded", "settings", strings.Join(changed, ","))
	if len(waiting) > 0 {
		n.logger.Warn("these settings have changed, and take effect only at the next start; restart the nodes one by one when convenient",
			"settings", strings.Join(waiting, ","))
	}
}

// reload first does everything that can fail, and then applies the changes. The audit log is reconfigured in between, because
// that step does both.
func (n *Node) reload(ctx context.Context, load func() (Config, error)) (changed, waiting []string, err error) {
	next, err := load()
	if err != nil {
		return nil, nil, err
	}
	next.Defaults()
	if err := next.Validate(); err != nil {
		return nil, nil, err
	}
	before := n.running()
	id, m := n.identityAndMember()
	if m != nil {
		next = before.joined(next)
	}
	cfg, changed, waiting := before.taking(next)
	useCertificates, err := n.readCertificates(cfg)
	if err := errors.Join(err, checkSinks(cfg), probeSinks(ctx, before.Audit.Sinks, cfg.Audit.Sinks)); err != nil {
		return nil, nil, err
	}
	provider, err := n.traces.prepare(cfg, id.NodeID)
	if err != nil {
		return nil, nil, err
	}
	if m != nil {
		if err := m.auditLog.change(ctx, cfg.Audit, changed); err != nil {
			n.traces.end(provider)
			return nil, nil, fmt.Errorf("changing the audit log: %w", err)
		}
	}
	useCertificates()
	n.traces.use(provider)
	n.reloads.running.Store(&cfg)
	return changed, waiting, nil
}

// readCertificates reads the operator's certificates, and returns a function that installs them in the listeners.
func (n *Node) readCertificates(cfg Config) (use func(), err error) {
	listeners := map[*certs.Files]certs.Names{}
	if n.creds.Custom() != nil {
		listeners[n.creds.Custom()] = cfg.API.tlsNames()
	}
	if n.listeners.http != nil {
		listeners[n.listeners.http.files] = cfg.HTTP.tlsNames()
	}
	read := map[*certs.Files]*certs.Files{}
	for f, names := range listeners {
		if read[f], err = openTLSFiles(names, bounded.PEM.ReadFile, time.Now, n.logger); err != nil {
			return nil, err
		}
	}
	return func() {
		for f, next := range read {
			f.Take(next)
		}
	}, nil
}
