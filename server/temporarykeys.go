package server

import (
	"crypto/rand"
	"fmt"
	"net/netip"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// For a drill, a promotion or a recovery, key holders prove their authority with their key shares. The shares unseal a temporary copy
// of the keys (a core.Gate), which is wiped afterwards.

// withKeysFromShares calls do with the keys that a threshold of shares unseals from this node's state. The node's own seal is unchanged.
func withKeysFromShares(catalog core.Catalog, machine *fsm.Machine, shares []string, from netip.Addr, do func(*core.Gate) error) error {
	return withTemporaryGate(catalog, func(keys *core.Gate) error {
		if err := submitShares(machine, keys, shares, from); err != nil {
			return err
		}
		return do(keys)
	})
}

// withTemporaryGate calls do with a temporary sealed gate, and then wipes its keys.
func withTemporaryGate(catalog core.Catalog, do func(*core.Gate) error) error {
	keys := core.NewGate(rand.Reader, catalog, nil)
	err := do(keys)
	cerr := keys.Close()
	if err == nil { // not errors.Join, which would hide the reason from the transport
		err = cerr
	}
	return err
}

// submitShares unseals a gate with key shares. It returns an error if they are wrong or too few.
func submitShares(machine *fsm.Machine, gate *core.Gate, shares []string, from netip.Addr) error {
	cfg, ok, err := appliedSealConfig(machine)
	if err != nil {
		return err
	}
	if !ok {
		return errNoState()
	}
	return unsealGate(gate, cfg, shares, from)
}

func unsealGate(gate *core.Gate, cfg seal.Config, shares []string, from netip.Addr) error {
	for _, share := range shares {
		if _, err := gate.Submit(cfg, share, from); err != nil {
			return err
		}
	}
	if gate.Sealed() {
		return reject(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("this needs %d key shares, and %d were given", cfg.Threshold(), len(shares)),
			fmt.Sprintf("give a threshold of the shares of generation %d in one command", cfg.Generation))
	}
	return nil
}
