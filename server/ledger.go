package server

import (
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
)

// ledger adapts the cluster node to core.Ledger.
type ledger struct {
	*cluster.Node
	machine *fsm.Machine
}

// Silence implements core.Ledger.
func (l ledger) Silence() time.Duration { return l.Apart() }

// View implements core.Ledger.
func (l ledger) View() (*fsm.View, error) {
	v, err := l.machine.View()
	if err == nil {
		v.AsOf(l.Present())
	}
	return v, err
}
