// Package relay serves the web UI of a local cluster without TLS. Browsers trust localhost, but not the CA of a newly created
// cluster.
package relay

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/transport/door"
)

// New returns a server that proxies UI requests round-robin to the nodes that are up. nodes are their HTTP addresses on
// 127.0.0.1.
func New(nodes []string, caFile string) (*http.Server, error) {
	pem, err := bounded.PEM.ReadFile(caFile)
	roots := x509.NewCertPool()
	if err != nil || !roots.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("reading the CA certificate in %s: %w", caFile, errors.Join(err, errors.New("it has no certificate")))
	}
	var turn atomic.Uint32
	dial := func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		for range nodes {
			if conn, err = new(net.Dialer).DialContext(ctx, network, nodes[int(turn.Add(1))%len(nodes)]); err == nil {
				break
			}
		}
		return conn, err
	}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "https", nodes[0], r.In.Host
		},
		Transport: httpclient.Transport(httpclient.Options{TLS: &tls.Config{RootCAs: roots}, NoProxy: true, Dial: dial}),
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, "No node responded: "+err.Error(), http.StatusBadGateway)
		},
		ErrorLog: log.New(io.Discard, "", 0), // it only logs browser disconnects
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/ui/") {
			proxy.ServeHTTP(w, r)
		} else {
			http.Redirect(w, r, "/ui/", http.StatusTemporaryRedirect)
		}
	})}
	door.Harden(s)
	return s, nil
}
