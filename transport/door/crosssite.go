package door

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/internal/network/loopback"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A web page can make the browser send requests to anything that its machine can reach, such as a node on a developer's machine
// or behind a firewall. The browser adds its cookies, so a credential does not prove that the user intended the request
// (cross-site request forgery).
//
// Only browsers send Origin and Sec-Fetch-Site, and a page cannot set them, so other clients are never rejected here.

var errCrossSite = &Refusal{http.StatusForbidden, "cross-site request rejected; use the command line, or the web UI at this node's own address"}

// forged reports whether r is a state-changing request sent by a page of another site.
func (d *Door) forged(r *http.Request) bool {
	return r.Method != http.MethodGet && r.Method != http.MethodHead && d.fromAnotherSite(r)
}

// fromAnotherSite reports whether r was sent by a page that this node did not serve.
func (d *Door) fromAnotherSite(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "":
	case "same-origin", "none":
		// A browser sends this header only to a trusted origin: localhost, or a name verified by a certificate. So this is not DNS
		// rebinding.
		return false
	default:
		return true
	}
	sent := r.Header.Get("Origin")
	if sent == "" {
		return false
	}
	origin, err := url.Parse(sent)
	return err != nil || !strings.EqualFold(origin.Host, r.Host) || !d.known(origin.Hostname())
}

// known reports whether host certainly refers to this node: it is an IP address, localhost, or a configured name. Any other name
// may be an attacker's, rebound to this address after the page was loaded.
func (d *Door) known(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return loopback.Name(host) || sliceops.ContainsFold(d.hosts, host)
}
