package server

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"

	"github.com/conclave-secrets/conclave/internal/runtime/transient"
)

// TakeNetwork fills in the per-machine settings, so that all nodes can share one configuration file: listeners without an address
// get this machine's address in Network, and a node without a name gets the host name. Call it before Defaults.
func (c *Config) TakeNetwork() error {
	if !c.Network.IsValid() {
		return nil
	}
	all, errAddresses := net.InterfaceAddrs()
	host, errHost := os.Hostname()
	if err := errors.Join(errAddresses, errHost); err != nil {
		return &SettingError{Key: "network", Problem: fmt.Sprintf("needs this machine's addresses and name: %v; set them by hand instead", err)}
	}
	var own []netip.Addr
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil { // others are not IP addresses
			own = append(own, p.Addr())
		}
	}
	return c.takeNetwork(own, host)
}

func (c *Config) takeNetwork(own []netip.Addr, host string) error {
	slices.SortFunc(own, netip.Addr.Compare)
	own = slices.Compact(own)
	inside := slices.DeleteFunc(slices.Clone(own), func(a netip.Addr) bool { return !c.Network.Contains(a) })
	switch {
	case len(inside) == 0:
		problem := fmt.Sprintf("must contain an address of this machine, but %v has none of %v", c.Network, own)
		return transient.Mark(&SettingError{Key: "network", Problem: problem}) // the machine may still get its address
	case len(inside) > 1: // a guess could pick a floating address
		return &SettingError{Key: "network",
			Problem: fmt.Sprintf("must contain only one address of this machine, but %v has %v; narrow it, or set the addresses instead", c.Network, inside)}
	}
	c.listenAt(inside[0].String())
	def(&c.NodeName, host)
	return nil
}

// listenAt gives each listener without an address its default port at host.
func (c *Config) listenAt(host string) {
	def(&c.API.Address, net.JoinHostPort(host, "8210"))
	def(&c.HTTP.Address, net.JoinHostPort(host, "8200"))
	def(&c.Peer.Address, net.JoinHostPort(host, "8201"))
	def(&c.Gossip.Address, net.JoinHostPort(host, "8202"))
}
