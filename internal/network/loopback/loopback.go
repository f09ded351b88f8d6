// Package loopback recognizes host names and addresses of the local machine.
package loopback

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Host reports whether traffic to host certainly stays on this machine, so that it needs no TLS.
func Host(host string) bool {
	address, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && address.IsLoopback()
}

// All reports whether Host holds for each of the hosts.
func All(hosts []string) bool {
	return !slices.ContainsFunc(hosts, func(host string) bool { return !Host(host) })
}

// Name reports whether host is in the domain that RFC 6761 reserves for loopback. Nobody can register such a name, but a
// resolver may send its subdomains to DNS, so Host does not accept them.
func Name(host string) bool { return host == "localhost" || strings.HasSuffix(host, ".localhost") }

// Dialable reports whether a client can use the HOST:PORT that a server has advertised. If that is on loopback, the client must be on the
// same machine: it must have reached the server through loopback, at one of the addresses used.
func Dialable(advertised string, used []string) bool {
	host, _, err := net.SplitHostPort(advertised)
	if err != nil {
		return false
	}
	return !Host(host) || len(used) == 0 || slices.ContainsFunc(used, func(address string) bool {
		if host, _, err := net.SplitHostPort(address); err == nil {
			address = host
		}
		return Host(address)
	})
}
