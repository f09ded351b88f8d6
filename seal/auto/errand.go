package auto

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/seal"
)

// A purpose is why a provider is called.
type purpose int

const (
	toTry  purpose = iota + 1 // no copy is wanted, or none can be made: find out whether the provider works
	toOpen                    // the node is sealed, and there is a copy
	toKeep                    // the node is unsealed: make a new copy, and find out whether the old one opened
)

// A task is what the node wants of a provider. When it changes, the provider is called at once.
type task struct {
	purpose    purpose
	generation uint32 // of the shares; 0 with toTry
}

// An errand is one round of calls to a provider, on a goroutine of its own. It changes nothing on the node: it only brings an outcome.
type errand struct {
	task
	provider *Provider
	holder   string
	cfg      seal.Config
	barrier  *seal.Barrier // with toKeep
	copies   copies        // those of the task's generation
	cancel   context.CancelFunc
}

type outcome struct {
	errand  *errand
	err     error
	keyring *seal.Keyring // of toOpen
	made    rootCopy      // of toKeep
	lost    error         // of toKeep: why the copy before it did not open
	care    Care
}

func (e *errand) run(ctx context.Context) outcome {
	o := outcome{errand: e}
	switch e.purpose {
	case toOpen:
		o.keyring, o.err = e.open(ctx)
		if o.err == nil {
			return o // toKeep follows at once, and tends the provider
		}
	case toKeep:
		o.made, o.err = newCopy(ctx, e.provider, e.barrier, e.holder)
		if _, had := e.copies[e.provider.name]; had && o.err == nil {
			keyring, err := e.open(ctx)
			o.lost = errors.Join(err, wipe(keyring))
		}
	case toTry:
		o.err = e.provider.Try(ctx)
	}
	o.care = e.provider.Tend(ctx) // also after a failure: a token must outlive the repair of its policy
	return o
}

func (e *errand) open(ctx context.Context) (*seal.Keyring, error) {
	return firstOf(candidates(e.copies, e.provider), func(c rootCopy) (*seal.Keyring, error) {
		return c.open(ctx, e.provider, e.cfg, e.holder)
	})
}

func wipe(k *seal.Keyring) error {
	if k == nil {
		return nil
	}
	return k.Wipe()
}
