package hosts

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testhost"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// balancerSettings makes HAProxy behave like a Kubernetes Service: it keeps the connections to a node whose health check fails.
// It prefers the first node, so that the test knows where the clients are.
const balancerSettings = `defaults
    mode tcp
    timeout connect 5s
    timeout client  1h
    timeout server  1h
    option httpchk GET /v1/sys/health?standbyok=true
    default-server check check-ssl verify none port 8200 inter 2s fall 2 rise 1
listen http
    bind :8200
    server node1 10.0.0.1:8200
    server node2 10.0.0.2:8200 backup
listen grpc
    bind :8210
    server node1 10.0.0.1:8210
    server node2 10.0.0.2:8210 backup
`

// checkClientsLeaveACutOffNode puts a load balancer on the workstation, and cuts the first node off from the others, but not from the
// load balancer. Each client already has a connection to that node, and must read the secret app/db again.
func checkClientsLeaveACutOffNode(t *testing.T, nodes []*testhost.Machine, desk *testhost.Machine, terminal *testhost.Terminal) {
	terminal.Run("conclave api write sys/config/names names=" + desk.Address)
	desk.WriteFile("/srv/haproxy.cfg", []byte(balancerSettings))
	desk.Run("systemd-run haproxy -f /srv/haproxy.cfg")
	readers := readersThrough(t, desk.Address, desk.Path("/home/admin/ca.pem"), terminal.Run("echo $token"))
	for name, read := range readers {
		testwait.For(t, "a first read by "+name, read)
	}

	for _, other := range nodes[1:] {
		nodes[0].Run("ip route add blackhole " + other.Address)
	}
	cut := time.Now()
	var reading sync.WaitGroup
	for name, read := range readers {
		reading.Go(func() {
			if err := testwait.Poll(testwait.Context(t), read); err != nil {
				t.Errorf("%s does not read again: %v", name, err)
			}
			t.Logf("%s has read again after %v", name, time.Since(cut).Round(100*time.Millisecond))
		})
	}
	reading.Wait()
	nodes[0].Await("systemctl show conclave --value --property StatusText | grep no_leader")
	for _, other := range nodes[1:] {
		nodes[0].Run("ip route delete blackhole " + other.Address)
	}
}

// readersThrough returns a function for each kind of client, which reads over a connection that it keeps.
func readersThrough(t *testing.T, host, caFile, token string) map[string]func(context.Context) error {
	sdk, err := client.New(client.Config{Addresses: []string{host + ":8210"}, CAFile: caFile, Token: client.NewToken(token)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sdk.Close() })
	ca, err := os.ReadFile(caFile)
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	overHTTP := func(http2 bool) func(context.Context) error {
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: http2}
		t.Cleanup(transport.CloseIdleConnections)
		return func(ctx context.Context) error {
			return get(ctx, transport, "https://"+host+":8200/v1/secret/data/app/db", token)
		}
	}
	return map[string]func(context.Context) error{
		"HTTP/1.1": overHTTP(false),
		"HTTP/2":   overHTTP(true),
		"the SDK": func(ctx context.Context) error {
			_, err := sdk.Secrets.Get(ctx, "app/db", client.GetOptions{})
			return err
		},
	}
}

// get reads the whole response, so that the connection can be used again.
func get(ctx context.Context, transport http.RoundTripper, url, token string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	request.Header.Set("X-Vault-Token", token)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d", response.StatusCode)
	}
	return errors.Join(err, response.Body.Close())
}
