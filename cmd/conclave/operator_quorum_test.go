package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testleak"
	"github.com/conclave-secrets/conclave/server"
)

// One operator can rekey with a single interactive command: it prompts for the old shares, shows the new ones, and prompts for
// those.
func TestRekeyAtATerminal(t *testing.T) {
	cfg := server.Config{DataDir: filepath.Join(t.TempDir(), "data"), HTTP: server.HTTPConfig{Address: "off"}, Catalog: catalogue.Builtin(catalogue.Limits{})}
	for _, l := range []*server.ListenConfig{&cfg.API.ListenConfig, &cfg.Peer, &cfg.Gossip} {
		l.Address = "127.0.0.1:0"
	}
	testleak.Track(t, cfg.DataDir)
	node, err := server.Start(t.Context(), cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	ca := filepath.Join(cfg.DataDir, "ca.pem")
	c, err := client.New(client.Config{Addresses: []string{node.APIAddress()}, CAFile: ca})
	if err != nil {
		t.Fatal(err)
	}
	made, err := c.Operator.Init(t.Context(), client.InitRequest{Shares: 3, Threshold: 2})
	if err != nil {
		t.Fatal(err)
	}
	c.Close()
	if c, err = client.New(client.Config{Addresses: []string{node.APIAddress()}, CAFile: ca}); err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, share := range made.Shares[:2] {
		if _, err := c.Operator.Unseal(t.Context(), share); err != nil {
			t.Fatal(err)
		}
	}
	for level := uint64(0); level < 5; { // wait until all nodes support the feature
		s, err := c.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		level = s.FeatureLevel
	}

	var out, stderr bytes.Buffer
	typed := 0
	hidden := func(context.Context) ([]byte, error) {
		typed++
		switch typed {
		case 1:
			return []byte("mistyped"), nil
		case 2, 3:
			return []byte(made.Shares[typed-1].Reveal()), nil
		case 4, 5:
			_, rest, _ := strings.Cut(out.String(), map[int]string{4: "New share 1:", 5: "New share 3:"}[typed])
			line, _, _ := strings.Cut(rest, "\n")
			return []byte(strings.TrimSpace(line)), nil
		}
		return nil, io.ErrUnexpectedEOF
	}
	home := t.TempDir()
	code := run([]string{"operator", "rekey", "--address", node.APIAddress(), "--cacert", ca}, cli.Streams{
		In: strings.NewReader(""), Out: &out, Err: &stderr, InIsTerminal: true, ReadHidden: hidden,
		Env: func(name string) (string, bool) {
			value, set := map[string]string{"CONCLAVE_HOME": home}[name]
			return value, set
		},
	})
	if code != 0 || typed != 5 || !strings.Contains(out.String(), "The new shares are now active: 2 of 3 unseal a node") {
		t.Errorf("exit code %d after %d prompts:\n%s\n%s", code, typed, out.String(), stderr.String())
	}
	if prompts := stderr.String(); strings.Count(prompts, "New key share (not shown)") != 2 || strings.Contains(prompts, "conclave-share") {
		t.Errorf("asked:\n%s", prompts)
	}
}
