package cluster

import (
	"net"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// The Raft configuration keeps the address that a member had when it joined or was promoted. Config.Addresses has the current one.
// Raft allows no address twice, and changing one is a data race in the library (L29). So a node that takes the former address of a
// member is stored with a leading zero in its port. Every release can dial that.

// configuredAddress returns the spelling of p's address for the Raft configuration. Raft rejects it if another member is still there.
func (ms *membership) configuredAddress(p Peer) raft.ServerAddress {
	servers := ms.raft.GetConfiguration().Configuration().Servers
	address := raft.ServerAddress(p.Address)
	for _, s := range servers {
		if string(s.ID) == p.ID && plainAddress(s.Address) == p.Address {
			return s.Address
		}
	}
	host, port, err := net.SplitHostPort(p.Address)
	if err != nil {
		return address
	}
	movedFrom := func(s raft.Server) bool {
		return s.Address == address && string(ms.transport.at(s.ID, s.Address)) != p.Address
	}
	for slices.ContainsFunc(servers, movedFrom) {
		port = "0" + port
		address = raft.ServerAddress(net.JoinHostPort(host, port))
	}
	return address
}

// plainAddress returns an address of the Raft configuration in its usual spelling.
func plainAddress(configured raft.ServerAddress) string {
	if !strings.Contains(string(configured), ":0") {
		return string(configured)
	}
	host, port, err := net.SplitHostPort(string(configured))
	if plain := strings.TrimLeft(port, "0"); err == nil && plain != "" {
		return net.JoinHostPort(host, plain)
	}
	return string(configured)
}
