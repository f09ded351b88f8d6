package rotation

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/password"
)

// History has the keyed hashes of a rotation's last passwords, newest first, so that no password is reused. Without the keys, the
// passwords cannot be recovered from it.
type History []string

const (
	// historySize is how many passwords a History keeps.
	historySize = 100
	// hashBytes is how much of each hash is kept: enough to avoid collisions.
	hashBytes = 12
	// maxDraws is how often Draw tries to find an unused password.
	maxDraws = 1000
)

// Draw generates a password that was not used before, and records it.
func (h *History) Draw(c *engine.Call, policy *password.Policy) (redact.Bytes, error) {
	for range maxDraws {
		drawn, err := policy.Generate(c.Rand)
		if err != nil {
			return drawn, err
		}
		hash, err := c.Hash("password " + string(drawn.Expose()))
		if err != nil {
			return drawn, err
		}
		hash = hash[:min(len(hash), 2*hashBytes)]
		if slices.Contains(*h, hash) {
			continue
		}
		*h = append(History{hash}, (*h)[:min(len(*h), historySize-1)]...)
		return drawn, nil
	}
	return redact.Bytes{}, engine.Invalid("the password policy allows so few passwords that all were used before: increase its length")
}
