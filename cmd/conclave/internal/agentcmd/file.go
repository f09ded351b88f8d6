package agentcmd

import (
	"cmp"
	"net/url"
	"os"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/agent"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// settings are the merged configuration file and flags.
type settings struct {
	agent.Config
	login, tokenFile  string
	nodes             []string // addresses of gRPC
	urls              []string // of the HTTP API; none: ask the nodes
	caFile            string
	certFile, keyFile string // for the cert auth method
	copyKeyFile       string
	trust             trust
}

// readFile reads a file in Vault Agent's format. It also returns warnings.
func readFile(name string) (s settings, warnings []string, err error) {
	text, err := bounded.Config.ReadFile(name)
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err != nil {
		return s, nil, err
	}
	top, err := parse(name, text)
	if err != nil {
		return s, nil, err
	}
	s.read(top)
	if ignored := top.file.ignored; len(ignored) > 0 {
		top.file.warn("these settings have no effect: %s", strings.Join(ignored, ", "))
	}
	return s, top.file.warnings, top.file.finish()
}

func (s *settings) read(top *block) {
	s.Once = top.boolean("exit_after_auth")
	s.readCluster(top.block("vault"))
	s.readAuth(top.block("auto_auth"))
	s.readProxy(top)
	all := top.block("template_config")
	s.Refresh = all.duration("static_secret_render_interval")
	all.ignoreOthers()
	for _, b := range top.blocks("template") {
		s.Templates = append(s.Templates, templateOf(b))
	}
	offline := top.block("offline")
	s.CopyFor, s.CopyFile, s.copyKeyFile = offline.duration("duration"), offline.text("file"), offline.text("key_file")
	top.ignoreOthers("exec", "env_template")
}

func (s *settings) readCluster(b *block) {
	defer b.ignoreOthers("namespace")
	s.trust = trustOf(b)
	s.nodes, s.caFile = b.texts("nodes"), b.text("ca_cert")
	s.certFile, s.keyFile = b.text("client_cert"), b.text("client_key")
	if address := b.text("address"); address != "" {
		at, err := url.Parse(address)
		if err != nil || at.Hostname() == "" {
			b.addError("address", "is not a URL such as https://HOST:8200")
		} else if len(s.nodes) == 0 {
			s.nodes, s.urls = []string{at.Hostname()}, []string{address}
		}
	}
}

func (s *settings) readAuth(b *block) {
	for _, sink := range slices.Concat(b.blocks("sink"), b.blocks("sinks")) {
		if sink.values["sink"] != nil { // the JSON form, in "sinks"
			sink = sink.block("sink")
		}
		if sink.text("type") != "file" {
			sink.addError("type", "is not file")
		}
		s.readSink(sink)
	}
	if m := b.block("method"); m.values != nil {
		s.readMethod(m)
	}
	b.ignoreOthers()
}

func (s *settings) readSink(b *block) {
	c := b.block("config")
	sink := agent.ProtectedSink{Path: c.text("path"), Mode: c.mode("mode"), Owner: c.owner("owner", "group"),
		WrapTTL: b.duration("wrap_ttl"), PublicKeyFile: b.text("dh_path"), DeriveKey: b.boolean("derive_key"), AAD: b.text("aad")}
	if name := b.text("aad_env_var"); name != "" {
		sink.AAD = os.Getenv(name)
	}
	switch kind := b.text("dh_type"); {
	case kind != "" && kind != "curve25519":
		b.addError("dh_type", "is not curve25519")
	case (kind == "") != (sink.PublicKeyFile == ""), kind == "" && (sink.DeriveKey || sink.AAD != ""):
		b.addError("dh_type", "and dh_path are both required for encryption")
	case kind == "" && sink.WrapTTL == 0:
		s.Sinks = append(s.Sinks, sink.File)
	default:
		s.ProtectedSinks = append(s.ProtectedSinks, sink)
	}
}

// fileFields maps Vault Agent's keys for credential files to login fields.
var fileFields = map[string]map[string]string{
	"approle":  {"role_id": "role_id_file_path", "secret_id": "secret_id_file_path"},
	"jwt":      {"jwt": "path"},
	"userpass": {"password": "password_file_path"},
	"ldap":     {"password": "password_file_path"},
}

// readMethod converts an auth method block to the arguments of --login.
func (s *settings) readMethod(b *block) {
	b.ignore("min_backoff", "max_backoff", "exit_on_err")
	name, c := b.text("type"), b.block("config")
	if name == "token_file" {
		s.tokenFile = c.text("token_file_path")
		return
	}
	method, err := cli.FindMethod(name)
	if err != nil {
		b.addError("type", "is not a supported auth method")
		return
	}
	c.ignore("remove_secret_id_file_after_reading", "remove_jwt_after_reading", "remove_jwt_follows_symlinks", "jwt_read_period", "reload", "reload_period",
		"remove_password_after_reading", "remove_password_follows_symlinks", "password_read_period", "credential_poll_interval")
	if kind := c.values["type"]; name == "gcp" && kind == "gce" || name == "aws" && kind == "iam" { // the only types that they support
		c.take("type")
	}
	if name == "cert" {
		s.certFile, s.keyFile = cmp.Or(c.text("client_cert"), s.certFile), cmp.Or(c.text("client_key"), s.keyFile)
		s.caFile = cmp.Or(c.text("ca_cert"), s.caFile)
	}
	words := []string{name, "path=" + quoted(strings.TrimPrefix(strings.Trim(cmp.Or(b.text("mount_path"), name), "/"), "auth/"))}
	for _, field := range method.Arguments() {
		if file := c.text(fileFields[name][field]); file != "" {
			words = append(words, field+"=@"+quoted(file))
		} else if field != method.Secret && c.values[field] != nil {
			words = append(words, field+"="+quoted(c.text(field)))
		}
	}
	const wrapping = "secret_id_response_wrapping_path"
	if name == "approle" && c.values[wrapping] != nil {
		words = append(words, wrapping+"="+quoted(c.text(wrapping)))
	}
	s.login = strings.Join(words, " ")
}

// quoted returns a value as --login takes it.
func quoted(value string) string {
	if !strings.ContainsFunc(value, unicode.IsSpace) && !strings.ContainsAny(value, `"'`) {
		return value
	}
	return `"` + strings.ReplaceAll(value, `"`, `""`) + `"`
}

func (s *settings) readProxy(top *block) {
	cache, proxy := top.block("cache"), top.block("api_proxy")
	proxy.ignore("enforce_consistency", "when_inconsistent", "prepend_configured_namespace")
	cache.ignore("enforce_consistency", "when_inconsistent", "persist", "cache_static_secrets", "static_secret_token_capability_refresh_interval")
	s.Users = proxy.texts("allow_users")
	// As in Vault Agent, the file must opt in to using the token. Otherwise a file that configures a plain proxy would grant the
	// agent's permissions to its callers.
	switch use := strings.ToLower(cmp.Or(proxy.text("use_auto_auth_token"), cache.text("use_auto_auth_token"), "false")); use {
	case "true", "force", "false":
		s.ForceToken, s.NoToken = use == "force", use == "false" && top.values["listener"] != nil
	default:
		proxy.addError("use_auto_auth_token", `is not true, false or "force"`)
	}
	for _, b := range top.blocks("listener") {
		switch role := b.text("role"); role {
		case "", "default":
		case "metrics_only": // the agent has no metrics, and this listener must not serve the API
			b.file.warn("a listener with role = %q is not opened", role)
			clear(b.values)
			continue
		default:
			b.addError("role", "is neither default nor metrics_only")
		}
		b.ignore("agent_api", "telemetry")
		l := agent.Listener{NeedHeader: b.boolean("require_request_header"), TLS: listenerTLS(b)}
		switch kind := b.text("type"); kind {
		case "tcp":
			l.Address = cmp.Or(b.text("address"), "127.0.0.1:8200")
		case "unix":
			l.Socket = agent.File{Path: b.text("address"), Mode: b.mode("socket_mode"), Owner: b.owner("socket_user", "socket_group")}
		default:
			b.addError("type", "is neither tcp nor unix")
		}
		s.Listeners = append(s.Listeners, l)
	}
}

func templateOf(b *block) agent.Template {
	b.ignore("wait", "backup", "error_fatal")
	run := b.block("exec")
	t := agent.Template{
		Path: b.text("destination"), Mode: b.mode("perms"), Owner: cmp.Or(b.owner("user", "group"), b.owner("uid", "gid")),
		Source: b.text("source"), Contents: b.text("contents"), Left: b.text("left_delimiter"), Right: b.text("right_delimiter"),
		StrictKeys: b.boolean("error_on_missing_key"), Timeout: cmp.Or(run.duration("timeout"), b.duration("command_timeout")),
		Command: sliceops.Remove(slices.Concat(b.texts("command"), run.texts("command")), ""),
	}
	t.NoFolder = b.values["create_dest_dirs"] != nil && !b.boolean("create_dest_dirs")
	return t
}
