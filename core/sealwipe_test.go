package core

import (
	"crypto/rand"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// wipedEngine counts how often its secrets were wiped.
type wipedEngine struct {
	engine.Backend
	wiped int
}

func (e *wipedEngine) WipeSecrets() { e.wiped++ }

func TestSealAndUnsealWipeEngines(t *testing.T) {
	t.Parallel()
	h, holder := newHouse(t), &wipedEngine{}
	h.gate = NewGate(rand.Reader, Catalog{Engines: map[string]engine.Backend{"holder": holder}}, nil)
	h.unseal()
	if err := h.gate.Close(); err != nil || holder.wiped != 2 {
		t.Errorf("wiped %d times: %v", holder.wiped, err)
	}
}
