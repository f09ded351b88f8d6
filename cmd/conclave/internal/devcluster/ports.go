package devcluster

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"syscall"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
)

// devPorts are the ports of one node, as offsets from its base, which is that of HTTP.
type devPorts struct {
	Base int `json:"base_port"`
}

// Offsets and spacing of the ports.
const (
	peerOffset   = 1
	gossipOffset = 2
	pkiOffset    = 3
	apiOffset    = 10
	uiOffset     = 80 // first node only: the web UI without TLS
	claimOffset  = 99 // see claim
	nodeSpacing  = 100
	maxPort      = 65535
)

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func (p devPorts) http() string   { return loopback(p.Base) }
func (p devPorts) api() string    { return loopback(p.Base + apiOffset) }
func (p devPorts) peer() string   { return loopback(p.Base + peerOffset) }
func (p devPorts) pki() string    { return loopback(p.Base + pkiOffset) }
func (p devPorts) gossip() string { return loopback(p.Base + gossipOffset) }

func layoutPorts(base, nodes int) []devPorts {
	out := make([]devPorts, nodes)
	for i := range out {
		out[i] = devPorts{base + nodeSpacing*i}
	}
	return out
}

// Free ports are chosen below Linux's ephemeral range, so that no outgoing connection takes one before the node listens on it.
const (
	freeLowest  = 10_000
	freeHighest = 32_000
	freeTries   = 200
)

// choosePorts finds free ports for a new cluster. They stay reserved until the claims are closed.
func choosePorts(base, nodes int) ([]devPorts, claims, error) {
	if base != 0 {
		if base < 1 || base+nodeSpacing*(nodes-1)+apiOffset > maxPort {
			return nil, nil, exit.UsageError("Use --port 0 for free ones.", "--port %d is too high for %s", base, show.Count(nodes, "node"))
		}
		layout := layoutPorts(base, nodes)
		claimed, _ := claim(layout)
		return layout, claimed, portsFree(layout)
	}
	for range freeTries {
		layout := layoutPorts(freeLowest+nodeSpacing*rand.IntN((freeHighest-freeLowest)/nodeSpacing-nodes), nodes)
		claimed, all := claim(layout)
		if all && portsFree(layout) == nil {
			return layout, claimed, nil
		}
		if err := claimed.Close(); err != nil {
			return nil, nil, devFailure("releasing ports", err, "")
		}
	}
	return nil, nil, exit.Fail(exit.Server, errors.New("no free ports found after many attempts"), "Set --port.")
}

// claims reserve this cluster's ports against other development clusters.
type claims []io.Closer

func (c claims) Close() error {
	var all error
	for _, each := range c {
		all = errors.Join(all, each.Close())
	}
	return all
}

// claim reserves each node's port range by listening on a port in it that the node does not use. A node binds its ports seconds
// after they are chosen, and frees them while it is down. Other clusters claim a range before they probe it, so they neither take
// these ports nor bind them briefly while a node starts.
func claim(layout []devPorts) (claimed claims, all bool) {
	for _, p := range layout {
		held, err := listenTCP(loopback(p.Base + claimOffset))
		if err != nil {
			return claimed, false // in use, or above 65535
		}
		claimed = append(claimed, held)
	}
	return claimed, true
}

// portsFree listens on each port for a moment.
func portsFree(layout []devPorts) error {
	for _, p := range layout {
		for _, address := range []string{p.http(), p.api(), p.peer(), p.gossip(), p.pki()} {
			if err := portFree(address, listenTCP); err != nil {
				return err
			}
		}
		if err := portFree(p.gossip(), listenUDP); err != nil {
			return err
		}
	}
	return nil
}

func listenTCP(address string) (io.Closer, error) { return net.Listen("tcp", address) }
func listenUDP(address string) (io.Closer, error) { return net.ListenPacket("udp", address) }

func portFree(address string, listen func(string) (io.Closer, error)) error {
	listener, err := listen(address)
	if err == nil {
		err = listener.Close()
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return exit.Fail(exit.Server, fmt.Errorf("port %s is in use", address), "Stop what uses it, or use another --port (--port 0 picks free ones).")
	}
	if err != nil {
		return devFailure("trying port "+address, err, "Use another --port (--port 0 picks free ones).")
	}
	return nil
}
