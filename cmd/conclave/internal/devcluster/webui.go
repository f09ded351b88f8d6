package devcluster

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/ui/relay"
)

// serveUI serves the web UI on loopback without TLS, so that browsers show no certificate warning, until stop is called.
func (d *devCluster) serveUI() (stop func() error, err error) {
	var nodes []string
	for _, n := range d.nodes {
		nodes = append(nodes, n.ports.http())
	}
	server, err := relay.New(nodes, d.nodes[0].caFile())
	if err != nil {
		return nil, devFailure("serving the web UI", err, "")
	}
	port, err := net.Listen("tcp", loopback(d.nodes[0].ports.Base+uiOffset))
	if err != nil { // any free port will do, because the link contains it
		if port, err = net.Listen("tcp", loopback(0)); err != nil {
			return nil, devFailure("serving the web UI", err, "")
		}
	}
	d.uiAddress = "http://" + port.Addr().String()
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(port) }()
	return func() error {
		err := server.Close()
		if failed := <-ended; !errors.Is(failed, http.ErrServerClosed) {
			err = errors.Join(err, failed)
		}
		return err
	}, nil
}

// signInLink makes a link that signs in with the root token, once.
func (d *devCluster) signInLink(ctx context.Context) (link string, err error) {
	err = d.poll(ctx, d.nodes[0], "creating a sign-in link for the web UI", func(ctx context.Context, c *client.Client) (bool, error) {
		link, err = cli.SignInLink(ctx, c, d.uiAddress, client.NewToken(d.home.state.RootToken), 24*time.Hour)
		return err == nil, err
	})
	return link, err
}
