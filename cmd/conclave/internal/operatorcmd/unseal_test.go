package operatorcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testleak"
	"github.com/conclave-secrets/conclave/server"
	"github.com/conclave-secrets/conclave/transport/proxies"
)

// A key holder who has submitted a share can reset with the flag alone. From another address the command reads a share, which
// becomes the first of the new attempt.
func TestResetWithAShare(t *testing.T) {
	balancer, err := proxies.Parse([]string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	cfg := server.Config{DataDir: filepath.Join(t.TempDir(), "data"), HTTP: server.HTTPConfig{Address: "off"}}
	for _, l := range []*server.ListenConfig{&cfg.API.ListenConfig, &cfg.Peer, &cfg.Gossip} {
		l.Address = "127.0.0.1:0"
	}
	cfg.API.Proxies.Protocol = balancer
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
	// from is an operator behind a load balancer that forwards the client's address.
	from := func(address string) client.Operator {
		c, err := client.New(client.Config{Addresses: []string{node.APIAddress()}, CAFile: filepath.Join(cfg.DataDir, "ca.pem"),
			Dial: func(ctx context.Context, to string) (net.Conn, error) {
				conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", to)
				if err == nil {
					_, err = fmt.Fprintf(conn, "PROXY TCP4 %s 10.0.0.1 4711 8210\r\n", address)
				}
				return conn, err
			}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c.Operator
	}
	made, err := from("192.0.2.7").Init(t.Context(), client.InitRequest{Shares: 3, Threshold: 3})
	if err != nil {
		t.Fatal(err)
	}
	custodian, elsewhere := from("192.0.2.7"), from("192.0.2.8")
	for _, c := range []struct {
		by    client.Operator
		input string
		want  string // empty if rejected
	}{
		{elsewhere, "", ""},
		{elsewhere, "swordfish\n", ""},
		{elsewhere, made.Shares[2].Reveal() + "\n", "1 of 3"},
		{elsewhere, "", "0 of 3"}, // this address has now submitted one
		{custodian, "", "0 of 3"},
	} {
		if _, err := custodian.Unseal(t.Context(), made.Shares[0]); err != nil && !errors.Is(err, client.ErrShare) {
			t.Fatal(err)
		}
		inv, out, _ := clitest.World(t, c.input, nil)
		err := resetUnseal(t.Context(), inv, c.by)
		if (err == nil) != (c.want != "") || !strings.Contains(out.String(), c.want) {
			t.Errorf("with %d bytes of input: %q, %v", len(c.input), out, err)
		}
		if err != nil && c.input == "" && (exit.Code(err) != exit.Denied || !strings.Contains(err.Error(), "send a key share with the reset")) {
			t.Errorf("exit code %d: %v", exit.Code(err), err)
		}
	}
}
