package servercmd

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/format/duration"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/internal/runtime/transient"
	"github.com/conclave-secrets/conclave/server"
	"github.com/conclave-secrets/conclave/transport/proxies"
)

// A Setting is one field of server.Config, which can be set under three names: "api.address" in a file is --api-address as a flag
// and CONCLAVE_API_ADDRESS in the environment.
type Setting struct {
	Key    string
	Value  string // what the value looks like, for the help
	Usage  string
	set    func(*server.Config, string) error
	NoFile bool // not allowed in a file
	rename string
	list   bool
	truth  bool // a boolean; the flag without a value means true
}

// Flag is the name of its flag, without dashes.
func (s Setting) Flag() string {
	if s.rename != "" {
		return s.rename
	}
	return strings.NewReplacer(".", "-", "_", "-").Replace(s.Key)
}

// Env is the name of its environment variable.
func (s Setting) Env() string {
	return "CONCLAVE_" + strings.ToUpper(strings.ReplaceAll(s.Flag(), "-", "_"))
}

// Settings is the whole list, in the order of the help.
var Settings = slices.Concat([]Setting{
	{Key: "data_dir", Value: "DIR", Usage: "directory for all of the node's data (required)", set: text(func(c *server.Config) *string { return &c.DataDir })},
	{Key: "node_name", Value: "NAME", Usage: "name of this node, for operators (default: its ID)",
		set: text(func(c *server.Config) *string { return &c.NodeName })},
	{Key: "network", Value: "RANGE", Usage: "listen on this machine's address in a range such as 10.0.0.0/24 instead of 127.0.0.1, " +
		"and use the host name as node_name, so that all nodes can share one configuration", set: setNetwork},
	{Key: "public_url", Value: "URL", Usage: "URL at which users reach the cluster, unless 'conclave operator public-url' has stored another",
		set: text(func(c *server.Config) *string { return &c.PublicURL })},
	{Key: "zone", Value: "NAME", Usage: "failure domain of this node, such as a data centre; each zone has one voter; set it on all nodes or on none",
		set: text(func(c *server.Config) *string { return &c.Zone })},
	{Key: "site", Value: "NAME", Usage: "site that this node joins, permanently; the nodes of each site but the active one are standbys (default main)",
		set: text(func(c *server.Config) *string { return &c.Site })},
	{Key: "reader", truth: true, Value: "BOOL", Usage: "join as a read replica that never votes, and leave the cluster on each graceful stop (default false)",
		set: boolean(func(c *server.Config) *bool { return &c.Reader })},
	{Key: "maintenance", list: true, Value: "NAME", Usage: "names of nodes that only answer liveness checks, so that their data can be repaired in a container",
		set: func(c *server.Config, v string) error { c.Maintenance = sliceops.SplitCommas(v); return nil }},
	{Key: "api.address", Value: "HOST:PORT", Usage: "listen address of the gRPC API (default 127.0.0.1:8210)",
		set: text(func(c *server.Config) *string { return &c.API.Address })},
	{Key: "api.advertise", Value: "HOST:PORT", Usage: "address advertised to clients (default: api.address)",
		set: text(func(c *server.Config) *string { return &c.API.Advertise })},
	{Key: "api.tls_cert_file", Value: "FILE", Usage: "certificate chain for gRPC clients (PEM), reloaded when it changes (default: " +
		"a certificate from the cluster's CA)", set: text(func(c *server.Config) *string { return &c.API.TLSCertFile })},
	{Key: "api.tls_key_file", Value: "FILE", Usage: "its private key (PEM)", set: text(func(c *server.Config) *string { return &c.API.TLSKeyFile })},
	{Key: "api.proxy_protocol_authorized_addrs", list: true, Value: "ADDRESS", Usage: proxyProtocolUsage,
		set: proxyList(func(c *server.Config) *proxies.List { return &c.API.Proxies.Protocol })},
	{Key: "api.x_forwarded_for_authorized_addrs", list: true, Value: "ADDRESS", Usage: forwardedForUsage,
		set: proxyList(func(c *server.Config) *proxies.List { return &c.API.Proxies.ForwardedFor })},
	{Key: "http.address", Value: "HOST:PORT", Usage: "listen address of the Vault-compatible HTTP API, or off (default 127.0.0.1:8200)",
		set: text(func(c *server.Config) *string { return &c.HTTP.Address })},
	{Key: "http.tls_disable", truth: true, Value: "BOOL", Usage: "serve HTTP without TLS; on loopback only",
		set: boolean(func(c *server.Config) *bool { return &c.HTTP.TLSDisable })},
	{Key: "http.tls_disable_anywhere", truth: true, Value: "BOOL", Usage: "serve HTTP without TLS on any address, " +
		"so that tokens and secrets cross the network unencrypted", set: boolean(func(c *server.Config) *bool { return &c.HTTP.TLSDisableAnywhere })},
	{Key: "http.tls_cert_file", Value: "FILE", Usage: "certificate chain for HTTP clients (PEM), reloaded when it changes (default: " +
		"a certificate from the cluster's CA)", set: text(func(c *server.Config) *string { return &c.HTTP.TLSCertFile })},
	{Key: "http.tls_key_file", Value: "FILE", Usage: "its private key (PEM)", set: text(func(c *server.Config) *string { return &c.HTTP.TLSKeyFile })},
	{Key: "http.tls_min_version", Value: "VERSION", Usage: "minimum TLS version, 1.2 or 1.3; gRPC always uses 1.3 (default 1.2)",
		set: text(func(c *server.Config) *string { return &c.HTTP.TLSMinVersion })},
	{Key: "http.client_ca_file", Value: "FILE", Usage: "require HTTP clients to present a certificate from one of these CAs (PEM), in addition to their token",
		set: text(func(c *server.Config) *string { return &c.HTTP.ClientCAFile })},
	{Key: "http.client_certs", Value: "WHETHER", Usage: "required; or optional, which also accepts clients without a certificate (default required)",
		set: text(func(c *server.Config) *string { return &c.HTTP.ClientCerts })},
	{Key: "http.proxy_protocol_authorized_addrs", list: true, Value: "ADDRESS", Usage: proxyProtocolUsage,
		set: proxyList(func(c *server.Config) *proxies.List { return &c.HTTP.Proxies.Protocol })},
	{Key: "http.x_forwarded_for_authorized_addrs", list: true, Value: "ADDRESS", Usage: forwardedForUsage,
		set: proxyList(func(c *server.Config) *proxies.List { return &c.HTTP.Proxies.ForwardedFor })},
	{Key: "http.ui_disable", truth: true, Value: "BOOL", Usage: "do not serve the web UI at /ui",
		set: boolean(func(c *server.Config) *bool { return &c.HTTP.UIDisable })},
	{Key: "http.reported_version", Value: "VERSION", Usage: "version reported to HTTP clients, which compare it with Vault's (default 1.17.0+conclave)",
		set: text(func(c *server.Config) *string { return &c.HTTP.ReportedVersion })},
	{Key: "audit.disable", truth: true, Value: "BOOL", Usage: "disable the audit log", set: boolean(func(c *server.Config) *bool { return &c.Audit.Disable })},
	{Key: "audit.file", Value: "FILE", Usage: "audit log (default: audit/audit.log in the data directory); to send copies elsewhere, " +
		"define sinks in the --config file", set: text(func(c *server.Config) *string { return &c.Audit.File })},
	{Key: "audit.group_readable", truth: true, Value: "BOOL", Usage: "let the files' group read the audit log, for a log shipper (default false)",
		set: boolean(func(c *server.Config) *bool { return &c.Audit.GroupReadable })},
	{Key: "audit.strictness", Value: "STRICTNESS", Usage: "required: reject requests that cannot be recorded in the file; " +
		"best-effort: serve them (default required)", set: text(func(c *server.Config) *string { return &c.Audit.Strictness })},
	{Key: "audit.deadline", Value: "DURATION", Usage: "timeout for writing a record to the file (default 5s)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Audit.Deadline })},
	{Key: "audit.sync_every", Value: "DURATION", Usage: "respond before a record is synced, and sync at this interval, 1s at most; " +
		"a power failure loses the unsynced records (default: sync first)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Audit.SyncEvery })},
	{Key: "audit.max_size_mib", Value: "N", Usage: "rotate the file at this size (default 100)",
		set: number(func(c *server.Config) *int { return &c.Audit.MaxSizeMiB })},
	{Key: "audit.max_age", Value: "DURATION", Usage: "rotate the file at this age (default: no age limit)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Audit.MaxAge })},
	{Key: "audit.keep", Value: "N", Usage: "number of old files to keep (default: see audit.keep_days)",
		set: number(func(c *server.Config) *int { return &c.Audit.Keep })},
	{Key: "audit.keep_days", Value: "N", Usage: "days to keep old files (default: 90, and longer while more than a tenth of the disk is free)",
		set: number(func(c *server.Config) *int { return &c.Audit.KeepDays })},
	{Key: "audit.compress", truth: true, Value: "BOOL", Usage: "compress closed files (default false)",
		set: boolean(func(c *server.Config) *bool { return &c.Audit.Compress })},
	{Key: "audit.archive", Value: "SCHEDULE", Usage: "move old files to the directory or bucket of this backup schedule",
		set: text(func(c *server.Config) *string { return &c.Audit.Archive })},
	{Key: "audit.archive_after_days", Value: "N", Usage: "age at which they move, unless less than a tenth of the disk is free (default 30)",
		set: number(func(c *server.Config) *int { return &c.Audit.ArchiveAfterDays })},
	{Key: "peer.address", Value: "HOST:PORT", Usage: "listen address for other nodes (default 127.0.0.1:8201)",
		set: text(func(c *server.Config) *string { return &c.Peer.Address })},
	{Key: "peer.advertise", Value: "HOST:PORT", Usage: "address advertised to other nodes (default: peer.address)",
		set: text(func(c *server.Config) *string { return &c.Peer.Advertise })},
	{Key: "gossip.address", Value: "HOST:PORT", Usage: "listen address for gossip discovery, TCP and UDP (default 127.0.0.1:8202)",
		set: text(func(c *server.Config) *string { return &c.Gossip.Address })},
	{Key: "gossip.advertise", Value: "HOST:PORT", Usage: "address advertised for gossip discovery (default: gossip.address)",
		set: text(func(c *server.Config) *string { return &c.Gossip.Advertise })},
	{Key: "join.addresses", rename: "join", list: true, Value: "HOST:PORT",
		Usage: "API addresses of unsealed nodes whose cluster to join; repeatable or comma-separated", set: setJoinAddresses},
	{Key: "join.token", rename: "join-token", NoFile: true, Value: "TOKEN",
		Usage: "the token from 'conclave operator join-token'; it is visible in process lists, " +
			"so prefer the environment or a file", set: func(c *server.Config, v string) error { c.Join.Token = server.JoinToken(v); return nil }},
	{Key: "join.after_removal", truth: true, Value: "BOOL", Usage: "if the node starts after it was removed, move its data aside, " +
		"so that it can join again at its next start (default false)", set: boolean(func(c *server.Config) *bool { return &c.Join.AfterRemoval })},
	{Key: "join.wait", truth: true, Value: "BOOL", Usage: "run uninitialised until join.token_file contains a valid join token, " +
		"so that all nodes can share one configuration", set: boolean(func(c *server.Config) *bool { return &c.Join.Wait })},
	{Key: "join.token_file", Value: "FILE", Usage: "read the join token from this file",
		set: text(func(c *server.Config) *string { return &c.Join.TokenFile })},
	{Key: "metrics.address", Value: "HOST:PORT", Usage: "serve Prometheus metrics at /metrics on this address, " +
		"without authentication and even while sealed (default: off)", set: text(func(c *server.Config) *string { return &c.Metrics.Address })},
	{Key: "pki.address", Value: "HOST:PORT", Usage: "serve CA certificates, CRLs and OCSP, and nothing else, over plain HTTP on this address " +
		"(default: off)", set: text(func(c *server.Config) *string { return &c.PKI.Address })},
	{Key: "pki.url", Value: "URL", Usage: "where clients reach pki.address, such as a load balancer; 'conclave pki init' puts it into " +
		"certificates (default: this node's address)", set: text(func(c *server.Config) *string { return &c.PKI.URL })},
}, tracingSettings, terminationSettings, unsealSettings, []Setting{
	{Key: "snapshots.iam_role_buckets", list: true, Value: "BUCKET",
		Usage: "buckets for which snapshot schedules may use this node's AWS credentials: NAME, or https://HOST/NAME for a " +
			"schedule with an endpoint (default: none)", set: func(c *server.Config, v string) error {
			c.Snapshots.IAMRoleBuckets = sliceops.SplitCommas(v)
			return nil
		}},
	{Key: "limits.max_value_bytes", Value: "N", Usage: "maximum size of a secret (default 1048576)",
		set: byteCount(func(c *server.Config) *int { return &c.Limits.MaxValueBytes })},
	{Key: "limits.max_path_bytes", Value: "N", Usage: "maximum length of a path (default 1024)",
		set: byteCount(func(c *server.Config) *int { return &c.Limits.MaxPathBytes })},
	{Key: "limits.max_in_flight", Value: "N", Usage: "maximum number of concurrent requests (default 4096)",
		set: number(func(c *server.Config) *int { return &c.Limits.MaxInFlight })},
	{Key: "limits.max_connections", Value: "N", Usage: "maximum number of client connections, HTTP and gRPC together (default 16384, " +
		"at most half of the files that the process may open)", set: number(func(c *server.Config) *int { return &c.Limits.MaxConnections })},
	{Key: "limits.max_connections_per_address", Value: "N", Usage: "maximum number of connections from one address (default 8192)",
		set: number(func(c *server.Config) *int { return &c.Limits.MaxConnectionsPerAddress })},
	{Key: "limits.max_calls_per_connection", Value: "N",
		Usage: "maximum number of concurrent calls on one gRPC connection; more wait at the client (default 1024)",
		set:   number(func(c *server.Config) *int { return &c.Limits.MaxCallsPerConnection })},
	{Key: "limits.max_grpc_bytes", Value: "N", Usage: "maximum total bytes of incomplete gRPC messages; above it, " +
		"the address with the most loses a connection (default 268435456)", set: byteCount(func(c *server.Config) *int { return &c.Limits.MaxGRPCBytes })},
	{Key: "limits.max_failures", Value: "N", Usage: "failed logins and other unauthenticated requests allowed per second from one address, " +
		"with bursts of 50 times as many (default 100)", set: number(func(c *server.Config) *int { return &c.Limits.MaxFailures })},
	{Key: "limits.max_cubbyhole_bytes", Value: "N", Usage: "maximum bytes in the cubbyholes of one identity, or off (default 268435456)",
		set: bytesOrOff(func(c *server.Config) *int64 { return &c.Limits.MaxCubbyholeBytes })},
	{Key: "limits.max_wrapped_bytes", Value: "N", Usage: "maximum bytes in the wrapped responses of one identity, or off (default 268435456)",
		set: bytesOrOff(func(c *server.Config) *int64 { return &c.Limits.MaxWrappedBytes })},
	{Key: "limits.max_idempotency_bytes", Value: "N", Usage: "maximum bytes of idempotency records that one identity stores through this node, " +
		"or off (default 1073741824)", set: bytesOrOff(func(c *server.Config) *int64 { return &c.Limits.MaxIdempotencyBytes })},
	{Key: "limits.cache_bytes", Value: "N", Usage: "maximum bytes in the cache of stored data, at least 1048576 (default: a sixteenth of the memory " +
		"of the machine or container, from 24 MiB to 1 GiB)", set: byteCount(func(c *server.Config) *int { return &c.Limits.CacheBytes })},
	{Key: "limits.local_reads", Value: "DURATION", Usage: "how long a node without a leader serves reads with local or bounded consistency (default 10m)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Limits.LocalReads })},
	{Key: "raft.heartbeat", Value: "DURATION", Usage: "how long followers wait for the leader's heartbeat before they start an election (default 400ms)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Raft.Heartbeat })},
	{Key: "raft.snapshot_threshold", Value: "N", Usage: "log entries between Raft snapshots (default 8192)", set: setSnapshotThreshold},
	{Key: "raft.snapshot_interval", Value: "DURATION", Usage: "how often to check whether a snapshot is due (default 30s)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Raft.SnapshotInterval })},
	{Key: "raft.promote_after", Value: "DURATION", Usage: "how long a new node must be up to date before it is promoted to voter (default 10s)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Raft.PromoteAfter })},
	{Key: "raft.journal_disable", truth: true, Value: "BOOL", Usage: "write each log entry directly to bbolt, which is slower (default false)",
		set: boolean(func(c *server.Config) *bool { return &c.Raft.JournalDisable })},
	{Key: "raft.cleanup_dead_servers", truth: true, Value: "BOOL",
		Usage: "remove members that stay unreachable; use the same value on all nodes (default false)",
		set:   boolean(func(c *server.Config) *bool { return &c.Raft.CleanupDeadServers })},
	{Key: "raft.dead_server_threshold", Value: "DURATION", Usage: "remove a member that is unreachable for this long, 0 for never (default 24h)",
		set: setDeadServerThreshold},
	{Key: "raft.dead_reader_threshold", Value: "DURATION", Usage: "remove a read replica that is unreachable for this long (default 5m)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.Raft.DeadReaderThreshold })},
	{Key: "raft.min_quorum", Value: "N", Usage: "minimum number of voters that dead server cleanup, zones and 'operator leave' keep, at least 3 (default 3)",
		set: number(func(c *server.Config) *int { return &c.Raft.MinQuorum })},
	{Key: "log.level", Value: "LEVEL", Usage: "debug, info, warn or error (default info)", set: text(func(c *server.Config) *string { return &c.Log.Level })},
	{Key: "log.format", Value: "FORMAT", Usage: "text or json (default text)", set: text(func(c *server.Config) *string { return &c.Log.Format })},
	{Key: "shutdown_timeout", Value: "DURATION", Usage: "timeout for a graceful stop (default 10s)",
		set: durationSetting(func(c *server.Config) *time.Duration { return &c.ShutdownTimeout })},
})

const (
	proxyProtocolUsage = "load balancers trusted to pass the client's address with the PROXY protocol, " +
		"by address or range such as 10.1.0.0/24; repeatable or comma-separated"
	forwardedForUsage = "proxies trusted to pass the client's address in X-Forwarded-For, by address or range"
)

func text[C any](field func(*C) *string) func(*C, string) error {
	return func(c *C, v string) error { *field(c) = v; return nil }
}

func number[C any](field func(*C) *int) func(*C, string) error {
	return func(c *C, v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 1 || n > math.MaxInt32 {
			return errors.New("must be a number, 1 or greater")
		}
		*field(c) = int(n)
		return nil
	}
}

func byteCount(field func(*server.Config) *int) func(*server.Config, string) error {
	return func(c *server.Config, v string) error {
		n, err := strconv.Atoi(v)
		if err != nil || n < 1 {
			return errors.New("must be a positive number of bytes, without a unit")
		}
		*field(c) = n
		return nil
	}
}

func bytesOrOff(field func(*server.Config) *int64) func(*server.Config, string) error {
	return func(c *server.Config, v string) error {
		n, err := strconv.ParseInt(v, 10, 64)
		if v == "off" {
			n = -1
		} else if err != nil || n < 1 {
			return errors.New(`must be a positive number of bytes, without a unit, or "off"`)
		}
		*field(c) = n
		return nil
	}
}

func durationSetting[C any](field func(*C) *time.Duration) func(*C, string) error {
	return func(c *C, v string) error {
		d, err := duration.ParseWithUnit(v)
		if err != nil || d <= 0 {
			return errors.New(`must be a duration such as "500ms" or "10s"`)
		}
		*field(c) = d
		return nil
	}
}

func boolean(field func(*server.Config) *bool) func(*server.Config, string) error {
	return func(c *server.Config, v string) error {
		switch v {
		case "true":
			*field(c) = true
		case "false":
			*field(c) = false
		default:
			return errors.New("must be true or false")
		}
		return nil
	}
}

// setDeadServerThreshold accepts 0 for never, which the field's zero value cannot express.
func setDeadServerThreshold(c *server.Config, v string) error {
	d, err := duration.ParseWithUnit(v)
	switch {
	case err != nil || d < 0:
		return errors.New(`must be a duration such as "24h", or 0 for never`)
	case d == 0:
		d = -1
	}
	c.Raft.DeadServerThreshold = d
	return nil
}

func setSnapshotThreshold(c *server.Config, v string) error {
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil || n == 0 {
		return errors.New("must be a number, 1 or greater")
	}
	c.Raft.SnapshotThreshold = n
	return nil
}

func setNetwork(c *server.Config, v string) (err error) {
	if c.Network, err = netip.ParsePrefix(v); err != nil {
		return errors.New(`must be a range of addresses such as "10.0.0.0/24"`)
	}
	return nil
}

func setJoinAddresses(c *server.Config, v string) error {
	c.Join.Addresses = sliceops.SplitCommas(v)
	return nil
}

func proxyList(field func(*server.Config) *proxies.List) func(*server.Config, string) error {
	return func(c *server.Config, v string) (err error) {
		*field(c), err = proxies.Parse(sliceops.SplitCommas(v))
		return err
	}
}

// sources are the sources of settings, from lowest precedence to highest: file, environment, flags.
type sources struct {
	file     string // empty: none
	env      func(string) (string, bool)
	flags    map[string]string // by flag, only those given
	readFile func(string) ([]byte, error)
}

// load merges all sources into one validated configuration. It reports every error, each with its origin.
func (s sources) load() (server.Config, error) {
	var cfg server.Config
	origins := map[string]string{}
	var mistakes []error
	cfg.Given = server.Given{}
	take := func(s Setting, value, origin string) {
		origins[s.Key] = origin
		if !s.NoFile { // a setting that is not allowed in a file is secret
			cfg.Given[s.Key] = value
		}
		if err := s.set(&cfg, value); err != nil {
			mistakes = append(mistakes, &server.SettingError{Key: s.Key, Problem: err.Error(), Origin: origin})
		}
	}
	if s.file != "" {
		values, err := readConfigFile(s.file, s.readFile)
		if err != nil {
			return cfg, err
		}
		for _, v := range values {
			take(v.setting, v.text, v.place)
		}
	}
	for _, each := range Settings {
		if v, ok := s.env(each.Env()); ok && v != "" {
			take(each, v, "environment "+each.Env())
		}
		if v, ok := s.flags[each.Flag()]; ok {
			take(each, v, "flag --"+each.Flag())
		}
	}
	// A token from a source with higher precedence replaces a token or token file from a lower one.
	if from := origins["join.token"]; from != "" && cfg.Join.TokenFile != "" && strength(from) > strength(origins["join.token_file"]) {
		cfg.Join.TokenFile = ""
	} else if from := origins["join.token_file"]; from != "" && cfg.Join.Token != "" && strength(from) > strength(origins["join.token"]) {
		cfg.Join.Token = ""
	}
	if len(mistakes) > 0 {
		return cfg, errors.Join(mistakes...)
	}
	if err := cfg.TakeNetwork(); err != nil {
		return cfg, withOrigins(err, origins)
	}
	cfg.Defaults()
	return cfg, withOrigins(cfg.Validate(), origins)
}

// strength returns the precedence of an origin: file, environment, flag.
func strength(origin string) int {
	switch {
	case strings.HasPrefix(origin, "flag "):
		return 2
	case strings.HasPrefix(origin, "environment "):
		return 1
	}
	return 0
}

// withOrigins adds to each invalid setting where its value came from.
func withOrigins(err error, origins map[string]string) error {
	if err == nil {
		return nil
	}
	if many, ok := err.(interface{ Unwrap() []error }); ok {
		var out []error
		for _, e := range many.Unwrap() {
			out = append(out, withOrigins(e, origins))
		}
		return errors.Join(out...)
	}
	var wrong *server.SettingError
	if errors.As(err, &wrong) && wrong.Origin == "" {
		placed := *wrong
		placed.Origin = origins[wrong.Key]
		if block, _, inside := cutLast(wrong.Key, "."); inside && placed.Origin == "" {
			placed.Origin = origins[block] // a missing setting gets the position of its block
		}
		if transient.Is(err) {
			return transient.Mark(&placed)
		}
		return &placed
	}
	return err
}

// readFileNamed reads a file, and returns a short error.
func readFileNamed(name string) ([]byte, error) {
	b, err := bounded.Config.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("reading configuration: %w", err)
	}
	return b, nil
}

func cutLast(s, sep string) (before, after string, found bool) {
	if i := strings.LastIndex(s, sep); i >= 0 {
		return s[:i], s[i+len(sep):], true
	}
	return s, "", false
}
