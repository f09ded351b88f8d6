package server

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// anywhere returns a configuration that can run on this machine, whatever else runs on it.
func anywhere(t *testing.T) Config {
	free := ListenConfig{Address: "127.0.0.1:0"}
	return Config{DataDir: filepath.Join(t.TempDir(), "data"), API: APIConfig{ListenConfig: free},
		HTTP: HTTPConfig{Address: "127.0.0.1:0"}, Peer: free, Gossip: free}
}

// A check finds what would prevent a start, names the setting, and leaves nothing behind.
func TestCheckFindsWhatStartWouldMeet(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := taken.Addr().String()
	file := filepath.Join(t.TempDir(), "file")
	open := filepath.Join(t.TempDir(), "open")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Mkdir(open, 0o700), os.Chmod(open, 0o777)); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		spoil func(*Config)
		want  string
	}{
		"nothing":                   {func(*Config) {}, ""},
		"a port in use":             {func(c *Config) { c.Peer.Address = port }, "(peer.address)"},
		"a port in use, of gossip":  {func(c *Config) { c.Gossip.Address = port }, "(gossip.address)"},
		"a file for a data dir":     {func(c *Config) { c.DataDir = file }, "not a directory"},
		"a data dir below a file":   {func(c *Config) { c.DataDir = filepath.Join(file, "data") }, "not a directory"},
		"a data dir open to all":    {func(c *Config) { c.DataDir = open }, "is writable by other users"},
		"a directory as audit log":  {func(c *Config) { c.Audit.File = open }, "must be a regular file"},
		"an audit log below a file": {func(c *Config) { c.Audit.File = filepath.Join(file, "audit.log") }, "audit.file"},
		"no certificate":            {func(c *Config) { c.API.TLSCertFile, c.API.TLSKeyFile = file+"x", file+"y" }, "api.tls_cert_file"},
		"no certificate, HTTP":      {func(c *Config) { c.HTTP.TLSCertFile, c.HTTP.TLSKeyFile = file, file }, "http.tls_cert_file"},
		"no authority of a sink": {func(c *Config) {
			c.Audit.Sinks = []AuditSinkConfig{{Name: "siem", Type: "syslog", Address: "tls://siem:6514", TLSCAFile: file, Strictness: "required"}}
		}, "audit.sink.siem.tls_ca_file"},
		"no join token":              {func(c *Config) { c.Join = JoinConfig{Addresses: []string{"h:1"}, TokenFile: file} }, "join.token_file"},
		"a host that has no address": {func(c *Config) { c.Gossip.Advertise = "a..b:1" }, "gossip.advertise"},
		"one port for two listeners": {func(c *Config) { c.HTTP.Address, c.API.Address = "127.0.0.1:8300", "127.0.0.1:8300" },
			"http.address must have another port than api.address"},
	} {
		cfg := anywhere(t)
		c.spoil(&cfg)
		notes, err := Check(cfg)
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) || notes != nil {
			t.Errorf("%s: %v, notes %q, want %q", name, err, notes, c.want)
		}
		if _, err := os.Stat(cfg.DataDir); cfg.DataDir != file && cfg.DataDir != open && err == nil {
			t.Errorf("%s: the check made the data directory", name)
		}
	}
	if os.Getuid() != 0 { // root ignores file modes
		cfg := anywhere(t)
		if err := os.Mkdir(cfg.DataDir, 0o500); err != nil {
			t.Fatal(err)
		}
		if _, err := Check(cfg); !errors.Is(err, fs.ErrPermission) && !strings.Contains(err.Error(), "permission denied") {
			t.Errorf("a data directory that cannot be written to: %v", err)
		}
	}
}

// The check accepts the configuration of a running node and one for another machine, and says what it did not test.
func TestCheckSaysWhatItCannotTry(t *testing.T) {
	t.Parallel()
	n := startNode(t, Config{})
	cfg := n.cfg
	cfg.API.Address, cfg.Peer.Address = n.APIAddress(), n.listeners.peer.Addr().String()
	if notes, err := Check(cfg); err != nil || len(notes) != 1 || !strings.Contains(notes[0], "A node is running") {
		t.Errorf("of a node that runs: %q, %v", notes, err)
	}
	cfg = anywhere(t)
	cfg.Peer.Address = "192.0.2.1:8201" // a documentation address, which no host has
	if notes, err := Check(cfg); err != nil || len(notes) != 1 || !strings.Contains(notes[0], "another machine") {
		t.Errorf("for another machine: %q, %v", notes, err)
	}
}

// Listeners on the same port are detected before binding, however their hosts are written.
func TestSamePort(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		a, b string
		want bool
	}{
		{"127.0.0.1:1", "127.0.0.1:1", true}, {"127.0.0.1:1", "127.0.0.1:2", false}, {"127.0.0.1:0", "127.0.0.1:0", false},
		{"127.0.0.1:1", "127.0.0.2:1", false}, {"0.0.0.0:1", "127.0.0.1:1", true}, {":1", "[::1]:1", true}, {"[::]:1", "127.0.0.1:1", true},
		{"0.0.0.0:1", "[::1]:1", false}, {"off", "127.0.0.1:1", false},
	} {
		if samePort(c.a, c.b) != c.want || samePort(c.b, c.a) != c.want {
			t.Errorf("%s and %s: want %v", c.a, c.b, c.want)
		}
	}
}

// A node can advertise a host name to other nodes.
func TestGossipOfAHostName(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	n := startNode(t, Config{Gossip: ListenConfig{Advertise: "localhost:8202"}})
	if _, err := n.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1}); err != nil {
		t.Fatal(err)
	}
}
