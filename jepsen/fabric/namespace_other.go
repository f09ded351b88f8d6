//go:build !linux

package fabric

import (
	"net/netip"
	"os"
	"os/exec"
)

// namespace is never created here, because only Linux has network namespaces.
type namespace struct{ tun *os.File }

func newNamespace(netip.Prefix) (*namespace, error) { return nil, Available() }

func (*namespace) start(*exec.Cmd) error    { return ErrUnavailable }
func (*namespace) visit(func() error) error { return ErrUnavailable }
func (*namespace) close() error             { return nil }
