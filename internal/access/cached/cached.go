// Package cached lets auth methods and engines read a record that many requests need, such as a role, without decrypting and
// decoding it for each.
package cached

import (
	"bytes"
	"reflect"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// Source is implemented by transactions that have a Cache.
type Source interface {
	// EncryptedRecord reads and guards a record like engine.Tx.Record, but does not decrypt it. It returns nil if there is none.
	EncryptedRecord(engine.Path) (key, ciphertext []byte, _ *Cache, _ error)
}

// A Cache holds a node's decoded records until it is sealed. The zero value is empty. Safe for concurrent use.
//
// Invariant: the cache never decides what a record is. Each request reads the record's row, and uses a decoded copy only if
// that was made from the same ciphertext.
type Cache struct{ byKey memo.Map[string, decoded] }

type decoded struct {
	ciphertext []byte
	record     any // a pointer
}

// The limits keep a cache below about 32 MiB. Typical roles fill a tenth of that.
const (
	maxRecords     = 2048
	maxRecordBytes = 8 << 10
)

// Get reads and guards the JSON record at a path, and returns nil if there is none. Requests share the result, so the caller
// must not change it or anything that it refers to.
func Get[R any](c *engine.Call, path engine.Path) (*R, error) {
	source, ok := services.Of[Source](c)
	if !ok {
		return decode[R](c, path)
	}
	key, ciphertext, cache, err := source.EncryptedRecord(path)
	if err != nil || ciphertext == nil {
		return nil, err
	}
	known, _ := cache.byKey.Find(string(key))
	if r, ok := known.record.(*R); ok && bytes.Equal(known.ciphertext, ciphertext) {
		if invariant.Enabled {
			fresh, err := decode[R](c, path)
			invariant.Check(err != nil || reflect.DeepEqual(r, fresh), "a request has changed a shared record")
		}
		return r, nil
	}
	r, err := decode[R](c, path)
	if err == nil && len(ciphertext) <= maxRecordBytes {
		cache.byKey.Keep(string(key), decoded{ciphertext, r}, maxRecords)
	}
	return r, err
}

func decode[R any](c *engine.Call, path engine.Path) (*R, error) {
	r := new(R)
	if found, err := engine.GetJSON(c, path, r); err != nil || !found {
		return nil, err
	}
	return r, nil
}
