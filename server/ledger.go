package server

import (
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
)

// ledgerAdapter adapts the cluster node to core.Ledger.
type ledgerAdapter struct {
	*cluster.Node
	machine *fsm.Machine
}

// Silence implements core.Ledger.
func (l ledgerAdapter) Silence() time.Duration { return l.Apart() }

// View implements core.Ledger.
func (l ledgerAdapter) View() (*fsm.View, error) {
	v, err := l.machine.View()
	if err == nil {
		v.AsOf(l.Present())
	}
	return v, err
}
