package server

import (
	"fmt"

	"github.com/conclave-secrets/conclave/seal/auto"
)

// An UnsealConfig says how a node opens itself after a restart. Without a setting, custodians open it with their shares.
type UnsealConfig struct {
	// KeyFile has the key that seals the node's copy of the root key: 32 random bytes, or these in base64 or hex. It must
	// not lie on the disk of the data directory.
	KeyFile string
	// PeersOnly has the node keep no copy of the root key. The keeper then guards only the ticket for which peers unseal the node.
	PeersOnly bool
}

// keeper is who wraps what the node keeps on its disk to be unsealed with; nil: nobody.
func (c UnsealConfig) keeper() auto.Keeper {
	if c.KeyFile == "" {
		return nil
	}
	return auto.KeyFile(c.KeyFile)
}

func (c UnsealConfig) validate(wrong complaint) {
	if c.PeersOnly && c.keeper() == nil {
		wrong("unseal.peers_only", "needs a key that guards the node's ticket, such as unseal.key_file")
	}
}

func checkUnseal(cfg Config) error {
	if cfg.Unseal.KeyFile == "" {
		return nil
	}
	if err := auto.KeyFile(cfg.Unseal.KeyFile).Check(); err != nil {
		return &SettingError{Key: "unseal.key_file", Problem: fmt.Sprintf("must name a file with a key: %v", err)}
	}
	return nil
}
