package httpclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpproxy"
)

// proxyFromEnvironment implements the proxy rule: HTTPS_PROXY, HTTP_PROXY and NO_PROXY apply to every host except
// loopback and the clouds' metadata services. A proxy would reach its own instance of those.
func proxyFromEnvironment() func(*http.Request) (*url.URL, error) {
	proxyFor := httpproxy.FromEnvironment().ProxyFunc()
	return func(r *http.Request) (*url.URL, error) {
		if isMetadataService(r.URL.Hostname()) {
			return nil, nil
		}
		return proxyFor(r.URL)
	}
}

// The metadata services' IPv6 addresses are not link-local.
var (
	awsMetadata    = netip.MustParsePrefix("fd00:ec2::/32")
	googleMetadata = netip.MustParseAddr("fd20:ce::254")
)

func isMetadataService(host string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return strings.EqualFold(strings.TrimSuffix(host, "."), "metadata.google.internal")
	}
	return ip.IsLinkLocalUnicast() || awsMetadata.Contains(ip) || ip == googleMetadata
}

// A ProxyError reports that a request failed at the proxy and did not reach the server. Its text is safe to show to
// any client: it has neither the proxy's URL, which may contain a password, nor its response.
type ProxyError struct {
	status int   // the proxy's response to CONNECT; 0: there was none
	cause  error // why there was none
}

func (e *ProxyError) Error() string {
	what := "is unreachable"
	if e.status != 0 {
		what = fmt.Sprintf("rejected the connection with status %d", e.status)
	}
	return "the HTTP proxy " + what + ": check HTTPS_PROXY, or add the host to NO_PROXY"
}

func (e *ProxyError) Unwrap() error { return e.cause }

func checkTunnel(_ context.Context, _ *url.URL, _ *http.Request, response *http.Response) error {
	if response.StatusCode != http.StatusOK {
		return &ProxyError{status: response.StatusCode}
	}
	return nil
}

// asProxyError wraps a failure to connect to the proxy, and returns other errors unchanged.
func asProxyError(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "proxyconnect" {
		return &ProxyError{cause: err}
	}
	return err
}
