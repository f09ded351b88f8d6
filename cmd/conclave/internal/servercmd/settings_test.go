package servercmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/server"
)

// loadRaft reads the settings of the block raft from a file, variables and flags.
func loadRaft(file string, env, flags map[string]string) (server.RaftConfig, error) {
	cfg, err := sources{
		file:     "node.hcl",
		readFile: func(string) ([]byte, error) { return []byte("data_dir = \"d\"\n" + file), nil },
		env:      func(name string) (string, bool) { v, ok := env[name]; return v, ok },
		flags:    flags,
	}.load()
	return cfg.Raft, err
}

// Dead server cleanup is off by default, can be enabled by file, variable or flag, and can be disabled again at a higher
// precedence.
func TestCleanupSettings(t *testing.T) {
	const on = "raft {\n  cleanup_dead_servers = true\n  dead_server_threshold = \"2h\"\n  min_quorum = 5\n}"
	type raft struct {
		on    bool
		after time.Duration
		least int
	}
	for name, c := range map[string]struct {
		file       string
		env, flags map[string]string
		want       raft
	}{
		"nothing set":    {"", nil, nil, raft{false, 24 * time.Hour, 3}},
		"file":           {on, nil, nil, raft{true, 2 * time.Hour, 5}},
		"environment":    {"", map[string]string{"CONCLAVE_RAFT_CLEANUP_DEAD_SERVERS": "true"}, nil, raft{true, 24 * time.Hour, 3}},
		"flag over file": {on, nil, map[string]string{"raft-cleanup-dead-servers": "false"}, raft{false, 2 * time.Hour, 5}},
		"never":          {on, nil, map[string]string{"raft-dead-server-threshold": "0"}, raft{true, -1, 5}},
	} {
		got, err := loadRaft(c.file, c.env, c.flags)
		if have := (raft{got.CleanupDeadServers, got.DeadServerThreshold, got.MinQuorum}); err != nil || have != c.want {
			t.Errorf("%s: got %+v, %v; want %+v", name, have, err, c.want)
		}
	}
}

// Invalid values are rejected with the setting's name and position.
func TestCleanupSettingsAreChecked(t *testing.T) {
	for key, lines := range map[string][]string{
		"raft.dead_server_threshold": {`dead_server_threshold = "59s"`, `dead_server_threshold = "-1h"`, `dead_server_threshold = "soon"`},
		"raft.min_quorum":            {`min_quorum = 2`, `min_quorum = 0`},
	} {
		for _, line := range lines {
			_, err := loadRaft("raft {\n  "+line+"\n}", nil, nil)
			var wrong *server.SettingError
			if !errors.As(err, &wrong) || wrong.Key != key || wrong.Origin == "" {
				t.Errorf("%s: %v", line, err)
			}
		}
	}
	for _, line := range []string{`cleanup_dead_servers = "yes"`, `cleanup_dead_servers = 1`} {
		if _, err := loadRaft("raft {\n  "+line+"\n}", nil, nil); err == nil {
			t.Errorf("accepted %s", line)
		}
	}
	if _, err := loadRaft("", map[string]string{"CONCLAVE_RAFT_CLEANUP_DEAD_SERVERS": "yes"}, nil); err == nil {
		t.Error("accepted yes for true")
	}
}

// The network setting applies to the listeners and the node name, and an invalid one is rejected with its position.
func TestNetworkSetting(t *testing.T) {
	load := func(network string) (server.Config, error) {
		return sources{env: func(string) (string, bool) { return "", false }, flags: map[string]string{"data-dir": "d", "network": network}}.load()
	}
	if cfg, err := load("127.0.0.1/32"); err != nil || cfg.NodeName == "" || cfg.API.Address != "127.0.0.1:8210" {
		t.Errorf("got the name %q at %s, %v; want the host's name at 127.0.0.1:8210", cfg.NodeName, cfg.API.Address, err)
	}
	for _, network := range []string{"", "eth0", "10.0.0.1", "10.0.0.0/33", "0.0.0.0/32"} {
		_, err := load(network)
		if wrong := (*server.SettingError)(nil); !errors.As(err, &wrong) || wrong.Key != "network" || wrong.Origin != "flag --network" {
			t.Errorf("%q: got %v, want a refusal of --network", network, err)
		}
	}
}

func TestSizeSettings(t *testing.T) {
	load := func(line string) (server.Config, error) {
		return sources{file: "node.hcl", env: func(string) (string, bool) { return "", false },
			readFile: func(string) ([]byte, error) { return []byte("data_dir = \"d\"\nlimits {\n" + line + "\n}"), nil }}.load()
	}
	for _, line := range []string{`max_wrapped_bytes = off`, `max_wrapped_bytes = "off"`} {
		if cfg, err := load(line); err != nil || cfg.Limits.MaxWrappedBytes != -1 {
			t.Errorf("%s: got %d, %v", line, cfg.Limits.MaxWrappedBytes, err)
		}
	}
	for _, line := range []string{`cache_bytes = "1GiB"`, `cache_bytes = off`, `max_value_bytes = "1MB"`, `max_wrapped_bytes = 0`} {
		if _, err := load(line); err == nil || !strings.Contains(err.Error(), "number of bytes, without a unit") {
			t.Errorf("%s: %v", line, err)
		}
	}
}
