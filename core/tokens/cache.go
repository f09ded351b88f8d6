package tokens

import (
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// Known caches recently used tokens, so that a request need not decrypt and decode their records again. Safe for concurrent use.
//
// Invariant: the cache never decides whether a token is valid. Each request reads the token's row, which is gone once the token
// has expired or is revoked, and a cached entry applies only to that row's revision.
type Known struct {
	all memo.Map[string, *knownToken] // by key
}

type knownToken struct {
	revision fsm.Revision
	token    Token // never changed, because requests share it
	// made has the auth mounts that created the token and its ancestors.
	made []issuance
}

// An issuance records which mount issued a token, and when.
type issuance struct {
	mount string
	at    time.Time
}

// maxKnown limits the cached tokens. When it is exceeded, the cache is cleared.
const maxKnown = 8 << 10

func (k *Known) find(key fsm.Key, revision fsm.Revision) *knownToken {
	if one, there := k.all.Find(string(key)); there && one.revision == revision {
		return one
	}
	return nil
}

func (k *Known) add(key fsm.Key, one *knownToken) { k.all.Keep(string(key), one, maxKnown) }

// mounted reports whether all mounts of the token and its ancestors still exist. If not, the token may still be valid, because it
// may have been orphaned since.
func (k *knownToken) mounted(table *mounts.Table) bool {
	for _, g := range k.made {
		if !table.Vouches(g.mount, g.at) {
			return false
		}
	}
	return true
}
