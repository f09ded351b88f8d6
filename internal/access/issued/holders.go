package issued

import (
	"bytes"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// Holders are the callers who have a copy of a stored private key, because they have imported or exported it.
type Holders []Chain

// maxHolders bounds Holders, because an import can be repeated.
const maxHolders = 16

// WithCaller adds the caller, from feature level 9 on. The first half of a full list stays, so that more imports cannot hide the origin.
func (h Holders) WithCaller(c *engine.Call) (Holders, error) {
	chain, err := ByService(c)
	if err != nil || len(chain) == 0 || slices.ContainsFunc(h, func(known Chain) bool { return bytes.Equal(known, chain) }) {
		return h, err
	}
	if h = append(slices.Clone(h), chain); len(h) > maxHolders {
		h = slices.Delete(h, maxHolders/2, maxHolders/2+1)
	}
	return h, nil
}

// Each visits the key once for each holder.
func (h Holders) Each(key Credential, visit func(Credential) error) error {
	for _, key.Issuers = range h {
		if err := visit(key); err != nil {
			return err
		}
	}
	return nil
}
