package core

import (
	"time"

	"github.com/conclave-secrets/conclave/core/internal/holders"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	apikeys "github.com/conclave-secrets/conclave/internal/connection/keys"
)

// PastReaders implements keys.Host.
func (t *mounted) PastReaders(path string) ([]apikeys.PastReader, error) {
	return holders.PastReaders(&t.Tokens, t.id, path)
}

// KeyHolders implements keys.Host.
func (t *mounted) KeyHolders(c *engine.Call, s apikeys.Search) (all []apikeys.Holder, complete bool, err error) {
	return holders.Find(c, &t.Tokens, t.Kept(), s)
}

// UsageLag implements keys.Host.
func (*mounted) UsageLag() time.Duration { return insight.Lag }
