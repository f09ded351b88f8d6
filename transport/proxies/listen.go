package proxies

import (
	"net"
	"net/netip"

	"github.com/pires/go-proxyproto"
)

// Listen returns l with the address of the client on each connection that a listed proxy begins with a header
// of the PROXY protocol, version 1 or 2. From a sender that is not on the list, such a header is
// data like any other, and no request. A connection of a listed proxy without a header is the
// proxy's own, for nodes and their tools may run on the same machine.
func (l List) Listen(listener net.Listener) net.Listener {
	if l.Empty() {
		return listener
	}
	return &proxyproto.Listener{Listener: listener, ConnPolicy: func(o proxyproto.ConnPolicyOptions) (proxyproto.Policy, error) {
		from, err := netip.ParseAddrPort(o.Upstream.String())
		if err != nil || !l.has(from.Addr()) {
			return proxyproto.SKIP, nil
		}
		return proxyproto.USE, nil
	}}
}
