package transit

import (
	"crypto/sha256"
	"runtime"
	"sync"
	"weak"

	"github.com/conclave-secrets/conclave/engine"
)

// decoded maps the SHA-256 of a record to a weak.Pointer[key]. A changed key has another hash, so no entry is ever stale. The
// pointers are weak, so that the cache needs no limit, and a key does not outlive its use when the node is sealed.
var decoded sync.Map

// A keyCache belongs to a key that requests share, and that therefore must not be changed.
type keyCache struct {
	digest [sha256.Size]byte
	parsed sync.Map // by keyPart
}

type keyPart struct {
	version int64
	private bool
}

// once caches the result of parse. A nil cache caches nothing.
func (c *keyCache) once(part keyPart, parse func() (any, error)) (any, error) {
	if c == nil {
		return parse()
	}
	if found, ok := c.parsed.Load(part); ok {
		return found, nil
	}
	made, err := parse()
	if err == nil {
		c.parsed.Store(part, made)
	}
	return made, err
}

// find reads a key to use it, not to change it; nil: there is none.
func (r named) find(c *engine.Call) (*key, error) {
	if err := engine.CheckName(keys.What, r.Name); err != nil {
		return nil, err
	}
	record, err := c.Record(keys.At(r.Name))
	if err != nil || record == nil {
		return nil, err
	}
	digest := sha256.Sum256(record)
	if found, ok := decoded.Load(digest); ok {
		if k := found.(weak.Pointer[key]).Value(); k != nil {
			return k, nil
		}
	}
	k := &key{cache: &keyCache{digest: digest}}
	if err := engine.DecodeJSON(record, k); err != nil {
		return nil, err
	}
	entry := weak.Make(k)
	decoded.Store(digest, entry)
	runtime.AddCleanup(k, func(digest [sha256.Size]byte) { decoded.CompareAndDelete(digest, entry) }, digest)
	return k, nil
}

// usable is find for a key that must exist.
func (r named) usable(c *engine.Call) (*key, error) {
	k, err := r.find(c)
	if err == nil && k == nil {
		err = r.missing(c)
	}
	return k, err
}
